//! Protects a state machine from other programs, from other versions, and from its own mistakes.

pub mod comparison;
pub mod vetting;

use std::io;
use std::time::Duration;

use coracle::internal::NodeInternals;
use coracle::internal::message::{Answer, Want};
use coracle::internal::wire::ClientRoute;
use coracle::{
    Admin, AdminAnswer, Change, ChangeError, ClientRequest, Index, NodeId, Refusal, RoleName,
    Storage, Ticks, Timing,
};
use log::{error, warn};

use super::Member;
use super::gate::{Action, Gate};
use super::maintenance::overflow::{self, Overflow};
use crate::addressing::place;
use crate::datagram::Endpoint;
use crate::environment::Outbox;
use crate::guards::digest::Freeze;
use crate::guards::name::Name;
use crate::guards::probe::{self, Compacted, Contents, Probe, Sampled};
use crate::inquiry::Inquiries;
use crate::limits::DATAGRAM_BYTES;
use crate::platform::{CLUSTER, ThreadMachine};
use crate::settings::Settings;
use crate::transfer::Echo;
use comparison::Comparison;
use vetting::{Vetted, Vetting};

/// The guards that a program has asked for.
pub struct Checks<M> {
    /// How the state's digest is taken, and how often.
    pub digest: Option<(Freeze<M>, Duration)>,
    pub gate: Option<OpenGate<M>>,
}

type OpenGate<M> = fn(Inquiries, Timing) -> Box<dyn Gate<M>>;

pub struct Guards<M> {
    /// Present if the machine has a name.
    pub vetting: Option<Box<Vetting>>,
    pub comparison: Option<Box<Comparison<M>>>,
    pub gate: Option<Box<dyn Gate<M>>>,
    has_bad_snapshot: bool,
    overflow: Box<Overflow>,
}

impl<M: ThreadMachine> Guards<M> {
    pub fn new(checks: Checks<M>, settings: &Settings, inquiries: &Inquiries) -> io::Result<Self> {
        settings.name().map_or(Ok(()), Name::check).map_err(io::Error::other)?;
        let vetting = |name: &Name| Box::new(Vetting::new(name.clone(), inquiries.clone()));
        let comparison = |(freeze, interval): (Freeze<M>, Duration)| {
            let interval = u64::try_from(interval.as_micros()).map_or(Ticks::NEVER, Ticks);
            Box::new(Comparison::new(freeze, interval, inquiries.clone()))
        };
        Ok(Self {
            vetting: settings.name().map(vetting),
            comparison: checks.digest.map(comparison),
            gate: checks.gate.map(|open| open(inquiries.clone(), settings.timing)),
            has_bad_snapshot: false,
            overflow: Box::new(Overflow::default()),
        })
    }
}

impl<M: ThreadMachine> Member<M> {
    /// Advances the guards. Returns whether they have left the node something to do.
    pub(super) fn update_guards(&mut self) -> bool {
        let Self { guards, node, contacts, environment, .. } = self;
        let (now, id) = (self.now, self.roster.id);
        guards.vetting.iter_mut().for_each(|vetting| vetting.update(now));
        let diverged_from = guards.comparison.as_mut().and_then(|comparison| {
            comparison.update(node, contacts, &mut **environment, now);
            comparison.diverged_from()
        });
        let fault = self.settings.bad_snapshot.get();
        match (std::mem::replace(&mut guards.has_bad_snapshot, fault.is_some()), &fault) {
            (false, Some(why)) => error!(
                "Node {id} discards its snapshot, which could not be restored, and keeps its log: {why}"
            ),
            (true, None) => warn!("Node {id} clears its alarm bad_snapshot"),
            (false, None) | (true, Some(_)) => {}
        }
        node.report_machine(diverged_from, fault.is_some());
        let gate = guards.gate.as_ref();
        guards.overflow.update(node, fault.is_some());
        if let Some(gate) =
            gate.filter(|_| guards.comparison.as_ref().is_some_and(|it| it.is_in_doubt()))
        {
            gate.include_restored_digests(node);
        }
        match guards.gate.as_mut().and_then(|gate| gate.update(node, contacts, now)) {
            Some(Action::Submit(request)) => self.on_request(now, request),
            Some(Action::Poll) => {}
            None => return false,
        }
        true
    }

    /// Whether a member's datagram must be dropped, because its sender may run another state machine.
    pub(super) fn is_unvetted(&mut self, from: Endpoint, datagram: &[u8]) -> bool {
        let Some(vetting) = &mut self.guards.vetting else { return false };
        let standing = vetting.of_sender(&self.node, from.remote, datagram, self.now);
        if standing == Vetted::Asked {
            self.run_maintenance_now();
        }
        standing != Vetted::Accepted
    }

    /// Answers a probe, or refuses a request that is meant for another state machine. Returns whether
    /// it did.
    pub(super) fn intercepts(
        &mut self,
        from: Endpoint,
        request: &ClientRequest<'_>,
        out: &mut dyn Outbox,
    ) -> bool {
        let is_foreign = request.route.cluster != CLUSTER;
        let answer = match (request.request.want, &mut self.guards.vetting) {
            (_, Some(_)) if is_foreign => Answer::Refused(Refusal::Malformed),
            (Want::Query { .. }, _) => return self.answer_probe(from, request, out),
            (
                Want::Admin(Admin::Change(Change::Add { member, sizes, address, .. })),
                Some(vetting),
            ) if self.node.raft().role() == RoleName::Leader && !sizes.is_witness() => {
                let at = place(&address).unwrap_or(from.remote);
                match vetting.of_member(&self.node, member, at, self.now) {
                    Vetted::Accepted => return false,
                    Vetted::Refused => Answer::Refused(Refusal::Malformed),
                    Vetted::Asked => {
                        self.run_maintenance_now();
                        Answer::Busy
                    }
                }
            }
            (Want::Admin(Admin::Change(Change::Remove(id) | Change::Demote(id))), _)
                if self.guards.has_bad_snapshot && overflow::is_indispensable(&self.node, id) =>
            {
                Answer::Admin(AdminAnswer::NotChanged(ChangeError::NotReady))
            }
            _ => return false,
        };
        self.reply(from, request, answer, out);
        true
    }

    /// Answers a request if it is a probe for this member. Returns whether it did.
    pub(super) fn answer_probe(
        &mut self,
        from: Endpoint,
        request: &ClientRequest<'_>,
        out: &mut dyn Outbox,
    ) -> bool {
        let Want::Query { query } = request.request.want else { return false };
        // A witness forwards the others, like any query.
        let is_ours = |probe: &Probe<'_>| {
            request.route.cluster == CLUSTER
                && (!self.settings.is_witness || matches!(probe, Probe::Standing { .. }))
        };
        let Some(probe) = Probe::decode(query).filter(is_ours) else { return false };
        let (index, answer) = (self.node.raft().applied(), self.answer(probe));
        self.reply(from, request, Answer::Answered { index, answer: &answer }, out);
        true
    }

    #[cold]
    fn answer(&mut self, probe: Probe<'_>) -> Vec<u8> {
        let Self { guards, node, environment, maintenance, .. } = self;
        match probe {
            Probe::Name => {
                let name = self.settings.name().map(|name| name.as_str().to_owned());
                probe::append(Vec::new(), &probe::Identity { name, is_store: M::IS_STORE })
            }
            Probe::Ancestors => probe::append(Vec::new(), &maintenance.succession.ancestors()),
            Probe::Standing { asker } => {
                probe::append(Vec::new(), &maintenance.succession.on_probe(node, asker))
            }
            Probe::Format => probe::append(Vec::new(), &probe::FORMAT),
            Probe::Compact { member, index } => {
                probe::append(Vec::new(), &self.compact(member, index))
            }
            Probe::Builds => {
                let others = guards.gate.as_ref().map(|gate| gate.other_builds(node));
                probe::append(Vec::new(), &others.unwrap_or_default())
            }
            Probe::Digest { epoch, index, leader } => {
                let comparison = guards.comparison.as_mut();
                let progress = comparison
                    .map(|it| it.on_probe(node, (epoch, index), leader, &mut **environment));
                probe::append(Vec::new(), &progress.unwrap_or(probe::Progress::Missed))
            }
            Probe::Contents { member, index, common } => {
                let contents = match guards.gate.as_ref().filter(|_| member == self.roster.id) {
                    Some(gate) => gate.on_contents(node, index, common),
                    None => Contents::Failed("another node has its address".to_owned()),
                };
                probe::append(Vec::new(), &contents)
            }
            Probe::Sample { checksum, length, offset, part } => {
                let sampled = match &mut guards.gate {
                    Some(gate) => gate.on_sample(node.machine(), checksum, length, offset, part),
                    None => Sampled::Fails("it does not run a `Service`".to_owned()),
                };
                probe::append(Vec::new(), &sampled)
            }
        }
    }

    /// Compacts the log up to this index, or starts the snapshot that allows that.
    fn compact(&mut self, member: NodeId, index: Index) -> Compacted {
        let (raft, storage) = (self.node.raft(), self.node.storage());
        let held = |why: &str| Compacted::Held(why.to_owned());
        if member != self.roster.id {
            return held("another node has its address");
        }
        // Without a directory, the log drops entries that all members have even if a snapshot fails.
        let is_sound = self.settings.bad_snapshot.get().is_none();
        if is_sound && raft.base().index >= index && storage.has_dropped(index) {
            return Compacted::Done;
        }
        if raft.applied() < index {
            return held("it has not caught up");
        }
        let is_disk_stuck = storage.full_for() > Ticks(0) || storage.unwritten_for() > HUNG;
        let is_saving = self.node.compact_now();
        match self.settings.bad_snapshot.get() {
            Some(_) => held("its snapshot could not be restored, and its log says why"),
            None if is_saving && !is_disk_stuck => Compacted::Saving,
            None => held("its storage is full or busy"),
        }
    }

    /// Like the node, this never sends more than it has received.
    #[cold]
    fn reply(
        &mut self,
        to: Endpoint,
        request: &ClientRequest<'_>,
        answer: Answer<'_>,
        out: &mut dyn Outbox,
    ) {
        let epoch = self.node.raft().hard_state().epoch;
        let route = ClientRoute { cluster: CLUSTER, epoch, ..request.route };
        let echo = Echo { route, number: request.number, from: self.roster.id };
        let longer = Answer::Refused(Refusal::AnswerLongerThanRequest(DATAGRAM_BYTES.into()));
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        for answer in [answer, longer] {
            if let Some(reply) =
                echo.write(answer, &mut buffer).filter(|it| it.len() <= request.length)
            {
                return self.send_reply(to, reply, out);
            }
        }
    }
}

/// A snapshot that makes no progress for this long does not count as being written.
const HUNG: Ticks = Ticks(60_000_000);
