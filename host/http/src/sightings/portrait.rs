//! A node's Raft state, as the live page draws it.

use std::collections::HashMap;

use coracle::internal::{
    CommandContent, LANES, LONG_LEVEL, Opening, RaftInternals, lane_of, session_switch,
};
use coracle::{ClientId, Entry, EntryKind, Index, SessionId, StateMachine};
use coracle_server::HostNode;
use coracle_server::internal::{Describe, content};
use serde::{Deserialize, Serialize};

/// The state of figure 2 at one moment, with the end of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Portrait {
    /// When, by the [clock](super::clock::now_us) of the machine.
    pub at_us: u64,
    #[serde(flatten)]
    pub outline: Outline,
    pub timer: Option<Timer>,
    /// The last entries, in order.
    pub entries: Vec<Cell>,
    /// A leader's knowledge of the other nodes.
    pub followers: Vec<Progress>,
}

/// The part of a portrait that is cheap to compare after every round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline {
    pub epoch: u64,
    pub role: String,
    pub term: u64,
    pub vote: Option<u32>,
    pub leader: Option<u32>,
    pub first: u64,
    pub last: u64,
    pub last_term: u64,
    pub commit: u64,
    pub applied: u64,
    /// The node's microseconds per real millisecond.
    pub speed: u32,
}

/// An election timer, in the node's microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timer {
    pub left_us: u64,
    pub timeout_us: u64,
}

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cell {
    pub index: u64,
    pub term: u64,
    pub kind: Kind,
    /// Only in a local cluster: any other log may hold secrets that were deleted long ago.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// Whether it is a client's retry of an earlier entry, and so has no effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_repeat: bool,
}

/// The purpose of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Noop,
    Members,
    Session,
    Command,
}

/// Replication progress of one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub id: u32,
    pub matched: u64,
    pub next: u64,
}

impl Portrait {
    /// Portrays a node without its log.
    pub fn sketch<M: StateMachine>(node: &HostNode<M>, at_us: u64, speed: u32) -> Self {
        let raft = node.raft();
        let (hard, last) = (raft.hard_state(), raft.last());
        let outline = Outline {
            epoch: hard.epoch.0,
            role: raft.role().to_string(),
            term: hard.term.0,
            vote: hard.vote.map(|candidate| candidate.id.0),
            leader: raft.leader().map(|id| id.0),
            first: raft.base().index.next().0,
            last: last.index.0,
            last_term: last.term.0,
            commit: raft.commit().0,
            applied: raft.applied().0,
            speed,
        };
        let timer = raft.election_timer();
        let timer = timer.map(|(left, timeout)| Timer { left_us: left.0, timeout_us: timeout.0 });
        let followers = raft.peers().filter_map(|peer| {
            let progress = peer.progress?;
            Some(Progress {
                id: peer.member.id.0,
                matched: progress.matched.0,
                next: progress.next.0,
            })
        });
        Self { at_us, outline, timer, entries: Vec::new(), followers: followers.collect() }
    }

    /// Adds the end of the log. Commands are left out unless there is a way to `describe` them.
    pub fn with_log<M: StateMachine>(self, node: &HostNode<M>, describe: Option<Describe>) -> Self {
        let last = self.outline.last;
        let (mut sessions, mut entries) = (Sessions::default(), Vec::new());
        let indexes = last.saturating_sub(MAX_ENTRIES + LOOKBACK)..=last;
        for entry in indexes.filter_map(|index| node.raft().entry(Index(index))) {
            let is_repeat = entry.kind == EntryKind::Command
                && entry.level != LONG_LEVEL
                && CommandContent::read(entry.content())
                    .is_some_and(|content| sessions.is_repeat(entry.id.index, content));
            if entry.id.index.0 + MAX_ENTRIES > last {
                entries.push(Cell { is_repeat, ..Cell::new(entry, describe) });
            }
        }
        Self { entries, ..self }
    }

    /// Whether more than the passing of time distinguishes it from an earlier one.
    pub fn differs_from(&self, earlier: &Self) -> bool {
        let timers = self.timer.zip(earlier.timer);
        let has_restarted = timers.is_some_and(|(now, earlier)| {
            now.left_us > earlier.left_us || now.timeout_us != earlier.timeout_us
        });
        has_restarted || self.outline != earlier.outline || self.followers != earlier.followers
    }
}

impl Cell {
    fn new(entry: Entry<'_>, describe: Option<Describe>) -> Self {
        let kind = match entry.kind {
            EntryKind::Noop => Kind::Noop,
            EntryKind::Configuration => Kind::Members,
            EntryKind::Command if session_switch(&entry).is_some() => Kind::Session,
            EntryKind::Command => match CommandContent::read(entry.content()) {
                Some(CommandContent::Open(..) | CommandContent::OpenWith(_)) => Kind::Session,
                _ => Kind::Command,
            },
        };
        let describe = describe.filter(|_| kind == Kind::Command);
        let command = describe.map(|describe| shorten(content(Some(entry), describe)));
        Self { index: entry.id.index.0, term: entry.id.term.0, kind, command, is_repeat: false }
    }
}

/// The clients' sessions, as far as a stretch of the log shows them (thesis 6.3).
#[derive(Default)]
struct Sessions {
    opened: HashMap<ClientId, SessionId>,
    /// The last command in each lane. The first commands of a plain session have none.
    sequences: HashMap<(SessionId, Option<u16>), u64>,
}

impl Sessions {
    /// Takes the next entry, and returns whether it repeats an earlier one.
    fn is_repeat(&mut self, index: Index, content: CommandContent<'_>) -> bool {
        match content {
            CommandContent::Plain(_) => false,
            // A client gets its session again for as long as that is unused.
            CommandContent::Open(client, _) | CommandContent::OpenWith(Opening { client, .. }) => {
                let known = self.opened.get(&client);
                let is_repeat =
                    known.is_some_and(|session| !self.sequences.contains_key(&(*session, None)));
                if !is_repeat {
                    self.opened.insert(client, SessionId(index.0));
                }
                is_repeat
            }
            CommandContent::Session { session, sequence, .. } => {
                let lane = (sequence >= LANES.into()).then(|| lane_of(sequence));
                let latest = self.sequences.entry((session, lane)).or_default();
                let is_repeat = sequence <= *latest;
                *latest = sequence.max(*latest);
                is_repeat
            }
        }
    }
}

fn shorten(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(MAX_CHARACTERS) {
        text.replace_range(end.., "…");
    }
    text
}

/// The speed of a clock that shows real time.
pub const FULL_SPEED: u32 = 1000;
const MAX_ENTRIES: u64 = 32;
/// How many earlier entries are searched for the original of a repeat.
const LOOKBACK: u64 = 96;
const MAX_CHARACTERS: usize = 60;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeat_is_an_entry_that_its_session_has_had_before() {
        let open = |client| CommandContent::Open(ClientId(client), 8);
        let command = |session, sequence| CommandContent::Session {
            session: SessionId(session),
            sequence,
            command: b"add 5",
        };
        let log = [
            (open(7), false),
            (open(7), true),
            (command(1, 1), false),
            (command(1, 1), true),
            (command(1, 2), false),
            (command(1, 1), true),
            (open(7), false),
            (command(7, 1), false),
            (CommandContent::Plain(b"add 5"), false),
            (CommandContent::Plain(b"add 5"), false),
        ];
        let mut sessions = Sessions::default();
        for (index, (content, is_repeat)) in (1..).zip(log) {
            assert_eq!(sessions.is_repeat(Index(index), content), is_repeat, "entry {index}");
        }
    }
}
