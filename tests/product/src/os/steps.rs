//! The event loop of a member in a simulated process.

mod system;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use coracle::{EntryId, ProposeError, Ticks};
use coracle_server::internal::{
    Endpoint, Filter, Inbox, Member, Outbox, ServerInternals, Staleness, StepsInternals, TimeScale,
    Traffic, Way,
};
use coracle_server::{End, Handle, HostNode, Server, ThreadMachine};

use super::kernel::{WaitQueue, is_dead, kernel};
use super::{Instant, UdpSocket};
use coracle_world::clock::micros;
use system::System;

/// Like [`coracle_server::Steps`]. It counts no traffic, and does not reload keys.
pub struct Steps<M: ThreadMachine> {
    member: Box<Member<M>>,
    inbox: Inbox<M>,
    port: Port,
    system: System,
    woken: Arc<Woken>,
    traffic: Traffic,
}

/// A member's socket, behind its filter.
struct Port {
    socket: UdpSocket,
    filter: Option<Box<dyn Filter>>,
    opened: Instant,
    scale: TimeScale,
}

#[derive(Default)]
struct Woken {
    is_set: AtomicBool,
    queue: WaitQueue,
}

/// Like [`Server::open`].
pub fn open_member<M: ThreadMachine>(
    server: Server<M>,
    socket: UdpSocket,
    filter: Option<impl Filter + 'static>,
) -> io::Result<Steps<M>> {
    let (system, seed) = (System::default(), kernel().sim.net().seed());
    let woken = Arc::new(Woken { queue: socket.readable(), ..Woken::default() });
    let mut steps = Steps {
        member: Box::new(server.member(Box::new(system.clone()), seed)?),
        inbox: Inbox::new(Arc::clone(&woken).into()),
        port: Port {
            socket,
            filter: filter.map(|it| Box::new(it) as _),
            opened: Instant::now(),
            scale: TimeScale::default(),
        },
        system,
        woken,
        traffic: Traffic::default(),
    };
    while steps.member.is_starting() {
        steps.turn()?;
    }
    Ok(steps)
}

/// Blocks until an operation of a [`Handle`] has its outcome.
pub fn wait_for<F: Future>(pending: F) -> F::Output {
    let (mut pending, woken) = (pin!(pending), Arc::<Woken>::default());
    let waker = Waker::from(Arc::clone(&woken));
    woken.queue.poll(|| match pending.as_mut().poll(&mut Context::from_waker(&waker)) {
        Poll::Ready(outcome) => Some(outcome),
        Poll::Pending => None,
    })
}

impl<M: ThreadMachine> Steps<M> {
    pub fn handle(&self) -> Handle<M> {
        self.inbox.handle()
    }

    pub fn node(&self) -> &HostNode<M> {
        self.member.node()
    }

    pub fn run(&mut self) -> io::Result<End> {
        loop {
            if let Some(end) = self.turn()? {
                return Ok(end);
            }
        }
    }

    pub fn turn(&mut self) -> io::Result<Option<End>> {
        self.pass_time()?;
        self.receive();
        let end = self.poll()?;
        if end.is_none() {
            self.wait()?;
        }
        Ok(end)
    }

    pub fn pass_time(&mut self) -> io::Result<()> {
        let now = self.port.now();
        self.system.complete_disk_work(now);
        self.member.tell_time(now)
    }

    pub fn receive(&mut self) {
        let now = self.member.now();
        while let Some((from, mut datagram)) = self.port.receive() {
            self.member.step(now, from, &mut datagram, &mut self.port);
        }
        for (name, result) in self.system.complete_lookups() {
            self.member.resolved(&name, &result);
        }
        self.inbox.deliver(&mut self.member, || now);
    }

    pub fn poll(&mut self) -> io::Result<Option<End>> {
        let end = self.member.poll(&mut self.port)?;
        self.port.flush();
        Ok(end)
    }

    pub fn wait(&mut self) -> io::Result<()> {
        let now = self.member.now();
        let held = self.port.filter.as_ref().and_then(|filter| filter.deadline());
        let deadlines = [self.member.deadline(), held, self.system.schedule(now)];
        let deadline = deadlines.into_iter().flatten().min();
        let real = |time| self.port.scale.real(time);
        let wait = deadline.and_then(real).zip(real(now)).map(|(end, now)| end.since(now));
        let wait = if deadline.is_some_and(|end| end <= now) { Some(Ticks(0)) } else { wait };
        // Even a busy loop takes time.
        let timeout = Duration::from_micros(wait.unwrap_or(Ticks::NEVER.since(now)).0.max(1));
        self.woken.queue.poll_for(timeout, || {
            let is_woken = self.woken.is_set.swap(false, Ordering::Relaxed);
            (is_woken || self.port.socket.has_datagrams()).then_some(())
        });
        Ok(())
    }
}

impl<M: ThreadMachine> StepsInternals<M> for Steps<M> {
    fn propose(&mut self, command: &M::Command<'_>) -> Result<EntryId, ProposeError> {
        self.member.propose(self.port.now(), command)
    }

    fn set_speed(&mut self, ticks_per_millisecond: u32) {
        let real = self.port.real_time();
        self.port.scale.set_speed(real, ticks_per_millisecond);
    }

    fn set_wall_clock(&mut self, clock: fn() -> std::time::SystemTime) {
        self.member.set_wall_clock(clock);
    }

    fn staleness(&self) -> &Staleness {
        self.member.staleness()
    }

    fn traffic(&self) -> &Traffic {
        &self.traffic
    }
}

impl<M: ThreadMachine> Drop for Steps<M> {
    fn drop(&mut self) {
        if !is_dead() {
            self.system.flush();
        }
    }
}

impl Port {
    fn now(&self) -> Ticks {
        self.scale.scaled(self.real_time())
    }

    fn real_time(&self) -> Ticks {
        Ticks(micros(self.opened.elapsed()))
    }

    fn receive(&mut self) -> Option<(Endpoint, Vec<u8>)> {
        if let Some(delayed) = self.next_due(Way::In) {
            return Some(delayed);
        }
        loop {
            let (from, datagram) = self.socket.next_datagram()?;
            if self.admits(Way::In, from, &datagram) {
                return Some((from, datagram));
            }
        }
    }

    fn admits(&mut self, way: Way, other: Endpoint, datagram: &[u8]) -> bool {
        let now = self.now();
        self.filter.as_mut().is_none_or(|filter| filter.admits(way, other.remote, datagram, now))
    }

    fn next_due(&mut self, way: Way) -> Option<(Endpoint, Vec<u8>)> {
        let now = self.now();
        let (other, datagram) = self.filter.as_mut()?.next_due(way, now)?;
        Some((other.into(), datagram))
    }
}

impl Outbox for Port {
    fn send(&mut self, to: Endpoint, datagram: &[u8]) {
        if self.admits(Way::Out, to, datagram) {
            self.socket.transmit(to, datagram);
        }
    }

    fn flush(&mut self) {
        while let Some((to, datagram)) = self.next_due(Way::Out) {
            self.socket.transmit(to, &datagram);
        }
    }
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Relaxed);
        self.queue.wake();
    }
}
