//! Receives datagrams with as few system calls as Linux allows.
//!
//! The kernel may hand over consecutive datagrams of one sender as one buffer (generic receive
//! offload), so that only one packet passes its network stack. They have equal lengths, except that
//! the last may be shorter, and are separated again here.

use std::array;
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::SocketAddr;

use log::debug;
use mio::net::UdpSocket;
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::{Ipv4PacketInfo, Ipv6RecvPacketInfo, UdpGroSegment};
use quinn_udp::{BATCH_SIZE, RecvMeta, UdpSocketState};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

use super::Endpoint;

/// A batch of received buffers, each with one or more datagrams.
pub struct Incoming {
    /// nix's `recvmmsg` would lose the length of coalesced datagrams: once a header has been used
    /// for a single datagram, it has no room for that length.
    receiver: UdpSocketState,
    /// One slot for each buffer. Only the pages that the kernel has written take memory.
    slots: Box<[u8]>,
    arrived: [RecvMeta; BATCH_SIZE],
    /// The slot of the next datagram, and its offset there.
    next: usize,
    offset: usize,
    /// The size of the batch.
    count: usize,
    /// The batch size to request. Each slot has a cost, so it shrinks while traffic is light.
    wanted: usize,
    /// Whether this batch drained the socket, and nothing is known to have arrived since.
    is_drained: bool,
}

impl Incoming {
    /// Creates an empty batch, and sets this socket's options for it.
    ///
    /// # Errors
    /// If a wildcard socket cannot report the destination of datagrams.
    pub fn new(socket: &std::net::UdpSocket) -> io::Result<Self> {
        let own = socket.local_addr()?;
        match own {
            _ if !own.ip().is_unspecified() => {}
            SocketAddr::V4(_) => setsockopt(socket, Ipv4PacketInfo, &true)?,
            SocketAddr::V6(_) => setsockopt(socket, Ipv6RecvPacketInfo, &true)?,
        }
        if let Err(error) = setsockopt(socket, UdpGroSegment, &true) {
            debug!("datagrams arrive one at a time: {error}");
        }
        // The constructor sets QUIC's options, which forbid fragments, so it gets another socket.
        let family = if own.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let other = socket_with(family, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
        Ok(Self {
            receiver: UdpSocketState::new((&other).into())?,
            slots: vec![0; BATCH_SIZE * SLOT_BYTES].into_boxed_slice(),
            arrived: [RecvMeta::default(); BATCH_SIZE],
            next: 0,
            offset: 0,
            count: 0,
            wanted: MIN_BATCH,
            is_drained: false,
        })
    }

    /// Returns the next datagram of the batch, if any.
    pub fn take(&mut self) -> Option<(&[u8], Endpoint)> {
        let buffer = self.arrived.get(..self.count)?.get(self.next)?;
        let start = self.next * SLOT_BYTES + self.offset;
        let length = buffer.stride.min(buffer.len - self.offset);
        self.offset += length;
        if self.offset == buffer.len || length == 0 {
            (self.next, self.offset) = (self.next + 1, 0);
        }
        let datagram = self.slots.get(start..start + length.min(DATAGRAM_BYTES))?;
        Some((datagram, Endpoint { remote: buffer.addr, local: buffer.dst_ip }))
    }

    /// Receives the next batch if this one is used up, and returns the number of system calls. After
    /// a partial batch the socket is not read again at once, since the next arrival raises an event.
    ///
    /// # Errors
    /// Those of the system call.
    pub fn refill(&mut self, socket: &UdpSocket) -> io::Result<u64> {
        if self.next < self.count || std::mem::take(&mut self.is_drained) {
            return Ok(0);
        }
        // A large batch would have to be prepared for each single datagram.
        if self.wanted <= MIN_BATCH {
            self.fill::<MIN_BATCH>(socket)?;
        } else if self.wanted <= FEW {
            self.fill::<FEW>(socket)?;
        } else {
            self.fill::<BATCH_SIZE>(socket)?;
        }
        Ok(1)
    }

    /// Receives a batch of `wanted` buffers, which is at most `CAPACITY`.
    fn fill<const CAPACITY: usize>(&mut self, socket: &UdpSocket) -> io::Result<()> {
        (self.next, self.count) = (0, 0);
        let mut slots = self.slots.as_chunks_mut::<SLOT_BYTES>().0.iter_mut().map(|it| &mut it[..]);
        let mut slices: [_; CAPACITY] =
            array::from_fn(|_| IoSliceMut::new(slots.next().unwrap_or_default()));
        let slices = &mut slices[..self.wanted];
        self.count = match self.receiver.recv(socket.into(), slices, &mut self.arrived) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            taken => taken?,
        };
        self.is_drained = self.count < self.wanted;
        let next = if self.is_drained { self.wanted - 1 } else { 4 * self.wanted };
        self.wanted = next.max(2 * self.count).clamp(MIN_BATCH, BATCH_SIZE);
        Ok(())
    }

    /// Notes that a datagram has arrived, perhaps after this batch.
    pub const fn on_arrival(&mut self) {
        self.is_drained = false;
    }
}

/// Longer than any valid datagram.
const DATAGRAM_BYTES: usize = 1500;
/// The kernel coalesces up to 64 KiB. One more cache line keeps the slots in different cache sets.
const SLOT_BYTES: usize = (64 << 10) + 64;
const FEW: usize = 8;
/// Two, so that a single datagram shows that the socket is drained.
const MIN_BATCH: usize = 2;

#[cfg(test)]
mod tests;
