//! A load generator. It runs many operations on one socket and loop, to keep the client's own cost
//! low.

use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use coracle::{ENVELOPE_FRONT, MEETING_BYTES, Ticks};
use coracle_server::internal::address::loopback;
use coracle_server::internal::{Addressee, ClientSealing, Endpoint, Socket, enlarge_buffers};
use hdrhistogram::Histogram;
use mio::{Events, Interest, Poll, Token};

use super::interrupt;
use crate::settings::key;

/// A workload, with one slot per concurrent operation.
pub trait Flow {
    /// The number of slots.
    fn slots(&self) -> usize;

    /// Starts the next operation of an idle slot.
    ///
    /// # Errors
    /// If it cannot be started.
    fn start(&mut self, slot: usize, wire: &Wire) -> io::Result<()>;

    /// Handles a datagram, and returns the slot whose operation it completed, if any.
    ///
    /// # Errors
    /// If an operation failed.
    fn receive(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
        wire: &Wire,
    ) -> io::Result<Option<usize>>;

    /// Retries requests that have timed out.
    ///
    /// # Errors
    /// If an operation failed.
    fn tick(&mut self, wire: &Wire) -> io::Result<()>;
}

/// The client's socket and its clock.
pub struct Wire {
    /// Sends are queued until all received datagrams are handled.
    socket: RefCell<Socket>,
    started: Instant,
    /// The envelope, if this process has keys.
    sealing: Option<RefCell<ClientSealing>>,
    /// The header of the last request sent, sealed if applicable.
    front: Cell<Front>,
}

/// A datagram's first bytes, as long as an envelope's cleartext header.
pub type Front = [u8; ENVELOPE_FRONT];

/// A client that waits only on its socket.
pub struct Load {
    wire: Wire,
    poll: Poll,
    events: Events,
    incoming: Box<[u8]>,
}

/// The results of one run of a load.
#[derive(Clone, Debug)]
pub struct Slice {
    /// From the first start to the last completion.
    pub duration: Duration,
    /// The number of completed operations.
    pub finished: u64,
    /// Their latencies, in nanoseconds.
    pub latencies: Histogram<u64>,
}

impl Wire {
    /// Sends a datagram. Errors count as loss.
    pub fn send(&self, to: SocketAddr, datagram: &[u8]) {
        let Some(sealing) = &self.sealing else { return self.transmit(to, datagram) };
        let (to, now) = (Addressee { id: None, at: to.into() }, Ticks(self.now()));
        let transmit = &mut |to: Endpoint, datagram: &[u8]| self.transmit(to.remote, datagram);
        sealing.borrow_mut().send(to, datagram, now, transmit);
    }

    /// Opens a datagram if it is sealed, and returns its length.
    fn open(&self, from: SocketAddr, datagram: &mut [u8]) -> Option<usize> {
        let Some(sealing) = &self.sealing else { return Some(datagram.len()) };
        let transmit = &mut |to: Endpoint, datagram: &[u8]| self.transmit(to.remote, datagram);
        sealing.borrow_mut().open(from.into(), datagram, Ticks(self.now()), transmit).ok().flatten()
    }

    fn transmit(&self, to: SocketAddr, datagram: &[u8]) {
        // Skip anything short enough to be a greeting.
        if let Some(front) = datagram.first_chunk().filter(|_| datagram.len() > MEETING_BYTES) {
            self.front.set(*front);
        }
        self.socket.borrow_mut().send(to.into(), datagram, &mut log_send_error);
    }

    fn flush(&self) {
        self.socket.borrow_mut().flush(&mut log_send_error);
    }

    /// Microseconds since its creation.
    pub fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

impl Load {
    /// Creates a client for nodes, with its own socket.
    ///
    /// # Errors
    /// If the socket cannot be created.
    pub fn new() -> io::Result<Self> {
        let mut load = Self::plain()?;
        let sealing = key::keys().map(|keys| ClientSealing::new(keys, None, Ticks(0)));
        load.wire.sealing = sealing.transpose()?.map(RefCell::new);
        Ok(load)
    }

    /// Like `new`, but never seals.
    ///
    /// # Errors
    /// If the socket cannot be created.
    pub fn plain() -> io::Result<Self> {
        let mut socket = Socket::new(large_buffer_socket(0)?)?;
        let poll = Poll::new()?;
        poll.registry().register(socket.source(), Token(0), Interest::READABLE)?;
        let socket = RefCell::new(socket);
        Ok(Self {
            wire: Wire { socket, started: Instant::now(), sealing: None, front: Cell::default() },
            poll,
            events: Events::with_capacity(1),
            incoming: vec![0; usize::from(u16::MAX)].into_boxed_slice(),
        })
    }

    /// The header of the last request sent, as an eavesdropper would see it.
    pub const fn front(&self) -> Front {
        self.wire.front.get()
    }

    /// Keeps all slots busy for `duration`, and then waits for the operations in progress.
    ///
    /// # Errors
    /// If an operation fails, progress stalls, or a signal arrives.
    pub fn run(&mut self, flow: &mut impl Flow, duration: Duration) -> io::Result<Slice> {
        let start = Instant::now();
        let mut slice = Slice { duration, finished: 0, latencies: histogram()? };
        let mut started = vec![start; flow.slots()];
        for slot in 0..flow.slots() {
            flow.start(slot, &self.wire)?;
        }
        let mut busy = flow.slots();
        let (mut last_answer, mut last_check) = (start, start);
        while busy > 0 {
            while let Some((length, from)) = self.receive()? {
                let datagram = self.incoming.get(..length).unwrap_or_default();
                let Some(slot) = flow.receive(from, datagram, &self.wire)? else { continue };
                last_answer = Instant::now();
                slice.finished += 1;
                let Some(started) = started.get_mut(slot) else { continue };
                let latency =
                    u64::try_from((last_answer - *started).as_nanos()).unwrap_or(u64::MAX);
                slice.latencies.saturating_record(latency);
                if last_answer - start < duration {
                    *started = last_answer;
                    flow.start(slot, &self.wire)?;
                } else {
                    busy -= 1;
                }
            }
            interrupt::check()?;
            let now = Instant::now();
            if now - last_check >= CHECK_INTERVAL {
                last_check = now;
                flow.tick(&self.wire)?;
            }
            if now - last_answer > MAX_SILENCE {
                return Err(io::Error::other(format!(
                    "{busy} operations without an answer for {} s",
                    MAX_SILENCE.as_secs()
                )));
            }
            if busy > 0 {
                self.wait()?;
            }
        }
        slice.duration = start.elapsed();
        self.wire.flush();
        Ok(slice)
    }

    fn receive(&mut self) -> io::Result<Option<(usize, SocketAddr)>> {
        loop {
            let received = self.wire.socket.borrow_mut().receive(&mut self.incoming);
            match received {
                Ok(Some((length, Endpoint { remote: from, .. }))) => {
                    let datagram = self.incoming.get_mut(..length).unwrap_or_default();
                    if let Some(length) = self.wire.open(from, datagram) {
                        return Ok(Some((length, from)));
                    }
                }
                Ok(None) => return Ok(None),
                // A node is down.
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn wait(&mut self) -> io::Result<()> {
        self.wire.flush();
        match self.poll.poll(&mut self.events, Some(CHECK_INTERVAL)) {
            Err(error) if error.kind() != ErrorKind::Interrupted => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

/// A local socket with a large receive buffer.
///
/// # Errors
/// If the port is in use.
pub fn large_buffer_socket(port: u16) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(loopback(port))?;
    socket.set_nonblocking(true)?;
    enlarge_buffers(&socket)?;
    Ok(socket)
}

fn log_send_error(to: Endpoint, error: io::Error) {
    log::debug!("cannot send a datagram to {to}: {error}");
}

/// A histogram of nanoseconds with three significant digits.
///
/// # Errors
/// Only if its bounds are invalid.
pub fn histogram() -> io::Result<Histogram<u64>> {
    Histogram::new_with_bounds(1, 100_000_000_000, 3).map_err(io::Error::other)
}

/// The interval between timeout checks, shorter than any retry timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);
const MAX_SILENCE: Duration = Duration::from_secs(10);
