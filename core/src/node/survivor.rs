//! Forced recovery: one survivor starts a new cluster alone, keeping its state.

use super::command::Content;
use super::pending::Work;
use super::{Node, Platform, apply, state};
use crate::admin::FoundAloneError;
use crate::configuration::MembersBuffer;
use crate::encode::read_whole;
use crate::era::Era;
use crate::log::{Entry, EntryKind};
use crate::machine::StateMachine;
#[cfg(feature = "alloc")]
use crate::machine::offload::Offload;
use crate::message::AdminAnswer;
use crate::raft::Founding;
use crate::snapshot::{Snapshot, Summary};
use crate::storage::{SaveOutcome, Storage};
use crate::types::{EntryId, Epoch, Incarnation};

/// The handler for an operator's request to found a cluster alone.
pub(super) type Founder<N, P> = fn(&mut N, Epoch) -> Work<P>;

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Lets operators make this node start a new cluster alone when there is no leader
    /// ([`Admin::FoundAlone`](crate::message::Admin::FoundAlone)).
    ///
    /// A leader then also adds, as voters, blank nodes from the initial id list that are no longer
    /// members. So call it on every node of a cluster or on none. It has no effect with durable
    /// storage.
    ///
    /// Nodes that join such a cluster need a snapshot, so the storage must have space for one.
    pub fn allow_founding(&mut self) {
        if !self.storage.is_durable() {
            self.founder = Some(Self::on_found_alone);
            self.raft.take_back();
        }
    }

    /// Abandons the cluster, and starts a new one with this node as its only member and all of its
    /// data.
    ///
    /// Every entry in the log is applied, committed or not. The epoch and this node's incarnation
    /// are new, and sessions are kept. Returns the new cluster's first entry, which is its
    /// configuration.
    ///
    /// That entry's index is random, at least 2^40 past the end of the log and below 2^53. So
    /// indices that clients remember from the old cluster, or from another recovery of it, are not
    /// reused. Only a log that is already near 2^53 continues with the next index.
    ///
    /// Call it only when a majority is permanently lost. Commands that this node lacks are lost,
    /// and commands that were never acknowledged may take effect. If another member is still
    /// running, or restarts with its stored data, two clusters may both serve clients. The entries
    /// applied here produce no [`Event::Applied`](super::Event::Applied).
    ///
    /// With durable storage, the result is durable when this returns, and an earlier crash leaves
    /// the old state.
    ///
    /// # Errors
    /// [`FoundAloneError`]: what is stored has not changed. After `NoRoom` and `Failed` this node
    /// must not be used any more, and [`poll`](Self::poll) says so.
    pub fn found_alone(&mut self) -> Result<EntryId, FoundAloneError> {
        self.found_alone_with(true)
    }

    /// Like [`found_alone`](Self::found_alone). Unless it `scatters`, the first index has no random
    /// part, and the caller must keep the new log apart from those of other recoveries.
    pub(crate) fn found_alone_with(&mut self, scatters: bool) -> Result<EntryId, FoundAloneError> {
        if self.has_stopped || self.failure.is_some() {
            return Err(FoundAloneError::Failed);
        }
        #[cfg(feature = "alloc")]
        if self.is_state_away() {
            return Err(FoundAloneError::TooEarly);
        }
        if !self.can_decode_log() {
            return Err(FoundAloneError::Undecodable);
        }
        // This node cannot tell whether pending requests take effect in the old epoch.
        self.raft.commit_whole_log()?;
        self.pending.abandon_proposals();
        // Bounded by the number of log slots.
        while self.prepare_next(true)
            && let Some(entry) = self.raft.next_to_apply()
        {
            let applied = apply::apply(entry, &mut self.machine, &mut self.sessions);
            let Ok(applied) = applied else {
                // The session table is smaller than the log requires.
                self.has_stopped = true;
                return Err(FoundAloneError::NoRoom);
            };
            let _told = self.on_applied(applied);
        }
        #[cfg(feature = "alloc")]
        if !self.machine.offload_mut().sync_now(self.raft.member().incarnation) {
            self.has_stopped = true;
            return Err(FoundAloneError::NoRoom);
        }
        #[cfg(feature = "alloc")]
        self.widen_if_unused();
        let founding = self.raft.plan_founding(self.marked_incarnation(), scatters);
        let kept = if self.storage.is_durable() { Some(self.keep(&founding)?) } else { None };
        self.raft.found(&founding, kept);
        Ok(founding.last)
    }

    /// The current incarnation, marked with the commands that this node applies. Without the marks,
    /// a later leader could not start to use those commands while this node is down.
    fn marked_incarnation(&self) -> Incarnation {
        let current = self.raft.member().incarnation;
        let marked = current.with_level(self.machine.era().map_or(1, Era::known));
        #[cfg(feature = "alloc")]
        if current.has_long_commands() || self.long.is_allowed() {
            return marked.with_long_commands();
        }
        marked
    }

    /// Whether the state machine can decode all commands that are not applied yet.
    fn can_decode_log(&self) -> bool {
        let can_decode = |entry: &Entry<'_>| Self::can_decode(&self.machine, entry);
        #[cfg(feature = "alloc")]
        let mut long = self.sessions.long.clone();
        let mut index = self.raft.applied();
        while index < self.raft.last().index {
            index = index.next();
            let Some(entry) = self.raft.entry(index) else { continue };
            #[cfg(feature = "alloc")]
            if super::long::is_piece(&self.machine, &entry) && !long.rehearse(&entry, can_decode) {
                return false;
            }
            if !can_decode(&entry) {
                return false;
            }
        }
        true
    }

    /// Whether this state machine can decode an entry. False for a command of another state
    /// machine, or of a later version. Of a part of a long command, only the form is checked.
    #[must_use]
    pub(crate) fn can_decode(machine: &P::Machine, entry: &Entry<'_>) -> bool {
        if entry.kind != EntryKind::Command {
            return true;
        }
        #[cfg(feature = "alloc")]
        if super::long::is_piece(machine, entry) {
            return true;
        }
        if entry.level > machine.era().map_or(1, Era::known) {
            return false;
        }
        match Content::read(entry.content()) {
            Some(Content::Plain(command) | Content::Session { command, .. }) => {
                read_whole::<<P::Machine as StateMachine>::Command<'_>>(command).is_some()
            }
            Some(Content::Open(..)) => true,
            #[cfg(feature = "alloc")]
            Some(Content::OpenWith(_)) => true,
            // An entry that only advances time.
            None => entry.level > 1 && entry.content().is_empty(),
        }
    }

    /// Stores the new cluster atomically.
    fn keep(&mut self, founding: &Founding) -> Result<Summary, FoundAloneError> {
        let configuration = founding.configuration::<MEMBERS>();
        let mut space = MembersBuffer::<1>::new();
        let members = space.write(&configuration.members).ok_or(FoundAloneError::Failed)?;
        let (applied, base) = (founding.last, founding.last);
        let snapshot = Snapshot { applied, base, configuration: configuration.index, members };
        let (sessions, machine) = (&self.sessions, &self.machine);
        let outcome = self.storage.found(&founding.hard, &snapshot, &|mut sink| {
            founding.write_head::<MEMBERS, _>(&mut sink)?;
            state::write(sessions, machine, &mut sink)
        });
        match outcome {
            Ok(SaveOutcome::Kept(summary)) => Ok(summary),
            Ok(SaveOutcome::NoRoom) => {
                self.has_stopped = true;
                Err(FoundAloneError::NoRoom)
            }
            Err(error) => {
                self.failure = Some(error);
                Err(FoundAloneError::Failed)
            }
        }
    }

    fn on_found_alone(&mut self, epoch: Epoch) -> Work<P> {
        let founded = self.raft.may_found_alone(epoch).and_then(|()| self.found_alone());
        Work::Admin(match founded {
            Ok(last) => AdminAnswer::Founded { epoch: self.raft.hard_state().epoch, last },
            Err(error) => AdminAnswer::NotFounded(error),
        })
    }
}
