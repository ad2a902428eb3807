//! Judges the members' statuses, without I/O.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use coracle::{Condition, NodeId, Part, PeerStatus, ProgressStatus, RoleName, Status};
use coracle_server::internal::address::place;
use coracle_server::internal::{
    CauseInternals, Diagnosis, Refusals, WarningInternals, accepted_keys, outdated,
};
use coracle_server::{Cause, Report, Versions, Warning};

use super::{Health, Member, Problem};
use crate::{StoreError, Usage};

/// The answers of a cluster.
pub struct Observed {
    pub members: Vec<coracle::Member>,
    /// The statuses of all nodes that answered, which need not be members.
    pub statuses: Vec<Status>,
    /// All statuses with their addresses, including those of other clusters' nodes that send to
    /// these.
    pub answers: Vec<(SocketAddr, Status)>,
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
        // A follower's report counts even if no majority answers: this machine may be cut off.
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
        let has_other_cluster = !health.problems.is_empty();
        if leader.is_none() {
            health.problems.push(self.no_leader(has_other_cluster));
        } else if has_majority {
            health.problems.extend(
                halves.iter().find_map(|half| self.no_writes(&voters(*half).collect::<Vec<_>>())),
            );
        }
        for (listed, member) in both() {
            let problems = self.problems_of(listed, member, health.leader).into_iter();
            let is_new =
                |problem: &Problem| !has_other_cluster || !problem.is(Diagnosis::OtherCluster);
            health.problems.extend(problems.filter(is_new));
        }
        health.problems.extend(differences(&members));
        let is_explained =
            health.problems.iter().any(|problem| !problem.is(Diagnosis::UnsafeVersion));
        if health.survives == 0 && !is_explained {
            let text = "the cluster stops if one member fails".to_owned();
            health.problems.push(Problem::of(Diagnosis::NoRedundancy, text));
        }
        health.summary = match Cause::of(&self.members, &self.statuses) {
            Some(Cause::OnlyWitnesses) => "no server answers".to_owned(),
            _ => summary(&health),
        };
        let versions = Versions::of(self.members.iter().filter_map(|it| self.status_of(it)));
        let strangers = self.statuses.iter().filter_map(|it| place(&it.outsiders.stranger?));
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
        let leads = leader.is_some_and(|leader| leader.leader == Some(member.member.id));
        let has_restarted = self.statuses.iter().any(|it| it.member.id == member.member.id);
        let up = status.is_some() || !has_restarted && (leads || self.is_heard(member));
        let state = match status {
            None if up => "unreachable".to_owned(),
            None => "down".to_owned(),
            Some(Status {
                condition: Condition::Ready | Condition::CatchingUp,
                leader: None,
                ..
            }) => "no leader".to_owned(),
            Some(it) if it.condition != Condition::Ready => it.condition.to_string(),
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
            stored: status.map(|status| status.is_durable),
            key: status.map(|status| status.key),
            accepted_keys: status.and_then(accepted_keys),
            version: status.map(|status| status.version.to_string()),
            level: status.filter(|_| !witness).map(|it| it.upgrade.map_or(1, |it| it.known)),
            certificate_expires: status.and_then(|status| status.stale.certificate_expires),
            refused_certificates: status.and_then(Refusals::of).filter(|it| it.seconds_ago < DAY),
        }
    }

    /// How many of these voters may fail. Those that cannot acknowledge entries have failed already.
    fn survives(&self, voters: &[(&coracle::Member, &Member)]) -> usize {
        let is_stuck = |status: &Status| {
            status.leader.is_none()
                || status.condition == Condition::CatchingUp
                || warnings(status).any(|warning| warning.diagnosis().concerns_disk())
        };
        let able = voters
            .iter()
            .filter(|(listed, it)| it.up && !self.status_of(listed).is_some_and(is_stuck));
        // Any server may lead next, with its own setting.
        let copies = self.statuses.iter().map(|it| it.least_copies).max();
        let copies = copies.filter(|_| voters.iter().any(|(_, it)| it.witness)).unwrap_or(1).max(1);
        let servers = able.clone().filter(|(_, it)| !it.witness).count();
        let spare_servers = servers.saturating_sub(copies.into());
        able.count().saturating_sub(voters.len() / 2 + 1).min(spare_servers)
    }

    /// Reports a majority that is up, but cannot store commands.
    fn no_writes(&self, voters: &[(&coracle::Member, &Member)]) -> Option<Problem> {
        let cannot_store = |status: &Status| {
            warnings(status).any(|warning| {
                matches!(warning.diagnosis(), Diagnosis::DiskFull | Diagnosis::DiskHangs)
            })
        };
        let up = voters.iter().filter(|(_, it)| it.up);
        let able =
            up.filter(|(listed, _)| !self.status_of(listed).is_some_and(cannot_store)).count();
        let text = format!("commands fail: only {able} of {} voters can store them", voters.len());
        (2 * able <= voters.len()).then(|| Problem::of(Diagnosis::TooFewDisks, text))
    }

    /// Whether a member gets datagrams with another key from this one's address.
    fn has_other_key(&self, id: NodeId) -> bool {
        self.statuses.iter().any(|it| it.outsiders.other_key == Some(id))
    }

    fn no_leader(&self, has_other_cluster: bool) -> Problem {
        let cause = Cause::of(&self.members, &self.statuses).unwrap_or(Cause::NoLeader);
        let diagnosis = if has_other_cluster {
            Diagnosis::OtherClusterLeads
        } else if self.members.iter().any(|listed| self.has_other_key(listed.member.id)) {
            Diagnosis::VotersHaveOtherKey
        } else if cause == Cause::Halted && self.members.iter().any(|it| self.lacks_directory(it)) {
            Diagnosis::HaltedWithoutDirectories
        } else {
            cause.diagnosis()
        };
        let also = cause.other_faults(&self.statuses);
        let mut text = format!("commands and reads fail: {cause}{also}");
        let awaited = self.awaited().join(" and ");
        if cause == Cause::NotFormed && !awaited.is_empty() {
            text = format!("{text}; it waits for {awaited}");
        }
        Problem::of(diagnosis, text)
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
        let Some(status) = self.status_of(listed) else {
            let (diagnosis, text) = self.why_unheard(listed, member);
            return vec![Problem::of(diagnosis, text.to_owned()).at(member.id)];
        };
        let leads = leader == Some(member.id);
        // The lack of a leader is reported once, for the cluster.
        let mut problems: Vec<_> = warnings(status)
            .filter(|warning| warning.diagnosis() != Diagnosis::NoLeader)
            .map(|warning| Problem::of_member(warning.diagnosis(), format!(": {warning}"), leads))
            .collect();
        let hangs = status.apply_stalled_for.or(status.database.import_stalled_for).is_some();
        let mut add =
            |diagnosis, text: &str| problems.push(Problem::of(diagnosis, text.to_owned()));
        if leader.is_some() && status.leader.is_none() && status.contradicted_by().is_none() {
            add(Diagnosis::MemberCutOff, " does not hear the leader");
        } else if leader.is_some() && status.condition == Condition::CatchingUp && !hangs {
            add(Diagnosis::CatchingUp, " is catching up");
        }
        let stores = |status: &Status| status.is_durable;
        if status.is_outdated() {
            // Its status may lack the other fields.
            add(Diagnosis::UnsafeVersion, &format!(" {}", outdated(status.version)));
        } else if member.stored == Some(false) && self.statuses.iter().any(stores) {
            add(Diagnosis::NotStored, " stores nothing, unlike the others");
        }
        problems.extend(certificate_problem(status));
        problems.into_iter().map(|problem| problem.at(member.id)).collect()
    }

    /// Whether a member that had a data directory now runs without one.
    fn lacks_directory(&self, listed: &coracle::Member) -> bool {
        let stores_nothing =
            |status: &Status| status.member.id == listed.member.id && !status.is_durable;
        listed.member.incarnation.is_stored() && self.statuses.iter().any(stores_nothing)
    }

    /// Explains why a member has sent no status.
    fn why_unheard(&self, listed: &coracle::Member, member: &Member) -> (Diagnosis, &'static str) {
        let restarted = " has restarted without its data";
        match self.statuses.iter().find(|status| status.member.id == listed.member.id) {
            _ if member.up => (
                Diagnosis::MemberUnreachable,
                " answers the cluster, but not this machine, so its state is unknown",
            ),
            Some(_) if self.lacks_directory(listed) => (Diagnosis::MemberLacksDirectory, restarted),
            Some(new) if self.is_foreign(new) => {
                (Diagnosis::MemberInOtherCluster, " belongs to another cluster now")
            }
            Some(_) => (Diagnosis::MemberLostData, restarted),
            None if self.has_other_key(listed.member.id) => {
                (Diagnosis::MemberHasOtherKey, " is running, but sends with another key")
            }
            None if listed.part == Part::Recruit => (Diagnosis::RecruitDown, " does not answer"),
            None => (Diagnosis::MemberDown, " does not answer"),
        }
    }
}

fn warnings(status: &Status) -> impl Iterator<Item = Warning> {
    Report::new(*status, Vec::new()).warnings().into_iter()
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

/// Judges by the node's own clock.
fn certificate_problem(status: &Status) -> Option<Problem> {
    let left = status.stale.certificate_expires?.checked_sub(status.date?);
    let when = match left {
        None => "has expired".to_owned(),
        Some(left) if left < 2 * DAY => format!("expires in {} h", left / 3600),
        Some(left) if left < 14 * DAY => format!("expires in {} days", left / DAY),
        Some(_) => return None,
    };
    let diagnosis = Diagnosis::CertificateExpires { days_left: left.unwrap_or(0) / DAY };
    Some(Problem::of(diagnosis, format!(": a TLS certificate {when}")))
}

/// Reports members with different keys, and a mix of levels that includes an unsafe version.
fn differences(members: &[Member]) -> impl Iterator<Item = Problem> {
    let differ = |diagnosis, what: &str, of: fn(&Member) -> Option<u8>| {
        let values: BTreeSet<_> = members.iter().filter_map(of).collect();
        let each = members.iter().filter_map(|it| Some(format!("{} on node {}", of(it)?, it.id)));
        let text = format!("the members {what} {}", each.collect::<Vec<_>>().join(", "));
        (values.len() > 1).then(|| Problem::of(diagnosis, text))
    };
    let levels = "run versions that support different levels:";
    let versions = differ(Diagnosis::MixedVersions, levels, |member| member.level);
    let versions = versions.filter(|_| members.iter().any(|it| matches!(it.level, Some(1 | 2))));
    let keys = differ(Diagnosis::MixedKeys, "seal with different keys:", |member| member.key);
    versions.into_iter().chain(keys)
}

/// The problem of a store that is at least 90 % full. From 99 % on it is critical.
#[must_use]
pub fn store_problem(usage: &Usage) -> Option<Problem> {
    let percent = |used: u64, most: u64| u128::from(used) * 100 / u128::from(most.max(1));
    let (keys, bytes) =
        (percent(usage.keys, usage.max_keys), percent(usage.bytes, usage.max_bytes));
    let (used, what, diagnosis) = if keys >= bytes {
        (keys, "keys", Diagnosis::TooManyKeys { percent: keys })
    } else {
        (bytes, "bytes", Diagnosis::TooManyBytes { percent: bytes })
    };
    let text = format!("the store is {used} % full, counting {what}");
    (used >= 90).then(|| Problem::of(diagnosis, text))
}

pub fn read_problem(error: &StoreError, has_timed_out: bool) -> Problem {
    let diagnosis = if has_timed_out { Diagnosis::ReadTimedOut } else { Diagnosis::ReadFailed };
    Problem::of(diagnosis, format!("the store cannot be read: {error}"))
}

/// In microseconds: more than the heartbeat of any profile, and the spread between followers.
const SILENT: u64 = 4_000_000;
const JITTER: u64 = 300_000;
const DAY: u64 = 86_400;
