//! How much memory a store's limit takes.

use std::fmt;

/// The store limit in bytes that suits a machine with this much memory.
///
/// It is a power of two from 16 MiB to 2 GiB, and an eighth of the usual sizes of memory. That leaves
/// room for the machine's services, and for members with half as much.
#[must_use]
pub fn suitable_limit(memory: u64) -> u64 {
    // A sixth, because the system reports a little less than a power of two.
    1 << (memory / 6).clamp(16 << 20, 2 << 30).ilog2()
}

/// A node has too little memory for a full store. `Display` describes that, without a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortage {
    memory: u64,
    limit: u64,
    keys: u64,
}

impl Shortage {
    /// What an operator can do about it.
    pub const REMEDY: &str = coracle_server::internal::Diagnosis::LowMemory.remedy();

    /// Checks a node's memory against a store limit, both in bytes, for a store with this many keys.
    #[must_use]
    pub fn of(memory: u64, limit: u64, keys: u64) -> Option<Self> {
        Some(Self { memory, limit, keys }).filter(|it| memory < it.needed())
    }

    /// The store itself, the older state that a snapshot in progress keeps alive, and the image of a
    /// backup; then the index of both states, the log and the program.
    const fn needed(&self) -> u64 {
        let rest = (self.keys / KEYS_PER_MIB + 64).saturating_mul(1 << 20);
        self.limit.saturating_mul(3).saturating_add(rest)
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [limit, needed] = [self.limit, self.needed()].map(|it| it.div_ceil(1 << 20));
        let memory = self.memory >> 20;
        write!(
            f,
            "has {memory} MiB of memory, but may need {needed} MiB for a store of up to {limit} MiB"
        )?;
        if self.keys >= KEYS_PER_MIB { write!(f, " with {} keys", self.keys) } else { Ok(()) }
    }
}

/// Keys count as they are, not at their limit, which few stores of a small machine come near.
const KEYS_PER_MIB: u64 = 2048;

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_limit_is_an_eighth_of_the_memory_within_its_bounds() {
        for (memory, limit) in [(0, 16), (430, 64), (970, 128), (7800, 1024), (15_600, 2048)] {
            assert_eq!(suitable_limit(memory * MIB), limit * MIB, "{memory} MiB");
        }
        assert_eq!(suitable_limit(u64::MAX), 2048 * MIB);
    }

    #[test]
    fn a_suitable_limit_causes_no_shortage_from_112_mib_on() {
        let is_short =
            |memory| Shortage::of(memory * MIB, suitable_limit(memory * MIB), 0).is_some();
        assert_eq!((0..20_000).rfind(|memory| is_short(*memory)), Some(111));
    }

    #[test]
    fn a_shortage_begins_below_three_times_the_limit_and_64_mib() {
        assert_eq!(Shortage::of(6208 * MIB, 2048 * MIB, 9), None);
        assert_eq!(
            Shortage::of(6208 * MIB - 1, 2048 * MIB, 9).unwrap().to_string(),
            "has 6207 MiB of memory, but may need 6208 MiB for a store of up to 2048 MiB"
        );
        assert!(Shortage::of(u64::MAX - 1, u64::MAX, u64::MAX).is_some());
    }

    #[test]
    fn each_key_adds_512_bytes() {
        assert_eq!(
            Shortage::of(700 * MIB, 64 * MIB, 1 << 20).unwrap().to_string(),
            "has 700 MiB of memory, but may need 768 MiB for a store of up to 64 MiB with 1048576 keys"
        );
    }
}
