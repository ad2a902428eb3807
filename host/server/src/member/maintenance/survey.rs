//! Asks other members for their statuses, in rounds.

use std::net::SocketAddr;

use coracle::{NodeId, Ticks};

use crate::inquiry::{Inquiries, SHORT_TIMEOUT, Statuses, Task};

/// One round runs at a time. It ends once all have answered, or after [`SHORT_TIMEOUT`].
pub struct Survey {
    inquiries: Inquiries,
    /// The time from the start of one round to that of the next.
    interval: Ticks,
    ask_at: Ticks,
    statuses: Task<Statuses>,
}

impl Survey {
    pub const fn new(inquiries: Inquiries, interval: Ticks) -> Self {
        Self { inquiries, interval, ask_at: Ticks(0), statuses: Task::NONE }
    }

    /// Starts a round with these members if one is due. Returns the answers of one that has ended.
    pub fn poll(
        &mut self,
        now: Ticks,
        members: impl FnOnce() -> Vec<(NodeId, SocketAddr)>,
    ) -> Option<Statuses> {
        if now >= self.ask_at && !self.statuses.is_running() {
            self.ask_at = now.plus(self.interval);
            let (asked, inquiries) = (members(), self.inquiries.clone());
            self.statuses =
                Task::new(async move { inquiries.statuses_of(&asked, SHORT_TIMEOUT).await });
        }
        self.statuses.poll()
    }

    /// Abandons a running round.
    pub fn cancel(&mut self) {
        self.statuses = Task::NONE;
    }

    /// Makes the next round due at this time.
    pub const fn postpone(&mut self, to: Ticks) {
        self.ask_at = to;
    }

    /// Makes the next round due no later than this.
    pub fn ask_by(&mut self, at: Ticks) {
        self.ask_at = self.ask_at.min(at);
    }
}
