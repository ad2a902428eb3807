//! One member: the real core, its disk, and the events that it can handle.

use coracle::internal::message::{AppendOutcome, Message};
use coracle::internal::{RaftInternals, wire};
use coracle::{
    Address, Array, Change, Checksum, ClusterId, EntryId, EntryKind, Index, MemberId, Members,
    NodeId, Options, Output, Part, Raft, RoleName, Saved, Ticks, Timing,
};
use rand_core::TryRng;

use crate::disk::Disk;
use crate::hash::{mix_all, mix_bytes};

/// The default number of members.
pub const NODES: usize = 3;

/// The maximum number of members.
const MAX_NODES: usize = 5;

type Core = Raft<Array<1024, 16>, Even, Checksum, MAX_NODES>;

/// A member and its disk.
#[derive(Clone)]
pub struct Member {
    core: Core,
    disk: Disk,
    settings: Settings,
    /// How many times it was started.
    starts: u8,
}

/// An event at a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// A datagram arrives.
    Arrival(&'a [u8]),
    /// Time passes until something is due.
    Wait,
    /// Time passes until just before that: a follower forgets its leader, but does not campaign
    /// yet.
    Pause,
    /// A leader is isolated until it campaigns again.
    Silence,
    /// This command is proposed.
    Propose(&'a [u8]),
    /// It is asked to remove the node with this index, or to add it as a voter if it is not a
    /// member.
    Change(usize),
    /// It loses its memory and pending writes, and restarts.
    Crash,
    /// Its disk completes the oldest pending write.
    Write,
}

/// The result of an event.
#[derive(Default)]
pub struct Outcome {
    /// The datagrams that were sent, and to which members.
    pub sent: Vec<(usize, Vec<u8>)>,
    /// Whether it wrote to its disk.
    pub has_written: bool,
}

/// An entry's term and content hash.
pub type Known = (u64, u64);

/// The observable state of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Face {
    /// Its term.
    pub term: u64,
    /// Whether it leads.
    pub leads: bool,
    /// Its commit index.
    pub commit: usize,
    /// The term and the content of each entry from index 1 on.
    pub log: Vec<Known>,
    /// Like `log`, for the entries on its disk.
    pub stored: Vec<Known>,
    /// The vote that it has stored, and in which term.
    pub vote: Option<(u64, usize)>,
    /// Whether it is a candidate.
    pub stands: bool,
    /// Its voters.
    pub voters: Voters,
    /// Its voters before its latest configuration.
    pub earlier_voters: Voters,
    /// If it is a witness, the term and the index of the last entry that it has stored as seen.
    pub seen: Option<(u64, usize)>,
}

/// The two halves of a configuration, as bit sets. They are equal unless it is joint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Voters(pub [u8; 2]);

impl Voters {
    fn of(members: Members<'_>) -> Self {
        Self([Part::is_in_new_half, Part::is_in_old_half].map(|is_in| {
            let voters = members.iter().filter(|member| is_in(member.part));
            voters.fold(0, |half, voter| half | 1 << (place(voter.member.id) % 8))
        }))
    }

    /// Whether the nodes that satisfy `holds` are a majority of each half.
    pub fn has_quorum(self, holds: impl Fn(usize) -> bool) -> bool {
        self.0.iter().all(|half| {
            let holders = (0..MAX_NODES).filter(|place| half >> place & 1 == 1 && holds(*place));
            2 * holders.count() > half.count_ones() as usize
        })
    }
}

impl Member {
    /// Creates the blank member with this index.
    ///
    /// # Panics
    /// If the core rejects its options.
    #[must_use]
    pub fn new(place: usize, settings: Settings) -> Self {
        let (options, others) = settings.of(place);
        let core = Raft::new(&options, &others, Array::zeroed(), Even::of(place, 0), Checksum);
        let (mut core, mut disk) = (core.expect("the options are in order"), Disk::default());
        if settings.is_witness(place) {
            core.be_witness(EntryId::default());
            disk.seen = Some(EntryId::default());
        }
        Self { core, disk, settings, starts: 0 }
    }

    /// Applies an event. If `is_late`, the disk does not complete the resulting writes yet.
    ///
    /// # Errors
    /// The rule that it broke.
    pub fn step(&mut self, event: Event<'_>, is_late: bool) -> Result<Outcome, String> {
        let mut outcome = Outcome::default();
        let before = self.face();
        match event {
            Event::Arrival(datagram) => {
                // A dropped datagram changes nothing.
                let _dropped = self.core.step(datagram);
            }
            Event::Wait => self.pass(self.due().max(Ticks(1))),
            Event::Pause => self.pass(Ticks(self.due().0.saturating_sub(1))),
            Event::Silence => self.be_silent()?,
            Event::Propose(command) => {
                // A refusal is a valid outcome.
                let _entry = self.core.propose(command);
            }
            Event::Change(place) => self.change(place),
            Event::Crash => self.restart()?,
            Event::Write => {
                if let Some(receipt) = self.disk.catch_up() {
                    self.core.durable(receipt);
                }
            }
        }
        self.drive(is_late, &mut outcome)?;
        self.judge(&before, event == Event::Crash)?;
        Ok(outcome)
    }

    fn change(&mut self, place: usize) {
        let other = Self::new(place, self.settings).core;
        let (member, sizes) = (other.member(), other.sizes());
        let change = match self.core.configuration().find(member) {
            Some(_) => Change::Remove(member.id),
            None => Change::Add { member, sizes, address: Address::EMPTY, is_voter: true },
        };
        // A refusal is a valid outcome.
        let _entry = self.core.change(&[change]);
    }

    fn due(&self) -> Ticks {
        self.core.next_timeout().unwrap_or(Ticks(1))
    }

    fn pass(&mut self, span: Ticks) {
        self.core.tick(span);
    }

    fn be_silent(&mut self) -> Result<(), String> {
        for _ in 0..MAX_TIMEOUTS {
            self.pass(self.due().max(Ticks(1)));
            if self.core.role() == RoleName::PreCandidate {
                return Ok(());
            }
            self.drive(false, &mut Outcome::default())?;
        }
        // A node without a vote never campaigns, and the only voter needs no answer.
        if self.core.role() != RoleName::Leader || self.core.configuration().voters() == 1 {
            return Ok(());
        }
        Err(format!("node {} leads though nobody answers", self.id()))
    }

    fn restart(&mut self) -> Result<(), String> {
        self.disk.crash();
        self.starts += 1;
        let place = self.place();
        let (options, others) = self.settings.of(place);
        let saved = Saved {
            hard: self.disk.hard,
            applied: Index::ZERO,
            base: EntryId::default(),
            configuration: Index::ZERO,
            members: None,
        };
        let (memory, random) = (Array::zeroed(), Even::of(place, self.starts));
        let core = Raft::recover(&options, &others, memory, random, Checksum, &saved);
        self.core = core.map_err(|why| format!("node {place} does not start: {why:?}"))?;
        self.core.was_down_for(Ticks::NEVER);
        if let Some(seen) = self.disk.seen {
            self.core.be_witness(seen);
        }
        let taken = self.core.recover_run(&self.disk.run());
        taken.map_err(|why| format!("node {place} does not read its log: {why}"))
    }

    /// Polls the core and handles all its outputs.
    fn drive(&mut self, is_late: bool, outcome: &mut Outcome) -> Result<(), String> {
        let id = self.id();
        let mut buffer = [0; 1200];
        for _ in 0..MAX_OUTPUTS {
            let Some(output) = self.core.poll() else { return Ok(()) };
            match output {
                Output::Transmit(datagram) => {
                    let to = datagram.to();
                    let length = datagram.write(&mut buffer).map_err(|why| format!("{why:?}"))?;
                    if length > 0 {
                        self.may_say(to, &buffer[..length])?;
                        outcome.sent.push((place(to), buffer[..length].to_vec()));
                    }
                }
                Output::Persist(write) => {
                    outcome.has_written = true;
                    if is_late || self.disk.is_late() {
                        self.disk.take(&write.write(), write.receipt());
                        let _receipt = write.submit();
                    } else {
                        self.disk.store(&write.write());
                        write.done();
                    }
                }
                Output::Apply(command) => command.done(),
                Output::Reads(_) | Output::Install(_) | Output::Chunk(_) => {}
                Output::Failed(violation) => {
                    return Err(format!("node {id} has stopped: {violation:?}"));
                }
            }
        }
        Err(format!("node {id} finds no end of what is to be done"))
    }

    /// Checks that no message is sent before the state that it reports is stored.
    fn may_say(&self, to: NodeId, datagram: &[u8]) -> Result<(), String> {
        if is_lending(datagram) {
            return Ok(());
        }
        let (_, message) = wire::decode(datagram, &Checksum)
            .map_err(|why| format!("node {} sends what it cannot read: {why:?}", self.id()))?;
        let hard = self.disk.hard;
        let has_voted = |term, id| hard.term == term && hard.vote.is_some_and(|it| it.id == id);
        let is_stored = match message {
            Message::Vote(request) => has_voted(request.term, self.id()),
            Message::VoteReply(reply) if reply.granted => has_voted(reply.asked, to),
            Message::VoteReply(reply) => hard.term >= reply.term,
            Message::Append(append) => hard.term >= append.term,
            Message::AppendReply(reply) => {
                let matched = match reply.outcome {
                    AppendOutcome::Matched(matched) | AppendOutcome::Committed { matched, .. } => {
                        matched.0 as usize
                    }
                    AppendOutcome::Mismatch(_) | AppendOutcome::Stale => 0,
                };
                let stored = self.disk.entries().iter().map(|entry| known(entry));
                let is_there = stored.take(matched).eq(self.log().take(matched));
                let holds = match self.disk.seen {
                    Some(seen) => {
                        matched == 0 || seen.term == reply.term && seen.index.0 as usize >= matched
                    }
                    None => is_there && matched <= self.disk.entries().len(),
                };
                hard.term >= reply.term && holds
            }
            _ => true,
        };
        if is_stored {
            return Ok(());
        }
        Err(format!("node {} says {message:?} before that is stored", self.id()))
    }

    /// Checks that term, commit index and applied index never decrease within a life, committed
    /// entries stay, and a leader only appends. Stored state must survive a crash.
    fn judge(&self, before: &Face, has_crashed: bool) -> Result<(), String> {
        let (after, id) = (self.face(), self.id());
        let wrong = |what: &str| Err(format!("node {id} {what}"));
        if after.term < before.vote.map_or(0, |(term, _)| term) {
            return wrong("forgets a term that it has stored");
        }
        if !(self.core.applied() <= self.core.commit() && after.commit <= after.log.len()) {
            return wrong("has applied or committed what it has not got");
        }
        if !after.log.is_sorted_by_key(|(term, _)| term)
            || after.log.last().is_some_and(|(term, _)| *term > after.term)
        {
            return wrong("has terms in its log that fall, or are above its own");
        }
        if after.stands && after.log.last().is_some_and(|(term, _)| *term == after.term) {
            return wrong("is a candidate, and holds an entry of its own term");
        }
        if after.seen < before.seen {
            return wrong("forgets what it has seen as a witness");
        }
        if has_crashed {
            let is_whole = after.log == before.stored && after.vote == before.vote;
            return if is_whole {
                Ok(())
            } else {
                wrong("goes on with something else than it stored")
            };
        }
        if after.term < before.term || after.commit < before.commit {
            return wrong("goes back to an earlier term or commit index");
        }
        if after.log.get(..before.commit) != before.log.get(..before.commit) {
            return wrong("takes back what is committed");
        }
        let still_leads = before.leads && after.leads && before.term == after.term;
        if still_leads && !after.log.starts_with(&before.log) {
            return wrong("leads, and takes back an entry");
        }
        Ok(())
    }

    /// Captures its observable state.
    #[must_use]
    pub fn face(&self) -> Face {
        let hard = self.disk.hard;
        let entries =
            (1..=self.core.last().index.0).rev().map_while(|at| self.core.entry(Index(at)));
        let configurations = entries.filter(|entry| entry.kind == EntryKind::Configuration);
        let mut voters =
            configurations.filter_map(|entry| Members::parse(entry.data)).map(Voters::of);
        Face {
            stands: self.core.role() == RoleName::Candidate,
            voters: voters.next().unwrap_or_default(),
            earlier_voters: voters.next().unwrap_or_default(),
            seen: self.disk.seen.map(|seen| (seen.term.0, seen.index.0 as usize)),
            term: self.core.term().0,
            leads: self.core.role() == RoleName::Leader,
            commit: self.core.commit().0 as usize,
            log: self.log().collect(),
            stored: self.disk.entries().iter().map(|entry| known(entry)).collect(),
            vote: hard.vote.map(|MemberId { id, .. }| (hard.term.0, place(id))),
        }
    }

    fn log(&self) -> impl Iterator<Item = Known> + '_ {
        let entries =
            (1..=self.core.last().index.0).map_while(|index| self.core.entry(Index(index)));
        entries.map(|entry| {
            let kind = match entry.kind {
                EntryKind::Noop => 0,
                EntryKind::Configuration => 1,
                EntryKind::Command => 2,
            };
            (entry.id.term.0, mix_all([kind, mix_bytes(entry.data)]))
        })
    }

    /// A fingerprint of everything that determines its behaviour.
    #[must_use]
    pub fn print(&self) -> u64 {
        mix_all([self.core.fingerprint(), self.disk.print(), u64::from(self.starts)])
    }

    /// The enabled events, other than arrivals.
    #[must_use]
    pub fn prospects(&self) -> Prospects {
        let role = self.core.role();
        Prospects {
            may_pause: role == RoleName::Follower && self.due() > Ticks(1),
            leads: role == RoleName::Leader,
            is_late: self.disk.is_late(),
        }
    }

    /// Whether it leads or follows, and its whole log is committed.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        if self.core.is_witness() {
            return self.core.leader().is_some();
        }
        self.core.commit() > Index::ZERO && self.core.commit() == self.core.last().index
    }

    /// Whether it has stopped because a peer says that it has lost acknowledged entries.
    #[must_use]
    pub fn is_rolled_back(&self) -> bool {
        self.core.violation() == Some(coracle::Violation::RolledBack)
    }

    /// The name of its role.
    #[must_use]
    pub fn role(&self) -> &'static str {
        match self.core.role() {
            RoleName::Blank => "blank node",
            RoleName::Follower => "follower",
            RoleName::PreCandidate => "pre-candidate",
            RoleName::Candidate => "candidate",
            RoleName::Leader => "leader",
        }
    }

    /// Advances time by one tick.
    ///
    /// # Errors
    /// The rule that it broke.
    pub fn tick(&mut self) -> Result<Outcome, String> {
        self.pass(Ticks(1));
        let mut outcome = Outcome::default();
        self.drive(false, &mut outcome)?;
        Ok(outcome)
    }

    fn id(&self) -> NodeId {
        self.core.member().id
    }

    fn place(&self) -> usize {
        place(self.id())
    }
}

/// The events enabled in a member's state.
#[derive(Clone, Copy, Debug, Default)]
pub struct Prospects {
    /// Whether it may forget its leader before it campaigns.
    pub may_pause: bool,
    /// Whether it accepts commands.
    pub leads: bool,
    /// Whether its disk has a pending write.
    pub is_late: bool,
}

/// Settings shared by all members.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The largest datagram.
    pub datagram: u16,
    /// How many nodes form the cluster. The others wait to be added.
    pub founders: usize,
    /// How many of these are witnesses: the last ones.
    pub witnesses: usize,
}

impl Settings {
    /// Three servers.
    #[must_use]
    pub const fn three(datagram: u16) -> Self {
        Self { datagram, founders: NODES, witnesses: 0 }
    }

    fn is_witness(self, place: usize) -> bool {
        (self.founders - self.witnesses..self.founders).contains(&place)
    }

    fn of(self, place: usize) -> (Options, Vec<NodeId>) {
        let id = name(place);
        let mut options = Options::new(ClusterId(7), id, Timing::from_heartbeat(Ticks(10)));
        options.datagram = self.datagram;
        options.is_joining = place >= self.founders;
        let others =
            (0..self.founders).map(name).filter(|other| *other != id && !options.is_joining);
        (options, others.collect())
    }

    /// The content of a command. With small datagrams, it is so long that only one fits.
    #[must_use]
    pub fn command(self, number: u8) -> Vec<u8> {
        let is_small = usize::from(self.datagram) < 2 * usize::from(coracle::MIN_DATAGRAM);
        // Five varints, the checksum and an entry's overhead: members refuse longer commands.
        let beside = wire::FULL_HEADER_BYTES + 50 + 4 + 13;
        let length = if is_small { usize::from(self.datagram) - beside } else { 1 };
        vec![number; length]
    }
}

/// The id of the node with this index.
#[must_use]
pub fn name(place: usize) -> NodeId {
    NodeId(place as u32 + 1)
}

fn place(id: NodeId) -> usize {
    id.0 as usize - 1
}

fn known(entry: &[u8]) -> Known {
    // Two bytes of length, the term, which has one byte here, and the kind.
    match entry {
        [_, _, term, kind, data @ ..] => {
            // Configurations that include a witness have their own kind.
            let kind = if *kind == 64 { 1 } else { *kind };
            (u64::from(*term), mix_all([u64::from(kind), mix_bytes(data)]))
        }
        _ => (0, 0),
    }
}

/// Whether it is about lent entries, or a reminder: `Message` has no such kinds. None of them acknowledges
/// anything.
#[must_use]
pub fn is_lending(datagram: &[u8]) -> bool {
    matches!(datagram.get(1).map(|code| code & 0x3f), Some(19 | 20 | REMINDER))
}

/// The kind of datagram that tells a member what it has acknowledged.
pub const REMINDER: u8 = 22;

/// A constant random source: a node's behaviour must follow from its fingerprint, which omits its
/// random state. Election timeouts lie in the middle of their range, so a voter forgets its leader
/// some time before it campaigns.
#[derive(Clone)]
struct Even(u64);

impl Even {
    fn of(place: usize, starts: u8) -> Self {
        Self(1 << 63 | (place as u64 + 1) << 8 | u64::from(starts))
    }
}

impl TryRng for Even {
    type Error = std::convert::Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Self::Error> {
        Ok((self.0 >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Self::Error> {
        Ok(self.0)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Self::Error> {
        bytes.fill(7);
        Ok(())
    }
}

/// More outputs than this from one event indicate an endless loop.
const MAX_OUTPUTS: usize = 1000;

/// How many unanswered timeouts a leader may take before it campaigns again.
const MAX_TIMEOUTS: usize = 100;
