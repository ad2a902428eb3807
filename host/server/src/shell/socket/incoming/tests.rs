//! Coalesced datagrams on real sockets. Loopback delivers at once, and keeps a sender's runs whole.

use std::iter;
use std::net::{SocketAddr, UdpSocket};

use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::UdpGroSegment;

use crate::datagram::Endpoint;
use crate::shell::socket::Socket;

#[test]
fn long_runs_arrive_whole_with_few_calls_also_after_single_datagrams() {
    for (own, asked) in [
        ("127.0.0.1:0", "127.0.0.1"),
        ("0.0.0.0:0", "127.0.0.77"),
        ("[::1]:0", "::1"),
        ("[::]:0", "::1"),
    ] {
        let (mut receiver, bound) = bind(own);
        let to = SocketAddr::new(asked.parse().unwrap(), bound.port());
        let local = bound.ip().is_unspecified().then_some(to.ip());
        let mut senders =
            [(); 2].map(|()| bind(if to.is_ipv4() { "127.0.0.1:0" } else { "[::1]:0" }));
        // No two of the first can be coalesced. The second are the longest run in bytes.
        let single: Vec<_> = (0..40).collect();
        let longest = [[1200; 54].as_slice(), &[200]].concat();
        let uneven = [[1; 64].as_slice(), &[700; 9], &[20], &[0], &[1500; 3]].concat();
        for (lengths, most) in [(&single, 5), (&longest, 1), (&uneven, 1), (&longest, 1)] {
            let mut sent = Vec::new();
            for (sender, remote) in &mut senders {
                let from = Endpoint { remote: *remote, local };
                sent.extend(send(sender, to, lengths).into_iter().map(|it| (it, from)));
            }
            assert!(receive(&mut receiver) == sent, "{own}, {lengths:?}");
            let calls = receiver.take_calls();
            assert!(calls <= most, "{calls} calls for {lengths:?}");
        }
    }
}

#[test]
fn without_offload_the_same_datagrams_take_more_calls() {
    let [(mut sender, from), (mut receiver, to)] = ["127.0.0.1:0"; 2].map(bind);
    setsockopt(receiver.source(), UdpGroSegment, &false).unwrap();
    let sent = send(&mut sender, to, &[1200; 54]);
    let sent: Vec<_> = sent.into_iter().map(|it| (it, from.into())).collect();
    assert!(receive(&mut receiver) == sent);
    assert!(receiver.take_calls() > 1);
}

#[test]
fn a_datagram_that_is_too_long_is_cut_and_not_split() {
    let (mut receiver, to) = bind("127.0.0.1:0");
    let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
    sender.send_to(&vec![7; 65_000], to).unwrap();
    assert_eq!(receive(&mut receiver), [(vec![7; 1500], sender.local_addr().unwrap().into())]);
}

fn bind(address: &str) -> (Socket, SocketAddr) {
    let socket = UdpSocket::bind(address).unwrap();
    socket.set_nonblocking(true).unwrap();
    let address = socket.local_addr().unwrap();
    (Socket::new(socket).unwrap(), address)
}

/// Sends different datagrams of these lengths, and returns them.
fn send(socket: &mut Socket, to: SocketAddr, lengths: &[usize]) -> Vec<Vec<u8>> {
    let mut bytes = (0..251).cycle();
    let all: Vec<Vec<u8>> = lengths.iter().map(|it| bytes.by_ref().take(*it).collect()).collect();
    for datagram in &all {
        socket.send(to.into(), datagram, &mut |_, error| panic!("{error}"));
    }
    socket.flush(&mut |_, error| panic!("{error}"));
    all
}

fn receive(socket: &mut Socket) -> Vec<(Vec<u8>, Endpoint)> {
    let mut buffer = [0; 2000];
    let next = || {
        let (length, from) = socket.receive(&mut buffer).unwrap()?;
        Some((buffer[..length].to_vec(), from))
    };
    iter::from_fn(next).collect()
}
