//! Asks the other members whether they know a new kind of a service's command, and logs the verdict.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use coracle::{Condition, Index, NodeId, RoleName, StateMachine, Ticks};
use log::{debug, warn};

use super::contacts::Contacts;
use crate::failure::Failure;
use crate::guards::probe::{Probe, Probed, Sampled, append};
use crate::handle::pending::Pending;
use crate::handle::request::{Ending, Request};
use crate::handle::submission::{Kind, Submission};
use crate::inquiry::{BRIEFLY, Inquiries, Task};
use crate::platform::{HostNode, ThreadMachine};
use crate::service::{Content, Envelope, Replica, Service, encoding};

/// The gate of a member, whatever its service is.
pub trait Gate<M: ThreadMachine> {
    fn update(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        now: Ticks,
    ) -> Option<Action<M>>;

    /// Takes part of a command that the leader asks about.
    fn on_sample(&mut self, checksum: u32, length: usize, offset: usize, part: &[u8]) -> Sampled;
}

pub enum Action<M: ThreadMachine> {
    Proposed,
    Submit(Request<M>),
}

struct ServiceGate {
    inquiries: Inquiries,
    /// The end of the log when the member first had a leader.
    replayed_at: Option<Index>,
    /// The command that tells the cluster this member's build.
    announcement: Task<()>,
    /// A shape, and why it is refused.
    check: Task<(u64, Option<String>)>,
    /// The checksum of the command that the leader is sending, and its bytes so far.
    sample: (u32, Vec<u8>),
}

pub fn open<S: Service>(inquiries: Inquiries) -> Box<dyn Gate<Replica<S>>> {
    let (announcement, check, sample) = (Task::NONE, Task::NONE, (0, Vec::new()));
    Box::new(ServiceGate { inquiries, replayed_at: None, announcement, check, sample })
}

impl<S: Service> Gate<Replica<S>> for ServiceGate {
    fn update(
        &mut self,
        node: &mut HostNode<Replica<S>>,
        contacts: &Contacts,
        now: Ticks,
    ) -> Option<Action<Replica<S>>> {
        self.judge(node, contacts, now).or_else(|| self.announce(node))
    }

    fn on_sample(&mut self, checksum: u32, length: usize, offset: usize, part: &[u8]) -> Sampled {
        if self.sample.0 != checksum {
            self.sample = (checksum, Vec::new());
        }
        let bytes = &mut self.sample.1;
        if offset == bytes.len() && length <= SAMPLE_BYTES && offset + part.len() <= length {
            bytes.extend_from_slice(part);
        }
        if bytes.len() != length {
            return Sampled::Incomplete;
        }
        encoding::decode_all::<S::Command>(bytes)
            .map_or_else(|why| Sampled::Fails(shorten(why)), |_| Sampled::Decodes)
    }
}

impl ServiceGate {
    /// Submits this member's build, unless the cluster knows it.
    fn announce<S: Service>(&mut self, node: &HostNode<Replica<S>>) -> Option<Action<Replica<S>>> {
        self.announcement.poll();
        let (raft, replica) = (node.raft(), node.machine());
        raft.leader().filter(|_| raft.condition() == Condition::Ready)?;
        let is_replayed = raft.applied() >= *self.replayed_at.get_or_insert(raft.commit());
        let (member, build) = (raft.member().id, replica.build());
        if !is_replayed || self.announcement.is_running() || replica.build_of(member) == Some(build)
        {
            return None;
        }
        let (promise, pending) = Pending::new(Failure::Unknown);
        let inquiries = self.inquiries.clone();
        self.announcement = Task::new(async move {
            if let Err(failure) = pending.await {
                debug!("node {member} has not announced its build yet: {failure}");
            }
            // The entry may not be applied here yet.
            inquiries.sleep(BRIEFLY).await;
        });
        let started = Envelope::new(Content::Started { name: S::NAME, member, build });
        let done = |ending: Ending<'_>| match ending {
            Ending::Failed(failure, _) => promise.keep(Err(failure)),
            _ => promise.keep(Ok(())),
        };
        let submission = Submission::of(Kind::Ordered, append(Vec::new(), &started));
        Some(Action::Submit(Request::Submit(submission, Box::new(done))))
    }

    /// Checks the command that the leader's replica is waiting for.
    fn judge<S: Service>(
        &mut self,
        node: &mut HostNode<Replica<S>>,
        contacts: &Contacts,
        now: Ticks,
    ) -> Option<Action<Replica<S>>> {
        let (raft, replica) = (node.raft(), node.machine());
        let (id, mut admission) = (raft.member().id, replica.admission());
        let servers = raft.configuration().members.iter().filter(|it| !it.is_witness());
        admission.others.clear();
        admission.others.extend(servers.map(|it| it.member.id).filter(|other| *other != id));
        let leads = raft.role() == RoleName::Leader;
        admission.checked.retain(|_, checked| leads && now < checked.until);
        if !leads {
            (admission.wanted, self.check) = (None, Task::NONE);
            return None;
        }
        if !self.check.is_running() {
            let (shape, command) = admission.wanted.take()?;
            let places = contacts.others(node, |it| !it.is_witness());
            let other = |id: &NodeId| Other {
                id: *id,
                address: places.iter().find(|(other, _)| other == id).map(|(_, at)| *at),
                build: replica.build_of(*id),
            };
            let others = admission.others.iter().map(other).collect();
            let own = encoding::decode_all::<S::Command>(&command).map(|_| replica.build());
            let inquiries = self.inquiries.clone();
            self.check = Task::new(async move {
                let refusal = match own {
                    Ok(build) => check(&inquiries, &command, build, others).await.err(),
                    Err(why) => Some(unknown_to(id, &shorten(why))),
                };
                (shape, refusal)
            });
        }
        let (shape, refusal) = self.check.poll()?;
        admission.note(shape, refusal.is_some(), now.plus(VERDICT_LIFE));
        drop(admission);
        if replica.refusal_of(shape) == refusal.as_deref() {
            return None;
        }
        refusal.iter().for_each(|why| warn!("Node {id} refuses a command: {why}"));
        let verdict: <Replica<S> as StateMachine>::Command<'_> =
            Envelope::new(Content::Verdict { shape, refusal: refusal.as_deref() });
        let proposed = node.propose(&verdict);
        // The command is checked again when its client retries.
        proposed.inspect_err(|why| debug!("a verdict is not logged: {why:?}")).ok()?;
        Some(Action::Proposed)
    }
}

struct Other {
    id: NodeId,
    address: Option<SocketAddr>,
    /// What it announced last.
    build: Option<u64>,
}

/// Finds a member that does not know a command which the leader's build knows.
async fn check(
    inquiries: &Inquiries,
    command: &[u8],
    build: u64,
    others: Vec<Other>,
) -> Result<(), String> {
    let (mut knowing, mut silent) = (BTreeSet::from([build]), Vec::new());
    for other in others {
        if other.build.is_some_and(|build| knowing.contains(&build)) {
            continue;
        }
        match ask(inquiries, other.address, command).await {
            Some(Ok(())) => knowing.extend(other.build),
            Some(Err(why)) => return Err(unknown_to(other.id, &why)),
            None => silent.push(other),
        }
    }
    // A member that has never announced a build has never served either.
    match silent.iter().find(|it| it.build.is_some_and(|build| !knowing.contains(&build))) {
        Some(Other { id, .. }) => Err(format!(
            "node {id} runs another build and does not answer, so it may not know this command: \
             start, upgrade or remove it"
        )),
        None => Ok(()),
    }
}

/// Sends a member the command, one datagram at a time. `None` if it does not answer.
async fn ask(
    inquiries: &Inquiries,
    address: Option<SocketAddr>,
    command: &[u8],
) -> Option<Result<(), String>> {
    let (checksum, length) = (crc32fast::hash(command), command.len());
    for (offset, part) in (0..).step_by(PART_BYTES).zip(command.chunks(PART_BYTES)) {
        let probe = Probe::Sample { checksum, length, offset, part };
        match inquiries.probe(&[address?], probe, BRIEFLY).await {
            Probed::Answer(Sampled::Incomplete) => {}
            Probed::Answer(Sampled::Decodes) => return Some(Ok(())),
            Probed::Answer(Sampled::Fails(why)) => return Some(Err(why)),
            Probed::Unsupported => return Some(Err("it does not run a `Service`".to_owned())),
            Probed::Silent => return None,
        }
    }
    None
}

fn unknown_to(id: NodeId, why: &str) -> String {
    format!("node {id} does not know this command ({why}): upgrade all members first")
}

/// A reason must fit a datagram.
fn shorten(mut why: String) -> String {
    why.truncate(why.floor_char_boundary(REASON_BYTES));
    why
}

/// How long a verdict counts before the members are asked again.
const VERDICT_LIFE: Ticks = Ticks(2_000_000);
const PART_BYTES: usize = 1000;
const SAMPLE_BYTES: usize = 64 << 20;
const REASON_BYTES: usize = 300;
