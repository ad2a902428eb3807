//! Floods a node with datagrams that it must drop.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use chacha20::ChaCha8Rng;
use coracle::ENVELOPE_BYTES;
use coracle_server::internal::limits::DATAGRAM_BYTES;
use rand_core::{Rng, SeedableRng};

use super::load::Front;
use super::statistics::per_second;

/// A kind of junk datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Garbage {
    /// Random bytes.
    Random,
    /// A genuine datagram's header, so that only authentication fails.
    Copied(Front),
}

/// A thread that floods one node until this is dropped.
pub struct Flood {
    should_stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<io::Result<f64>>>,
}

impl Flood {
    /// Starts sending `rate` maximum-size datagrams per second.
    ///
    /// # Errors
    /// If the socket or the thread cannot be created.
    pub fn start(to: SocketAddr, rate: u32, garbage: Garbage, seed: u64) -> io::Result<Self> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        // Connect, so that the flood stops with the node and never reaches a later user of its
        // port.
        socket.connect(to)?;
        let should_stop = Arc::new(AtomicBool::new(false));
        let stop_flag = Arc::clone(&should_stop);
        let datagrams = datagrams(garbage, seed);
        // A real thread, also in unit tests.
        let thread = thread::Builder::new()
            .name("flood".to_owned())
            .spawn(move || send(&socket, &datagrams, rate, &stop_flag))?;
        Ok(Self { should_stop, thread: Some(thread) })
    }

    /// Stops the flood, and returns the achieved rate per second.
    ///
    /// # Errors
    /// If a send failed.
    pub fn end(mut self) -> io::Result<f64> {
        self.should_stop.store(true, Ordering::Relaxed);
        let ended = self.thread.take().map(JoinHandle::join);
        ended.and_then(Result::ok).ok_or_else(|| io::Error::other("the flood has failed"))?
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        self.should_stop.store(true, Ordering::Relaxed);
        if let Some(Err(_)) = self.thread.take().map(JoinHandle::join) {
            log::debug!("the flood has failed");
        }
    }
}

/// A set of datagrams to send in rotation.
fn datagrams(garbage: Garbage, seed: u64) -> Vec<Vec<u8>> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let datagram = |_| {
        let mut datagram = vec![0; usize::from(DATAGRAM_BYTES) + ENVELOPE_BYTES];
        random.fill_bytes(&mut datagram);
        if let (Garbage::Copied(front), Some(start)) = (garbage, datagram.first_chunk_mut()) {
            *start = with_highest_count(front);
        }
        datagram
    };
    (0..DISTINCT_DATAGRAMS).map(datagram).collect()
}

/// Gives an envelope header the highest count, so that it passes the replay check and only
/// authentication rejects it. Other headers are unchanged.
fn with_highest_count(mut front: Front) -> Front {
    if let [SEALED, _, count @ ..] = &mut front
        && let Some(count) = count.first_chunk_mut::<6>()
    {
        *count = [u8::MAX; 6];
    }
    front
}

/// Sends in small bursts, as a network would, and larger ones only to catch up.
fn send(
    socket: &UdpSocket,
    datagrams: &[Vec<u8>],
    rate: u32,
    should_stop: &AtomicBool,
) -> io::Result<f64> {
    let start = Instant::now();
    let (mut sent, mut next) = (0, datagrams.iter().cycle());
    while !should_stop.load(Ordering::Relaxed) {
        let due = start.elapsed().as_micros() * u128::from(rate) / 1_000_000;
        let missing = u64::try_from(due).unwrap_or(u64::MAX).saturating_sub(sent);
        for datagram in
            next.by_ref().take(usize::try_from(missing).map_or(BURST, |it| it.min(BURST)))
        {
            match socket.send(datagram) {
                Ok(_) => sent += 1,
                // The socket buffer is full for now.
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        thread::sleep(PAUSE);
    }
    Ok(per_second(sent, start.elapsed()))
}

/// The first byte of an envelope.
const SEALED: u8 = 2;
const DISTINCT_DATAGRAMS: usize = 64;
const BURST: usize = 64;
const PAUSE: Duration = Duration::from_micros(20);

#[cfg(test)]
mod tests {
    use super::*;

    fn node() -> (UdpSocket, SocketAddr) {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    }

    #[test]
    fn a_copied_front_differs_from_the_real_one_in_its_count_only() {
        let real = [2, 70, 1, 0, 0, 0, 0, 0, 9, 8, 7, 6, 5, 4, 3, 2];
        let (socket, address) = node();
        let flood = Flood::start(address, 1000, Garbage::Copied(real), 1).unwrap();
        let mut buffer = [0; 2000];
        let mut last = Vec::new();
        for _ in 0..10 {
            let length = socket.recv(&mut buffer).unwrap();
            assert_eq!(length, 1232);
            assert_eq!(buffer[..16], [2, 70, 255, 255, 255, 255, 255, 255, 9, 8, 7, 6, 5, 4, 3, 2]);
            assert_ne!(buffer[16..length], last);
            last = buffer[16..length].to_vec();
        }
        assert!(flood.end().unwrap() > 0.0);
        let plain = [1; 16];
        assert_eq!(with_highest_count(plain), plain);
    }

    #[test]
    fn a_flood_keeps_its_rate_and_ends_with_its_node() {
        let (socket, address) = node();
        let flood = Flood::start(address, 2000, Garbage::Random, 1).unwrap();
        thread::sleep(Duration::from_millis(100));
        let rate = flood.end().unwrap();
        assert!((1.0..2001.0).contains(&rate), "{rate}");
        // The socket now accepts only another peer, so to the flood the node is gone.
        let (_other, elsewhere) = node();
        socket.connect(elsewhere).unwrap();
        let flood = Flood::start(address, 2000, Garbage::Random, 1).unwrap();
        while flood.thread.as_ref().is_some_and(|thread| !thread.is_finished()) {
            thread::sleep(Duration::from_millis(1));
        }
        assert!(flood.end().is_err());
    }
}
