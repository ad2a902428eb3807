//! Digests of a state, in two steps: a quick one on the member's thread, and the rest on another.

use coracle::{Full, Sink, StateMachine};

use crate::guards::probe::Digest;
use crate::guards::verifier::Draft;

/// Captures a state.
pub type Freeze<M> = Box<dyn Fn(&M) -> Frozen + Send>;

/// Computes the digest of a captured state; `None` if it has none.
pub type Frozen = Box<dyn FnOnce() -> Option<Digest> + Send>;

/// Takes the length and the checksum of the machine's snapshot.
pub fn of_snapshot<M: StateMachine>(machine: &M) -> Frozen {
    let mut draft = Draft::default();
    let written = machine.snapshot(&mut draft);
    Box::new(move || {
        let mut sum = Sum::default();
        written.and_then(|()| sum.write(&draft.bytes)).ok()?;
        draft.rest.map_or(Ok(()), |rest| rest.write_to(&mut sum)).ok()?;
        let value = sum.length << 32 | u64::from(sum.hasher.finalize());
        Some(Digest { value, ..Digest::default() })
    })
}

#[derive(Default)]
struct Sum {
    hasher: crc32fast::Hasher,
    length: u64,
}

impl Sink for Sum {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.hasher.update(bytes);
        self.length += bytes.len() as u64;
        Ok(())
    }
}
