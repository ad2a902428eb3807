//! Queues datagrams, and sends them with as few system calls as Linux allows.
//!
//! Consecutive datagrams of equal length to one address, of which the last may be shorter, are
//! passed to the kernel as one buffer (segmentation offload). That is six times as fast as sending
//! them one by one, and receivers see no difference.

use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;

use mio::net::UdpSocket;
use nix::cmsg_space;
use nix::errno::Errno;
use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::sockopt::UdpGsoSegment;
use nix::sys::socket::{
    ControlMessage, MsgFlags, MultiHeaders, SockaddrStorage, sendmmsg, setsockopt,
};

use super::Endpoint;
use crate::environment::Network;
use crate::shell::network::SystemNetwork;

/// A batch of outgoing datagrams from one local address.
pub struct Outgoing {
    headers: Headers,
    local: Option<IpAddr>,
    /// All datagrams, concatenated.
    bytes: Box<[u8]>,
    used: usize,
    runs: [Run; RUNS],
    count: usize,
    /// Whether the kernel has segmentation offload. A route may still refuse it.
    has_gso: bool,
}

/// Datagrams of one length to one address; the last one may be shorter.
#[derive(Clone, Copy)]
struct Run {
    start: usize,
    end: usize,
    segment_bytes: usize,
    to: SocketAddr,
}

/// One set of headers for each combination of control messages.
struct Headers {
    plain: MultiHeaders<SockaddrStorage>,
    /// With the source address.
    addressed: MultiHeaders<SockaddrStorage>,
    /// With the segment size of one run.
    segmented: MultiHeaders<SockaddrStorage>,
    /// With both.
    segmented_addressed: MultiHeaders<SockaddrStorage>,
}

impl Outgoing {
    /// Creates an empty batch for this socket.
    ///
    /// # Errors
    /// If the socket has no address.
    pub fn new(socket: &std::net::UdpSocket) -> io::Result<Self> {
        let (own, both) = match socket.local_addr()? {
            SocketAddr::V4(_) => (cmsg_space!(in_pktinfo), cmsg_space!(u16, in_pktinfo)),
            SocketAddr::V6(_) => (cmsg_space!(in6_pktinfo), cmsg_space!(u16, in6_pktinfo)),
        };
        // A kernel without this option would send the whole run as one datagram.
        let has_gso = setsockopt(socket, UdpGsoSegment, &0).is_ok();
        let empty_run =
            Run { start: 0, end: 0, segment_bytes: 0, to: SocketAddr::from(([0; 4], 0)) };
        Ok(Self {
            headers: Headers {
                plain: MultiHeaders::preallocate(RUNS, None),
                addressed: MultiHeaders::preallocate(RUNS, Some(own)),
                segmented: MultiHeaders::preallocate(1, Some(cmsg_space!(u16))),
                segmented_addressed: MultiHeaders::preallocate(1, Some(both)),
            },
            local: None,
            bytes: vec![0; BYTES].into_boxed_slice(),
            used: 0,
            runs: [empty_run; RUNS],
            count: 0,
            has_gso,
        })
    }

    /// Whether another datagram fits this batch.
    pub fn takes(&self, to: Endpoint) -> bool {
        self.count == 0
            || self.local == to.local && self.count < RUNS && self.used + DATAGRAM_BYTES <= BYTES
    }

    /// Adds a datagram that fits.
    pub fn add(&mut self, to: Endpoint, datagram: &[u8]) {
        // Longer datagrams are never sent, since they would be fragmented.
        let length = datagram.len().min(DATAGRAM_BYTES);
        let (start, end) = (self.used, self.used + length);
        let Some(place) = self.bytes.get_mut(start..end) else { return };
        place.copy_from_slice(&datagram[..length]);
        (self.used, self.local) = (end, to.local);
        let last = self.count.checked_sub(1).and_then(|last| self.runs.get_mut(last));
        match last.filter(|last| self.has_gso && last.takes(to.remote, length)) {
            Some(last) => last.end = end,
            None => {
                if let Some(run) = self.runs.get_mut(self.count) {
                    *run = Run { start, end, segment_bytes: length, to: to.remote };
                    self.count += 1;
                }
            }
        }
    }

    /// Flushes the batch, and returns the number of system calls. `lost` is called for each address
    /// to which a send failed.
    pub fn flush(&mut self, socket: &UdpSocket, lost: &mut dyn FnMut(Endpoint, io::Error)) -> u64 {
        let (mut done, mut calls) = (0, 0);
        let mut refused = None;
        while done < self.count {
            calls += 1;
            let is_segmented = refused != Some(done);
            match self.send_from(done, is_segmented, socket) {
                // A failing datagram ends the call early, and yields its error once it comes first.
                Ok(sent) => done += sent,
                Err(Errno::EINTR) => {}
                // The machine no longer has this source address, so the kernel must choose one.
                Err(Errno::EINVAL | Errno::EADDRNOTAVAIL | Errno::ENETUNREACH)
                    if self.local.is_some_and(|own| !SystemNetwork.has_address(own)) =>
                {
                    self.local = None;
                }
                // This route lacks offload, or its MTU is below the segment size. Routes differ and
                // change, so the next run tries again, at the cost of one call.
                Err(Errno::EINVAL | Errno::EIO | Errno::EMSGSIZE | Errno::EOPNOTSUPP)
                    if is_segmented && self.runs.get(done).is_some_and(Run::has_several) =>
                {
                    refused = Some(done);
                }
                Err(error) => {
                    if let Some(run) = self.runs.get(done) {
                        lost(Endpoint { remote: run.to, local: self.local }, error.into());
                    }
                    done += 1;
                }
            }
        }
        (self.count, self.used) = (0, 0);
        calls
    }

    /// Sends runs starting at `first`, and returns how many were sent completely.
    fn send_from(
        &mut self,
        first: usize,
        is_segmented: bool,
        socket: &UdpSocket,
    ) -> Result<usize, Errno> {
        let waiting = self.runs.get_mut(first..self.count).unwrap_or_default();
        let Some(run) = waiting.first_mut().filter(|run| run.has_several()) else {
            return self.send_single(first, socket);
        };
        let segment_bytes = u16::try_from(run.segment_bytes).unwrap_or(u16::MAX);
        // Without offload, each call sends one datagram.
        let end = if is_segmented { run.end } else { run.start + run.segment_bytes };
        let slices = [[IoSlice::new(self.bytes.get(run.start..end).unwrap_or_default())]];
        let to = [Some(SockaddrStorage::from(run.to))];
        let segmented = is_segmented.then_some(ControlMessage::UdpGsoSegments(&segment_bytes));
        self.headers.send(socket, &slices, &to, self.local, segmented)?;
        run.start = end;
        Ok(usize::from(run.start == run.end))
    }

    /// Like `send_from`, for runs of one datagram each.
    fn send_single(&mut self, first: usize, socket: &UdpSocket) -> Result<usize, Errno> {
        let waiting = self.runs.get(first..self.count).unwrap_or_default();
        if let ([run], None) = (waiting, self.local) {
            // A single datagram needs no headers.
            let datagram = self.bytes.get(run.start..run.end).unwrap_or_default();
            let sent = socket.send_to(datagram, run.to);
            let error = |error: io::Error| error.raw_os_error().map_or(Errno::EIO, Errno::from_raw);
            return sent.map(|_| 1).map_err(error);
        }
        // A small batch avoids zeroing the space for a large one.
        if waiting.len() <= FEW {
            self.send_up_to::<FEW>(first, socket)
        } else {
            self.send_up_to::<RUNS>(first, socket)
        }
    }

    fn send_up_to<const CAPACITY: usize>(
        &mut self,
        first: usize,
        socket: &UdpSocket,
    ) -> Result<usize, Errno> {
        let waiting = self.runs.get(first..self.count).unwrap_or_default();
        let single = waiting.iter().take_while(|run| !run.has_several());
        let mut slices = [[IoSlice::new(&[])]; CAPACITY];
        let mut remotes = [None; CAPACITY];
        let mut count = 0;
        for ((run, slice), remote) in single.zip(&mut slices).zip(&mut remotes) {
            *slice = [IoSlice::new(self.bytes.get(run.start..run.end).unwrap_or_default())];
            *remote = Some(SockaddrStorage::from(run.to));
            count += 1;
        }
        let slices = slices.get(..count).unwrap_or_default();
        self.headers.send(socket, slices, &remotes, self.local, None)
    }
}

impl Run {
    const fn has_several(&self) -> bool {
        self.end - self.start > self.segment_bytes
    }

    /// Whether a datagram of this length can extend the run.
    fn takes(&self, to: SocketAddr, length: usize) -> bool {
        let bytes = self.end - self.start;
        let is_whole = self.segment_bytes > 0 && bytes.is_multiple_of(self.segment_bytes);
        self.to == to
            && is_whole
            && (1..=self.segment_bytes).contains(&length)
            && bytes + length <= MAX_RUN
            && bytes < self.segment_bytes * MAX_SEGMENTS
    }
}

impl Headers {
    /// Sends one message per slice, and returns how many were sent.
    fn send<'a>(
        &'a mut self,
        socket: &UdpSocket,
        slices: &'a [[IoSlice<'a>; 1]],
        remotes: &'a [Option<SockaddrStorage>],
        local: Option<IpAddr>,
        segmented: Option<ControlMessage<'a>>,
    ) -> Result<usize, Errno> {
        let (socket, flags) = (socket.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
        let (old, new);
        let own = match local {
            None => None,
            Some(IpAddr::V4(ip)) => {
                let from = in_addr { s_addr: u32::from(ip).to_be() };
                old = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: from, ipi_addr: from };
                Some(ControlMessage::Ipv4PacketInfo(&old))
            }
            Some(IpAddr::V6(ip)) => {
                new = in6_pktinfo { ipi6_addr: in6_addr { s6_addr: ip.octets() }, ipi6_ifindex: 0 };
                Some(ControlMessage::Ipv6PacketInfo(&new))
            }
        };
        let sent = match (segmented, own) {
            (None, None) => sendmmsg(socket, &mut self.plain, slices, remotes, [], flags),
            (None, Some(own)) => {
                sendmmsg(socket, &mut self.addressed, slices, remotes, [own], flags)
            }
            (Some(segmented), None) => {
                sendmmsg(socket, &mut self.segmented, slices, remotes, [segmented], flags)
            }
            (Some(segmented), Some(own)) => sendmmsg(
                socket,
                &mut self.segmented_addressed,
                slices,
                remotes,
                [segmented, own],
                flags,
            ),
        };
        sent.map(Iterator::count)
    }
}

const DATAGRAM_BYTES: usize = 1500;
/// The maximum number of runs in a batch.
const RUNS: usize = 32;
/// The datagrams of a single command in a cluster of five.
const FEW: usize = 4;
const BYTES: usize = 1 << 16;
/// The kernel's limits for one run: the size of a UDP datagram, and a number of segments.
const MAX_RUN: usize = 65_000;
const MAX_SEGMENTS: usize = 64;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::addressing::loopback;

    #[test]
    fn a_refused_run_leaves_one_by_one_and_later_runs_are_still_offloaded() {
        let [narrow, wide, from] =
            [(); 3].map(|()| std::net::UdpSocket::bind(loopback(0)).unwrap());
        let mut outgoing = Outgoing::new(&from).unwrap();
        let from = UdpSocket::from_std(from);
        let flush_with_a_run = |outgoing: &mut Outgoing| {
            let datagrams = [&b"first"[..], b"other", b"last"];
            for datagram in datagrams {
                outgoing.add(wide.local_addr().unwrap().into(), datagram);
            }
            let calls = outgoing.flush(&from, &mut |_, error| panic!("{error}"));
            for datagram in datagrams {
                assert_eq!(next(&wide), datagram);
            }
            calls
        };
        // A small MTU needs root, but the kernel also refuses a run of more than 128 segments.
        let bytes = Vec::from_iter(0..130);
        outgoing.add(narrow.local_addr().unwrap().into(), &bytes);
        outgoing.runs[0].segment_bytes = 1;
        assert_eq!(flush_with_a_run(&mut outgoing), 1 + 130 + 1);
        for byte in bytes {
            assert_eq!(next(&narrow), [byte]);
        }
        assert_eq!(flush_with_a_run(&mut outgoing), 1);
    }

    fn next(socket: &std::net::UdpSocket) -> Vec<u8> {
        socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let mut buffer = [0; 200];
        let length = socket.recv(&mut buffer).unwrap();
        buffer[..length].to_vec()
    }
}
