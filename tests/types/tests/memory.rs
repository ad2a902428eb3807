//! The memory that a snapshot and a restore need. It has one test, since it counts all allocations.

use coracle_types::{Holder, restore, snapshot};
use peak_alloc::PeakAlloc;
use serde::{Deserialize, Serialize};

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;

#[derive(Clone, Serialize, Deserialize)]
struct Old {
    id: u64,
    owner: String,
    amount: u64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Added {
    id: u64,
    owner: String,
    amount: u64,
    #[serde(default)]
    is_paid: bool,
}

#[derive(Clone, Serialize, Deserialize)]
struct Renamed {
    id: u64,
    owner: String,
    #[serde(alias = "amount")]
    cents: u64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Smaller {
    id: u64,
    owner: String,
}

/// The result, and the most bytes that were allocated on the way.
fn measure<T>(run: impl FnOnce() -> T) -> (T, usize) {
    let before = HEAP.current_usage();
    HEAP.reset_peak_usage();
    (run(), HEAP.peak_usage() - before)
}

#[test]
fn checking_needs_at_most_three_times_the_memory_of_the_state() {
    let order = |id| Old { id, owner: format!("customer {id}"), amount: id % 1000 };
    let (value, state) = measure(|| Vec::from_iter((0..100_000).map(order)));
    let (bytes, saving) = measure(|| snapshot(Holder::<_> { value }).unwrap());
    println!("saving {saving}");
    // Beside the check, it needs a clone and the encoding.
    assert!(saving <= state + bytes.len() + 3 * state);
    let unchecked = measure(|| restore(Holder::<Vec<Old>>::default(), &bytes).is_some());
    let checked = [
        measure(|| restore(Holder::<Vec<Added>>::default(), &bytes).is_some()),
        measure(|| restore(Holder::<Vec<Renamed>>::default(), &bytes).is_some()),
        measure(|| restore(Holder::<Vec<Smaller>>::default(), &bytes).is_none()),
    ];
    println!("state {state}, snapshot {}, restore {unchecked:?}, checked {checked:?}", bytes.len());
    assert!(unchecked.0);
    for (is_right, peak) in checked {
        assert!(is_right && peak <= unchecked.1 + 3 * state);
    }
}
