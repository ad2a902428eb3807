//! Restores a snapshot into a node that never runs, to check that it can be read.

use std::sync::Arc;
use std::thread;

use crate::guards::fault::{Fault, caught};
use crate::guards::verifier::Verifier;
use crate::platform::{HostNode, ThreadMachine};
use crate::settings::Settings;

/// Creates a verifier that restores each snapshot into a new state machine.
pub fn verifier<M: ThreadMachine>(
    constructor: impl Fn() -> M + Send + Sync + 'static,
    fault: Fault,
) -> Verifier {
    let restore = move |bytes: &[u8]| {
        // The node, including its state machine, is built on the stack.
        let stack = STACK_BYTES + 4 * size_of::<HostNode<M>>();
        let builder = thread::Builder::new().name("snapshot".to_owned()).stack_size(stack);
        thread::scope(|scope| {
            let thread = builder.spawn_scoped(scope, || caught(|| restore(constructor(), bytes)));
            let thread = thread.map_err(|error| format!("no thread to verify it: {error}"))?;
            let restored = thread.join().unwrap_or_else(|_| Err("no message".to_owned()));
            restored.map_err(|panic| format!("`restore` has panicked: {panic}"))?
        })
    };
    Verifier::new(Arc::new(restore), fault)
}

fn restore<M: ThreadMachine>(machine: M, mut bytes: &[u8]) -> Result<(), String> {
    let mut node = Settings::scratch_node(machine).map_err(|error| error.to_string())?;
    match node.restore(&mut bytes) {
        Ok(()) if bytes.is_empty() => Ok(()),
        Ok(()) => Err(format!("`restore` leaves {} bytes unread; {HINT}", bytes.len())),
        Err(_) => Err(format!("`restore` rejects what `snapshot` wrote; {HINT}")),
    }
}

const HINT: &str = "postcard cannot read what `skip_serializing_if`, `flatten` or `tag` produce";
const STACK_BYTES: usize = 2 << 20;
