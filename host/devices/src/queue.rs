//! Virtual time and the event queue.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt;

/// An instant or duration of virtual time, in microseconds, independent of any node's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Micros(pub u64);

impl Micros {
    /// Adds `span`, saturating.
    #[must_use]
    pub const fn plus(self, span: Self) -> Self {
        Self(self.0.saturating_add(span.0))
    }

    /// The time since `earlier`, or zero if that is in the future.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Self {
        Self(self.0.saturating_sub(earlier.0))
    }

    /// Multiplies by `count`, saturating.
    #[must_use]
    pub const fn times(self, count: u64) -> Self {
        Self(self.0.saturating_mul(count))
    }
}

impl fmt::Display for Micros {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

/// Events ordered by time, then by insertion.
///
/// A heap moves its items often, so they are plain integers and the events are stored separately.
/// The earliest item is kept outside the heap, since many events schedule an immediate successor.
#[derive(Debug)]
pub struct Queue<T> {
    first: Option<Item>,
    heap: BinaryHeap<Reverse<Item>>,
    events: Vec<Option<T>>,
    /// Free slots in `events`.
    free: Vec<u32>,
    sequence: u32,
    now: Micros,
}

/// An event's time, sequence number and slot, from the high bits to the low.
type Item = u128;

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self {
            first: None,
            heap: BinaryHeap::new(),
            events: Vec::new(),
            free: Vec::new(),
            sequence: 0,
            now: Micros(0),
        }
    }
}

impl<T> Queue<T> {
    /// The time of the last event taken.
    #[must_use]
    pub const fn now(&self) -> Micros {
        self.now
    }

    /// Schedules an event at `at`, or now if that is in the past.
    pub fn put_at(&mut self, at: Micros, event: T) {
        self.sequence += 1;
        let place = match self.free.pop() {
            Some(place) => {
                self.events[place as usize] = Some(event);
                place
            }
            None => {
                self.events.push(Some(event));
                self.events.len() as u32 - 1
            }
        };
        let order = u64::from(self.sequence) << 32 | u64::from(place);
        let item = u128::from(at.max(self.now).0) << 64 | u128::from(order);
        match self.first {
            Some(first) if first < item => self.heap.push(Reverse(item)),
            Some(first) => {
                self.heap.push(Reverse(first));
                self.first = Some(item);
            }
            None if self.heap.peek().is_none_or(|Reverse(next)| item < *next) => {
                self.first = Some(item);
            }
            None => self.heap.push(Reverse(item)),
        }
    }

    /// Schedules an event after a delay.
    pub fn put_in(&mut self, span: Micros, event: T) {
        self.put_at(self.now.plus(span), event);
    }

    /// Takes the next event and advances time to it.
    pub fn take(&mut self) -> Option<T> {
        let item = self.first.take().or_else(|| self.heap.pop().map(|Reverse(item)| item))?;
        self.now = Micros((item >> 64) as u64);
        let place = item as u32;
        self.free.push(place);
        self.events[place as usize].take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_one_time_keep_their_order_and_none_is_before_now() {
        let mut queue = Queue::default();
        queue.put_at(Micros(5), 'b');
        queue.put_at(Micros(5), 'c');
        queue.put_at(Micros(1), 'a');
        assert_eq!(queue.take(), Some('a'));
        assert_eq!(queue.take(), Some('b'));
        queue.put_at(Micros(2), 'd');
        assert_eq!((queue.take(), queue.now()), (Some('c'), Micros(5)));
        assert_eq!((queue.take(), queue.now()), (Some('d'), Micros(5)));
        assert_eq!(queue.take(), None);
    }
}
