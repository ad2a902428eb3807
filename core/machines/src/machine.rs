//! The level 1 state machine, which combines the integer, the adder and the key-value store.

use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
use serde::{Deserialize, Serialize};

use crate::{
    affine::{Affine, evaluate},
    bytes,
    integer::{Integer, Number, TooLarge},
    key_value::{KeyValue, MAX_KEY_BYTES, SetError, Slot},
    sum::sum,
};

/// A replicated integer, an adder and a key-value store: level 1 of the [`store`](crate::store).
///
/// `LIMIT` bounds the integer's function (see [`Affine`]), and the lengths of `B` and `S` bound the
/// store (see [`KeyValue`]). They decide which commands are refused, so they must be the same on
/// all nodes. `INIT` bytes hold this node's own initial value, and may differ between nodes.
///
/// A snapshot is the byte 1; `a` and `b`, each as a sign byte, a u16 length and the magnitude; the
/// number of keys as a u32; and for each key, in order, its length as a u8, its value's length as a
/// u16, the key and the value. Integers are little-endian. No bytes may follow.
///
/// ```
/// use coracle::StateMachine;
/// use coracle_machines::{Command, Number, Query, Small};
///
/// let mut node = Small::small(4);
/// node.apply(Command::Add(Number::from(10_i64).as_integer()));
/// assert_eq!(node.query(&Query::Integer).integer(), Some(Number::from(14_i64)));
/// ```
#[derive(Clone)]
pub struct Machine<B, S, const LIMIT: usize = LIMIT_BYTES, const INIT: usize = 16> {
    /// Local to this node, and not part of snapshots.
    init: Number<INIT>,
    function: Affine<LIMIT>,
    store: KeyValue<B, S>,
}

/// A machine for a microcontroller: 32 keys and 896 bytes, counting four extra bytes per key.
///
/// Its integer has the default limit, so it can share a cluster with any machine whose store has
/// the same capacity.
pub type Small = Machine<[u8; SMALL_ARENA_BYTES], [Slot; SMALL_KEYS]>;

/// A machine for a host, whose initial value can be as large as the integer's limit.
///
/// Give it boxed slices of [`STANDARD_ARENA_BYTES`] and [`STANDARD_KEYS`], unless it shares a
/// cluster with smaller machines.
pub type Standard<B, S> = Machine<B, S, LIMIT_BYTES, LIMIT_BYTES>;

/// The default limit of the integer's function: 4,096 bits.
pub const LIMIT_BYTES: usize = 512;

/// The length of the arena of a [`Small`] machine.
pub const SMALL_ARENA_BYTES: usize = 1024;

/// The number of slots of a [`Small`] machine.
pub const SMALL_KEYS: usize = 32;

/// The usual length of the arena of a [`Standard`] machine: 16 MiB.
pub const STANDARD_ARENA_BYTES: usize = 16 << 20;

/// The usual number of slots of a [`Standard`] machine.
pub const STANDARD_KEYS: usize = 65_536;

/// An owned key, for queries.
pub type Key = heapless::Vec<u8, MAX_KEY_BYTES>;

/// A command of level 1. [`store::Command`](crate::store::Command) extends it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Command<'a> {
    /// Adds to the integer; answered by `Done`.
    Add(#[serde(borrow)] Integer<'a>),
    /// Subtracts from the integer; answered by `Done`.
    Sub(#[serde(borrow)] Integer<'a>),
    /// Multiplies the integer; answered by `Done`.
    Mul(#[serde(borrow)] Integer<'a>),
    /// Adds two operands without changing the state; answered by `Sum`.
    Sum(i64, i64),
    /// Sets a key; answered by `Done`.
    Set {
        /// At most [`MAX_KEY_BYTES`] bytes.
        #[serde(serialize_with = "bytes::serialize")]
        key: &'a [u8],
        /// At most [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES) bytes.
        #[serde(serialize_with = "bytes::serialize")]
        value: &'a [u8],
    },
    /// Deletes a key; answered by `Deleted`.
    Delete {
        /// The key. One that is too long is treated as missing.
        #[serde(serialize_with = "bytes::serialize")]
        key: &'a [u8],
    },
}

/// The response to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Response {
    /// The command has taken effect.
    Done,
    /// The sum of the two operands.
    Sum(i128),
    /// Whether the key existed.
    Deleted(bool),
    /// The command was refused, and changed nothing on any node.
    Refused(Refusal),
}

/// Why a command was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Refusal {
    /// The operand, or the resulting function, exceeds the integer's limit.
    TooLarge,
    /// The key is longer than [`MAX_KEY_BYTES`].
    KeyTooLong,
    /// The value is longer than [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES).
    ValueTooLong,
    /// The store has reached its maximum number of keys.
    TooManyKeys,
    /// The store would exceed its capacity in bytes.
    OutOfSpace,
    /// The lease does not exist, or has expired.
    NoSuchLease,
    /// The lease's duration is below [`MIN_LEASE`](crate::store::MIN_LEASE).
    SpanTooShort,
    /// The store has reached its maximum number of leases.
    TooManyLeases,
    /// The lease has reached its maximum number of keys.
    TooManyLeaseKeys,
    /// Pieces of the value are missing; upload it again from the start.
    MissingPieces,
    /// The operation keeps a part of a key that is not set.
    NoSuchKey,
    /// A lease with this id exists already.
    LeaseExists,
    /// The revision has been compacted.
    Compacted,
    /// The revision has not been reached.
    FutureRevision,
    /// The body of the command is invalid.
    Malformed,
    /// The command's prefixes or ranges match more than
    /// [`MAX_DELETIONS`](crate::store::MAX_DELETIONS) keys.
    TooManyDeletions,
}

/// A query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Query {
    /// The integer; answered by `Integer`.
    Integer,
    /// The value of a key; answered by `Value`.
    Get(Key),
}

/// The answer to a query, borrowed from the state or from the datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Answer<'a> {
    /// The answering node's integer, `a*init + b`. It may exceed any limit, so it comes in three
    /// parts, which [`Answer::integer`] combines.
    Integer {
        /// The replicated factor.
        #[serde(borrow)]
        a: Integer<'a>,
        /// The replicated constant term.
        #[serde(borrow)]
        b: Integer<'a>,
        /// The answering node's own initial value.
        #[serde(borrow)]
        init: Integer<'a>,
    },
    /// The value of the key; `None` if the key is missing.
    Value(#[serde(borrow, serialize_with = "bytes::serialize_option")] Option<&'a [u8]>),
}

impl<B, S, const LIMIT: usize, const INIT: usize> Machine<B, S, LIMIT, INIT> {
    /// Creates an empty machine in this memory, with this node's initial value.
    #[must_use]
    pub const fn new(bytes: B, slots: S, init: Number<INIT>) -> Self {
        Self { init, function: Affine::new(), store: KeyValue::new(bytes, slots) }
    }

    /// This node's initial value.
    #[must_use]
    pub const fn init(&self) -> Integer<'_> {
        self.init.as_integer()
    }

    /// The replicated function of the initial value.
    #[must_use]
    pub const fn function(&self) -> &Affine<LIMIT> {
        &self.function
    }

    /// The replicated store.
    #[must_use]
    pub const fn store(&self) -> &KeyValue<B, S> {
        &self.store
    }
}

impl Small {
    /// Creates an empty small machine with this node's initial value.
    #[must_use]
    pub const fn small(init: i128) -> Self {
        Self::new([0; SMALL_ARENA_BYTES], [Slot::EMPTY; SMALL_KEYS], Number::from_i128(init))
    }
}

impl<B, S, const LIMIT: usize, const INIT: usize> StateMachine for Machine<B, S, LIMIT, INIT>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    S: AsRef<[Slot]> + AsMut<[Slot]>,
{
    type Command<'a> = Command<'a>;
    type Response = Response;
    type Query = Query;
    type Answer<'a>
        = Answer<'a>
    where
        Self: 'a;

    const IS_STORE: bool = true;

    fn apply(&mut self, command: Command<'_>) -> Response {
        match command {
            Command::Add(operand) => self.function.add(operand).into(),
            Command::Sub(operand) => self.function.sub(operand).into(),
            Command::Mul(operand) => self.function.mul(operand).into(),
            Command::Sum(left, right) => Response::Sum(sum(left, right)),
            Command::Set { key, value } => self.store.set(key, value).into(),
            Command::Delete { key } => Response::Deleted(self.store.delete(key)),
        }
    }

    fn query<'a>(&'a self, query: &Query) -> Answer<'a> {
        match query {
            Query::Integer => {
                let (a, b) = (self.function.a(), self.function.b());
                Answer::Integer { a, b, init: self.init.as_integer() }
            }
            Query::Get(key) => Answer::Value(self.store.get(key)),
        }
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&[VERSION])?;
        self.function.snapshot(sink)?;
        self.store.snapshot(sink)
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let restored = self.restore_all(source);
        if restored.is_err() {
            self.function = Affine::new();
            self.store.clear();
        }
        restored
    }
}

impl<B, S, const LIMIT: usize, const INIT: usize> Machine<B, S, LIMIT, INIT>
where
    B: AsRef<[u8]> + AsMut<[u8]>,
    S: AsRef<[Slot]> + AsMut<[Slot]>,
{
    /// Rejects trailing bytes.
    fn restore_all<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut byte = [0];
        source.read(&mut byte)?;
        if byte != [VERSION] {
            return Err(BadSnapshot);
        }
        self.function.restore(source)?;
        self.store.restore(source)?;
        source.read(&mut byte).map_or(Ok(()), |()| Err(BadSnapshot))
    }
}

impl Answer<'_> {
    /// Computes the answering node's integer. Returns `None` if this answers another query, or if
    /// any step overflows `VALUE` bytes.
    #[must_use]
    pub fn integer<const VALUE: usize>(&self) -> Option<Number<VALUE>> {
        match *self {
            Self::Integer { a, b, init } => evaluate(a, b, init),
            Self::Value(_) => None,
        }
    }
}

impl From<Result<(), TooLarge>> for Response {
    fn from(result: Result<(), TooLarge>) -> Self {
        result.map_or_else(|TooLarge| Self::Refused(Refusal::TooLarge), |()| Self::Done)
    }
}

impl From<Result<(), SetError>> for Response {
    fn from(result: Result<(), SetError>) -> Self {
        match result {
            Ok(()) => Self::Done,
            Err(SetError::KeyTooLong) => Self::Refused(Refusal::KeyTooLong),
            Err(SetError::ValueTooLong) => Self::Refused(Refusal::ValueTooLong),
            Err(SetError::TooManyKeys) => Self::Refused(Refusal::TooManyKeys),
            Err(SetError::OutOfSpace) => Self::Refused(Refusal::OutOfSpace),
        }
    }
}

/// The first byte of a snapshot, which identifies its format.
const VERSION: u8 = 1;

#[cfg(test)]
mod tests;
