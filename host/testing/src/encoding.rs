//! The bytes of a state machine's values and snapshots.

use coracle::{Full, Sink, StateMachine};
use coracle_devices::chance::mix_bytes;
pub use coracle_server::internal::encoding::{decode, encode};

pub fn snapshot(machine: &impl StateMachine) -> Result<Vec<u8>, String> {
    let mut sink = Unlimited(Vec::new());
    match machine.snapshot(&mut sink) {
        Ok(()) => Ok(sink.0),
        Err(Full) => Err("`snapshot` returns `Full`, although its sink has room".to_owned()),
    }
}

pub fn snapshot_digest(machine: &impl StateMachine) -> Result<u64, String> {
    snapshot(machine).map(|bytes| mix_bytes(0, &bytes))
}

struct Unlimited(Vec<u8>);

impl Sink for Unlimited {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}
