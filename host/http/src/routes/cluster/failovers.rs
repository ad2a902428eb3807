//! `/v1/failovers`: the changes of leader and of lock holders that this gateway has observed.
//!
//! The cluster keeps no such history, and an operator looks only afterwards, so the gateway records
//! one from its start. An idle cluster is not queried: locks can only change with the commit index.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle::NodeId;
use coracle_machines::store::LOCK_PREFIX;
use serde::Serialize;
use tokio::time::sleep;

use super::cached::CachedQuery;
use crate::clients::{Clients, TIMEOUT};
use crate::routes::locks::holder;

/// The recent failovers.
#[derive(Default)]
pub struct Failovers(Mutex<History>);

#[derive(Default)]
struct History {
    /// Newest first.
    events: VecDeque<Event>,
    leader: Option<NodeId>,
    holders: Holders,
}

/// The holder and fencing token of each lock.
type Holders = BTreeMap<String, (String, u64)>;

#[derive(Clone, Debug, Serialize)]
pub struct Event {
    /// When it was observed, in seconds since 1970.
    time: u64,
    #[serde(flatten)]
    change: Change,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum Change {
    Leader { from: u32, to: u32, term: u64 },
    Lock { lock: String, from: Option<String>, to: Option<String>, token: Option<u64> },
}

impl Failovers {
    /// Newest first.
    pub fn recent(&self) -> Vec<Event> {
        self.history().events.iter().cloned().collect()
    }

    /// Records failovers for as long as the runtime runs.
    pub async fn record(self: Arc<Self>, clients: Arc<Clients>) {
        let status = CachedQuery::new(|client, _| Ok(client.session().status_of_any()?));
        let locks = CachedQuery::new(|client, _| client.lines(None));
        let mut read_at = None;
        loop {
            sleep(INTERVAL).await;
            // A node that does not answer is reported by the probes. The next round tries again.
            let status = match local_status(&clients).await {
                Some(local) => Ok(Arc::new(local)),
                None => status.get(Arc::clone(&clients)).await,
            };
            let Ok(status) = status else { continue };
            let Some(leader) = status.leader else { continue };
            self.history().on_leader(leader, status.term.0);
            let position = Some((status.epoch, status.commit));
            // A witness holds no data, and often has a slow link.
            let is_witness = status.is_witness;
            let may_have_locks = status.upgrade.is_some_and(|upgrade| upgrade.level >= 2);
            if position == read_at || is_witness || !may_have_locks {
                continue;
            }
            let lines = if has_no_locks(&clients).await {
                Ok(Arc::default())
            } else {
                locks.get(Arc::clone(&clients)).await
            };
            let Ok(lines) = lines else { continue };
            let holders = lines.iter().filter_map(|line| {
                holder(line).map(|place| (line.name.clone(), (place.who.clone(), place.token)))
            });
            self.history().on_holders(holders.collect());
            read_at = position;
        }
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The status of the member in this process, if there is one and it is running.
async fn local_status(clients: &Clients) -> Option<coracle::Status> {
    clients.local()?.handle().begin_status().await.ok()
}

/// Whether the local member knows that there are no locks, which saves a session.
async fn has_no_locks(clients: &Clients) -> bool {
    let Some(local) = clients.local() else { return false };
    let read = local.fetch(TIMEOUT, |reader| reader.has_prefix(LOCK_PREFIX));
    read.await == Ok(false)
}

impl History {
    fn on_leader(&mut self, to: NodeId, term: u64) {
        if let Some(from) = self.leader.replace(to).filter(|from| *from != to) {
            self.push(Change::Leader { from: from.0, to: to.0, term });
        }
    }

    fn on_holders(&mut self, now: Holders) {
        let mut before = std::mem::take(&mut self.holders);
        for (lock, (who, token)) in &now {
            let from = before.remove(lock);
            let is_failover = match &from {
                Some((_, old)) => old != token,
                // A first holder replaces nobody.
                None => self.events.iter().any(|event| event.change.lock() == Some(lock)),
            };
            if is_failover {
                let (lock, from) = (lock.clone(), from.map(|(who, _)| who));
                self.push(Change::Lock { lock, from, to: Some(who.clone()), token: Some(*token) });
            }
        }
        for (lock, (who, _)) in before {
            self.push(Change::Lock { lock, from: Some(who), to: None, token: None });
        }
        self.holders = now;
    }

    fn push(&mut self, change: Change) {
        // One busy lock must not push the failovers of the others out.
        let same_subject =
            self.events.iter().enumerate().filter(|(_, it)| it.change.lock() == change.lock());
        if let Some(oldest) = same_subject.map(|(position, _)| position).nth(MAX_PER_SUBJECT - 1) {
            self.events.remove(oldest);
        }
        // A clock before 1970 only mislabels the event.
        let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        self.events.push_front(Event { time, change });
        self.events.truncate(MAX_EVENTS);
    }
}

impl Change {
    const fn lock(&self) -> Option<&String> {
        match self {
            Self::Leader { .. } => None,
            Self::Lock { lock, .. } => Some(lock),
        }
    }
}

const INTERVAL: Duration = Duration::from_secs(1);
const MAX_EVENTS: usize = 100;
const MAX_PER_SUBJECT: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn held(lock: &str, who: &str, token: u64) -> Holders {
        Holders::from([(lock.to_owned(), (who.to_owned(), token))])
    }

    #[test]
    fn a_handover_a_gap_and_a_return_are_recorded_but_not_the_first_holder() {
        let mut history = History::default();
        let [first, second, again] =
            [("a", 1), ("b", 2), ("b", 3)].map(|(who, token)| held("shop", who, token));
        for holders in [first.clone(), first, second, Holders::new(), again] {
            history.on_holders(holders);
        }
        let change = |from: Option<&str>, to: Option<&str>, token| Change::Lock {
            lock: "shop".to_owned(),
            from: from.map(str::to_owned),
            to: to.map(str::to_owned),
            token,
        };
        let changes: Vec<_> = history.events.into_iter().rev().map(|event| event.change).collect();
        let expected = [
            change(Some("a"), Some("b"), Some(2)),
            change(Some("b"), None, None),
            change(None, Some("b"), Some(3)),
        ];
        assert_eq!(changes, expected);
    }

    #[test]
    fn a_busy_lock_leaves_room_for_others_and_the_history_is_bounded() {
        let mut history = History::default();
        [1, 1, 2].into_iter().for_each(|id| history.on_leader(NodeId(id), 7));
        (0..500).for_each(|token| history.on_holders(held("job", "a", token)));
        assert_eq!(history.events.len(), MAX_PER_SUBJECT + 1);
        assert_eq!(
            history.events.back().unwrap().change,
            Change::Leader { from: 1, to: 2, term: 7 }
        );
        (0..500).for_each(|name| history.on_holders(held(&name.to_string(), "a", 1)));
        assert_eq!(history.events.len(), MAX_EVENTS);
    }
}
