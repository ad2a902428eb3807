//! Waits until the agents have acted on an order, also through an outage of the cluster.

use std::ops::ControlFlow;
use std::thread;
use std::time::{Duration, Instant};

use coracle_store::StoreError;

use crate::text::print::complain;

/// The time limits of a wait.
pub struct Wait {
    /// After this time the user is told what the command is waiting for.
    notice_delay: Duration,
    timeout: Duration,
}

/// Why a wait has ended without a result.
#[derive(Debug, PartialEq, Eq)]
pub enum Timeout {
    /// This has not happened yet.
    Pending(String),
    /// The last read has failed for this reason. Only an outage is waited out.
    Unreadable(String),
}

impl Wait {
    pub const fn new(notice_delay: Duration) -> Self {
        Self { notice_delay, timeout: MOVE_LIMIT }
    }

    /// Repeats `poll` until it breaks. When it continues, it says what `subject` is waiting for.
    pub fn until<T>(
        &self,
        subject: &str,
        poll: impl FnMut() -> Result<ControlFlow<T, String>, StoreError>,
    ) -> Result<T, Timeout> {
        self.run(subject, poll, complain)
    }

    fn run<T>(
        &self,
        subject: &str,
        mut poll: impl FnMut() -> Result<ControlFlow<T, String>, StoreError>,
        mut report: impl FnMut(String),
    ) -> Result<T, Timeout> {
        let (started_at, mut is_reported, mut is_in_outage) = (Instant::now(), false, false);
        loop {
            let state = match poll() {
                Ok(ControlFlow::Break(result)) => return Ok(result),
                Ok(ControlFlow::Continue(awaited)) => Timeout::Pending(awaited),
                Err(StoreError::Failure(failure)) => Timeout::Unreadable(failure.why()),
                Err(error @ StoreError::Restless) => Timeout::Unreadable(error.to_string()),
                Err(error) => return Err(Timeout::Unreadable(error.to_string())),
            };
            match &state {
                _ if started_at.elapsed() > self.timeout => return Err(state),
                Timeout::Pending(awaited)
                    if started_at.elapsed() > self.notice_delay && !is_reported =>
                {
                    is_reported = true;
                    report(format!("{subject}: waiting for {awaited}"));
                }
                Timeout::Unreadable(why) if !is_in_outage => {
                    report(format!("{why}; still waiting"));
                }
                Timeout::Pending(_) | Timeout::Unreadable(_) => {}
            }
            is_in_outage = matches!(state, Timeout::Unreadable(_));
            thread::sleep((started_at.elapsed() / 20).clamp(POLL_INTERVAL, MAX_INTERVAL));
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_INTERVAL: Duration = Duration::from_millis(500);
/// The lifetime of an order to move.
const MOVE_LIMIT: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use coracle_server::Failure;

    use super::*;

    #[test]
    fn a_wait_outlasts_outages_and_reports_each_once() {
        let outage = |why: &str| Err(StoreError::Failure(Failure::unknown(why)));
        let (pending, done) = (ControlFlow::Continue("it".to_owned()), ControlFlow::Break(7));
        let mut reads = [outage("a"), outage("b"), Ok(pending), outage("c"), Ok(done)].into_iter();
        let mut reported = Vec::new();
        let result =
            Wait::new(MOVE_LIMIT).run("shop", || reads.next().unwrap(), |it| reported.push(it));
        assert_eq!(result, Ok(7));
        assert_eq!(reported, ["a; still waiting", "c; still waiting"]);
    }

    #[test]
    fn a_wait_ends_at_once_on_an_error_that_lasts() {
        let mut reads = [Err(StoreError::Unsupported)].into_iter();
        let result = Wait::new(MOVE_LIMIT).until::<()>("shop", || reads.next().unwrap());
        assert_eq!(result, Err(Timeout::Unreadable(StoreError::Unsupported.to_string())));
    }

    #[test]
    fn a_wait_ends_at_its_limit_with_the_last_obstacle() {
        let wait = Wait { notice_delay: MOVE_LIMIT, timeout: POLL_INTERVAL };
        let pending = wait.until::<()>("shop", || Ok(ControlFlow::Continue("it".to_owned())));
        assert_eq!(pending, Err(Timeout::Pending("it".to_owned())));
        let unreadable = wait.until::<()>("shop", || Err(StoreError::Restless));
        assert_eq!(unreadable, Err(Timeout::Unreadable(StoreError::Restless.to_string())));
    }
}
