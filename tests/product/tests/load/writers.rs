//! Writers at a member's gateway, each of which sends its next change when it has an answer.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use coracle_machines::store::Response;
use coracle_product::Sim;
use coracle_server::internal::{Admitted, Class, HandleInternals, Submission, Submitted};
use coracle_server::{Handle, Pending};
use coracle_store::internal::direct;
use coracle_store::{Change, Store};

pub struct Writers {
    id: u32,
    handle: Handle<Store>,
    command: Vec<u8>,
    /// The writers that have nothing in progress, and those that pause after a refusal.
    ready: usize,
    pausing: VecDeque<Duration>,
    waiting: Vec<(Pending<Submitted<Response>>, Admitted, Duration)>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub done: u64,
    pub refused: u64,
    /// The changes that were admitted, and did not succeed.
    pub failed: u64,
    /// The longest time that an admitted change took.
    pub slowest: Duration,
}

impl Writers {
    pub fn new(sim: &Sim, id: u32, count: usize, value_bytes: usize) -> Self {
        let change = Change::new().set("load", vec![7; value_bytes]);
        let mut client = sim.client(&[1, 2, 3]);
        client.need_versions().unwrap();
        client.change(&change).unwrap();
        let (handle, command) = (sim.handle(id).unwrap(), direct::encode_change(&change, None));
        let (pausing, waiting) = Default::default();
        Self { id, handle, command: command.unwrap(), ready: count, pausing, waiting }
    }

    pub const fn add(&mut self, count: usize) {
        self.ready += count;
    }

    pub fn run(&mut self, sim: &Sim, duration: Duration) -> Counts {
        let (mut counts, end) = (Counts::default(), sim.now() + duration);
        while sim.now() < end {
            while self.pausing.pop_front_if(|until| *until <= sim.now()).is_some() {
                self.ready += 1;
            }
            for _ in 0..self.ready.min(BATCH) {
                self.ready -= 1;
                if let Some(admitted) = self.admit() {
                    let submission = Submission::new(self.command.clone()).within(LIMIT);
                    self.waiting.push((self.handle.submit(submission), admitted, sim.now()));
                } else {
                    counts.refused += 1;
                    self.pausing.push_back(sim.now() + PAUSE);
                }
            }
            sim.serve_handles(self.id);
            sim.sleep(TURN);
            self.waiting.retain_mut(|(pending, _, since)| {
                let Some(outcome) = outcome(pending) else { return true };
                match outcome {
                    Ok(Submitted::Applied { response: Response::Done, .. }) => counts.done += 1,
                    _ => counts.failed += 1,
                }
                counts.slowest = counts.slowest.max(sim.now().saturating_sub(*since));
                self.ready += 1;
                false
            });
        }
        counts
    }

    fn admit(&self) -> Option<Admitted> {
        let mut admitted = self.handle.admission().admit(Class::Change).ok()?;
        admitted.hold_body(self.command.len(), 2 * self.command.len()).ok().map(|()| admitted)
    }
}

pub fn outcome<F: Future + Unpin>(pending: &mut F) -> Option<F::Output> {
    match Pin::new(pending).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(outcome) => Some(outcome),
        Poll::Pending => None,
    }
}

/// A gateway's turn, and the requests that it reads in one.
const TURN: Duration = Duration::from_millis(4);
const BATCH: usize = 256;
/// The time limit of etcd's API.
const LIMIT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(500);
