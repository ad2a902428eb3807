//! The Cluster and Maintenance services.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use coracle::{Member, NodeId, Part};
use coracle_server::HostNode;
use coracle_server::internal::address::place;
use coracle_store::internal::direct;
use coracle_store::{Change, Store};
use log::warn;
use tokio::time::sleep;
use tonic::Code;

use crate::error::{Error, NO_LEADER, Result};
use crate::health::{FULL_PERCENT, lack_of_space, percent_full};
use crate::member::{EtcdApi, member_id};
use crate::messages::{
    ClusterMember, Empty, HeaderResponse, MemberListRequest, MemberListResponse, StatusResponse,
};

/// The version of etcd that is reported. Clients parse it, so it has digits only. etcd's Go client
/// can be set to reject a server that is more than one minor version behind it.
pub const VERSION: &str = "3.6.15";
/// The version of its cluster and of its storage, which never has a patch number.
pub const CLUSTER_VERSION: &str = "3.6.0";

impl EtcdApi {
    /// Works without a majority too, since Patroni replaces its own list with this one.
    pub async fn member_list(&self, request: MemberListRequest) -> Result<MemberListResponse> {
        if request.linearizable {
            self.read(|_| ()).await?;
        }
        let url = self.options.url.clone();
        let (members, header) = self.look(move |node| members(node, &url)).await?;
        Ok(MemberListResponse { header: Some(header), members })
    }

    pub async fn status(&self, _: Empty) -> Result<StatusResponse> {
        let (status, header) = self.look(status).await?;
        Ok(StatusResponse { header: Some(header), ..status })
    }

    /// Does nothing, since the store needs no defragmentation.
    pub async fn defragment(&self, _: Empty) -> Result<HeaderResponse> {
        Ok(HeaderResponse { header: Some(self.look(|_| ()).await?.1) })
    }

    /// Keeps this member's URL in a hidden key, for the member lists of the others. A restored
    /// backup or a new epoch can remove it at any time.
    pub async fn advertise(self: Arc<Self>) {
        let mut has_warned = false;
        while self.handle.is_running() {
            let pause = match self.store_url().await {
                Ok(()) => CHECK_INTERVAL,
                Err(error) if error.code == Code::Unavailable => RETRY_INTERVAL,
                Err(error) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        warn!("this node's URL is missing in etcd's member list: {}", error.text);
                    }
                    CHECK_INTERVAL
                }
            };
            sleep(pause).await;
        }
    }

    /// Raises the cluster to level 4, and does so again if the cluster is recreated.
    pub async fn keep_level_4(self: Arc<Self>) {
        let mut has_warned = false;
        while self.handle.is_running() {
            let pause = match self.raise().await {
                Err(error) if error.code == Code::Unavailable => RETRY_INTERVAL,
                Err(error) if !std::mem::replace(&mut has_warned, true) => {
                    warn!("{}", error.text);
                    CHECK_INTERVAL
                }
                _ => CHECK_INTERVAL,
            };
            sleep(pause).await;
        }
    }

    async fn store_url(&self) -> Result<()> {
        let look = |node: &HostNode<Store>| {
            let id = node.raft().member().id;
            (id, url_of(node.machine(), id))
        };
        let ((id, stored), _) = self.look(look).await?;
        if stored.as_ref() != Some(&self.options.url) {
            // Starts the tracking of revisions before any client needs it.
            self.read(|_| ()).await?;
            let change = Change::new().set(url_key(id), self.options.url.as_str());
            self.commit(direct::encode_change(&change, None).map_err(Error::invalid)?).await?;
        }
        Ok(())
    }
}

fn members(node: &HostNode<Store>, own_url: &str) -> Vec<ClusterMember> {
    let (own, all) = (node.raft().member().id, &node.raft().configuration().members);
    let ip = |member: &Member| place(&member.address).map(|it| it.ip());
    let own_ip = all.iter().find(|member| member.member.id == own).and_then(ip);
    let listed = all.iter().map(|member| {
        let id = member.member.id;
        let url = if id == own {
            Some(own_url.to_owned())
        } else {
            url_of(node.machine(), id).filter(|url| is_reachable(url, ip(member), own_ip))
        };
        ClusterMember {
            id: member_id(id),
            name: format!("{}-{id}", if member.is_witness() { "witness" } else { "node" }),
            peer_urls: Vec::from_iter(place(&member.address).map(|it| format!("udp://{it}"))),
            client_urls: Vec::from_iter(url.filter(|_| !member.is_witness())),
            is_learner: matches!(member.part, Part::Learner | Part::Recruit),
        }
    });
    let mut members: Vec<_> = listed.collect();
    // A member that is being replaced appears twice.
    members.dedup_by_key(|member| member.id);
    members
}

/// Whether a URL reaches the member at `member_ip` from `own_ip`. Given a loopback URL of another
/// machine, clients would mistake this member's answers for that one's.
fn is_reachable(url: &str, member_ip: Option<IpAddr>, own_ip: Option<IpAddr>) -> bool {
    let authority = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>().map(|ip| ip.to_canonical());
    let is_local = host.eq_ignore_ascii_case("localhost")
        || ip.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified());
    !is_local || member_ip.is_some_and(|ip| ip.is_loopback() || Some(ip) == own_ip)
}

fn status(node: &HostNode<Store>) -> StatusResponse {
    let raft = node.raft();
    // etcd's file is never empty, so etcdctl divides by its size.
    let bytes = node.machine().used_bytes().max(1);
    let own = raft.configuration().members.iter().find(|it| it.member == raft.member());
    let percent = percent_full(node.machine());
    let errors = [
        raft.leader().is_none().then(|| NO_LEADER.text.into_owned()),
        (percent >= FULL_PERCENT).then(|| format!("alarm:NOSPACE {}", lack_of_space(percent))),
    ];
    StatusResponse {
        header: None,
        version: VERSION.to_owned(),
        db_size: bytes,
        leader: raft.leader().map_or(0, member_id),
        raft_index: raft.commit().0,
        status_term: raft.term().0,
        raft_applied_index: raft.applied().0,
        errors: errors.into_iter().flatten().collect(),
        db_size_in_use: bytes,
        is_learner: own.is_some_and(|it| matches!(it.part, Part::Learner | Part::Recruit)),
        storage_version: CLUSTER_VERSION.to_owned(),
        db_size_quota: node.machine().capacity().bytes,
        downgrade_info: Some(Empty {}),
    }
}

fn url_of(store: &Store, id: NodeId) -> Option<String> {
    store.get(url_key(id).as_bytes(), 0).map(|it| String::from_utf8_lossy(&it.value).into_owned())
}

fn url_key(id: NodeId) -> String {
    format!("\0etcd\0url\0{id}")
}

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loopback_url_leads_only_to_members_on_this_machine() {
        let reachable = |url, member_ip: &str| {
            is_reachable(url, member_ip.parse().ok(), "10.0.0.1".parse().ok())
        };
        for url in ["https://127.0.0.1:2379", "http://[::1]:2379", "http://LocalHost:2379"] {
            assert!(reachable(url, "10.0.0.1") && reachable(url, "127.0.0.2"), "{url}");
            assert!(!reachable(url, "10.0.0.2") && !reachable(url, "unknown"), "{url}");
        }
        for url in ["https://10.0.0.2:2379", "http://db2:2379", "http://[fd00::2]:2379"] {
            assert!(reachable(url, "10.0.0.2") && reachable(url, "unknown"), "{url}");
        }
    }
}
