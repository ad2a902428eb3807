//! The only place where a node waits: a UDP socket, a timer and a waker in one `mio::Poll`.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::thread;
use std::time::{Duration, Instant};

use coracle::Ticks;
use log::{debug, warn};
use mio::{Events, Interest, Poll, Token};

use crate::datagram::Endpoint;
use crate::datagram::filter::{Filter, Way};
use crate::datagram::traffic::Traffic;
use crate::environment::Outbox;
use crate::shell::socket::{Socket, enlarge_buffers};
use crate::shell::speed::AdjustableClock;
use crate::shell::timer::Timer;
use crate::shell::turns::Turns;
use crate::shell::unsent::Unsent;

/// A node's event sources. A tick is a microsecond since the loop was created.
pub struct EventLoop {
    poll: Poll,
    events: Events,
    socket: Socket,
    unsent: Unsent,
    timer: Timer,
    waker: Waker,
    pub clock: AdjustableClock,
    /// Whether the socket may hold datagrams. Its events are edge-triggered.
    readable: bool,
    /// Injects faults between the loop and its socket.
    pub filter: Option<Box<dyn Filter>>,
    pub traffic: Traffic,
    pub turns: Turns,
}

impl EventLoop {
    /// Creates a loop around this socket.
    pub fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        let poll = Poll::new()?;
        let socket = register(socket, &poll)?;
        let timer = Timer::new(poll.registry(), TIMER)?;
        let waker = Arc::new(PollWaker(mio::Waker::new(poll.registry(), WAKER)?)).into();
        let events = Events::with_capacity(SOURCES);
        let (clock, readable, filter) = (AdjustableClock::start(), true, None);
        let traffic = Traffic::default();
        let (unsent, turns) = (Unsent::default(), Turns::default());
        Ok(Self {
            poll,
            events,
            socket,
            unsent,
            timer,
            waker,
            clock,
            readable,
            filter,
            traffic,
            turns,
        })
    }

    /// Returns a waker that interrupts a wait from another thread.
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// The current time.
    pub fn now(&self) -> Ticks {
        self.clock.now()
    }

    /// Receives the next datagram, if there is one.
    ///
    /// An error on a UDP socket concerns an earlier datagram, such as one sent to a closed port, so
    /// it is not fatal.
    pub fn receive(&mut self, buffer: &mut [u8]) -> Option<(usize, Endpoint)> {
        if self.filter.is_some()
            && let Some((from, datagram)) = self.next_due(Way::In)
        {
            let length = datagram.len().min(buffer.len());
            buffer[..length].copy_from_slice(&datagram[..length]);
            return Some((length, from.into()));
        }
        let mut dropped = 0;
        while self.readable && dropped < MAX_DROPPED {
            match self.socket.receive(buffer) {
                Ok(Some((length, from))) => {
                    self.traffic.received(length);
                    let datagram = buffer.get(..length).unwrap_or_default();
                    if self.admits(Way::In, from.remote, datagram) {
                        return Some((length, from));
                    }
                    dropped += 1;
                }
                Ok(None) => self.readable = false,
                Err(error) => {
                    debug!("receiving: {error}");
                    return None;
                }
            }
        }
        None
    }

    fn transmit(&mut self, to: Endpoint, datagram: &[u8]) {
        let Self { socket, unsent, clock, .. } = self;
        unsent.on_sent(to.remote, || clock.now());
        let mut lost = |to: Endpoint, error| unsent.on_refused(to.remote, &error, clock.now());
        socket.send(to, datagram, &mut lost);
    }

    /// Sends the delayed datagrams that are due.
    #[cold]
    fn transmit_held(&mut self) {
        while let Some((to, datagram)) = self.next_due(Way::Out) {
            self.transmit(to.into(), &datagram);
        }
    }

    /// Waits for a datagram, a wake-up or the deadline. Returns at once if datagrams are pending.
    pub fn wait(&mut self, deadline: Option<Ticks>) -> io::Result<()> {
        self.flush();
        let held = self.filter.as_ref().and_then(|filter| filter.deadline());
        let deadline = deadline.into_iter().chain(held).min();
        let now = self.now();
        self.turns.end(now, &self.traffic);
        self.unsent.update(now);
        let mut timeout = self.readable.then_some(Duration::ZERO);
        match deadline {
            Some(deadline) if deadline <= now => timeout = Some(Duration::ZERO),
            Some(deadline) => {
                if let Some((deadline, now)) = self.clock.in_real_time(deadline, now) {
                    timeout = timeout.or(self.timer.arm(deadline, now)?);
                }
            }
            None => {}
        }
        self.traffic.waited();
        self.traffic.called(1 + self.socket.take_calls() + self.timer.take_calls());
        match self.poll.poll(&mut self.events, timeout) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            Err(error) => return Err(error),
        }
        if self.events.iter().any(|event| event.token() == SOCKET) {
            self.readable = true;
            self.socket.on_arrival();
        }
        Ok(())
    }

    fn admits(&mut self, way: Way, other: SocketAddr, datagram: &[u8]) -> bool {
        let Some(filter) = &mut self.filter else { return true };
        filter.admits(way, other, datagram, self.clock.now())
    }

    #[inline(never)]
    fn next_due(&mut self, way: Way) -> Option<(SocketAddr, Vec<u8>)> {
        self.filter.as_mut()?.next_due(way, self.clock.now())
    }
}

impl Outbox for EventLoop {
    fn send(&mut self, to: Endpoint, datagram: &[u8]) {
        self.traffic.sent(datagram.len());
        if self.admits(Way::Out, to.remote, datagram) {
            self.transmit(to, datagram);
        }
    }

    fn flush(&mut self) {
        if self.filter.is_some() {
            self.transmit_held();
        }
        let Self { socket, unsent, clock, .. } = self;
        socket.flush(&mut |to, error| unsent.on_refused(to.remote, &error, clock.now()));
    }

    fn rebind(&mut self, address: SocketAddr) -> io::Result<()> {
        let socket = register(std::net::UdpSocket::bind(address)?, &self.poll)?;
        self.flush();
        // Closing the old socket removes it from the poll.
        self.socket = socket;
        self.readable = true;
        self.traffic.set_rebound(address);
        Ok(())
    }
}

fn register(socket: std::net::UdpSocket, poll: &Poll) -> io::Result<Socket> {
    socket.set_nonblocking(true)?;
    enlarge_buffers(&socket)?;
    let mut socket = Socket::new(socket)?;
    poll.registry().register(socket.source(), SOCKET, Interest::READABLE)?;
    Ok(socket)
}

/// Binds a socket, and retries for `patience` while the address is in use.
///
/// # Errors
/// Names the address and the problem.
pub fn bind(address: SocketAddr, patience: Duration) -> io::Result<std::net::UdpSocket> {
    let deadline = Instant::now() + patience;
    let mut is_told = false;
    loop {
        let error = match std::net::UdpSocket::bind(address) {
            Ok(socket) => return Ok(socket),
            Err(error) => error,
        };
        if error.kind() != ErrorKind::AddrInUse || Instant::now() >= deadline {
            let (ip, port) = (address.ip(), address.port());
            return Err(io::Error::new(error.kind(), format!("port {port} of {ip}: {error}")));
        }
        if !is_told {
            warn!("port {} is in use; trying for {} s", address.port(), patience.as_secs());
            is_told = true;
        }
        thread::sleep(BIND_INTERVAL);
    }
}

const SOCKET: Token = Token(0);
const TIMER: Token = Token(1);
const WAKER: Token = Token(2);
const SOURCES: usize = 3;
/// The limit for one call, so that a flood from a filtered sender does not stall the loop.
const MAX_DROPPED: usize = 1024;
const BIND_INTERVAL: Duration = Duration::from_millis(100);

struct PollWaker(mio::Waker);

impl Wake for PollWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if let Err(error) = self.0.wake() {
            warn!("the loop cannot be woken: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::addressing::loopback;

    fn event_loop() -> (EventLoop, SocketAddr) {
        let socket = bind(loopback(0), Duration::ZERO).unwrap();
        let address = socket.local_addr().unwrap();
        (EventLoop::new(socket).unwrap(), address)
    }

    #[test]
    fn every_datagram_that_arrived_is_received_before_the_next_wait() {
        let (mut event_loop, own) = event_loop();
        for number in 0..5u8 {
            event_loop.send(own.into(), &[number]);
        }
        event_loop.wait(None).unwrap();
        let mut buffer = [0; 16];
        let mut numbers = Vec::new();
        while let Some((length, from)) = event_loop.receive(&mut buffer) {
            assert_eq!((length, from), (1, own.into()));
            numbers.push(buffer[0]);
        }
        assert_eq!(numbers, [0, 1, 2, 3, 4]);
    }

    #[test]
    fn a_datagram_that_arrives_while_a_batch_is_half_handled_is_not_left_waiting() {
        let (mut event_loop, own) = event_loop();
        let mut buffer = [0; 16];
        (0..3).for_each(|number| event_loop.send(own.into(), &[number]));
        event_loop.wait(None).unwrap();
        assert!(event_loop.receive(&mut buffer).is_some());
        event_loop.send(own.into(), &[3]);
        event_loop.wait(None).unwrap();
        let rest = std::iter::from_fn(|| event_loop.receive(&mut buffer).map(|_| buffer[0]));
        assert_eq!(rest.collect::<Vec<_>>(), [1, 2, 3]);
    }

    #[test]
    fn a_filter_and_the_counters_see_each_datagram_of_a_run() {
        struct Odd;

        impl Filter for Odd {
            fn admits(&mut self, way: Way, _: SocketAddr, datagram: &[u8], _: Ticks) -> bool {
                matches!(way, Way::Out) || datagram[0] % 2 == 1
            }

            fn next_due(&mut self, _: Way, _: Ticks) -> Option<(SocketAddr, Vec<u8>)> {
                None
            }

            fn deadline(&self) -> Option<Ticks> {
                None
            }
        }

        let (mut event_loop, own) = event_loop();
        event_loop.filter = Some(Box::new(Odd));
        (0..6).for_each(|number| event_loop.send(own.into(), &[number; 100]));
        event_loop.wait(None).unwrap();
        let mut buffer = [0; 1500];
        let next = || event_loop.receive(&mut buffer).map(|(length, _)| (length, buffer[0]));
        assert_eq!(std::iter::from_fn(next).collect::<Vec<_>>(), [(100, 1), (100, 3), (100, 5)]);
        assert_eq!(event_loop.traffic.counted().received, 6);
    }

    #[test]
    fn a_wait_ends_at_its_deadline() {
        let (mut event_loop, _) = event_loop();
        let mut buffer = [0; 16];
        assert!(event_loop.receive(&mut buffer).is_none());
        let deadline = event_loop.now().plus(Ticks(2500));
        while event_loop.now() < deadline {
            event_loop.wait(Some(deadline)).unwrap();
        }
    }

    #[test]
    fn another_thread_ends_a_wait() {
        let (mut event_loop, _) = event_loop();
        let mut buffer = [0; 16];
        assert!(event_loop.receive(&mut buffer).is_none());
        let waker = event_loop.waker();
        thread::spawn(move || waker.wake());
        event_loop.wait(None).unwrap();
    }

    #[test]
    fn a_datagram_to_nobody_is_only_lost() {
        let (mut event_loop, own) = event_loop();
        let nobody = bind(loopback(0), Duration::ZERO).unwrap().local_addr().unwrap();
        event_loop.send(nobody.into(), b"lost");
        event_loop.send(nobody.into(), b"lost too");
        event_loop.send(own.into(), b"kept");
        event_loop.wait(None).unwrap();
        let mut buffer = [0; 16];
        assert_eq!(event_loop.receive(&mut buffer), Some((4, own.into())));
    }

    #[test]
    fn a_port_in_use_is_an_error_in_the_end() {
        let taken = bind(loopback(0), Duration::ZERO).unwrap();
        let address = taken.local_addr().unwrap();
        let error = bind(address, Duration::from_millis(150)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AddrInUse);
    }
}
