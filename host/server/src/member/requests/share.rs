//! How many commands a member's own program may have in flight.
//!
//! Each takes a session, and all members together use at most half of the table. They need not
//! talk about it: each sees in its own copy of the table which sessions were used lately.

use std::collections::BTreeSet;

use coracle::internal::{NodeInternals, OpenSession};
use coracle::{ClientId, Index, StateMachine, TableLimits, Ticks};

use crate::platform::HostNode;

pub struct Share {
    limit: usize,
    /// This member's own settings. Other clients keep half of the pending requests too.
    tables: TableLimits,
    /// A session is in use if a later entry than this one has used it.
    horizon: Index,
    /// The next horizon, and when it was the last applied entry.
    mark: (Index, Ticks),
    /// The log's [`position`] and the time when the sessions were last counted.
    counted: Option<([Index; 2], Ticks)>,
}

/// The sessions that members have in use.
#[derive(Clone, Copy, Debug)]
struct Used {
    own: usize,
    others: usize,
}

impl Share {
    pub const fn new(tables: TableLimits) -> Self {
        Self {
            limit: FLOOR,
            tables,
            horizon: Index::ZERO,
            mark: (Index::ZERO, Ticks(0)),
            counted: None,
        }
    }

    pub const fn limit(&self) -> usize {
        self.limit
    }

    /// The horizon stands still while nothing is applied, since commands then stay in flight.
    #[inline]
    pub fn tell_time(&mut self, now: Ticks, applied: Index) {
        let (marked, at) = self.mark;
        if now.since(at) >= WINDOW && applied != marked {
            (self.horizon, self.mark) = (marked, (applied, now));
        }
    }

    /// Whether it is time to [`count`](Self::count) again.
    pub fn is_stale<M: StateMachine>(&self, now: Ticks, node: &HostNode<M>) -> bool {
        let is_old = |(seen, at)| seen != position(node) && now.since(at) >= COUNT_INTERVAL;
        self.counted.is_none_or(is_old)
    }

    /// Derives the limit from the node's table.
    ///
    /// The sessions of others count as soon as they are in the log, and this member's once they are
    /// applied. So it takes one step at most before it sees a step that another took at that time.
    pub fn count<M: StateMachine>(
        &mut self,
        now: Ticks,
        node: &HostNode<M>,
        is_own: impl Fn(ClientId) -> bool,
    ) {
        let is_used = |it: &OpenSession| it.client.is_members() && it.used > self.horizon;
        // A late duplicate of a request can open a second session, which its client never uses.
        let own = node.sessions().filter(|it| is_used(it) && is_own(it.client));
        let own = own.map(|session| session.client).collect::<BTreeSet<_>>().len();
        let soon = node.sessions_after_log();
        let others = soon.iter().filter(|it| is_used(it) && !is_own(it.client)).count();
        let members = &node.raft().configuration().members;
        let servers = members.iter().filter(|member| !member.is_witness()).count();
        // The first sessions reveal the size of the leader's table, unless they came in a snapshot.
        if let Some(sessions) = node.session_limit().or((own > 0).then_some(self.tables.sessions)) {
            self.limit =
                Used { own, others }.limit(sessions.min(self.tables.pending) / 2, servers.max(1));
        }
        self.counted = Some((position(node), now));
    }
}

/// The last applied entry, and the last in the log.
fn position<M: StateMachine>(node: &HostNode<M>) -> [Index; 2] {
    [node.raft().applied(), node.raft().last().index]
}

impl Used {
    fn limit(self, total: usize, servers: usize) -> usize {
        let fair = total / servers;
        // The others may be taking free sessions at the same moment.
        let step = total.saturating_sub(self.own + self.others) / servers;
        // A sixteenth stays free for a member that gets busy, and enough for it to take a step. As
        // that one grows, this one shrinks.
        let available = total.saturating_sub(self.others);
        let target = fair.max(available.saturating_sub((available / 16).max(servers)));
        // One session is for ordered and long commands, and one for the rest.
        target.min(self.own + step).max(FLOOR.min(fair)).max(2)
    }
}

/// The sessions that a member may use however busy the others are, if the table is large enough.
pub const FLOOR: usize = 8;
const WINDOW: Ticks = Ticks(500_000);
const COUNT_INTERVAL: Ticks = Ticks(10_000);

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets the busy ones of these members take their limits, all at the same moment.
    fn round(held: &mut [usize], busy: usize) {
        let (sum, servers) = (held.iter().sum::<usize>(), held.len());
        for own in &mut held[..busy] {
            *own = Used { own: *own, others: sum - *own }.limit(512, servers);
        }
        assert!(held.iter().sum::<usize>() <= 512 + FLOOR * (busy - 1), "{held:?}");
    }

    #[test]
    fn a_busy_member_takes_nearly_all_and_yields_to_others() {
        for servers in [2, 3, 5, 9] {
            let mut held = vec![0; servers];
            (0..30).for_each(|_| round(&mut held, 1));
            assert_eq!(held[0], 480);
            for busy in 2..=servers {
                (0..200).for_each(|_| round(&mut held, busy));
                // A step is rounded down, so each can stay short of its equal share by that much.
                let is_fair = held[..busy].iter().all(|own| own + servers >= 512 / servers);
                assert!(is_fair && held.iter().sum::<usize>() >= 480, "{held:?}");
            }
        }
    }

    #[test]
    fn members_that_start_together_stay_within_half_of_the_table() {
        let mut held = [0; 3];
        for _round in 0..10 {
            round(&mut held, 3);
            assert_eq!(held, [170; 3]);
        }
    }
}
