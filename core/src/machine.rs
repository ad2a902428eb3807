//! The interface to a state machine, and to the bytes of its snapshots.

use core::any::Any;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::era::{Era, Moment, Time};

/// A deterministic state machine (section 2): the same commands in the same order give the same
/// state, the same responses and the same snapshot bytes on every node and every machine.
///
/// The front page of this crate has a whole one. Commands are often an enum that borrows:
///
/// ```
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// enum Command<'a> {
///     Rename(&'a str),
///     Switch { lamp: u8, is_on: bool },
/// }
/// ```
///
/// Do not use what differs from node to node: clocks, random numbers, addresses, the order of a hash map.
pub trait StateMachine {
    /// A command, which changes the state. It is encoded into the log when it is proposed, and
    /// decoded there when it is applied, so it may borrow. A `&[u8]` field serialises byte by byte
    /// unless it is marked `#[serde(with = "serde_bytes")]` or wraps
    /// `serde::Serializer::serialize_bytes`.
    type Command<'a>: Serialize + Deserialize<'a>;
    /// The response to a command. It is kept in the client's session, so that a command that is
    /// sent again gets the same response.
    type Response: Clone + Serialize + DeserializeOwned;
    /// A query, which reads the state without changing it. It is kept until the read is known to be
    /// linearizable, so it must be owned.
    type Query: Clone + Serialize + DeserializeOwned;
    /// The answer to a query; it may borrow from the state.
    type Answer<'a>: Serialize
    where
        Self: 'a;

    /// Applies one command. It must not fail: a command that cannot be carried out changes nothing,
    /// and its response says so, the same on every node.
    fn apply(&mut self, command: Self::Command<'_>) -> Self::Response;

    /// Answers a query from the current state.
    fn query<'a>(&'a self, query: &Self::Query) -> Self::Answer<'a>;

    /// Writes the whole state. The same state must give the same bytes on every machine.
    ///
    /// # Errors
    /// `Full` when the sink takes no more; the state is unchanged.
    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full>;

    /// Replaces the whole state by what a snapshot holds.
    ///
    /// # Errors
    /// `BadSnapshot` when the bytes are not a snapshot of this state machine; the state must then
    /// be the initial one.
    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot>;

    // What follows is for machines that have commands of later levels, or know time. Others keep these
    // defaults, which cost nothing.

    /// Time and level, which the node keeps here.
    ///
    /// Every command has a level, and a node proposes it only when all members know that level. So
    /// new commands can be added to a machine whose cluster is upgraded node by node: without levels, a node
    /// of an earlier version stops at the first of them until it is upgraded.
    fn era(&self) -> Option<&Era> {
        None
    }

    /// The same.
    fn era_mut(&mut self) -> Option<&mut Era> {
        None
    }

    /// The level that has brought this command; 1 for those that were always there. `None` if clients may not
    /// ask for it, since only a leader proposes it.
    fn level_of(_command: &Self::Command<'_>) -> Option<u8> {
        Some(1)
    }

    /// Whether this node proposes a client's command while it leads. A command that it turns away does not enter
    /// the log, and the client is told that it is not understood.
    ///
    /// The state may lack entries that are proposed and not yet applied. What this changes must stay outside of
    /// the replicated state, as with [`renew`](Self::renew).
    fn admits(&mut self, _command: &Self::Command<'_>) -> bool {
        true
    }

    /// The level that the cluster is to reach once this node leads and all members know it, although no client has
    /// asked for such a command; 1 for none. A machine says so if what it must propose needs that level.
    fn wanted_level(&self) -> u8 {
        1
    }

    /// Called before the command of each entry, once the cluster has reached level 2: time has come this far.
    /// Entries without a command, and commands that take no effect since they were sent twice, let time pass
    /// too.
    fn advance(&mut self, _moment: Moment) {}

    /// This node leads from now on: what is only remembered by leaders begins anew.
    fn lead(&mut self, _now: Time) {}

    /// Whether this query asks the leader to keep something alive, so that no other node may answer it.
    fn is_renewal(_query: &Self::Query) -> bool {
        false
    }

    /// A leader has received such a query now. The machine remembers it outside its replicated state, and the
    /// query is answered once a majority has confirmed that this node leads. False if the end of what it is
    /// about is proposed already: the client has to ask again when that is decided.
    fn renew(&mut self, _query: &Self::Query, _now: Time) -> bool {
        true
    }

    /// When the machine of a leader has something to propose by itself, such as the end of what was not kept
    /// alive.
    fn next_errand(&self) -> Option<Time> {
        None
    }

    /// What it is. The node proposes one after the other. It asks again where the log had no room, and the machine
    /// must give the same then; when the entry is lost with the leadership, [`lead`](Self::lead) comes first.
    fn errand(&mut self, _now: Time) -> Option<Self::Command<'_>> {
        None
    }
}

/// Takes the bytes of a snapshot, in order.
pub trait Sink {
    /// Takes all of `bytes`.
    ///
    /// # Errors
    /// `Full` when they do not fit; the snapshot cannot be made then.
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full>;

    /// Takes something that writes all the rest later, on another thread, if the sink knows its type. Where
    /// this returns false the rest has to be written now.
    fn defer(&mut self, _rest: &dyn Any) -> bool {
        false
    }
}

/// Returns the bytes of a snapshot, in order.
pub trait Source {
    /// Fills all of `into`.
    ///
    /// # Errors
    /// `BadSnapshot` when fewer bytes are left.
    fn read(&mut self, into: &mut [u8]) -> Result<(), BadSnapshot>;

    /// How many bytes are left, where that is known: the state machine's part is the last of a snapshot, so
    /// what is left when [`StateMachine::restore`] begins is what it has written.
    fn left(&self) -> Option<u64> {
        None
    }
}

/// A sink took no more bytes: the snapshot was not made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Full;

/// The bytes are not a snapshot of this state machine: nothing was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct BadSnapshot;

impl<T: Sink + ?Sized> Sink for &mut T {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        T::write(self, bytes)
    }

    fn defer(&mut self, rest: &dyn Any) -> bool {
        T::defer(self, rest)
    }
}

impl<T: Source + ?Sized> Source for &mut T {
    fn read(&mut self, into: &mut [u8]) -> Result<(), BadSnapshot> {
        T::read(self, into)
    }

    fn left(&self) -> Option<u64> {
        T::left(self)
    }
}

impl<const N: usize> Sink for heapless::Vec<u8, N> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.extend_from_slice(bytes).map_err(|_| Full)
    }
}

/// A slice is read from its front and left with what has not been read.
impl Source for &[u8] {
    fn read(&mut self, into: &mut [u8]) -> Result<(), BadSnapshot> {
        let (taken, rest) = self.split_at_checked(into.len()).ok_or(BadSnapshot)?;
        into.iter_mut().zip(taken).for_each(|(to, from)| *to = *from);
        *self = rest;
        Ok(())
    }

    fn left(&self) -> Option<u64> {
        u64::try_from(self.len()).ok()
    }
}
