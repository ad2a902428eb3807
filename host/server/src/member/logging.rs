//! Logs a node's elections, entries and operational problems.

mod alarms;
mod copies;
mod first_election;
mod followers;
mod forgetful;
pub mod membership;
mod messages;
mod outside;
pub mod paths;
mod repeated;
mod silence;
mod tail;
mod unsaved;

use coracle::internal::{LONG_LEVEL, session_switch};
use coracle::{Condition, Counters, Index, Member, NodeId, RoleName, StateMachine, Storage, Ticks};
use log::{Level, debug, error, info, log, log_enabled, warn};

use super::Contacts;
use crate::addressing::from_here;
use crate::addressing::roster::Roster;
use crate::datagram::filter::Way;
use crate::platform::HostNode;
use crate::settings::Settings;
use crate::text::entries::{Describe, content};
use alarms::Alarms;
use copies::Copies;
use first_election::FirstElection;
use followers::Followers;
use forgetful::Forgetful;
use messages::Messages;
use outside::Outside;
use repeated::Repeated;
use silence::Silence;
use tail::Tail;
use unsaved::Unsaved;

/// Formats another member for messages.
type Name<'a> = &'a dyn Fn(&Member) -> String;

/// Logs the changes since its last update.
///
/// Entries cost time only at log levels that show them. At other levels an entry costs one
/// comparison, with no allocation or formatting.
pub struct Logger {
    describe: Describe,
    role: Option<RoleName>,
    condition: Option<Condition>,
    leader: Option<NodeId>,
    first_election: FirstElection,
    outside: Outside,
    silence: Silence,
    forgetful: Forgetful,
    copies: Copies,
    alarms: Alarms,
    /// Since when the disk is full, and whether that was logged.
    full_since: Option<Ticks>,
    is_full_logged: bool,
    /// How long a write had been pending at the last update; zero while the disk is fast.
    unwritten_logged: Ticks,
    /// How often the leader's snapshot did not fit, and the number of installs when that was
    /// logged.
    refused: u32,
    refusal_logged: Option<u32>,
    unsaved: Unsaved,
    counters: Counters,
    /// When the leader last sent heartbeats, and when that was last logged.
    heartbeat_at: Option<Ticks>,
    heartbeat_logged_at: Option<Ticks>,
    /// The last entries logged as committed and as applied.
    commit: Index,
    applied: Index,
    /// The uncommitted entries.
    tail: Tail,
    messages: Messages,
    followers: Followers,
    /// The requests for votes since it last knew a leader.
    asking: Repeated,
    /// Whether it asks for pre-votes, which a node that is handed the leadership skips.
    has_timed_out: bool,
}

impl Logger {
    /// Creates the logger of a starting node. `describe` formats its commands.
    pub fn new<M: StateMachine>(
        node: &HostNode<M>,
        describe: Describe,
        settings: &Settings,
    ) -> Self {
        // A node that starts over keeps its counters.
        let (timing, counters) = (settings.timing, *node.raft().counters());
        Self {
            describe,
            role: None,
            condition: None,
            leader: None,
            first_election: FirstElection::new(node, timing),
            outside: Outside::new(&counters, settings.waits()),
            silence: Silence::default(),
            forgetful: Forgetful::default(),
            copies: Copies::default(),
            alarms: Alarms::default(),
            full_since: None,
            is_full_logged: false,
            unwritten_logged: Ticks(0),
            refused: counters.snapshots_too_large,
            refusal_logged: None,
            unsaved: Unsaved::new(&counters, settings.bad_snapshot.clone()),
            counters,
            heartbeat_at: None,
            heartbeat_logged_at: None,
            commit: Index::ZERO,
            applied: Index::ZERO,
            tail: Tail::of(node),
            messages: Messages::default(),
            followers: Followers::default(),
            asking: Repeated::default(),
            has_timed_out: false,
        }
    }

    /// Observes a datagram before the node receives it.
    pub fn on_received<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        from: NodeId,
        datagram: &[u8],
        now: Ticks,
    ) {
        if log_enabled!(Level::Debug) {
            self.messages.log(node, (Way::In, from), datagram, now);
        }
    }

    /// Observes a datagram to another member. The events that caused it are logged first.
    pub fn on_sent<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        roster: &Roster,
        contacts: &Contacts,
        to: NodeId,
        datagram: &[u8],
        now: Ticks,
    ) {
        if log_enabled!(Level::Debug) {
            self.update(node, roster, contacts, now);
            self.messages.log(node, (Way::Out, to), datagram, now);
        }
    }

    /// Logs what has changed.
    pub fn update<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        roster: &Roster,
        contacts: &Contacts,
        now: Ticks,
    ) {
        let raft = node.raft();
        let id = raft.member().id;
        if log_enabled!(Level::Info) {
            if raft.leader().is_some() {
                self.asking = Repeated::default();
            }
            let is_forming = self.first_election.update(node, now);
            self.log_elections(id, raft.counters(), is_forming, now);
            self.has_timed_out &= raft.role() == RoleName::PreCandidate;
            self.log_heartbeat(id, node, now);
        }
        self.log_full_disk(id, node.storage().is_log_full(), now);
        self.log_slow_write(id, node.storage().unwritten_for());
        self.log_refused_snapshot(id, raft.counters());
        self.unsaved.update(id, raft.counters(), node.storage());
        let (role, leader) = (raft.role(), raft.leader());
        if self.role != Some(role) {
            info!("Node {id} is {role} in term {}", raft.term());
            self.role = Some(role);
        }
        // A member may have moved since the options were written.
        let name = |member: &Member| {
            let id = member.member.id;
            roster.name_at(id, contacts.locate(id, &member.address).map(|at| at.remote))
        };
        if self.outside.update(node, now) {
            self.silence.reset();
        } else {
            self.silence.update(node, &name, now);
        }
        self.forgetful.update(node, roster);
        self.copies.update(node, &name);
        self.alarms.update(node);
        let condition = raft.condition();
        // A leader or a ready member lacks no entries: it waits for a configuration to be committed.
        let is_committing = condition == Condition::CatchingUp
            && (role == RoleName::Leader || self.condition == Some(Condition::Ready));
        if self.condition != Some(condition) && !is_committing {
            log_condition(node, roster, condition);
            self.condition = Some(condition);
        }
        if self.leader != leader
            && let Some(leader) = leader.filter(|leader| *leader != id)
        {
            info!("Node {id} follows node {leader} in term {}", raft.term());
        }
        self.leader = leader;
        // A witness learns of entries, but stores none.
        if log_enabled!(Level::Info) && !raft.is_witness() {
            self.tail.update(node, self.describe);
            self.log_entries(id, node);
        }
        if log_enabled!(Level::Debug) {
            self.messages.update(id, now);
            self.followers.update(node, now);
        }
        self.outside.remind(node, roster, now);
    }

    /// When the next update is due.
    pub fn deadline(&self) -> Option<Ticks> {
        let full = self.full_since.filter(|_| !self.is_full_logged);
        self.outside.deadline().into_iter().chain(full.map(|since| since.plus(FULL_FOR))).min()
    }

    /// Logs a disk that stays full.
    fn log_full_disk(&mut self, id: NodeId, is_full: bool, now: Ticks) {
        if !is_full {
            let since = self.full_since.take();
            if std::mem::take(&mut self.is_full_logged) {
                let span = seconds(since.map_or(Ticks(0), |since| now.since(since)));
                warn!("Node {id} accepts all commands again: its disk has room, after {span}");
            }
            return;
        }
        let since = *self.full_since.get_or_insert(now);
        if !self.is_full_logged && now.since(since) >= FULL_FOR {
            self.is_full_logged = true;
            warn!(
                "Node {id} accepts no commands, or only small ones: its disk is full. It keeps checking for \
                 free space{HANDS_OVER}"
            );
        }
    }

    /// Logs a slow write. The cluster works around it, but an operator must check the disk.
    fn log_slow_write(&mut self, id: NodeId, span: Ticks) {
        let logged = self.unwritten_logged;
        if span >= SLOW_FOR && logged < span {
            if logged == Ticks(0) {
                warn!(
                    "Node {id} waits for its disk: a write takes longer than {}. It confirms nothing until \
                     that is done{HANDS_OVER}",
                    seconds(SLOW_FOR)
                );
            }
            self.unwritten_logged = span;
        } else if span < logged {
            self.unwritten_logged = Ticks(0);
            warn!("Node {id} continues: its disk finished a write after {}", seconds(logged));
        }
    }

    /// Logged once until a snapshot is installed, since the leader repeats its question.
    fn log_refused_snapshot(&mut self, id: NodeId, counters: &Counters) {
        let installed = Some(counters.snapshots_installed);
        if counters.snapshots_too_large != self.refused && self.refusal_logged != installed {
            self.refusal_logged = installed;
            warn!(
                "Node {id} cannot catch up: it has no room for the leader's snapshot; the leader tries again"
            );
        }
        self.refused = counters.snapshots_too_large;
    }

    fn log_elections(&mut self, id: NodeId, counters: &Counters, is_forming: bool, now: Ticks) {
        let before = self.counters;
        if counters.pre_elections != before.pre_elections && log_enabled!(Level::Debug) {
            let asks = format!("Node {id} election timeout, asking whether it would be elected");
            if let Some(line) = self.asking.line(asks, now) {
                debug!("{line}");
            }
        }
        self.has_timed_out |= counters.pre_elections != before.pre_elections;
        // The first election is logged already.
        if counters.elections != before.elections && !is_forming {
            let cause = match std::mem::take(&mut self.has_timed_out) {
                true => "election timeout",
                false => "was asked by the leader to take over",
            };
            info!("Node {id} {cause}, becoming candidate");
        }
        if counters.leaderships != before.leaderships {
            info!("Node {id} won election, becoming leader");
            self.heartbeat_at = None;
        }
    }

    /// Logs heartbeats at most once a second, so that they do not flood the log.
    fn log_heartbeat<M: StateMachine>(&mut self, id: NodeId, node: &HostNode<M>, now: Ticks) {
        let counters = node.raft().counters();
        if counters.heartbeats != self.counters.heartbeats {
            let is_due = self
                .heartbeat_logged_at
                .is_none_or(|logged| now.since(logged) >= HEARTBEAT_LOG_INTERVAL);
            if let Some(beat) = self.heartbeat_at.filter(|_| is_due) {
                let seconds = std::time::Duration::from_micros(now.since(beat).0).as_secs_f64();
                info!("Node {id} leader state - Time since last heartbeat: {seconds:.2}s");
                self.heartbeat_logged_at = Some(now);
            }
            self.heartbeat_at = Some(now);
        }
        self.counters = *counters;
    }

    fn log_entries<M: StateMachine>(&mut self, id: NodeId, node: &HostNode<M>) {
        let raft = node.raft();
        let (commit, applied) = (raft.commit(), raft.applied());
        let leads = raft.role() == RoleName::Leader;
        let base = raft.base().index;
        if self.applied < base {
            info!(
                "Node {id} has applied entries up to index {base}, which are no longer in its log"
            );
            self.commit = self.commit.max(base);
            self.applied = base;
        }
        let log_step = |step: &str, index: Index| {
            let entry = raft.entry(index);
            // A long command has hundreds of parts.
            let is_part = entry
                .is_some_and(|entry| entry.level == LONG_LEVEL && session_switch(&entry).is_none());
            let level = if is_part { Level::Debug } else { Level::Info };
            log!(level, "Node {id} {step} at index {index}: {}", content(entry, self.describe));
        };
        while self.commit < commit || self.applied < applied {
            // An entry is committed, then applied, before the next one is logged.
            let is_next = self.commit <= self.applied || self.applied >= applied;
            if self.commit < commit && is_next {
                self.commit = self.commit.next();
                if leads {
                    log_step("committing entry", self.commit);
                }
            } else {
                self.applied = self.applied.next();
                log_step("applying log entry", self.applied);
            }
        }
    }
}

/// Logs the conditions that an operator waits for or must act on.
fn log_condition<M: StateMachine>(node: &HostNode<M>, roster: &Roster, condition: Condition) {
    let id = node.raft().member().id;
    if node.raft().contradicted_by().is_some() {
        // The alarm says more.
        return;
    }
    let is_lost = matches!(condition, Condition::Hopeless | Condition::Halted);
    if let Some(names) = forgetful::names(node, roster).filter(|_| is_lost) {
        let remedy = match node.raft().is_witness() {
            true => ". To start an empty cluster instead, move this witness's data directory away",
            false => "",
        };
        return error!(
            "Node {id} cannot find a majority, and keeps its data: other nodes came back without the storage \
             that they had. Start these with their data directories again, and the cluster resumes: {names}{remedy}"
        );
    }
    match condition {
        Condition::Blank => {}
        Condition::CatchingUp => info!("Node {id} is catching up"),
        Condition::Ready => info!("Node {id} is ready"),
        Condition::Hopeless
            if node.raft().configuration().members.iter().any(Member::is_witness) =>
        {
            warn!(
                "Node {id} cannot find a majority: too many voters have lost their data, or are \
                 witnesses ahead of it"
            );
        }
        Condition::Hopeless => warn!(
            "Node {id} cannot find a majority: too many other nodes have restarted without their data"
        ),
        Condition::Halted => {
            let remedy = if node.storage().is_durable() {
                "Stop it, then run `coracle recover` on its data directory to start a new cluster with \
                 this data (a program with its own state machine calls `coracle_server::recover`), or \
                 move the directory away to start an empty one"
                    .to_owned()
            } else {
                format!(
                    "Run `coracle recover --server {}` to start a new cluster with this data, or restart \
                     the node to start an empty one",
                    from_here(roster.listen)
                )
            };
            error!(
                "Node {id} has halted and keeps its data, up to index {}: too many other nodes have \
                 restarted without theirs, so this cluster can never elect a leader again. {remedy}",
                node.raft().last().index
            );
        }
    }
}

const HANDS_OVER: &str = ", and hands over if it leads and another member can write";

pub fn seconds(span: Ticks) -> String {
    format!("{:.1} s", std::time::Duration::from_micros(span.0).as_secs_f64())
}

/// A write that takes this long is logged.
const SLOW_FOR: Ticks = Ticks(1_000_000);
/// A disk that is full for this long is logged.
const FULL_FOR: Ticks = Ticks(1_000_000);
const HEARTBEAT_LOG_INTERVAL: Ticks = Ticks(1_000_000);
