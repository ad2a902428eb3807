//! Whether there is an order of the operations on one key that explains all answers.
//!
//! No value is written twice, so each answer identifies the write that it saw. A write, its reads,
//! the swap that replaced it, that swap's reads and so on have a fixed order with nothing in
//! between: they form a chain. Two chains can be ordered unless each has an operation that ended
//! before one of the other began. If every pair can be ordered, so can all: in a cycle of chains
//! that must precede each other, the one with the earliest first end must also precede its
//! predecessor. So no search is needed, however many clients there are.

use std::collections::HashMap;

/// The known effect of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Done {
    /// The times of its call and its end.
    pub called: u64,
    pub ended: u64,
    /// The value that it read, if any. The inner `None` means an unset key.
    pub seen: Option<Option<u64>>,
    /// The value that it has written.
    pub written: Option<u64>,
}

/// Whether these operations can have taken effect in some order, each between its call and its end.
pub(super) fn is_there(operations: &[Done]) -> bool {
    let mut all: HashMap<Option<u64>, Value<'_>> = HashMap::new();
    // At first the key is not set.
    all.entry(None).or_default().is_written = true;
    for done in operations {
        match (done.seen, done.written) {
            (None, None) => {}
            (Some(seen), None) => all.entry(seen).or_default().reads.push(done),
            (seen, Some(written)) => {
                all.entry(Some(written)).or_default().is_written = true;
                match seen {
                    None => all.entry(Some(written)).or_default().write = Some(done),
                    Some(seen) => {
                        // Two swaps cannot replace the same value.
                        if all.entry(seen).or_default().swap.replace(done).is_some() {
                            return false;
                        }
                    }
                }
            }
        }
    }
    if all.values().any(|value| !value.is_written) {
        return false;
    }
    let begins = |value: &&Value<'_>| value.write.is_some();
    let mut chains = Vec::new();
    for first in all.values().filter(begins).chain(all.get(&None)) {
        let Some(chain) = Chain::from(first, &all) else { return false };
        chains.push(chain);
    }
    // A swap outside every chain is part of a cycle of swaps.
    let swaps = all.values().filter(|value| value.swap.is_some()).count();
    if chains.iter().map(|chain| chain.swaps).sum::<usize>() != swaps {
        return false;
    }
    chains.iter().enumerate().all(|(place, chain)| {
        chains[..place].iter().all(|other| !(chain.precedes(other) && other.precedes(chain)))
    })
}

/// A value and the operations that involve it.
#[derive(Default)]
struct Value<'a> {
    is_written: bool,
    /// The unconditional write that set it.
    write: Option<&'a Done>,
    reads: Vec<&'a Done>,
    /// The swap that replaced it.
    swap: Option<&'a Done>,
}

struct Chain {
    first_end: u64,
    last_call: u64,
    swaps: usize,
}

impl Chain {
    /// Builds the chain that starts at this value, if its order is consistent with real time.
    fn from(first: &Value<'_>, all: &HashMap<Option<u64>, Value<'_>>) -> Option<Self> {
        let is_first = first.write.is_none();
        let mut chain =
            Self { first_end: if is_first { 0 } else { u64::MAX }, last_call: 0, swaps: 0 };
        chain.take(first.write.as_slice())?;
        let mut value = first;
        loop {
            chain.take(&value.reads)?;
            let Some(swap) = value.swap else { return Some(chain) };
            chain.take(&[swap])?;
            chain.swaps += 1;
            value = all.get(&swap.written)?;
        }
    }

    /// Appends operations that may come in any order among themselves.
    fn take(&mut self, next: &[&Done]) -> Option<()> {
        let first_end = next.iter().map(|done| done.ended).min().unwrap_or(u64::MAX);
        let last_call = next.iter().map(|done| done.called).max().unwrap_or(0);
        if first_end < self.last_call {
            return None;
        }
        self.first_end = self.first_end.min(first_end);
        self.last_call = self.last_call.max(last_call);
        Some(())
    }

    const fn precedes(&self, other: &Self) -> bool {
        self.first_end < other.last_call
    }
}
