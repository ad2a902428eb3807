//! Messages and log entries.

/// The largest cluster that the model supports.
pub const MEMBERS_MAX: usize = 5;

/// One process: an id and its incarnation.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Member {
    /// The index in the list of ids.
    pub id: u8,
    /// Never 0, which means no process or, as a destination, any process.
    pub incarnation: u8,
}

/// The incarnation of each id; 0 where there is none.
pub type Members = [u8; MEMBERS_MAX];

/// An epoch is identified by its founding members; all zero means none.
pub type Epoch = Members;

/// No epoch: the process is BLANK.
pub const BLANK: Epoch = [0; MEMBERS_MAX];

/// The voters: two halves if joint.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Configuration {
    /// The members, or the old half.
    pub old: Members,
    /// The new half, if joint.
    pub new: Option<Members>,
}

impl Configuration {
    /// Whether either half names this process.
    #[must_use]
    pub fn names(&self, member: Member) -> bool {
        self.halves().any(|half| half[usize::from(member.id)] == member.incarnation)
    }

    /// The one half, or both.
    pub fn halves(&self) -> impl Iterator<Item = &Members> {
        [&self.old].into_iter().chain(&self.new)
    }
}

/// Iterates over the members that are present.
pub fn members_of(members: &Members) -> impl Iterator<Item = Member> + '_ {
    (0u8..)
        .zip(members)
        .filter(|(_, incarnation)| **incarnation != 0)
        .map(|(id, incarnation)| Member { id, incarnation: *incarnation })
}

/// The kind of an entry.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Kind {
    /// A new leader's first entry.
    Noop,
    /// A client's command, by number.
    Command(u8),
    /// A new configuration.
    Configuration(Configuration),
}

/// An entry of a log.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Entry {
    /// The term of the leader that appended it.
    pub term: u8,
    /// Its contents.
    pub kind: Kind,
}

/// A process's reply to a hello: BLANK, or IN an epoch.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Answer {
    /// The responder's incarnation.
    pub incarnation: u8,
    /// Its epoch, or [`BLANK`].
    pub epoch: Epoch,
    /// Rule 8.
    pub hopeless: bool,
}

/// The contents of a message.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Body {
    /// Rule 2.
    Hello { nonce: u16 },
    /// Rule 2.
    HelloReply { nonce: u16, answer: Answer },
    /// Rule 3.
    Boot { members: Members },
    /// Rule 3: still BLANK.
    BootReply { members: Members },
    /// Section 5.2.
    Vote { term: u8, last_term: u8, last: u8 },
    /// Section 5.2.
    VoteReply { term: u8, granted: bool },
    /// Section 5.3; `mark` is the leader's nonce, which the answer echoes.
    Append { term: u8, previous: u8, previous_term: u8, entries: Vec<Entry>, commit: u8, mark: u16 },
    /// Section 5.3.
    AppendReply { term: u8, matched: Option<u8>, mark: u16 },
}

/// A datagram.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Message {
    /// The sender.
    pub from: Member,
    /// The receiver; incarnation 0 matches any.
    pub to: Member,
    /// The sender's epoch when it was sent.
    pub epoch: Epoch,
    /// The contents.
    pub body: Body,
}
