//! The invariants that hold after every step of every run. The numbers are those of
//! docs/design/invariants.md.
//!
//! The chronicle sees all nodes and all disks at once. For each epoch it records the leaders, the
//! votes, the entries, which entries were committed and in which term, and the machines' state
//! after each entry. Each node's new state is checked against that record and then added to it.

mod applying;
mod durability;
mod elections;
mod endings;
mod lemmas;
mod logs;
#[cfg(test)]
mod tests;
mod witnesses;

pub use applying::Application;
pub use durability::{Recovered, Sent};
pub use endings::Endings;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use coracle::{EntryId, Epoch, HardState, Index, MemberId, RoleName, Term};

use crate::entries::Known;
use crate::machine::OperationId;

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Its number.
    pub invariant: u8,
    /// Describes what was observed.
    pub seen: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invariant {} ({}): {}", self.invariant, name(self.invariant), self.seen)
    }
}

/// The result of a check.
pub type Verdict = Result<(), Violation>;

/// A short description of an invariant.
#[must_use]
pub const fn name(invariant: u8) -> &'static str {
    match invariant {
        1 => "one leader in a term",
        2 => "the same entries are applied everywhere, once",
        3 => "a leader has what leaders of earlier terms committed",
        4 => "logs match",
        5 => "what is committed is durable on a quorum",
        6 => "one vote in a term, and nothing leaves before what it says is durable",
        7 => "term, commit and applied never fall",
        8 => "a leader only appends, and what is committed stays",
        9 => "applied <= commit <= last, and terms in a log never fall",
        10 => "one change of members at a time, and quorums overlap",
        11 => "linearizable, and each command once",
        12 => "when faults stop, all is well soon",
        13 => "bounded work, and no failure",
        14 => "what is recovered is what was durable",
        15 => "what is decoded is encoded to the same bytes",
        16 => "the same seed gives the same run",
        17 => "a leader that no quorum answers steps down",
        18 => "what is sealed is taken once, by the process that it is for",
        19 => "time is the same everywhere, and nothing ends early",
        20 => "no command before all members know it",
        21 => "the lemmas behind elections and leases",
        22 => "no success before the required copies exist",
        23 => "no member meets sessions that it cannot apply",
        _ => "an invariant without a name",
    }
}

/// Returns a violation unless the condition holds. The message is built lazily.
pub fn ensure(invariant: u8, holds: bool, seen: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(Violation { invariant, seen: seen() }) }
}

/// A node's observable state, without its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// Its incarnation, epoch, term and vote.
    pub hard: HardState,
    /// Its identity.
    pub member: MemberId,
    /// Its role.
    pub role: Role,
    /// The last entry known to be committed.
    pub commit: Index,
    /// The last entry applied.
    pub applied: Index,
    /// The entry before the first one kept.
    pub base: EntryId,
    /// The last entry, or the last one that a witness has seen.
    pub last: EntryId,
    /// Whether it votes without a log.
    pub is_witness: bool,
}

/// A role, with a default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Role(pub RoleName);

impl Default for Role {
    fn default() -> Self {
        Self(RoleName::Blank)
    }
}

impl View {
    fn is_leader(&self) -> bool {
        self.role.0 == RoleName::Leader
    }
}

/// The simulation state that checks can query.
pub trait Scene {
    /// An entry in the observed node's log.
    fn entry(&self, index: Index) -> Option<Known>;
    /// Whether that entry is a command.
    fn is_command(&self, index: Index) -> bool;
    /// The node's voters: one list, or two in a joint configuration.
    fn halves(&self) -> Vec<Vec<MemberId>>;
    /// Whether its voters equal `halves`.
    fn has_halves(&self, halves: &[Vec<MemberId>]) -> bool {
        self.halves() == halves
    }
    /// The index of the entry that lists them, if known.
    fn configured_at(&self) -> Index {
        Index::ZERO
    }
    /// An entry on this member's disk.
    fn stored(&self, _member: MemberId, _index: Index) -> Option<Known> {
        None
    }
    /// Whether an entry would survive a crash of this member.
    fn is_durable(&self, member: MemberId, entry: Known) -> bool;
    /// The last entry that would survive a crash of this member, unless its disk is lost.
    fn durable_last(&self, member: MemberId) -> Option<EntryId>;
    /// A digest of the commands that its machine has applied.
    fn digest(&self) -> u64;
    /// The last entry that a witness has durably seen; `None` for other members.
    fn seen(&self, _member: MemberId) -> Option<EntryId> {
        None
    }
    /// Whether the term that this member is in would survive a crash of it.
    fn is_term_durable(&self, _member: MemberId, _term: Term) -> bool {
        true
    }
}

/// A record of everything observed in a run.
#[derive(Clone, Debug)]
pub struct Chronicle {
    epochs: Vec<(Epoch, Annals)>,
    lives: Vec<Life>,
    taken: BTreeMap<OperationId, Application>,
    /// Whether an epoch may follow another one.
    may_lose_worlds: bool,
    /// Coverage counters.
    pub sightings: Sightings,
}

/// Counts of notable events in logs and terms.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sightings {
    /// Leaders.
    pub leaders: u64,
    /// Entries truncated.
    pub truncated: u64,
    /// Logs replaced by a leader's snapshot.
    pub installed: u64,
    /// Entries committed.
    pub committed: u64,
    /// Entries of earlier terms committed along with one of the leader's own.
    pub committed_of_earlier_terms: u64,
    /// Leaders first seen after the leader of a later term.
    pub late_leaders: u64,
    /// Steps of a candidate while a leader or candidate of its term has different voters.
    pub rivals: u64,
}

/// The record of one epoch.
#[derive(Clone, Debug, Default)]
struct Annals {
    leaders: BTreeMap<Term, Leadership>,
    votes: BTreeMap<(Term, MemberId), MemberId>,
    entries: BTreeMap<EntryId, Origin>,
    /// By index, from 1.
    committed: Vec<Committed>,
    /// The digest of the machine by the last entry applied.
    states: BTreeMap<Index, u64>,
    /// The last entry that each witness has stored.
    seen: BTreeMap<MemberId, EntryId>,
    /// Whether another epoch has begun to commit since.
    is_over: bool,
}

impl Annals {
    /// Whether anything was committed.
    fn is_world(&self) -> bool {
        !self.committed.is_empty()
    }
}

#[derive(Clone, Copy, Debug)]
struct Leadership {
    member: MemberId,
    /// Its last entry when it was first seen to lead.
    last: EntryId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Origin {
    hash: u64,
    previous: EntryId,
}

#[derive(Clone, Copy, Debug)]
struct Committed {
    known: Known,
    /// The term of the leader that committed it.
    by: Term,
}

/// Observations of a node since it started.
#[derive(Clone, Debug, Default)]
struct Life {
    view: View,
    /// The latest term that it was seen to lead.
    led: Term,
    digest: u64,
    /// Its last observed voters.
    halves: Vec<Vec<MemberId>>,
    /// Its whole log from index 1, including compacted entries.
    log: Vec<(Term, u64)>,
    /// Which of these entries are commands.
    commands: BTreeSet<Index>,
    looks: u64,
}

impl Chronicle {
    /// Creates an empty chronicle.
    #[must_use]
    pub fn new(nodes: usize) -> Self {
        Self {
            may_lose_worlds: false,
            epochs: Vec::new(),
            lives: vec![Life::default(); nodes],
            taken: BTreeMap::new(),
            sightings: Sightings::default(),
        }
    }

    /// Checks a node's state against all earlier observations.
    ///
    /// # Errors
    /// The invariant that does not hold.
    pub fn look(&mut self, node: usize, view: &View, scene: &impl Scene) -> Verdict {
        let life = &mut self.lives[node];
        life.looks += 1;
        let digest = scene.digest();
        let is_audit = life.looks.is_multiple_of(AUDIT_EVERY);
        // A lone voter leads before its term is durable, but no other node can learn of that yet.
        let leads = || view.is_leader() && scene.is_term_durable(view.member, view.hard.term);
        let is_new = life.led != view.hard.term && leads();
        if life.view == *view && life.digest == digest && !is_audit && !is_new {
            return Ok(());
        }
        let leads = is_new || leads();
        life.check_progress(view)?;
        if view.hard.epoch == Epoch::default() {
            return self.look_at_blank(node, view);
        }
        if view.is_witness {
            return self.look_at_witness(node, view, scene);
        }
        let annals = annals(&mut self.epochs, view.hard.epoch);
        life.follow_log(view, scene, annals, &mut self.sightings)?;
        if is_audit {
            life.audit(view, scene)?;
        }
        if leads {
            annals.on_leader(view, life, &mut self.sightings)?;
        }
        let commit = life.view.commit;
        let before = annals.committed.len();
        if view.commit > commit {
            annals.on_commit(commit, view, life, scene, &mut self.sightings)?;
        }
        let has_committed = annals.committed.len() > before;
        let life = &mut self.lives[node];
        if life.digest != digest || life.view.applied != view.applied {
            annals.on_applied(view, digest)?;
        }
        life.view = *view;
        life.led = if leads { view.hard.term } else { life.led };
        life.digest = digest;
        if !scene.has_halves(&life.halves) {
            life.halves = scene.halves();
        }
        if has_committed { self.only_one_epoch_commits(view.hard.epoch) } else { Ok(()) }
    }

    /// How many entries were ever committed in an epoch.
    #[must_use]
    pub fn committed(&self, epoch: Epoch) -> Index {
        let annals = self.epochs.iter().find(|(of, _)| *of == epoch);
        Index(annals.map_or(0, |(_, annals)| annals.committed.len() as u64))
    }

    fn look_at_blank(&mut self, node: usize, view: &View) -> Verdict {
        ensure(9, view.last == EntryId::default() && view.commit == Index::ZERO, || {
            format!("{} is blank and has a log up to {:?}", view.member.id, view.last)
        })?;
        let life = &mut self.lives[node];
        if life.view.member != view.member {
            *life = Life { digest: life.digest, ..Life::default() };
        }
        life.view = *view;
        Ok(())
    }

    /// Allows an epoch to die and another to follow it.
    pub fn let_worlds_end(&mut self) {
        self.may_lose_worlds = true;
    }

    /// How many epochs have committed anything.
    #[must_use]
    pub fn worlds(&self) -> usize {
        self.epochs.iter().filter(|(_, annals)| annals.is_world()).count()
    }

    /// Checks that only one epoch commits. A second can form only after the first has died, and the
    /// first then commits nothing more.
    fn only_one_epoch_commits(&mut self, epoch: Epoch) -> Verdict {
        let annals = annals(&mut self.epochs, epoch);
        let (is_world, is_over) = (annals.is_world(), annals.is_over);
        let others =
            self.epochs.iter_mut().filter(|(of, annals)| *of != epoch && annals.is_world());
        let mut has_others = false;
        for (_, other) in others {
            has_others = true;
            other.is_over |= is_world;
        }
        ensure(2, !is_world || !has_others || self.may_lose_worlds, || {
            "two epochs have committed entries".to_owned()
        })?;
        ensure(2, !is_world || !is_over, || {
            format!("epoch {epoch} commits after another one has begun")
        })
    }
}

fn annals(epochs: &mut Vec<(Epoch, Annals)>, epoch: Epoch) -> &mut Annals {
    let place = epochs.iter().position(|(of, _)| *of == epoch).unwrap_or_else(|| {
        epochs.push((epoch, Annals::default()));
        epochs.len() - 1
    });
    &mut epochs[place].1
}

/// The interval, in observations, at which the whole log is compared instead of only its tail.
const AUDIT_EVERY: u64 = 256;
