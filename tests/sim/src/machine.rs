//! The replicated state of the simulation: a few numbers, whose every change leaves a trace.

mod lives;

pub use lives::{Diary, ENDS_BYTES, Note};

use std::cell::RefCell;
use std::rc::Rc;

use coracle::{BadSnapshot, Era, Full, Index, Moment, Sink, Source, StateMachine, Time};
use serde::{Deserialize, Serialize};

use lives::Lives;

use crate::chance::mix;

/// How many numbers there are.
pub const KEYS: usize = 8;

/// A number that is written is a multiple of this, so that whatever is added to it in one run never
/// makes it another number that is written.
pub const WRITE_STEP: u64 = 1 << 20;

/// Which operation of the run's history a command carries out. No two have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OperationId(pub u32);

/// What happens to one number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// It becomes this one.
    Write(u64),
    /// It grows by one: done twice, it shows.
    Increment,
    /// Level 2: it becomes `value` if it is still the `expected` one.
    WriteIf {
        /// What it must be.
        expected: u64,
        /// What it becomes.
        value: u64,
    },
    /// Level 2: it becomes this one, and zero when the cluster's time has gone on by `span`.
    WriteFor {
        /// What it becomes.
        value: u64,
        /// For how long.
        span: u64,
    },
    /// Level 2: it becomes this one, and zero when nobody has asked for it to be kept for `span`.
    WriteKept {
        /// What it becomes.
        value: u64,
        /// For how long it may be silent.
        span: u64,
    },
    /// Of leaders only: what this entry has written is silent, and becomes zero. With no entry only time
    /// passes.
    End {
        /// The entry.
        written: u64,
    },
}

impl Change {
    /// The number after it, by the number before it.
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

/// The operation of what leaders propose by themselves.
pub const ERRAND: OperationId = OperationId(u32::MAX);

/// A query with this and the number's place keeps the number alive. The answer is the index of the entry that
/// has written it, or zero if it has ended.
pub const RENEWAL: u8 = 0x80;

/// One command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command<'a> {
    /// Which it is.
    pub operation: OperationId,
    /// Which number changes.
    pub key: u8,
    /// How.
    pub change: Change,
    /// Makes commands of many lengths.
    #[serde(borrow, serialize_with = "as_bytes")]
    pub padding: &'a [u8],
}

fn as_bytes<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// A command that a machine has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Taken {
    /// Which.
    pub operation: OperationId,
    /// The number after it.
    pub value: u64,
}

/// Where a machine notes what it applies, for the simulator to read.
pub type Tape = Rc<RefCell<Vec<Taken>>>;

/// The numbers, and a digest of all the commands that made them, in their order.
#[derive(Clone, Debug)]
pub struct Machine {
    values: [u64; KEYS],
    digest: u64,
    tape: Tape,
    /// How many zeros a snapshot ends with.
    ballast: usize,
    /// The most padding of a long command.
    long_bytes: usize,
    /// Which numbers end, in runs that know time.
    lives: Option<Lives>,
}

impl Machine {
    /// All zero.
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

    /// Its snapshots are longer by so many bytes.
    #[must_use]
    pub fn with_ballast(self, ballast: usize) -> Self {
        Self { ballast, ..self }
    }

    /// It checks the padding of long commands, which has up to so many bytes.
    #[must_use]
    pub fn with_long_bytes(self, long_bytes: usize) -> Self {
        Self { long_bytes, ..self }
    }

    /// The most padding of a long command, or zero if there are none.
    #[must_use]
    pub const fn long_bytes(&self) -> usize {
        self.long_bytes
    }

    /// It has the commands of the levels that this era knows.
    #[must_use]
    pub fn with_era(self, era: Era, diary: &Diary) -> Self {
        Self { lives: Some(Lives::new(era, diary)), ..self }
    }

    /// Where it is in the log, if it knows time.
    #[must_use]
    pub fn moment(&self) -> Option<Moment> {
        let moment = self.lives.as_ref()?.era.moment();
        Some(moment).filter(|moment| moment.level > 1)
    }

    /// The entries that have written numbers which will end.
    pub fn finite(&self) -> impl Iterator<Item = Index> {
        self.lives.iter().flat_map(Lives::finite)
    }

    /// The same for two machines that have applied the same commands in the same order.
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// A number has ended.
    fn end(&mut self, key: usize) {
        self.values[key] = 0;
        self.digest = mix(self.digest, !(key as u64));
    }

    /// One number.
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

/// The padding of an operation's long command, in which no stretch resembles another.
#[must_use]
pub fn long_padding(operation: OperationId, most: usize) -> Vec<u8> {
    let seed = mix(0, u64::from(operation.0));
    let bytes = (0..seed % most.max(1) as u64).map(|at| mix(seed, at) as u8);
    std::iter::once(LONG_MARK).chain(bytes).collect()
}

const LONG_MARK: u8 = 0xaa;

/// The place of the number that a renewal is about.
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
