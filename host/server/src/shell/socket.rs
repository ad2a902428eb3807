//! A UDP socket that batches system calls where possible, and replies from the address that was
//! contacted.

#[cfg(all(target_os = "linux", not(coracle_portable)))]
mod batched;
mod buffers;
#[cfg(all(target_os = "linux", not(coracle_portable)))]
mod incoming;
#[cfg(all(target_os = "linux", not(coracle_portable)))]
mod outgoing;
#[cfg(any(not(target_os = "linux"), coracle_portable, test))]
mod single;

#[cfg(all(target_os = "linux", not(coracle_portable)))]
pub use batched::{Socket, allow_fragments};
#[cfg(any(not(target_os = "linux"), coracle_portable))]
pub use single::{Socket, allow_fragments};

pub use buffers::enlarge_buffers;

use std::io::{self, ErrorKind};

use crate::datagram::Endpoint;

/// Whether a receive has failed only to report that an earlier datagram did not arrive. The socket
/// still works.
#[must_use]
pub fn is_undelivered(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset)
        || error.raw_os_error() == Some(WSAENETRESET)
}

/// Windows' report of an expired time to live. It has no `ErrorKind`, and no other system uses the
/// number.
const WSAENETRESET: i32 = 10052;

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::time::Duration;

    use super::*;
    use crate::addressing::loopback;

    /// Collects the datagrams that arrive within a second, with their sources.
    fn receive(
        mut take: impl FnMut(&mut [u8]) -> Option<(usize, Endpoint)>,
    ) -> (Vec<u8>, Endpoint) {
        let mut buffer = [0; 2000];
        for _ in 0..1000 {
            if let Some((length, from)) = take(&mut buffer) {
                return (buffer[..length].to_vec(), from);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        panic!("nothing has arrived");
    }

    macro_rules! for_each_kind {
        ($($name:ident: $kind:ty),*) => { $(
            #[test]
            fn $name() {
                let (one, other) = (UdpSocket::bind(loopback(0)), UdpSocket::bind(loopback(0)));
                let (one, other) = (one.unwrap(), other.unwrap());
                let (at_one, at_other) = (one.local_addr().unwrap(), other.local_addr().unwrap());
                let unreachable = UdpSocket::bind("[::1]:0").unwrap();
                let at_unreachable = unreachable.local_addr().unwrap();
                other.set_nonblocking(true).unwrap();
                one.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
                let mut socket = <$kind>::new(other).unwrap();
                assert_eq!(socket.source().local_addr().unwrap(), at_other);
                // More than one batch, of many lengths, including one to a closed port.
                for number in 0..100u8 {
                    one.send_to(&vec![number; 15 * usize::from(number)], at_other).unwrap();
                }
                for number in 0..100u8 {
                    let (datagram, from) = receive(|buffer| socket.receive(buffer).unwrap());
                    assert_eq!(datagram, vec![number; 15 * usize::from(number)]);
                    assert_eq!(from, Endpoint::from(at_one));
                }
                let mut failed = 0;
                for number in 0..100u8 {
                    let datagram = vec![number; 15 * usize::from(number)];
                    socket.send(at_one.into(), &datagram, &mut |_, _| failed += 1);
                    if number == 50 {
                        socket.send(at_unreachable.into(), b"lost", &mut |_, _| failed += 1);
                    }
                }
                socket.flush(&mut |_, _| failed += 1);
                assert_eq!(failed, 1, "the one of another family");
                assert!(socket.take_calls() > 0 && socket.take_calls() == 0, "each is told once");
                let mut buffer = [0; 2000];
                for number in 0..100u8 {
                    let (length, from) = one.recv_from(&mut buffer).unwrap();
                    assert_eq!(buffer[..length], vec![number; 15 * usize::from(number)]);
                    assert_eq!(from, at_other);
                }
            }
        )* };
    }

    use single::Socket as Single;
    for_each_kind!(datagrams_pass_one_by_one: Single);
    #[cfg(all(target_os = "linux", not(coracle_portable)))]
    for_each_kind!(datagrams_pass_many_at_once: Socket);

    #[cfg(all(target_os = "linux", not(coracle_portable)))]
    #[test]
    fn datagrams_to_one_address_leave_with_one_call_and_arrive_as_they_were() {
        let (one, other) = (UdpSocket::bind(loopback(0)), UdpSocket::bind("0.0.0.0:0"));
        let (one, other) = (one.unwrap(), other.unwrap());
        one.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let at_one = one.local_addr().unwrap();
        let port = other.local_addr().unwrap().port();
        let mut socket = Socket::new(other).unwrap();
        // Each row is split into datagrams of equal length, and a shorter last one.
        let lengths = [[700; 9].as_slice(), &[20], &[60; 40], &[59], &[1200; 3], &[0]].concat();
        for local in [None, Some(at_one.ip())] {
            for (number, length) in (0..).zip(&lengths) {
                let to = Endpoint { remote: at_one, local };
                socket.send(to, &vec![number; *length], &mut |_, error| panic!("{error}"));
            }
            socket.flush(&mut |_, error| panic!("{error}"));
            assert!(socket.take_calls() <= 4, "three rows, and an empty datagram");
            let mut buffer = [0; 2000];
            for (number, length) in (0..).zip(&lengths) {
                let (received, from) = one.recv_from(&mut buffer).unwrap();
                assert_eq!(buffer[..received], vec![number; *length]);
                assert_eq!(from, loopback(port));
            }
        }
    }

    #[cfg(all(target_os = "linux", not(coracle_portable)))]
    #[test]
    fn an_answer_leaves_from_the_address_that_was_asked() {
        for (wildcard, asked) in [("0.0.0.0:0", "127.0.0.77"), ("[::]:0", "::1")] {
            let server = UdpSocket::bind(wildcard).unwrap();
            server.set_nonblocking(true).unwrap();
            let port = server.local_addr().unwrap().port();
            let mut server = Socket::new(server).unwrap();
            let asked = std::net::SocketAddr::new(asked.parse().unwrap(), port);
            let own = if asked.is_ipv4() { "127.0.0.1:0" } else { "[::1]:0" };
            let client = UdpSocket::bind(own).unwrap();
            client.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
            client.send_to(b"question", asked).unwrap();
            let (datagram, from) = receive(|buffer| server.receive(buffer).unwrap());
            assert_eq!((&datagram[..], from.local), (&b"question"[..], Some(asked.ip())));
            server.send(from, b"answer", &mut |_, error| panic!("{error}"));
            server.flush(&mut |_, error| panic!("{error}"));
            let mut buffer = [0; 100];
            assert_eq!(client.recv_from(&mut buffer).unwrap(), (6, asked));
        }
    }

    #[cfg(all(target_os = "linux", not(coracle_portable)))]
    #[test]
    fn where_the_address_that_was_asked_is_gone_an_answer_leaves_from_another_one() {
        for (wildcard, gone) in [("0.0.0.0:0", "192.0.2.1"), ("[::]:0", "2001:db8::1")] {
            let server = UdpSocket::bind(wildcard).unwrap();
            server.set_nonblocking(true).unwrap();
            let mut server = Socket::new(server).unwrap();
            let own = if wildcard.starts_with('0') { "127.0.0.1:0" } else { "[::1]:0" };
            let client = UdpSocket::bind(own).unwrap();
            client.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
            let to = Endpoint { local: gone.parse().ok(), ..client.local_addr().unwrap().into() };
            for _ in 0..2 {
                server.send(to, b"answer", &mut |_, error| panic!("{error}"));
            }
            server.flush(&mut |_, error| panic!("{error}"));
            for _ in 0..2 {
                assert_eq!(client.recv(&mut [0; 100]).unwrap(), 6);
            }
        }
    }
}
