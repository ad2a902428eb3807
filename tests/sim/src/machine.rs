//! The simulated state machine: a few integer registers, and a record of every change.

mod lives;

pub use lives::{Diary, ENDS_BYTES, Note};

use std::cell::RefCell;
use std::rc::Rc;

use coracle::{BadSnapshot, Era, Full, Index, Moment, Sink, Source, StateMachine, Time};
use serde::{Deserialize, Serialize};

use lives::Lives;

use crate::chance::mix;

/// The number of keys.
pub const KEYS: usize = 8;

/// Written values are multiples of this, so that a run's increments never turn one into another.
pub const WRITE_STEP: u64 = 1 << 20;

/// The unique id of the operation that a command carries out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OperationId(pub u32);

/// A change to one value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Sets the value.
    Write(u64),
    /// Adds one, which exposes duplicate application.
    Increment,
    /// Level 2: sets the value to `value` if it equals `expected`.
    WriteIf {
        /// The required current value.
        expected: u64,
        /// The new value.
        value: u64,
    },
    /// Level 2: sets the value, which expires to zero after `span` of cluster time.
    WriteFor {
        /// The new value.
        value: u64,
        /// Its time to live.
        span: u64,
    },
    /// Level 2: sets the value, which expires to zero after `span` without a renewal.
    WriteKept {
        /// The new value.
        value: u64,
        /// The longest time allowed between renewals.
        span: u64,
    },
    /// Proposed only by leaders: expires the unrenewed value that this entry wrote. Without an
    /// entry, it only advances time.
    End {
        /// The entry.
        written: u64,
    },
}

impl Change {
    /// Returns the value that results from applying this to `before`.
    #[must_use]
    pub const fn after(self, before: u64) -> u64 {
        match self {
            Self::Write(value) | Self::WriteFor { value, .. } | Self::WriteKept { value, .. } => {
                value
            }
            Self::Increment => before.wrapping_add(1),
            Self::WriteIf { expected, value } => {
                if before == expected {
                    value
                } else {
                    before
                }
            }
            Self::End { .. } => 0,
        }
    }

    /// Whether it is of level 2.
    #[must_use]
    pub const fn is_new(self) -> bool {
        !matches!(self, Self::Write(_) | Self::Increment)
    }
}

/// The operation id of commands that leaders propose on their own.
pub const ERRAND: OperationId = OperationId(u32::MAX);

/// A query flag that renews the key's value. The answer is the index of the entry that wrote it, or
/// zero if it has expired.
pub const RENEWAL: u8 = 0x80;

/// One command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command<'a> {
    /// The operation that it carries out.
    pub operation: OperationId,
    /// The key to change.
    pub key: u8,
    /// The change to apply.
    pub change: Change,
    /// Varies the length of commands.
    #[serde(borrow, serialize_with = "as_bytes")]
    pub padding: &'a [u8],
}

/// Encodes a command.
pub fn encode_command(operation: OperationId, key: u8, change: Change, padding: &[u8]) -> Vec<u8> {
    let command = Command { operation, key, change, padding };
    postcard::to_vec(&command).unwrap_or_default()
}

fn as_bytes<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// A command that a machine has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Taken {
    /// The command's operation.
    pub operation: OperationId,
    /// The resulting value.
    pub value: u64,
}

/// A machine's record of applied commands, which the simulator reads.
pub type Tape = Rc<RefCell<Vec<Taken>>>;

/// The values, and an order-sensitive digest of all applied commands.
#[derive(Clone, Debug)]
pub struct Machine {
    values: [u64; KEYS],
    digest: u64,
    tape: Tape,
    /// How many zeros a snapshot ends with.
    ballast: usize,
    /// The maximum padding of a long command.
    long_bytes: usize,
    /// Expiry state, in runs with cluster time.
    lives: Option<Lives>,
}

impl Machine {
    /// Creates a machine with all values zero.
    #[must_use]
    pub fn new(tape: &Tape) -> Self {
        Self {
            values: [0; KEYS],
            digest: 0,
            tape: Rc::clone(tape),
            ballast: 0,
            long_bytes: 0,
            lives: None,
        }
    }

    /// Pads its snapshots with `ballast` bytes.
    #[must_use]
    pub fn with_ballast(self, ballast: usize) -> Self {
        Self { ballast, ..self }
    }

    /// Makes it verify the padding of long commands, up to `long_bytes` bytes.
    #[must_use]
    pub fn with_long_bytes(self, long_bytes: usize) -> Self {
        Self { long_bytes, ..self }
    }

    /// The maximum padding of a long command, or zero if there are none.
    #[must_use]
    pub const fn long_bytes(&self) -> usize {
        self.long_bytes
    }

    /// Enables the commands of the levels that `era` supports.
    #[must_use]
    pub fn with_era(self, era: Era, diary: &Diary) -> Self {
        Self { lives: Some(Lives::new(era, diary)), ..self }
    }

    /// Its log position and cluster time, once it has reached level 2.
    #[must_use]
    pub fn moment(&self) -> Option<Moment> {
        let moment = self.lives.as_ref()?.era.moment();
        Some(moment).filter(|moment| moment.level > 1)
    }

    /// The entries that wrote values which will expire.
    pub fn finite(&self) -> impl Iterator<Item = Index> {
        self.lives.iter().flat_map(Lives::finite)
    }

    /// A digest that is equal on machines that applied the same commands in the same order.
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// Expires a value.
    fn end(&mut self, key: usize) {
        self.values[key] = 0;
        self.digest = mix(self.digest, !(key as u64));
    }

    /// The value of a key.
    #[must_use]
    pub fn value(&self, key: u8) -> u64 {
        self.values[usize::from(key) % KEYS]
    }
}

impl StateMachine for Machine {
    type Command<'a> = Command<'a>;
    type Response = u64;
    type Query = u8;
    type Answer<'a> = u64;

    fn apply(&mut self, command: Command<'_>) -> u64 {
        let key = usize::from(command.key) % KEYS;
        if let Change::End { written } = command.change {
            let silent = self.lives.as_mut().and_then(|lives| lives.end_silent(Index(written)));
            silent.into_iter().for_each(|key| self.end(key));
            self.tape.borrow_mut().push(Taken { operation: ERRAND, value: 0 });
            return 0;
        }
        if command.padding.first() == Some(&LONG_MARK) {
            let padding = long_padding(command.operation, self.long_bytes);
            assert!(command.padding == padding, "{:?} is garbled", command.operation);
        }
        let before = self.values[key];
        let value = command.change.after(before);
        self.values[key] = value;
        if let Some(lives) = &mut self.lives {
            match command.change {
                Change::WriteIf { expected, .. } if before != expected => {}
                Change::Write(_) | Change::WriteIf { .. } => lives.last_for_ever(key),
                Change::WriteFor { span, .. } => lives.last_for(key, span),
                Change::WriteKept { span, .. } => lives.last_while_kept(key, span),
                Change::Increment | Change::End { .. } => {}
            }
        }
        self.digest = mix(mix(self.digest, u64::from(command.operation.0)), value ^ key as u64);
        self.tape.borrow_mut().push(Taken { operation: command.operation, value });
        value
    }

    fn query(&self, key: &u8) -> u64 {
        match &self.lives {
            Some(lives) if Self::is_renewal(key) => lives.kept(place(*key)).0,
            Some(_) | None => self.value(*key),
        }
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        for value in self.values.iter().chain([&self.digest]) {
            sink.write(&value.to_le_bytes())?;
        }
        if let Some(lives) = self.lives.as_ref().filter(|lives| lives.era.moment().level > 1) {
            lives.snapshot(sink)?;
        }
        sink.write(&vec![0; self.ballast])
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let tape = Rc::clone(&self.tape);
        let ballast = self.ballast;
        let lives = self.lives.as_ref().map(Lives::emptied);
        *self =
            Self { lives, long_bytes: self.long_bytes, ..Self::new(&tape).with_ballast(ballast) };
        let mut restored = self.clone();
        for value in restored.values.iter_mut().chain([&mut restored.digest]) {
            let mut bytes = [0; 8];
            source.read(&mut bytes)?;
            *value = u64::from_le_bytes(bytes);
        }
        if let Some(lives) = restored.lives.as_mut().filter(|lives| lives.era.moment().level > 1) {
            lives.restore(source)?;
        }
        source.read(&mut vec![0; ballast])?;
        *self = restored;
        Ok(())
    }

    fn era(&self) -> Option<&Era> {
        self.lives.as_ref().map(|lives| &lives.era)
    }

    fn era_mut(&mut self) -> Option<&mut Era> {
        self.lives.as_mut().map(|lives| &mut lives.era)
    }

    fn level_of(command: &Command<'_>) -> Option<u8> {
        match command.change {
            Change::Write(_) | Change::Increment => Some(1),
            Change::WriteIf { .. } | Change::WriteFor { .. } | Change::WriteKept { .. } => Some(2),
            Change::End { .. } => None,
        }
    }

    fn advance(&mut self, moment: Moment) {
        let over = self.lives.as_mut().map(|lives| lives.advance(moment));
        over.into_iter().flatten().for_each(|key| self.end(key));
    }

    fn lead(&mut self, now: Time) {
        self.lives.iter_mut().for_each(|lives| lives.lead(now));
    }

    fn is_renewal(query: &u8) -> bool {
        query & RENEWAL != 0
    }

    fn renew(&mut self, query: &u8, now: Time) -> bool {
        self.lives.as_mut().is_none_or(|lives| lives.renew(place(*query), now))
    }

    fn next_errand(&self) -> Option<Time> {
        self.lives.as_ref()?.next_end().map(|(at, _)| at)
    }

    fn errand(&mut self, now: Time) -> Option<Command<'_>> {
        let Index(written) = self.lives.as_mut()?.errand(now);
        let change = Change::End { written };
        Some(Command { operation: ERRAND, key: 0, change, padding: &[] })
    }
}

/// The non-repeating padding of an operation's long command.
#[must_use]
pub fn long_padding(operation: OperationId, most: usize) -> Vec<u8> {
    let seed = mix(0, u64::from(operation.0));
    let bytes = (0..seed % most.max(1) as u64).map(|at| mix(seed, at) as u8);
    std::iter::once(LONG_MARK).chain(bytes).collect()
}

const LONG_MARK: u8 = 0xaa;

/// The key that a renewal refers to.
const fn place(query: u8) -> usize {
    (query & !RENEWAL) as usize % KEYS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_applied_twice_or_in_another_order_gives_another_digest() {
        let command = |operation, change| Command {
            operation: OperationId(operation),
            key: 1,
            change,
            padding: &[0; 3],
        };
        let digest = |commands: &[Command<'_>]| {
            let mut machine = Machine::new(&Tape::default());
            commands.iter().for_each(|command| {
                machine.apply(*command);
            });
            machine.digest()
        };
        let write = command(1, Change::Write(WRITE_STEP));
        let increment = command(2, Change::Increment);
        assert_ne!(digest(&[write, increment]), digest(&[increment, write]));
        assert_ne!(digest(&[write, increment]), digest(&[write, increment, increment]));
    }

    #[test]
    fn a_restored_machine_has_the_values_and_the_digest() {
        let mut machine = Machine::new(&Tape::default());
        let command = Command {
            operation: OperationId(7),
            key: 3,
            change: Change::Write(WRITE_STEP),
            padding: &[],
        };
        machine.apply(command);
        let mut bytes = coracle_snapshot(&machine);
        let mut restored = Machine::new(&Tape::default());
        assert_eq!(restored.restore(&mut &bytes[..]), Ok(()));
        assert_eq!((restored.value(3), restored.digest()), (WRITE_STEP, machine.digest()));
        bytes.pop();
        assert_eq!(restored.restore(&mut &bytes[..]), Err(BadSnapshot));
        assert_eq!(restored.value(3), 0);
    }

    fn coracle_snapshot(machine: &Machine) -> Vec<u8> {
        struct Bytes(Vec<u8>);
        impl Sink for Bytes {
            fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
                self.0.extend_from_slice(bytes);
                Ok(())
            }
        }
        let mut bytes = Bytes(Vec::new());
        assert_eq!(machine.snapshot(&mut bytes), Ok(()));
        bytes.0
    }
}
