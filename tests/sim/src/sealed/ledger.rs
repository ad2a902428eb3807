//! Invariant 18: records what was sealed, for whom, and whether it was accepted. It is independent
//! of keys and windows, so it can detect a faulty envelope.

use std::collections::BTreeMap;

use super::{Leaving, ProcessName};
use crate::chance::mix_bytes;
use crate::invariants::{Violation, ensure};

/// Every sealed datagram of a run, by the hash of its bytes.
#[derive(Debug, Default)]
pub struct Ledger(BTreeMap<u64, Entry>);

#[derive(Debug)]
struct Entry {
    sender: ProcessName,
    receiver: Option<ProcessName>,
    is_taken: bool,
}

impl Ledger {
    /// Records a sealed datagram.
    pub fn note(&mut self, sender: ProcessName, leaving: &Leaving) {
        let entry = Entry { sender, receiver: leaving.receiver, is_taken: false };
        self.0.insert(mix_bytes(0, &leaving.bytes), entry);
    }

    /// Records that an envelope accepted the datagram with this hash; `is_greeted` if it only
    /// answered a greeting. Returns the process that sealed it.
    ///
    /// # Errors
    /// If no process sealed it, it was accepted before, or it is for another process.
    pub fn take(
        &mut self,
        taker: ProcessName,
        hash: u64,
        is_greeted: bool,
    ) -> Result<ProcessName, Violation> {
        let Some(entry) = self.0.get_mut(&hash) else {
            return Err(Violation { invariant: 18, seen: format!("{taker} takes a forgery") });
        };
        let (sender, receiver) = (entry.sender, entry.receiver);
        ensure(18, is_greeted == receiver.is_none() && taker != sender, || {
            format!("{taker} takes something of {sender} for what it is not")
        })?;
        // A greeting may be repeated: its answer changes nothing.
        let Some(receiver) = receiver else { return Ok(sender) };
        ensure(18, receiver == taker, || {
            format!("{taker} takes what {sender} has sealed for {receiver}")
        })?;
        ensure(18, !entry.is_taken, || format!("{taker} takes something of {sender} again"))?;
        entry.is_taken = true;
        Ok(sender)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::Address;

    const fn process(place: usize, start: u32) -> ProcessName {
        ProcessName { at: Address::Node(place), start }
    }

    #[test]
    fn what_is_taken_twice_or_by_another_process_is_found() {
        let mut ledger = Ledger::default();
        let mut seal = |bytes: &[u8], receiver: Option<ProcessName>| {
            let leaving =
                Leaving { to: Address::Node(1), receiver, bytes: bytes.into(), text: None };
            ledger.note(process(0, 0), &leaving);
            mix_bytes(0, bytes)
        };
        let (greeting, one) = (seal(&[3], None), seal(&[2], Some(process(1, 0))));
        let other = seal(&[2, 2], Some(process(1, 0)));
        let mut take = |at, hash, is_greeted| ledger.take(at, hash, is_greeted).is_ok();
        assert!(take(process(1, 0), one, false));
        assert!(!take(process(1, 0), one, false), "again");
        assert!(!take(process(1, 1), other, false), "after a restart");
        assert!(!take(process(1, 0), mix_bytes(0, &[9]), false), "a forgery");
        assert!(take(process(1, 0), greeting, true) && take(process(2, 0), greeting, true));
        assert!(!take(process(1, 0), greeting, false), "a greeting that meets somebody");
        assert!(!take(process(0, 0), greeting, true), "its own greeting");
    }
}
