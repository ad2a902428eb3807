//! How many commands may be in flight, based on the leader's replies.

use coracle::Ticks;

/// It grows with each answer, and halves when the leader is busy, so that many clients share the
/// leader's pending requests.
pub struct Window {
    /// In sixteenths of a command.
    size: usize,
    limit: usize,
    /// When it last shrank. From then on it grows slowly.
    halved_at: Option<Ticks>,
    /// The length of the longest recent response.
    response_bytes: usize,
}

impl Window {
    pub const NEW: Self =
        Self { size: INITIAL * UNIT, limit: MIN, halved_at: None, response_bytes: 0 };

    /// The commands that may be in flight.
    pub fn get(&self) -> usize {
        // A member drops long responses that nobody has fetched, once there are too many.
        let fitting = RESPONSES_BYTES.checked_div(self.response_bytes).unwrap_or(usize::MAX);
        (self.size / UNIT).min(fitting).min(self.limit).max(MIN)
    }

    pub fn limit(&mut self, limit: usize) {
        self.limit = limit.clamp(MIN, MAX);
    }

    pub fn on_answered(&mut self, response_bytes: usize, now: Ticks) {
        self.response_bytes = response_bytes.max(self.response_bytes * 63 / 64);
        let grows_slowly = self.halved_at.is_some_and(|at| now.since(at) < SLOW_GROWTH_PERIOD);
        let grown = self.size + if grows_slowly { 1 } else { UNIT };
        self.size = grown.min(self.limit.max(INITIAL) * UNIT);
    }

    /// Notes that the leader has refused a command as busy. Those that started before the last
    /// halving say nothing about the new size.
    pub fn on_busy(&mut self, started_at: Ticks, now: Ticks) {
        if self.halved_at.is_none_or(|at| at < started_at) {
            (self.size, self.halved_at) = ((self.size / 2).max(FLOOR * UNIT), Some(now));
        }
    }
}

/// One command is for the ordered and long ones, and one for the rest.
const MIN: usize = 2;
/// The other lanes keep the commands whose outcome is unknown.
const MAX: usize = 1024;
const INITIAL: usize = 32;
const FLOOR: usize = 8;
const UNIT: usize = 16;
const SLOW_GROWTH_PERIOD: Ticks = Ticks(1_000_000);
/// The bytes of responses that may be on their way.
const RESPONSES_BYTES: usize = 2 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(window: &mut Window, count: usize, bytes: usize, now: Ticks) -> usize {
        (0..count).for_each(|_| window.on_answered(bytes, now));
        window.get()
    }

    #[test]
    fn it_doubles_until_the_leader_is_busy_and_then_halves_once() {
        let mut window = Window::NEW;
        window.limit(usize::MAX);
        assert_eq!(
            [0, 32, 5000].map(|count| answer(&mut window, count, 8, Ticks(0))),
            [32, 64, 1024]
        );
        (0..3).for_each(|_| window.on_busy(Ticks(1), Ticks(2)));
        assert_eq!(answer(&mut window, 160, 8, Ticks(3)), 522);
        assert_eq!(answer(&mut window, 160, 8, SLOW_GROWTH_PERIOD.times(2)), 682);
    }

    #[test]
    fn long_responses_narrow_it_for_a_while() {
        let mut window = Window::NEW;
        window.limit(usize::MAX);
        assert_eq!(answer(&mut window, 1, 1 << 20, Ticks(0)), 2);
        assert_eq!(answer(&mut window, 1000, 8, Ticks(0)), 1024);
    }
}
