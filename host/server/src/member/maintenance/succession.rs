//! Stops a member whose cluster a restore or a recovery has superseded.
//!
//! A member asks the other members' addresses for their [`Standing`] when it starts, and while a node
//! of another cluster answers there. A node that is alone since its own restore or recovery keeps asking
//! the machines that it knows, and serves only after the first round. A healthy cluster asks nothing.

use std::io;
use std::net::SocketAddr;
use std::time::SystemTime;

use coracle::{Epoch, Index, NodeId, RoleName, StateMachine, Ticks};
use log::{debug, info};

use super::joining::resolve_servers;
use crate::addressing::roster::Roster;
use crate::addressing::{place, server_names};
use crate::guards::probe::{Probe, Probed};
use crate::guards::standing::{Stage, Standing};
use crate::inquiry::{Inquiries, Listed, SHORT_TIMEOUT, Task};
use crate::keys::keyring::Keyring;
use crate::limits::MAX_NODES;
use crate::lineage::{Lineage, NOTE, RENEWED, Superseded, milliseconds};
use crate::member::contacts::Contacts;
use crate::platform::HostNode;
use crate::settings::Settings;

pub struct Succession {
    inquiries: Inquiries,
    listen: SocketAddr,
    keys: Option<Keyring>,
    /// Whether it asks nobody.
    is_private: bool,
    /// The addresses of the other machines in its options.
    given: Vec<String>,
    interval: Ticks,
    /// Its epoch is zero while the node is blank, or has no directory.
    lineage: Lineage,
    /// The rounds that are left in which to learn the ancestors from the other members.
    ancestor_rounds: u8,
    is_first_round: bool,
    /// Whether it waits for the first round before it serves.
    is_starting: bool,
    ask_at: Ticks,
    /// Each has the id of the member whose address it asks, if any.
    questions: Vec<(Option<NodeId>, Task<Option<Answer>>)>,
    /// The epochs of the nodes that have asked this one.
    askers: Vec<Epoch>,
    /// Yields a successor, unless the member whose place it has turns out to have left.
    suspicion: Task<Option<Superseded>>,
}

type Answer = (SocketAddr, Standing);

impl Succession {
    pub fn new(settings: &Settings, roster: &Roster, inquiries: Inquiries) -> Self {
        let peers = roster.others.iter();
        let peers = peers.filter_map(|it| it.name.clone().or(it.address.map(|at| at.to_string())));
        let joined = settings.joined().unwrap_or_default();
        // A request to join reports a malformed list.
        let joined = server_names(&joined).into_iter().flatten().map(str::to_owned);
        Self {
            inquiries,
            listen: roster.listen,
            keys: settings.keys.clone(),
            is_private: settings.is_private,
            given: peers.chain(joined).collect(),
            interval: ANSWER_LIMIT.max(settings.timing.heartbeat.times(10)),
            lineage: Lineage::default(),
            ancestor_rounds: ANCESTOR_ROUNDS,
            is_first_round: false,
            is_starting: false,
            ask_at: Ticks(0),
            questions: Vec::new(),
            askers: Vec::new(),
            suspicion: Task::NONE,
        }
    }

    /// Reads the lineage of a node that has not run yet.
    ///
    /// # Errors
    /// When it has stopped for another cluster, or the note cannot be read.
    pub fn open<M: StateMachine>(&mut self, node: &mut HostNode<M>) -> io::Result<()> {
        let (epoch, reached) = (node.raft().hard_state().epoch, node.raft().last().index);
        (self.questions, self.suspicion) = (Vec::new(), Task::NONE);
        self.lineage = match node.storage_mut().notes().filter(|_| epoch != Epoch(0)) {
            Some(notes) => Lineage::open(notes.files(), epoch, reached).map_err(|error| {
                io::Error::other(format!("not started: its lineage cannot be read: {error}"))
            })?,
            None => Lineage::default(),
        };
        self.is_first_round = self.lineage.epoch != Epoch(0);
        self.is_starting = self.lineage.stage != Stage::Grown && !self.is_private;
        self.lineage.superseded.map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    /// Whether the node answers nothing but probes yet.
    pub const fn is_starting(&self) -> bool {
        self.is_starting
    }

    /// Whether the node has probably met its successor, and must not vote until it knows.
    pub const fn is_in_doubt(&self) -> bool {
        self.suspicion.is_running()
    }

    pub fn ancestors(&self) -> &[Epoch] {
        &self.lineage.ancestors
    }

    /// Answers a probe.
    pub fn on_probe<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        asker: Epoch,
    ) -> Option<Standing> {
        if !self.askers.contains(&asker) {
            self.askers.truncate(MAX_NODES);
            self.askers.insert(0, asker);
        }
        (self.lineage.epoch != Epoch(0)).then(|| self.standing(node))
    }

    /// Asks the questions that are due, and judges the answers.
    ///
    /// # Errors
    /// [`Superseded`], when the member must stop.
    pub fn update<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        contacts: &Contacts,
        date: impl Fn() -> SystemTime,
        now: Ticks,
    ) -> io::Result<()> {
        if self.is_private || node.storage_mut().notes().is_none() {
            return Ok(());
        }
        let mut has_changed = self.follow(node, date);
        if now >= self.ask_at && self.questions.is_empty() {
            self.ask(node, contacts, now);
        }
        let mut superseded = None;
        for (member, mut question) in std::mem::take(&mut self.questions) {
            match question.poll() {
                None => self.questions.push((member, question)),
                Some(None) => {}
                Some(Some((_, theirs))) if theirs.epoch == self.lineage.epoch => {
                    has_changed |= self.learn(theirs);
                }
                Some(Some(answer)) => {
                    superseded = superseded.or(self.judge(node, contacts, member, &answer));
                }
            }
        }
        self.lineage.superseded = superseded.or(self.suspicion.poll().flatten());
        let serves = self.is_starting && self.questions.is_empty();
        if serves && self.lineage.superseded.is_none() {
            self.is_starting = false;
            if self.lineage.stage == Stage::Restoring {
                (self.lineage.stage, has_changed) = (Stage::Alone, true);
            }
        }
        let Some(notes) = node.storage_mut().notes() else { return Ok(()) };
        if let Some(why) = self.lineage.superseded {
            notes.write_now(NOTE, Some(&self.lineage.to_string()));
            return Err(io::Error::other(why));
        }
        if has_changed && serves {
            notes.write_now(NOTE, Some(&self.lineage.to_string()));
        } else if has_changed {
            notes.write(NOTE, Some(self.lineage.to_string()));
        }
        Ok(())
    }

    /// Keeps up with the node's epoch and members. Returns whether the note must be written.
    fn follow<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        date: impl Fn() -> SystemTime,
    ) -> bool {
        let (raft, lineage) = (node.raft(), &mut self.lineage);
        let (epoch, list) = (raft.hard_state().epoch, raft.configuration());
        if lineage.epoch != epoch {
            (*lineage, self.ancestor_rounds) =
                (Lineage { epoch, ..Lineage::default() }, ANCESTOR_ROUNDS);
        }
        if list.members.iter().all(|it| it.member.id == raft.member().id) {
            return false;
        }
        let has_grown = std::mem::take(&mut lineage.stage) != Stage::Grown;
        lineage.machines.clear();
        let is_new = self.keys.is_some() && lineage.listed.is_none_or(|(it, _)| it != list.index);
        if is_new {
            lineage.listed = Some((list.index, milliseconds(date())));
        }
        has_grown || is_new
    }

    fn ask<M: StateMachine>(&mut self, node: &HostNode<M>, contacts: &Contacts, now: Ticks) {
        let (raft, lineage) = (node.raft(), &self.lineage);
        if lineage.stage == Stage::Grown {
            let lacks_ancestors = self.ancestor_rounds > 0
                && lineage.ancestors.is_empty()
                && lineage.renewal.is_none()
                && raft.last().index >= RENEWED;
            let is_first = std::mem::take(&mut self.is_first_round);
            if !is_first && !lacks_ancestors && raft.other_cluster().is_none() {
                return;
            }
            self.ancestor_rounds -= u8::from(lacks_ancestors);
            let ask =
                |(id, at)| (Some(id), Task::new(ask_at(self.inquiries.clone(), at, lineage.epoch)));
            self.questions = contacts.places(node).into_iter().map(ask).collect();
        } else {
            let mut machines: Vec<_> = lineage.machines.iter().chain(&self.given).collect();
            machines.sort_unstable();
            machines.dedup();
            let ask = |name: &String| {
                let asked =
                    ask_machine(self.inquiries.clone(), name.clone(), self.listen, lineage.epoch);
                (None, Task::new(asked))
            };
            self.questions = machines.into_iter().map(ask).collect();
        }
        self.ask_at = now.plus(self.interval);
    }

    /// Takes the ancestors from another member, so that any member can stop an earlier cluster.
    fn learn(&mut self, theirs: Standing) -> bool {
        let is_news = self.lineage.ancestors.is_empty() && !theirs.ancestors.is_empty();
        if is_news {
            debug!("node {} has named the ancestors of this cluster", theirs.id);
            self.lineage.ancestors = theirs.ancestors;
        }
        is_news
    }

    /// Returns the cluster for which this member must stop at once, if any.
    fn judge<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        contacts: &Contacts,
        member: Option<NodeId>,
        (at, theirs): &Answer,
    ) -> Option<Superseded> {
        let ours = self.standing(node);
        let key = self.keys.as_ref().map_or(0, Keyring::fingerprint);
        let why = Superseded { epoch: theirs.epoch, at: *at, key };
        if self.lineage.overruled.contains(&theirs.epoch) {
            return None;
        }
        let Some(id) = member else {
            return ours.gives_way_to(theirs, self.askers.contains(&theirs.epoch)).then_some(why);
        };
        let places = contacts.places(node);
        if theirs.id != id || !places.contains(&(id, *at)) || !ours.is_succeeded_by(theirs) {
            return None;
        }
        if node.raft().role() == RoleName::Leader {
            return Some(why);
        }
        if !self.is_in_doubt() {
            info!("Node {} has met a later cluster at {at}, and checks its member list", ours.id);
            let others = places.into_iter().map(|(_, it)| it).filter(|it| it != at).collect();
            let list = (ours.epoch, node.raft().configuration().index);
            self.suspicion = Task::new(confirm(self.inquiries.clone(), others, list, id, why));
        }
        None
    }

    fn standing<M: StateMachine>(&self, node: &HostNode<M>) -> Standing {
        let (raft, lineage) = (node.raft(), &self.lineage);
        Standing {
            id: raft.member().id,
            epoch: lineage.epoch,
            ancestors: lineage.ancestors.clone(),
            renewal: lineage.renewal,
            stage: lineage.stage,
            is_sealed: self.keys.is_some(),
            leader: raft.leader(),
            members: raft.configuration().members.iter().map(|it| it.member.id).collect(),
            listed_at: lineage.listed.filter(|_| self.keys.is_some()).map(|(_, date)| date),
        }
    }

    /// When a lone node asks again. Any other is woken by the datagrams that make it ask.
    pub fn deadline(&self) -> Option<Ticks> {
        let asks = self.lineage.stage != Stage::Grown && !self.is_private;
        let knows_any = !self.lineage.machines.is_empty() || !self.given.is_empty();
        (asks && knows_any && self.questions.is_empty()).then_some(self.ask_at)
    }
}

async fn ask_machine(
    inquiries: Inquiries,
    name: String,
    listen: SocketAddr,
    epoch: Epoch,
) -> Option<Answer> {
    // A name that does not resolve is as silent as a machine that is off.
    let found = resolve_servers(&inquiries, &name, listen).await.ok()?;
    let at = found.into_iter().find(|at| *at != listen)?;
    ask_at(inquiries, at, epoch).await
}

async fn ask_at(inquiries: Inquiries, at: SocketAddr, asker: Epoch) -> Option<Answer> {
    match inquiries.probe(&[at], Probe::Standing { asker }, ANSWER_LIMIT).await {
        Probed::Answer(Some(standing)) => Some((at, standing)),
        Probed::Answer(None) | Probed::Unsupported | Probed::Silent => None,
    }
}

/// Returns `why`, unless another member has a later list, in which `id` has left that address. The
/// machine may have been used for a drill since.
async fn confirm(
    inquiries: Inquiries,
    others: Vec<SocketAddr>,
    (epoch, version): (Epoch, Index),
    id: NodeId,
    why: Superseded,
) -> Option<Superseded> {
    let has_left = |Listed { epoch: theirs, list, .. }: &Listed| {
        let mut same_id = list.members.iter().filter(|it| it.member.id == id);
        *theirs == epoch
            && list.version > version
            && same_id.all(|it| place(&it.address) != Some(why.at))
    };
    inquiries.find_list(&others, SHORT_TIMEOUT, has_left).await.is_none().then_some(why)
}

const ANSWER_LIMIT: Ticks = Ticks(1_000_000);
/// Limits the rounds that ask for the ancestors, since a member may not know the probe.
const ANCESTOR_ROUNDS: u8 = 5;
