//! Asks the members with another build whether they understand a service's command, and logs refusals.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::Poll;

use coracle::internal::{LongReadiness, NodeInternals};
use coracle::{Condition, Index, NodeId, Part, RoleName, Term, Ticks, Timing};
use log::{debug, warn};

use super::founding::Founding;
use super::samples::{self, CHECKS, Samples};
use super::{Backend, Check, Content, Envelope, Replica};
use crate::failure::Failure;
use crate::guards::hash::hash_bytes;
use crate::guards::probe::{Contents, Sampled, append};
use crate::handle::pending::Pending;
use crate::handle::request::{Ending, Request};
use crate::handle::submission::{Kind, Submission};
use crate::inquiry::{Inquiries, SHORT_TIMEOUT, Task};
use crate::member::{Action, Contacts, Gate, Held};
use crate::platform::HostNode;

struct ServiceGate {
    inquiries: Inquiries,
    /// A member that is silent for this long is not asked.
    down_after: Ticks,
    /// The end of the log when the member first had a leader.
    replayed_at: Option<Index>,
    /// The command that tells the cluster this member's build.
    announcement: Task<()>,
    /// The term in which this member leads, and the last entry that may be a verdict.
    leadership: Option<(Term, Index)>,
    running: Vec<Running>,
    /// When the results of checks expire.
    expiries: VecDeque<(Ticks, u64)>,
    samples: Samples,
    founding: Founding,
}

struct Running {
    id: u64,
    /// The datagrams that it has in flight to each member.
    parts: usize,
    /// Yields `None` if too few members have answered.
    task: Task<Option<Check>>,
}

pub fn open(inquiries: Inquiries, timing: Timing) -> Box<dyn Gate<Replica>> {
    Box::new(ServiceGate {
        inquiries,
        down_after: timing.election_min.max(SHORT_TIMEOUT),
        replayed_at: None,
        announcement: Task::NONE,
        leadership: None,
        running: Vec::new(),
        expiries: VecDeque::new(),
        samples: Samples::default(),
        founding: Founding::default(),
    })
}

impl Gate<Replica> for ServiceGate {
    fn update(
        &mut self,
        node: &mut HostNode<Replica>,
        contacts: &Contacts,
        now: Ticks,
    ) -> Option<Action<Replica>> {
        let is_founding = self.founding.update(node);
        let has_settled = self.observe(node);
        if node.machine_mut().backend().is_some_and(Backend::take_rejected_export) {
            // The follower may be able to import what another build exports.
            let mut others = self.other_builds(node).into_iter();
            if let Some(to) = others.find(|to| node.transfer(Some(*to)).is_ok()) {
                let id = node.raft().member().id;
                warn!("Node {id} hands leadership over to node {to}, which runs another build");
            }
        }
        self.start_checks(node, contacts);
        let has_results = self.finish_checks(node.machine(), now);
        if self.log_verdict(node) || has_results || has_settled || is_founding {
            return self.announce(node).or(Some(Action::Poll));
        }
        self.announce(node)
    }

    fn delays(&self, node: &HostNode<Replica>, command: Held<'_>) -> bool {
        let (replica, mut admission) = (node.machine(), node.machine().admission());
        if admission.is_uniform(replica.ledger(), replica.build()) {
            return false;
        }
        let content = postcard::from_bytes(command.bytes).map(|it: Envelope<'_>| it.content);
        let Ok(Content::Command { shape, bytes }) = content else { return false };
        let id = *command.id.get_or_insert_with(|| hash_bytes(bytes));
        matches!(admission.check(id, bytes), Check::Running)
            || command.is_next
                && !admission.is_decided(replica.ledger(), u64::from_le_bytes(shape), bytes)
    }

    fn on_sample(
        &mut self,
        replica: &Replica,
        checksum: u32,
        length: usize,
        offset: usize,
        part: &[u8],
    ) -> Sampled {
        self.samples.add((checksum, length), offset, part, |bytes| {
            replica
                .schema()
                .understands(bytes)
                .map_or_else(|why| Sampled::Fails(shorten(why)), |()| Sampled::Decodes)
        })
    }

    fn on_contents(
        &self,
        node: &mut HostNode<Replica>,
        index: Index,
        common: Option<u64>,
    ) -> Contents {
        let is_behind = node.raft().applied() < index;
        let contents = node.machine_mut().backend().and_then(|it| it.contents(index, common));
        contents.unwrap_or(if is_behind { Contents::Pending } else { Contents::Missed })
    }

    fn other_builds(&self, node: &HostNode<Replica>) -> Vec<NodeId> {
        let replica = node.machine();
        let differs =
            |id: &NodeId| replica.ledger().builds.get(id).is_some_and(|it| *it != replica.build());
        replica.admission().others.iter().flatten().copied().filter(differs).collect()
    }

    fn include_restored_digests(&self, node: &HostNode<Replica>) {
        node.machine().includes_restored_digests.set(true);
    }
}

impl ServiceGate {
    /// Tells the replica about the members and the log. Returns whether a verdict has been applied.
    fn observe(&mut self, node: &HostNode<Replica>) -> bool {
        let (raft, mut admission) = (node.raft(), node.machine().admission());
        let servers = raft.configuration().members.iter().filter(|it| !it.is_witness());
        let others = admission.others.get_or_insert_default();
        others.clear();
        others.extend(servers.map(|it| it.member.id).filter(|id| *id != raft.member().id));
        let term = (raft.role() == RoleName::Leader).then(|| raft.term());
        if self.leadership.map(|(term, _)| term) != term {
            self.leadership = term.map(|term| (term, raft.last().index));
            self.running.clear();
            admission.wanted.clear();
            admission.checks.clear();
            admission.reset();
        }
        let is_settled = self.leadership.is_some_and(|(_, last)| raft.applied() >= last);
        !std::mem::replace(&mut admission.is_settled, is_settled) && is_settled
    }

    /// Submits this member's build, unless the cluster knows it.
    fn announce(&mut self, node: &HostNode<Replica>) -> Option<Action<Replica>> {
        self.announcement.poll();
        let (raft, replica) = (node.raft(), node.machine());
        raft.leader().filter(|_| raft.condition() == Condition::Ready)?;
        let is_replayed = raft.applied() >= *self.replayed_at.get_or_insert(raft.commit());
        let (member, build) = (raft.member().id, replica.build());
        let is_known = replica.ledger().builds.get(&member) == Some(&build);
        if !is_replayed || self.announcement.is_running() || is_known {
            return None;
        }
        let (promise, pending) = Pending::new(Failure::Unknown);
        let inquiries = self.inquiries.clone();
        self.announcement = Task::new(async move {
            if let Err(failure) = pending.await {
                debug!("node {member} has not announced its build yet: {failure}");
            }
            // The entry may not be applied here yet.
            inquiries.sleep(SHORT_TIMEOUT).await;
        });
        let started =
            Envelope::new(Content::Started { name: replica.schema().name, member, build });
        let done = |ending: Ending<'_>| match ending {
            Ending::Failed(failure, _) => promise.keep(Err(failure)),
            _ => promise.keep(Ok(())),
        };
        let submission = Submission::of(Kind::Ordered, append(Vec::new(), &started));
        Some(Action::Submit(Request::Submit(submission, Box::new(done))))
    }

    fn start_checks(&mut self, node: &HostNode<Replica>, contacts: &Contacts) {
        let replica = node.machine();
        loop {
            let free = CHECKS - self.running.iter().map(|it| it.parts).sum::<usize>();
            let fits = |(_, command): &mut (u64, Vec<u8>)| samples::in_flight(command) <= free;
            let wanted = replica.admission().wanted.pop_front_if(fits);
            let Some((id, command)) = wanted else { return };
            let parts = samples::in_flight(&command);
            let (survey, inquiries) =
                (self.survey(node, contacts, &command), self.inquiries.clone());
            let task = Task::new(async move {
                match survey {
                    Ok(survey) => survey.run(&inquiries, command.into()).await,
                    Err(why) => Some(Check::Refused(why)),
                }
            });
            self.running.push(Running { id, parts, task });
        }
    }

    fn is_down(&self, node: &HostNode<Replica>, member: &coracle::Member) -> bool {
        let peer = node.raft().peers().find(|it| it.member == member.member);
        peer.and_then(|it| it.progress).is_none_or(|it| it.silent_for >= self.down_after)
    }

    /// Decides whom to ask about a command, unless the leader can refuse it alone.
    fn survey(
        &self,
        node: &HostNode<Replica>,
        contacts: &Contacts,
        command: &[u8],
    ) -> Result<Survey, String> {
        let (raft, replica) = (node.raft(), node.machine());
        let (own, ledger) = (raft.member().id, replica.ledger());
        replica.schema().understands(command).map_err(|why| unknown_to(own, &shorten(why)))?;
        let members = &raft.configuration().members;
        let differs = |it: &coracle::Member| {
            let id = it.member.id;
            !it.is_witness() && id != own && ledger.builds.get(&id) != Some(&replica.build())
        };
        let is_down = |member: &coracle::Member| self.is_down(node, member);
        let has_majority = [Part::is_in_new_half, Part::is_in_old_half].into_iter().all(|half| {
            let voters = members.iter().filter(|it| half(it.part));
            let skipped = voters.clone().filter(|it| differs(it) && is_down(it)).count();
            skipped == 0 || 2 * skipped < voters.count()
        });
        let is_asked = |it: &coracle::Member| differs(it) && !is_down(it);
        let asked = contacts.others(node, is_asked);
        let is_located = |it: &coracle::Member| asked.iter().any(|(id, _)| *id == it.member.id);
        let is_enough = has_majority && members.iter().filter(|it| is_asked(it)).all(is_located);
        Ok(Survey { asked, is_enough })
    }

    /// Returns whether a check has ended.
    fn finish_checks(&mut self, replica: &Replica, now: Ticks) -> bool {
        let (mut admission, before) = (replica.admission(), self.running.len());
        while let Some((_, id)) = self.expiries.pop_front_if(|(at, _)| *at <= now) {
            if !matches!(admission.checks.get(&id), Some(Check::Running)) {
                admission.checks.remove(&id);
            }
        }
        self.running.retain_mut(|Running { id, task, .. }| {
            let Some(result) = task.poll() else { return true };
            if let Some(Check::Refused(why)) = &result {
                warn!("a command is refused: {why}");
            }
            match result {
                Some(check) => admission.checks.insert(*id, check),
                None => admission.checks.remove(id),
            };
            self.expiries.push_back((now.plus(RESULT_TTL), *id));
            false
        });
        self.running.len() < before
    }

    /// Proposes the verdict that a command is waiting for. Returns whether there was one.
    fn log_verdict(&mut self, node: &mut HostNode<Replica>) -> bool {
        let verdict = node.machine().admission().verdict.take();
        let Some((verdict, (_, last))) = verdict.zip(self.leadership.as_mut()) else {
            return false;
        };
        // A long command that was admitted as refused must not find its refusal lifted.
        if verdict.refusal.is_none() && node.long_readiness() == LongReadiness::Busy {
            return false;
        }
        // After a failure, the command asks again when its client retries.
        let proposed = node.propose(&Envelope::of(&verdict));
        let Ok(entry) = proposed.inspect_err(|why| debug!("a verdict is not logged: {why:?}"))
        else {
            return false;
        };
        *last = entry.index;
        node.machine().admission().is_settled = false;
        true
    }
}

/// The members with another build that are not down.
struct Survey {
    asked: Vec<(NodeId, SocketAddr)>,
    /// Whether the cluster would keep a majority if all others failed to understand the command.
    is_enough: bool,
}

impl Survey {
    async fn run(self, inquiries: &Inquiries, command: Rc<[u8]>) -> Option<Check> {
        let ask = |(id, address)| {
            let (inquiries, command) = (inquiries.clone(), Rc::clone(&command));
            Task::new(async move { (id, samples::ask(&inquiries, address, &command).await) })
        };
        let mut tasks: Vec<_> = self.asked.into_iter().map(ask).collect();
        let mut is_complete = self.is_enough;
        while tasks.iter().any(Task::is_running) {
            let mut next =
                || tasks.iter_mut().find_map(Task::poll).map_or(Poll::Pending, Poll::Ready);
            match poll_fn(|_| next()).await {
                (_, Some(Ok(()))) => {}
                (id, Some(Err(why))) => return Some(Check::Refused(unknown_to(id, &why))),
                (_, None) => is_complete = false,
            }
        }
        if !is_complete {
            inquiries.sleep(PAUSE).await;
        }
        is_complete.then_some(Check::Understood)
    }
}

fn unknown_to(id: NodeId, why: &str) -> String {
    format!("node {id} does not know this command ({why}): upgrade all members first")
}

/// A reason must fit a datagram.
fn shorten(mut why: String) -> String {
    why.truncate(why.floor_char_boundary(REASON_BYTES));
    why
}

/// How long the result of a check counts before the members are asked again.
const RESULT_TTL: Ticks = Ticks(2_000_000);
/// The wait before an incomplete check is repeated.
const PAUSE: Ticks = Ticks(20_000);
const REASON_BYTES: usize = 300;
