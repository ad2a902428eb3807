//! Surveys the cluster while an operation is stalled, to find its members and the cause. The
//! operation continues meanwhile, and keeps its deadline.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::Status;

use super::Session;
use super::survey::Survey;

pub struct Inquiry {
    /// The start of the next round, and of the last one before the deadline.
    due: Duration,
    last_due: Duration,
    /// The start of the next round if the request is refused or redirected.
    due_if_refused: Duration,
    /// When the session acts on the current round.
    settles: Duration,
    /// How long servers may hold the request.
    pub held: Duration,
    /// Whether the request goes to a learned address only once a round has found our cluster there.
    /// Nodes check the epoch of a command, but not of an operator's request.
    pub vets_servers: bool,
    pub survey: Survey,
    /// The statuses of the previous round.
    pub earlier: Vec<(SocketAddr, Status)>,
}

impl Inquiry {
    /// Plans rounds for an operation that starts `now`. Servers may hold its request for `held`.
    pub fn new(now: Duration, limit: Duration, held: Duration) -> Self {
        let last_due = now.saturating_add(limit - (limit / 3).min(2 * STALL));
        let due_if_refused = now.saturating_add(STALL).min(last_due);
        let due = due_if_refused.saturating_add(held);
        Self { due, last_due, due_if_refused, held, ..Self::never() }
    }

    /// No rounds, for a request to one particular node.
    pub fn never() -> Self {
        Self {
            due: NEVER,
            last_due: NEVER,
            due_if_refused: NEVER,
            settles: NEVER,
            held: Duration::ZERO,
            vets_servers: false,
            survey: Survey::default(),
            earlier: Vec::new(),
        }
    }

    /// Makes a round due at once, unless one is in progress.
    pub fn expedite(&mut self) {
        if self.settles == NEVER && self.survey.next_timeout().is_none() {
            self.due = Duration::ZERO;
        }
    }

    /// Whether servers may hold the request, which is then retried slowly.
    pub const fn is_held(&self) -> bool {
        !self.held.is_zero()
    }

    /// The time until the next call of [`Session::inquire`].
    pub fn next_timeout(&self, now: Duration) -> Duration {
        let round = self.due.min(self.settles).saturating_sub(now);
        self.survey.next_timeout().map_or(round, |it| it.min(round))
    }
}

impl Session {
    pub(super) fn inquire(&mut self, inquiry: &mut Inquiry, now: Duration, is_redirected: bool) {
        // Then no server is holding the request.
        let is_refused = is_redirected || self.refused_since.is_some();
        if is_refused {
            inquiry.due = inquiry.due.min(inquiry.due_if_refused);
        }
        if now >= inquiry.due {
            // Rounds never overlap: a node that had no time to answer would count as gone.
            self.settle(inquiry);
            // An overloaded server is late for all its watchers at once, and their surveys add to its load.
            let patience = if inquiry.is_held() && !is_refused { HELD_PATIENCE } else { 1 };
            inquiry.settles = now + patience * STALL;
            let is_last = inquiry.last_due < inquiry.settles;
            let last_due = if is_last { NEVER } else { inquiry.last_due };
            (inquiry.due, inquiry.due_if_refused) = ((now + PERIOD).min(last_due), NEVER);
            inquiry.earlier = inquiry.survey.statuses();
            let servers = self.client.servers().iter().map(|server| server.address);
            inquiry.survey = Survey::new(&mut self.link, servers, patience);
        }
        inquiry.survey.poll(&mut self.link, &self.following);
        if now >= inquiry.settles {
            self.settle(inquiry);
        }
    }

    /// Acts on the current round, once.
    pub(super) fn settle(&mut self, inquiry: &mut Inquiry) {
        if std::mem::replace(&mut inquiry.settles, NEVER) != NEVER {
            self.follow(&inquiry.survey.statuses());
        }
    }
}

/// An operation that takes longer counts as stalled. Nodes get as long to answer a round.
const STALL: Duration = Duration::from_millis(250);
/// How many times slower a round is while a server may be holding the request.
const HELD_PATIENCE: u32 = 4;
/// The time from one round to the next.
const PERIOD: Duration = Duration::from_secs(3);
const NEVER: Duration = Duration::MAX;
