//! The applied state as encoded in snapshots and images: sessions, state machine, time and level.

use serde::{Serialize, de::DeserializeOwned};

use super::sessions::Sessions;
use crate::era::{Era, Time};
use crate::machine::{BadSnapshot, Full, Sink, Source, StateMachine};
use crate::types::Index;

/// The format byte that precedes the sessions, and starts the state at level 1.
const PLAIN: u8 = 1;
/// The format byte above level 1, where level, time and index come first.
const LEVELED: u8 = 2;
/// The format byte of the state of long commands, which precedes those once they are used.
#[cfg(feature = "alloc")]
const LONG: u8 = 3;
/// The format byte of wide sessions, which precede even that.
#[cfg(feature = "alloc")]
const WIDE: u8 = 4;

/// Writes the state. At level 1 the bytes are the same as the first version's.
pub(super) fn write<K: Sink, F: StateMachine, const SESSIONS: usize>(
    sessions: &Sessions<F::Response, SESSIONS>,
    machine: &F,
    sink: &mut K,
) -> Result<(), Full>
where
    F::Response: Clone + Serialize + DeserializeOwned,
{
    #[cfg(feature = "alloc")]
    if sessions.wide.is_on() {
        sink.write(&[WIDE])?;
        sessions.wide.snapshot(sink)?;
    }
    #[cfg(feature = "alloc")]
    if sessions.long.is_used() {
        sink.write(&[LONG])?;
        sessions.long.snapshot(sink)?;
    }
    if let Some(Era { moment, .. }) = machine.era().filter(|era| era.moment.level > 1) {
        sink.write(&[LEVELED, moment.level])?;
        sink.write(&moment.time.0.to_le_bytes())?;
        sink.write(&moment.index.0.to_le_bytes())?;
    }
    sink.write(&[PLAIN])?;
    sessions.snapshot(sink)?;
    machine.snapshot(sink)
}

/// Replaces the state.
pub(super) fn read<K: Source, F: StateMachine, const SESSIONS: usize>(
    source: &mut K,
    sessions: &mut Sessions<F::Response, SESSIONS>,
    machine: &mut F,
) -> Result<(), BadSnapshot>
where
    F::Response: Clone + Serialize + DeserializeOwned,
{
    read_before_machine(source, sessions, machine)?;
    machine.restore(source)
}

/// Replaces the sessions, time and level. The state machine's data follows.
pub(super) fn read_before_machine<K: Source, F: StateMachine, const SESSIONS: usize>(
    source: &mut K,
    sessions: &mut Sessions<F::Response, SESSIONS>,
    machine: &mut F,
) -> Result<(), BadSnapshot>
where
    F::Response: Clone + Serialize + DeserializeOwned,
{
    let mut version = byte(source)?;
    #[cfg(feature = "alloc")]
    {
        sessions.wide = super::sessions::WideSessions::NONE;
        if version == WIDE {
            sessions.wide = super::sessions::WideSessions::restore(source)?;
            version = byte(source)?;
        }
        sessions.long = super::long::LongState::default();
        if version == LONG {
            sessions.long = super::long::LongState::restore(source)?;
            version = byte(source)?;
        }
    }
    if let Some(era) = machine.era_mut() {
        (era.moment.level, era.moment.time, era.moment.index) = (1, Time(0), Index::ZERO);
        if version == LEVELED {
            let level = byte(source)?;
            if level < 2 || level > era.known {
                return Err(BadSnapshot);
            }
            era.moment.level = level;
            era.moment.time = Time(word(source)?);
            era.moment.index = Index(word(source)?);
            version = byte(source)?;
        }
    }
    if version != PLAIN {
        return Err(BadSnapshot);
    }
    sessions.restore(source)?;
    #[cfg(feature = "alloc")]
    super::long::count_kept(sessions);
    Ok(())
}

fn byte<K: Source>(source: &mut K) -> Result<u8, BadSnapshot> {
    let mut bytes = [0];
    source.read(&mut bytes)?;
    let [byte] = bytes;
    Ok(byte)
}

fn word<K: Source>(source: &mut K) -> Result<u64, BadSnapshot> {
    let mut bytes = [0; 8];
    source.read(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}
