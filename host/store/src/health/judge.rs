//! Judges the members' statuses, without I/O.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use coracle::{Condition, NodeId, Part, PeerStatus, ProgressStatus, RoleName, Status};
use coracle_server::address::place;
use coracle_server::{Cause, Refusals, Report, Versions, Warning, accepted_keys};

use super::Severity::{Critical, Warning as Warn};
use super::{Health, Member, Problem, other_clusters};
use crate::{StoreError, Usage};

/// The answers of a cluster.
pub struct Observed {
    pub members: Vec<coracle::Member>,
    /// The statuses of all nodes that answered, which need not be members.
    pub statuses: Vec<Status>,
    /// These with their addresses, and the nodes of other clusters that send to them.
    pub told: Vec<(SocketAddr, Status)>,
    /// The leader's view of the others, if it was reachable. Without a cluster, that of any node.
    pub peers: Vec<PeerStatus>,
}

impl Observed {
    /// The status of the latest leader or, if that cannot be reached, of a follower.
    pub fn leader(&self) -> Option<&Status> {
        let members = self.members.iter().filter_map(|member| self.status_of(member));
        let rank = |it: &&Status| (it.term, it.role == RoleName::Leader, it.upgrade.is_some());
        members.filter(|it| it.leader.is_some() && !self.has_lost_leader(it)).max_by_key(rank)
    }

    /// Whether the node that this one follows has stepped down. A follower learns that late.
    fn has_lost_leader(&self, follower: &Status) -> bool {
        let mut members = self.members.iter().filter_map(|member| self.status_of(member));
        members.any(|it| {
            follower.leader == Some(it.member.id)
                && it.term >= follower.term
                && it.role != RoleName::Leader
        })
    }

    /// Whether there is no leader, although nothing is known to prevent one.
    pub fn is_electing(&self) -> bool {
        let cause = Cause::of(&self.members, &self.statuses);
        self.leader().is_none()
            && !self.statuses.is_empty()
            && matches!(cause, None | Some(Cause::NoLeader))
    }

    pub fn judge(&self) -> Health {
        let members: Vec<_> = self.members.iter().map(|it| self.describe(it)).collect();
        let both = || self.members.iter().zip(&members);
        let voters = |half: fn(Part) -> bool| both().filter(move |(it, _)| half(it.part));
        let halves = [Part::is_in_new_half, Part::is_in_old_half];
        let has_majority = halves
            .iter()
            .all(|half| 2 * voters(*half).filter(|(_, it)| it.up).count() > voters(*half).count());
        // A follower's word counts even without a majority in sight: this machine may be cut off.
        let leader = self.leader().filter(|it| has_majority || it.role != RoleName::Leader);
        let survives = halves.map(|half| self.survives(&voters(half).collect::<Vec<_>>()));
        let mut health = Health {
            leader: leader.and_then(|status| status.leader).map(|id| id.0),
            voters: voters(halves[0]).count(),
            voters_up: voters(halves[0]).filter(|(_, it)| it.up).count(),
            survives: leader.map_or(0, |_| survives[0].min(survives[1])),
            ..Health::default()
        };
        health.problems = self.other_clusters();
        let has_rival = !health.problems.is_empty();
        if leader.is_none() {
            health.problems.push(self.no_leader(has_rival));
        } else if has_majority {
            health.problems.extend(
                halves.iter().find_map(|half| self.no_writes(&voters(*half).collect::<Vec<_>>())),
            );
        }
        for (listed, member) in both() {
            let problems = self.problems_of(listed, member, health.leader).into_iter();
            health.problems.extend(problems.filter(|it| !has_rival || it.kind != "other_cluster"));
        }
        health.problems.extend(differences(&members));
        let is_explained = health.problems.iter().any(|it| it.kind != "unsafe_version");
        if health.survives == 0 && !is_explained {
            let text = "the cluster stops if one member fails".to_owned();
            let remedy = "run at least three voters, and more servers than --copies requires";
            health.problems.push(Problem::new(Warn, "no_redundancy", text, remedy));
        }
        health.summary = match Cause::of(&self.members, &self.statuses) {
            Some(Cause::OnlyWitnesses) => "no server answers".to_owned(),
            _ => summary(&health),
        };
        let versions = Versions::of(self.members.iter().filter_map(|it| self.status_of(it)));
        let strangers =
            self.statuses.iter().filter_map(|it| place(&it.health?.outsiders.stranger?));
        let strangers =
            strangers.filter(|at| members.iter().all(|it| it.address != Some(*at))).collect();
        Health { members, versions, strangers, ..health }
    }

    pub fn status_of(&self, member: &coracle::Member) -> Option<&Status> {
        self.statuses.iter().find(|status| status.member == member.member)
    }

    fn progress_of(&self, member: &coracle::Member) -> Option<ProgressStatus> {
        let peer = self.peers.iter().find(|peer| peer.member == member.member)?;
        peer.progress.filter(|_| peer.has_answered)
    }

    /// Whether the leader has heard the member about as recently as those that are known to run.
    fn is_heard(&self, member: &coracle::Member) -> bool {
        let running = self.members.iter().filter(|it| self.status_of(it).is_some());
        let usual = running.filter_map(|it| Some(self.progress_of(it)?.silent_for.0)).min();
        let longest = usual.map_or(SILENT, |usual| usual.saturating_add(JITTER).min(SILENT));
        self.progress_of(member).is_some_and(|progress| progress.silent_for.0 < longest)
    }

    fn describe(&self, member: &coracle::Member) -> Member {
        let (status, leader) = (self.status_of(member), self.leader());
        let health = status.and_then(|status| status.health);
        let leads = leader.is_some_and(|leader| leader.leader == Some(member.member.id));
        let has_restarted = self.statuses.iter().any(|it| it.member.id == member.member.id);
        let up = status.is_some() || !has_restarted && (leads || self.is_heard(member));
        let state = match status {
            None if up => "unreachable".to_owned(),
            None => "down".to_owned(),
            Some(it) if it.condition != Condition::Ready => it.condition.to_string(),
            Some(it) if it.leader.is_none() => "no leader".to_owned(),
            Some(it) => it.role.to_string(),
        };
        let matched = self.progress_of(member).map(|progress| progress.matched);
        let matched = matched.or(status.map(|status| status.durable));
        let behind = leader.zip(matched).map(|(it, matched)| it.commit.0.saturating_sub(matched.0));
        let witness = member.is_witness();
        Member {
            id: member.member.id.0,
            name: None,
            address: place(&member.address),
            part: member.part.to_string(),
            witness,
            up,
            state,
            behind: behind.filter(|_| !witness),
            stored: health.map(|health| health.is_durable),
            key: health.map(|health| health.key),
            accepted_keys: health.as_ref().and_then(accepted_keys),
            version: status.map(|status| status.version().to_string()),
            level: status.filter(|_| !witness).map(|it| it.upgrade.map_or(1, |it| it.known)),
            certificate_expires: health.and_then(|health| health.stale.certificate_expires),
            refused_certificates: status.and_then(Refusals::of).filter(|it| it.seconds_ago < DAY),
        }
    }

    /// How many of these voters may fail. Those that cannot acknowledge entries have failed already.
    fn survives(&self, voters: &[(&coracle::Member, &Member)]) -> usize {
        let is_stuck = |status: &Status| {
            let warnings = Report::new(*status, Vec::new()).warnings();
            status.leader.is_none()
                || status.condition == Condition::CatchingUp
                || warnings.iter().any(|it| it.kind.starts_with("disk_"))
        };
        let able = voters
            .iter()
            .filter(|(listed, it)| it.up && !self.status_of(listed).is_some_and(is_stuck));
        // Any server may lead next, with its own setting.
        let copies = self.statuses.iter().filter_map(|it| Some(it.witness?.least_copies)).max();
        let copies = copies.filter(|_| voters.iter().any(|(_, it)| it.witness)).unwrap_or(1).max(1);
        let servers = able.clone().filter(|(_, it)| !it.witness).count();
        let spare_servers = servers.saturating_sub(copies.into());
        able.count().saturating_sub(voters.len() / 2 + 1).min(spare_servers)
    }

    /// Reports a majority that is up, but cannot store commands.
    fn no_writes(&self, voters: &[(&coracle::Member, &Member)]) -> Option<Problem> {
        let cannot_store = |status: &Status| {
            let warnings = Report::new(*status, Vec::new()).warnings();
            warnings.iter().any(|it| ["disk_full", "disk_hangs"].contains(&it.kind))
        };
        let up = voters.iter().filter(|(_, it)| it.up);
        let able =
            up.filter(|(listed, _)| !self.status_of(listed).is_some_and(cannot_store)).count();
        let text = format!("commands fail: only {able} of {} voters can store them", voters.len());
        let remedy = "repair the disks that are named here, and start any member that is down";
        (2 * able <= voters.len()).then(|| Problem::new(Critical, "no_writes", text, remedy))
    }

    /// Whether a member gets datagrams with another key from this one's address.
    fn has_other_key(&self, id: NodeId) -> bool {
        self.statuses
            .iter()
            .any(|it| it.health.is_some_and(|it| it.outsiders.other_key == Some(id)))
    }

    fn no_leader(&self, has_rival: bool) -> Problem {
        let cause = Cause::of(&self.members, &self.statuses).unwrap_or(Cause::NoLeader);
        let remedy = match cause {
            _ if has_rival => {
                "let these machines join the other cluster, if that is the one to keep"
            }
            _ if self.members.iter().any(|it| self.has_other_key(it.member.id)) => {
                "check the other machines, which may be working with another key"
            }
            Cause::NotFormed => {
                "if the cluster is new, start all nodes and run `coracle init --from-config` (nodes with \
                 flags form it by themselves, or a majority with --first-start); if it has lost its data, \
                 see `coracle restore`"
            }
            Cause::Halted => "start a new cluster from the best survivor with `coracle recover`",
            Cause::NoMajority { .. } | Cause::OnlyWitnesses | Cause::OutOfDate { .. } => {
                "start the members that are down; if they are lost for good, see `coracle recover` or `coracle restore`"
            }
            Cause::NeverLeads { .. } => {
                "once all members are ready again, give it `priority = 0` instead, so that it leads as a last resort"
            }
            Cause::Disk { .. } => "free space on that disk, or replace it",
            _ => "check that UDP passes between all members, and read their logs",
        };
        let mut text = format!("commands and reads fail: {cause}");
        let awaited = self.awaited().join(" and ");
        if cause == Cause::NotFormed && !awaited.is_empty() {
            text = format!("{text}; it waits for {awaited}");
        }
        Problem::new(Critical, "no_leader", text, remedy)
    }

    /// The peers of a blank node that answer neither it nor this machine.
    fn awaited(&self) -> Vec<String> {
        let answers = |id| self.statuses.iter().any(|status| status.member.id == id);
        let silent = self.peers.iter().filter(|it| !it.has_answered && !answers(it.member.id));
        silent.map(|peer| format!("node {}", peer.member.id)).collect()
    }

    fn problems_of(
        &self,
        listed: &coracle::Member,
        member: &Member,
        leader: Option<u32>,
    ) -> Vec<Problem> {
        let warn = |kind, text: &str, remedy| Problem::new(Warn, kind, text.to_owned(), remedy);
        let Some(status) = self.status_of(listed) else {
            let problem = if member.up {
                let text = " answers the cluster, but not this machine, so its state is unknown";
                warn("member_unreachable", text, "check the route and the firewall, and its key")
            } else if let Some(new) = self.statuses.iter().find(|it| it.member.id.0 == member.id) {
                let lacks_disk = listed.member.incarnation.is_stored()
                    && new.health.is_some_and(|health| !health.is_durable);
                let lost = " has restarted without its data";
                let (text, remedy) = if lacks_disk {
                    (lost, "start it with its data directory")
                } else if self.is_foreign(new) {
                    (" belongs to another cluster now", other_clusters::REMEDY)
                } else {
                    (
                        lost,
                        "wait until a leader has admitted it again; with --wait-to-be-added it needs `coracle member add`",
                    )
                };
                warn("member_lost_data", text, remedy)
            } else if self.has_other_key(listed.member.id) {
                let remedy = "run `coracle invite` on a machine with the current key, and `coracle join` on \
                              those without it";
                warn("member_down", " is running, but sends with another key", remedy)
            } else if listed.part == Part::Recruit {
                let remedy = "start it. If it runs, it cannot be reached at that address: open the firewall or, \
                              as behind NAT, set it up anew with `coracle join --replace` and the right --address";
                warn("member_down", " does not answer", remedy)
            } else {
                let remedy = "start it, with the cluster's key if there is one, or replace it: see `coracle join --help`";
                warn("member_down", " does not answer", remedy)
            };
            return vec![problem.at(member.id)];
        };
        let warnings = Report::new(*status, Vec::new()).warnings().into_iter();
        let warnings = warnings.filter(|warning| warning.kind != "no_leader");
        let mut problems: Vec<_> =
            warnings.map(|it| of_warning(&it, leader == Some(member.id))).collect();
        if leader.is_some() && status.leader.is_none() && status.contradicted_by().is_none() {
            let remedy = "check that UDP passes between it and the leader";
            problems.push(warn("member_cut_off", " does not hear the leader", remedy));
        } else if leader.is_some() && status.condition == Condition::CatchingUp {
            let remedy = "wait until it is ready before you stop another member";
            problems.push(warn("catching_up", " is catching up", remedy));
        }
        let stores = |status: &Status| status.health.is_some_and(|health| health.is_durable);
        if member.stored == Some(false) && self.statuses.iter().any(stores) {
            let text = " stores nothing, unlike the others";
            problems.push(warn("not_stored", text, "restart it with --data-dir"));
        }
        if status.version().lacks_safety_fixes() {
            let text = format!(" runs {}, which predates important safety fixes", status.version());
            problems.push(warn("unsafe_version", &text, "upgrade it"));
        }
        problems.extend(certificate_problem(status));
        problems.into_iter().map(|problem| problem.at(member.id)).collect()
    }
}

fn summary(health: &Health) -> String {
    let Health { voters, voters_up, survives, .. } = health;
    let up = format!("{voters_up} of {voters} voters up");
    let failures = match survives {
        0 => "no further failure".to_owned(),
        1 => "1 more failure".to_owned(),
        _ => format!("{survives} more failures"),
    };
    match health.leader {
        _ if *voters == 0 => "no cluster yet".to_owned(),
        Some(leader) => format!("{up}, node {leader} is the Raft leader; survives {failures}"),
        None => format!("{up}, no leader"),
    }
}

fn of_warning(warning: &Warning, leads: bool) -> Problem {
    let on_leader = if leads { Critical } else { Warn };
    let (severity, remedy) = match warning.kind {
        "disk_full" => (on_leader, "free space on its disk or, if it has none, delete keys"),
        "disk_hangs" => (on_leader, "check its disk, and replace the member if that has failed"),
        "disk_slow" => (Warn, "check the load on its disk"),
        "one_copy" => (Warn, "bring another server back, or add one"),
        "too_few_copies" => {
            (Critical, "bring another server back, or restart with a lower --copies")
        }
        "old_member" => (Warn, "upgrade the member named"),
        "stale_credentials" => (Warn, "repair the file that its log names"),
        "spare_keys" => (
            Warn,
            "do the remaining steps on every machine: `coracle key add`, `key switch NEW`, `key retire OLD`; `key retire 0` ends unsealed traffic",
        ),
        "other_cluster" => (Critical, other_clusters::REMEDY),
        "rolled_back" => (Critical, "find out which side has the right data, and stop the other"),
        "diverged" => (Critical, "find out which member is wrong, and replace it"),
        "bad_snapshot" => (Critical, "read its log"),
        _ => (Warn, "read its log"),
    };
    Problem::new(severity, warning.kind, format!(": {warning}"), remedy)
}

/// Judges by the node's own clock.
fn certificate_problem(status: &Status) -> Option<Problem> {
    let health = status.health?;
    let left = health.stale.certificate_expires?.checked_sub(health.date?);
    let (severity, when) = match left {
        None => (Critical, "has expired".to_owned()),
        Some(left) if left < 2 * DAY => (Critical, format!("expires in {} h", left / 3600)),
        Some(left) if left < 14 * DAY => (Warn, format!("expires in {} days", left / DAY)),
        Some(_) => return None,
    };
    let remedy = "renew it: that of --http-cert, a client's that the log names, or an authority in \
                  --http-client-ca, which you may also remove";
    Some(Problem::new(severity, "certificate", format!(": a TLS certificate {when}"), remedy))
}

/// Reports members with different keys, and a mix of levels that includes an unsafe version.
fn differences(members: &[Member]) -> impl Iterator<Item = Problem> {
    let differ = |kind, what: &str, of: fn(&Member) -> Option<u8>, remedy| {
        let values: BTreeSet<_> = members.iter().filter_map(of).collect();
        let each = members.iter().filter_map(|it| Some(format!("{} on node {}", of(it)?, it.id)));
        let text = format!("the members {what} {}", each.collect::<Vec<_>>().join(", "));
        (values.len() > 1).then(|| Problem::new(Warn, kind, text, remedy))
    };
    let levels = "run versions that support different levels:";
    let versions = differ("mixed_versions", levels, |it| it.level, "finish the upgrade");
    let versions = versions.filter(|_| members.iter().any(|it| matches!(it.level, Some(1 | 2))));
    let keys =
        differ("mixed_keys", "seal with different keys:", |it| it.key, "finish the key rotation");
    versions.into_iter().chain(keys)
}

/// The problem of a store that is at least 90 % full. From 99 % on it is critical.
#[must_use]
pub fn store_problem(usage: &Usage) -> Option<Problem> {
    let percent = |used: u64, most: u64| u128::from(used) * 100 / u128::from(most.max(1));
    let (keys, bytes) =
        (percent(usage.keys, usage.max_keys), percent(usage.bytes, usage.max_bytes));
    let (used, what, remedy) = if keys >= bytes {
        (keys, "keys", "delete keys, or raise --store-keys on all nodes")
    } else {
        (bytes, "bytes", "delete keys, or raise --store-bytes on all nodes")
    };
    let text = format!("the store is {used} % full, counting {what}");
    (used >= 90)
        .then(|| Problem::new(if used >= 99 { Critical } else { Warn }, "store_full", text, remedy))
}

pub fn read_problem(error: &StoreError, has_timed_out: bool) -> Problem {
    let severity = if has_timed_out { Critical } else { Warn };
    let text = format!("the store cannot be read: {error}");
    Problem::new(severity, "read_failed", text, "check again, and read the leader's log")
}

/// In microseconds: more than the heartbeat of any profile, and the spread between followers.
const SILENT: u64 = 4_000_000;
const JITTER: u64 = 300_000;
const DAY: u64 = 86_400;
