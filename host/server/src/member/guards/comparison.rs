//! Compares digests of the members' states at one index, and raises an alarm if they differ.
//!
//! The leader picks the last index of its log, which no member has passed yet, and asks all of them
//! for their digest there. Nothing enters the log. A member that hears of it too late skips the
//! round.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use coracle::internal::NodeInternals;
use coracle::{Epoch, Index, NodeId, RoleName, StateMachine, Ticks};
use log::{error, warn};

use crate::environment::Environment;
use crate::guards::digest::Freeze;
use crate::guards::fault::caught;
use crate::guards::probe::{Digest, Probe, Probed, Progress};
use crate::inquiry::{Inquiries, SHORT_TIMEOUT, Task};
use crate::member::contacts::Contacts;
use crate::platform::HostNode;
use crate::report::warnings::diverged;

pub struct Comparison<M> {
    freeze: Freeze<M>,
    interval: Ticks,
    inquiries: Inquiries,
    /// This member's latest digest. An idle member never takes another.
    own: Option<Own>,
    /// The leader's round, which yields its own digest beside each other member's.
    round: Task<Vec<(NodeId, Digest, Digest)>>,
    round_at: Ticks,
    /// When the round began, until the leader's own digest is ready.
    began: Option<Ticks>,
    diverged_from: Option<NodeId>,
    /// Whether this member's digest differs, until it takes the result. A leader learns only that
    /// it agrees with its followers.
    pub verdict: Option<bool>,
    /// Whether further digests must include the state after a restart.
    is_in_doubt: bool,
}

type Position = (Epoch, Index);

struct Own {
    position: Position,
    is_reached: bool,
    /// Holds `None` if the index was missed.
    digest: Arc<OnceLock<Option<Digest>>>,
}

impl<M: StateMachine> Comparison<M> {
    pub fn new(freeze: Freeze<M>, interval: Ticks, inquiries: Inquiries) -> Self {
        let (round, round_at) = (Task::NONE, interval);
        Self {
            freeze,
            interval,
            inquiries,
            own: None,
            round,
            round_at,
            began: None,
            diverged_from: None,
            verdict: None,
            is_in_doubt: false,
        }
    }

    pub const fn diverged_from(&self) -> Option<NodeId> {
        self.diverged_from
    }

    pub const fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    /// Whether the states differ. If that needs the digest after a restart, the next round includes
    /// it.
    fn judge(&mut self, ours: Digest, theirs: Digest) -> Option<bool> {
        if ours.is_in_doubt(theirs) {
            (self.is_in_doubt, self.own, self.round_at) = (true, None, Ticks(0));
        }
        ours.differs_from(theirs)
    }

    /// The index at which a digest is still to be taken.
    pub fn awaited(&self) -> Option<Index> {
        self.own.as_ref().filter(|own| !own.is_reached).map(|own| own.position.1)
    }

    /// Captures the state if it is at the index that was asked for. Call it after each command.
    #[inline]
    pub fn on_applied(&mut self, node: &HostNode<M>, environment: &mut dyn Environment) {
        let applied = node.raft().applied();
        if self.own.as_ref().is_some_and(|own| !own.is_reached && applied >= own.position.1) {
            self.capture(node, environment);
        }
    }

    #[cold]
    fn capture(&mut self, node: &HostNode<M>, environment: &mut dyn Environment) {
        let Some(own) = self.own.as_mut().filter(|_| !node.is_state_away()) else { return };
        own.is_reached = true;
        let digest = Arc::clone(&own.digest);
        if (node.raft().hard_state().epoch, node.raft().applied()) != own.position {
            digest.get_or_init(|| None);
            return;
        }
        let frozen = (self.freeze)(node.machine());
        let compute = move || {
            digest.get_or_init(|| {
                let failed = |why: &String| warn!("the state's digest has panicked: {why}");
                caught(frozen).inspect_err(failed).ok().flatten()
            });
        };
        if let Err(error) = environment.spawn("digest", Box::new(compute)) {
            warn!("no thread for the state's digest: {error}");
            own.digest.get_or_init(|| None);
        }
    }

    /// Asks for the digest at a position, unless another one is still being computed.
    fn want(&mut self, position: Position, node: &HostNode<M>, environment: &mut dyn Environment) {
        let is_kept =
            |own: &Own| own.position == position || own.is_reached && own.digest.get().is_none();
        if !self.own.as_ref().is_some_and(is_kept) {
            self.own = Some(Own { position, is_reached: false, digest: Arc::default() });
        }
        self.on_applied(node, environment);
    }

    /// Answers the leader, and compares with its digest if that is known.
    pub fn on_probe(
        &mut self,
        node: &HostNode<M>,
        position: Position,
        leader: Option<Digest>,
        environment: &mut dyn Environment,
    ) -> Progress {
        let raft = node.raft();
        if position.0 != raft.hard_state().epoch || raft.role() == RoleName::Leader {
            return Progress::Missed;
        }
        self.want(position, node, environment);
        let own = self.own.as_ref().filter(|own| own.position == position);
        let Some(digest) = own.and_then(|own| own.digest.get().copied()) else {
            return Progress::Pending;
        };
        let differs = digest.zip(leader).and_then(|(ours, theirs)| self.judge(ours, theirs));
        if let Some((differs, leader)) = differs.zip(raft.leader()) {
            self.verdict = Some(differs);
            self.report(node, differs.then_some(leader));
        }
        digest.map_or(Progress::Missed, Progress::Done)
    }

    pub fn update(
        &mut self,
        node: &HostNode<M>,
        contacts: &Contacts,
        environment: &mut dyn Environment,
        now: Ticks,
    ) {
        self.on_applied(node, environment);
        let raft = node.raft();
        if raft.role() != RoleName::Leader {
            (self.round, self.began) = (Task::NONE, None);
            return;
        }
        if now >= self.round_at && !self.round.is_running() {
            self.round_at = now.plus(self.interval);
            let position = (raft.hard_state().epoch, raft.last().index);
            let others = contacts.others(node, |member| !member.is_witness());
            if !others.is_empty() {
                self.want(position, node, environment);
            }
            if let Some(own) = self.own.as_ref().filter(|own| own.position == position) {
                let (inquiries, digest) = (self.inquiries.clone(), Arc::clone(&own.digest));
                self.round = Task::new(compare(inquiries, others, position, digest));
                self.began = Some(now);
            }
        }
        let is_ready = self.own.as_ref().is_some_and(|own| own.digest.get().is_some());
        if let Some(began) = self.began.take_if(|_| is_ready) {
            self.round_at = self.round_at.max(now.plus(now.since(began).times(PAUSE_FACTOR)));
        }
        let digests = self.round.poll().unwrap_or_default();
        let judge = |(id, ours, theirs)| Some((id, self.judge(ours, theirs)?));
        let compared: Vec<_> = digests.into_iter().filter_map(judge).collect();
        // A member that was not compared keeps its alarm.
        let is_open = |id: &NodeId| {
            raft.configuration().members.iter().any(|it| it.member.id == *id)
                && compared.iter().all(|(other, _)| other != id)
        };
        let differing = compared.iter().find(|(_, differs)| *differs).map(|(id, _)| *id);
        self.report(node, differing.or(self.diverged_from.filter(is_open)));
        // It may have differed from an earlier leader, which was the wrong one.
        if !compared.is_empty() && self.diverged_from.is_none() {
            self.verdict = Some(false);
        }
    }

    fn report(&mut self, node: &HostNode<M>, other: Option<NodeId>) {
        let id = node.raft().member().id;
        let index = self.own.as_ref().map_or(Index::ZERO, |own| own.position.1);
        match (std::mem::replace(&mut self.diverged_from, other), other) {
            (before, Some(other)) if before != Some(other) => {
                error!("Node {id} raises an alarm at index {index}: {}", diverged(other));
            }
            (Some(_), None) => warn!("Node {id} clears its alarm diverged"),
            (None, None) | (_, Some(_)) => {}
        }
    }
}

/// Asks the others until they and the leader have their digests.
async fn compare(
    inquiries: Inquiries,
    mut open: Vec<(NodeId, SocketAddr)>,
    (epoch, index): Position,
    own: Arc<OnceLock<Option<Digest>>>,
) -> Vec<(NodeId, Digest, Digest)> {
    let (deadline, mut pause, mut compared) =
        (inquiries.now().plus(LIMIT), FIRST_PAUSE, Vec::new());
    while !open.is_empty() && own.get() != Some(&None) && inquiries.now() < deadline {
        let leader = own.get().copied().flatten();
        let ask = |(id, at): (NodeId, SocketAddr)| {
            (id, at, inquiries.probe(&[at], Probe::Digest { epoch, index, leader }, SHORT_TIMEOUT))
        };
        for (id, at, answer) in open.drain(..).map(ask).collect::<Vec<_>>() {
            match (answer.await, leader) {
                (Probed::Answer(Progress::Done(theirs)), Some(ours)) => {
                    compared.push((id, ours, theirs));
                }
                (Probed::Answer(Progress::Done(_) | Progress::Pending), _) => open.push((id, at)),
                (Probed::Answer(Progress::Missed) | Probed::Unsupported | Probed::Silent, _) => {}
            }
        }
        if !open.is_empty() {
            inquiries.sleep(pause).await;
            pause = pause.times(2).min(SHORT_TIMEOUT);
        }
    }
    compared
}

/// The next round waits at least this many times as long as the last digest took.
const PAUSE_FACTOR: u64 = 50;
const FIRST_PAUSE: Ticks = Ticks(10_000);
const LIMIT: Ticks = Ticks(60_000_000);
