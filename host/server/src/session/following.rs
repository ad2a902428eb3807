//! Follows a cluster whose members are replaced.
//!
//! A session keeps track of the members, but uses only the servers it was given for as long as all
//! of them are members with data. So a session with one node stays with that node when it is down
//! or cut off, and moves on once it has been removed.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle::internal::wire::{Route, decode};
use coracle::{Epoch, Index, NodeId, RoleName, Server, Status};
use log::{debug, warn};

use super::{Failure, MemberList, STATUS_LIMIT, Session, not_started, status_in};
use crate::addressing::{place, server};
use crate::datagram::seal::FastChecksum;
use crate::inquiry::Listed;
use crate::limits::MAX_NODES;

#[derive(Clone)]
pub struct Following {
    /// The servers that the user named. They keep their places.
    given: Vec<SocketAddr>,
    /// Shared with related sessions, so that an idle one benefits from the others.
    known: Arc<Mutex<Option<Arc<Known>>>>,
    /// The time and the log index of the last refresh. Also shared, since one change wakes all watchers.
    refreshed: Arc<Mutex<(Duration, Index)>>,
    /// The member that had last answered the session from which this one was made.
    responsive: Option<NodeId>,
}

/// The latest member list.
pub struct Known {
    pub epoch: Epoch,
    pub list: MemberList,
    /// The members' addresses that make sense on this machine, and whether each is a witness's.
    pub addresses: Vec<(SocketAddr, bool)>,
}

impl Following {
    pub fn new(servers: &[Server<SocketAddr>], now: Duration) -> Self {
        let given = servers.iter().map(|server| server.address).collect();
        Self {
            given,
            known: Arc::default(),
            refreshed: Arc::new(Mutex::new((now, Index::ZERO))),
            responsive: None,
        }
    }

    pub fn known(&self) -> Option<Arc<Known>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records a newer list. Only a given server may introduce another epoch, since the address of
    /// a former member may belong to another cluster by now.
    pub fn learn(&self, from: SocketAddr, epoch: Epoch, list: &MemberList) {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let is_newer = known.as_ref().is_none_or(|known| match known.epoch == epoch {
            true => list.version > known.list.version || !known.list.is_committed,
            false => self.is_given(from),
        });
        // Any list is better than none: a follower may not know yet that the first is committed.
        if is_newer && (list.is_committed || known.is_none()) && !list.members.is_empty() {
            let all =
                list.members.iter().filter_map(|it| Some((place(&it.address)?, it.is_witness())));
            let addresses = all.filter(|(at, _)| from.ip().is_loopback() || !at.ip().is_loopback());
            if known.as_ref().is_none_or(|known| known.list.members != list.members) {
                let places = list.places().into_iter().map(|(id, at)| format!("{id}={at}"));
                debug!("the members are {}", places.collect::<Vec<_>>().join(","));
            }
            *known =
                Some(Arc::new(Known { epoch, list: list.clone(), addresses: addresses.collect() }));
        }
    }

    pub fn learn_from(&self, from: SocketAddr, listed: &Listed) {
        self.learn(from, listed.epoch, &listed.list);
    }

    pub fn is_given(&self, at: SocketAddr) -> bool {
        self.given.contains(&at)
    }

    /// Whether a node in this epoch belongs to another cluster that has taken over a member's address.
    pub fn is_foreign(&self, at: SocketAddr, epoch: Epoch) -> bool {
        let is_blank = epoch == Epoch(0);
        !is_blank && !self.is_given(at) && self.known().is_some_and(|it| it.epoch != epoch)
    }

    /// Whether this reply comes from such a node. Replies of the given servers are not decoded here.
    pub fn is_foreign_reply(&self, from: SocketAddr, datagram: &[u8]) -> bool {
        !self.is_given(from)
            && decode(datagram, &FastChecksum).is_ok_and(|(header, _)| {
                matches!(header.route, Route::Client(route) if self.is_foreign(from, route.epoch))
            })
    }

    /// Whether a refresh is due. If so, related sessions leave it to the caller.
    fn begin_refresh(&self, now: Duration, index: Index) -> bool {
        let (at, before) = &mut *self.refreshed();
        let is_due = index != *before && now.saturating_sub(*at) >= INTERVAL;
        if is_due {
            *at = now;
        }
        is_due
    }

    fn refreshed(&self) -> MutexGuard<'_, (Duration, Index)> {
        self.refreshed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Session {
    /// Like [`status_of_any`](Self::status_of_any), but never returns the status of a witness. A
    /// session that knows only a witness learns the servers from it.
    ///
    /// # Errors
    /// If no server answers.
    pub(crate) fn status_of_any_server(&mut self) -> Result<Status, Failure> {
        let deadline = self.now().saturating_add(self.limits.status);
        loop {
            self.client.for_new_operation().status(None).map_err(not_started)?;
            let status = self.finish(deadline.saturating_sub(self.now()), status_in)?;
            if !status.is_witness {
                return Ok(status);
            }
            self.ask_for_members(deadline);
            self.follow(&[]);
            let servers = self.servers().to_vec();
            let mut after = servers.iter().skip_while(|it| Some(it.address) != self.answered_at);
            let next = after.nth(1).or(servers.first()).map(|server| server.address);
            self.use_servers(&servers, next);
            self.sleep(PAUSE.min(deadline.saturating_sub(self.now())));
            if self.now() >= deadline {
                return Err(Failure::refused("only a witness answers, and no server"));
            }
        }
    }

    /// Starts the next operation at this server, if it is one of the session's.
    pub(crate) fn prefer(&mut self, server: SocketAddr) {
        let servers = self.servers().to_vec();
        self.use_servers(&servers, Some(server));
    }

    /// The servers that the user named.
    pub(crate) fn given_servers(&self) -> &[SocketAddr] {
        &self.following.given
    }

    /// Hands what this session knows to one that shares a server with it.
    pub(super) fn pass_members_to(&self, new: &mut Following) {
        let is_ours = |at: &SocketAddr| self.servers().iter().any(|server| server.address == *at);
        if new.given.iter().any(is_ours) {
            new.given.retain(|at| self.following.is_given(*at) || !is_ours(at));
            (new.known, new.refreshed) =
                (Arc::clone(&self.following.known), Arc::clone(&self.following.refreshed));
            new.responsive = self.answered_by;
        }
    }

    /// Starts at a responsive member instead of a witness, which passes on only repeated requests.
    pub(super) fn skip_witness(&mut self) {
        let Some(known) = self.following.known() else { return };
        let is_witness = |it: &Server<_>| known.addresses.contains(&(it.address, true));
        let is_responsive = |(id, at): &(NodeId, SocketAddr)| {
            Some(*id) == self.following.responsive && known.addresses.contains(&(*at, false))
        };
        if self.servers().first().is_some_and(is_witness)
            && let Some((_, next)) = known.list.places().into_iter().find(is_responsive)
        {
            self.follow(&[]);
            let servers = self.servers().to_vec();
            self.use_servers(&servers, Some(next));
        }
    }

    /// Refreshes the members after an answer as of `index`. They only change with the log, so an
    /// idle cluster is not asked.
    pub(super) fn refresh_members(&mut self, index: Index, deadline: Duration) {
        if self.following.begin_refresh(self.now(), index) && self.ask_for_members(deadline) {
            self.following.refreshed().1 = index;
        }
    }

    /// Asks the server that answered last, and returns whether it gave a committed list.
    fn ask_for_members(&mut self, deadline: Duration) -> bool {
        let limit = deadline.saturating_sub(self.now()).min(STATUS_LIMIT);
        let Some(server) = self.answered_at else { return false };
        let listed = self.link.inquire(limit, async |it, limit| it.list_at(server, limit).await);
        listed
            .inspect(|it| self.following.learn_from(server, it))
            .is_some_and(|it| it.list.is_committed)
    }

    /// Adds the members to the servers if one of those has left or is a witness, and turns to one
    /// that has answered.
    pub(super) fn follow(&mut self, statuses: &[(SocketAddr, Status)]) {
        let Some(known) = self.following.known() else { return };
        let is_foreign =
            |at| statuses.iter().any(|it| it.0 == at && self.following.is_foreign(at, it.1.epoch));
        let is_listed = |at: SocketAddr| known.addresses.contains(&(at, false)) && !is_foreign(at);
        // A member may be reachable at another address than the listed one.
        let alive = statuses.iter().filter(|(_, status)| {
            status.epoch == known.epoch
                && known.list.find(status.member).is_some_and(|it| !it.is_witness())
        });
        let is_member = |at| is_listed(at) || alive.clone().any(|(address, _)| *address == at);
        let mut servers = self.servers().to_vec();
        if servers.iter().all(|server| is_member(server.address)) {
            return;
        }
        servers.retain(|it| self.following.is_given(it.address) || is_listed(it.address));
        for (address, _) in known.addresses.iter().filter(|(at, _)| is_listed(*at)) {
            if servers.len() < MAX_NODES && servers.iter().all(|it| it.address != *address) {
                debug!("the member at {address} is added to the servers");
                servers.push(server(*address));
            }
        }
        if servers.is_empty() {
            return;
        }
        let best = alive.max_by_key(|(_, status)| (status.term, status.role == RoleName::Leader));
        self.use_servers(&servers, best.map(|(address, _)| *address));
    }

    fn use_servers(&mut self, servers: &[Server<SocketAddr>], next: Option<SocketAddr>) {
        for client in std::iter::once(&mut self.client).chain(&mut self.reader) {
            if let Err(error) = client.replace_servers(servers, next) {
                warn!("the list of servers is unchanged: {error}");
            }
        }
        self.refusing.clear();
        if next.is_some() {
            self.refused_since = None;
        }
    }
}

/// The shortest time between two refreshes.
const INTERVAL: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(10);
