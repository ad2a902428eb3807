//! Switches a cluster to wide sessions, once all its servers support them.

use std::net::SocketAddr;

use coracle::{Admin, Member, NodeId, PeerStatus, RoleName, Status};

use super::Session;
use super::operator::MAX_SILENCE;
use crate::addressing::server;
use crate::failure::Failure;
use crate::platform::ticks;
use crate::report::WIDE_SINCE;

impl Session {
    /// Returns once the cluster has wide sessions.
    pub(crate) fn upgrade(&mut self) -> Result<(), Failure> {
        if self.needs_upgrade()? { self.request_upgrade() } else { Ok(()) }
    }

    /// Whether the cluster still has to switch. It fails if a member is known to prevent that.
    ///
    /// The leader asks the members too. But an old one drops the request, and a new one refuses it
    /// only after several election timeouts.
    pub(crate) fn needs_upgrade(&mut self) -> Result<bool, Failure> {
        self.check_key(Admin::Upgrade)?;
        let list = self.members()?;
        if list.members.is_empty() {
            return Err(Failure::refused("the node that answered belongs to no cluster yet"));
        }
        let began = self.now();
        // The addresses that members use among themselves may be unreachable from here.
        let listed = list.places().into_iter().map(|(_, address)| address);
        let given = self.servers().iter().map(|server| server.address);
        let mut answers = self.statuses_at(listed.chain(given), MAX_SILENCE);
        answers.retain(|(_, status)| status.epoch == self.heard_in);
        let leaders = answers.iter().filter(|(_, status)| status.role == RoleName::Leader);
        let leader = leaders.max_by_key(|(_, status)| status.term);
        if leader.is_some_and(|(_, status)| status.has_wide_sessions) {
            return Ok(false);
        }
        // A witness applies no entries, so any version will do.
        let servers = list.members.iter().filter(|member| !member.is_witness());
        let status_of = |id| answers.iter().map(|(_, it)| it).find(|it| it.member.id == id);
        let mut down: Vec<_> = servers.clone().map(|member| member.member.id).collect();
        down.retain(|id| status_of(*id).is_none());
        // A member behind NAT may be reachable only for the leader.
        if !down.is_empty() && answers.iter().any(|(_, status)| status.leader.is_some()) {
            self.sleep((began + MAX_SILENCE).saturating_sub(self.now()));
            let lost = leader.map(|(at, _)| self.unheard_by(*at)).unwrap_or_default();
            down.retain(|id| lost.contains(id));
        }
        let obstacles = servers.filter_map(|member| match member.member.id {
            id if down.contains(&id) => Some(format!("node {id} is down: start it, or remove it")),
            id => obstacle(member, status_of(id)?),
        });
        let obstacles: Vec<_> = obstacles.collect();
        if obstacles.is_empty() { Ok(true) } else { Err(Failure::refused(obstacles.join("; "))) }
    }

    /// The members that this leader has not heard lately. It is empty if the leader does not answer.
    fn unheard_by(&self, leader: SocketAddr) -> Vec<NodeId> {
        let Ok(mut leader) = self.with_servers(&[server(leader)]) else { return Vec::new() };
        let is_heard = |peer: &PeerStatus| {
            peer.progress.is_some_and(|progress| progress.silent_for < ticks(MAX_SILENCE))
        };
        let peers = leader.peers().unwrap_or_default();
        peers.iter().filter(|peer| !is_heard(peer)).map(|peer| peer.member.id).collect()
    }
}

/// Why a member that has answered cannot apply wide sessions.
fn obstacle(member: &Member, status: &Status) -> Option<String> {
    let (id, version) = (member.member.id, status.version);
    // Only servers know the date.
    if member.may_be_small() && (status.date.is_none() || status.fixed_memory.is_some()) {
        return Some(format!("node {id} is a board, which has no room for wide sessions"));
    }
    (version < WIDE_SINCE).then(|| format!("node {id} runs {version}: upgrade it first"))
}
