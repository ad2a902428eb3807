//! A node's status and its view of its peers, as text and JSON.

mod copies;
pub(crate) mod diagnosis;
mod member_list;
mod members;
mod sessions;
mod text;
mod versions;
pub(crate) mod warnings;

use std::collections::BTreeMap;
use std::fmt;

use coracle::{
    Condition, Counters, Epoch, Gauge, Limits, NodeId, PeerStatus, ProgressStatus, Status,
};
use serde::{Serialize, Serializer};

use crate::keys::refusals::Refusals;
use copies::Copies;
pub use member_list::{Elsewhere, MemberList, member_list};
pub use members::{Listing, Statuses};
use sessions::Sessions;
pub(crate) use sessions::WIDE_SINCE;
pub use versions::Versions;
pub use warnings::Warning;

/// The output of `coracle status`: [`Display`](fmt::Display) gives the text, and serde the JSON,
/// with times in microseconds.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report {
    /// The node itself.
    pub status: Status,
    /// Its view of the other members.
    pub peers: Vec<PeerStatus>,
    /// The peers that are witnesses.
    pub witnesses: Vec<NodeId>,
    /// The machines' names, for a caller that knows them.
    pub names: BTreeMap<NodeId, String>,
    /// The other members' versions, for a caller that has asked them.
    pub versions: Versions,
    /// The members that run another build of its [`Service`](crate::Service), so that the leader
    /// asks about each command.
    pub other_builds: Vec<NodeId>,
    /// Whether a member may be a board that holds data.
    pub(crate) has_small_member: bool,
    /// Warnings about the state machine.
    added: Vec<Warning>,
}

impl Report {
    /// Creates a report from a node's answers.
    #[must_use]
    pub const fn new(status: Status, peers: Vec<PeerStatus>) -> Self {
        Self {
            status,
            peers,
            witnesses: Vec::new(),
            names: BTreeMap::new(),
            versions: Versions::new(),
            other_builds: Vec::new(),
            has_small_member: false,
            added: Vec::new(),
        }
    }

    /// The problems that keep the node from serving, or soon may.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        warnings::of(&self.status).into_iter().chain(self.added.iter().cloned()).collect()
    }

    /// Adds a warning that the status cannot express, such as one about the state machine.
    pub fn warn(&mut self, kind: &'static str, text: String) {
        self.added.push(Warning { kind, r#for: None, text });
    }
}

impl Serialize for Report {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Form::new(self).serialize(serializer)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Form::new(self).fmt(f)
    }
}

/// The report's fields, in the order shown.
#[derive(Serialize)]
struct Form {
    id: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    #[serde(skip)]
    names: BTreeMap<NodeId, String>,
    incarnation: String,
    version: String,
    #[serde(skip)]
    versions: Versions,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    other_builds: Vec<u32>,
    epoch: Option<String>,
    role: String,
    #[serde(skip)]
    is_first_candidate: bool,
    condition: String,
    term: u64,
    leader: Option<u32>,
    commit: u64,
    applied: u64,
    durable: u64,
    log: Log,
    limits: Fill,
    members: u8,
    expected: u8,
    answered: u8,
    #[serde(flatten)]
    health: Health,
    #[serde(flatten)]
    upgrade: Option<Upgrade>,
    wide_sessions: Sessions,
    #[serde(flatten)]
    copies: Copies,
    warnings: Vec<Warning>,
    peers: Vec<Peer>,
    #[serde(serialize_with = "by_name")]
    counters: Counters,
}

#[derive(Serialize)]
struct Health {
    stored: bool,
    storage_full: bool,
    unwritten_for: u64,
    leaderless_for: u64,
    key: u8,
    accepted_keys: Option<Vec<u8>>,
    refused_certificates: Option<Refusals>,
}

/// The cluster's level, and the latest that the node knows.
#[derive(Serialize)]
struct Upgrade {
    level: u8,
    known_level: u8,
    waits_for: Option<u32>,
}

#[derive(Serialize)]
struct Log {
    first: u64,
    last: u64,
    last_term: u64,
    bytes: u32,
    capacity: u32,
}

/// The usage of the node's tables.
#[derive(Serialize)]
struct Fill {
    log_entries: Part,
    uncommitted_bytes: Part,
    window_bytes: u32,
    members: Part,
    sessions: Part,
    pending: Part,
}

#[derive(Serialize)]
struct Part {
    used: u32,
    bound: u32,
}

#[derive(Serialize)]
struct Peer {
    id: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    incarnation: Option<String>,
    /// Whether it has ever answered in this epoch.
    answered: bool,
    /// `now`, `earlier` or `never`. Only a leader keeps hearing all members.
    heard: &'static str,
    /// Whether the member list names it as a witness.
    witness: bool,
    progress: Option<Progress>,
}

#[derive(Serialize)]
struct Progress {
    matched: u64,
    next: u64,
    in_flight: u32,
    in_flight_bytes: u32,
    round_trip: Option<u64>,
    silent_for: u64,
}

impl Form {
    fn new(report @ Report { status, peers, names, .. }: &Report) -> Self {
        Self {
            id: status.member.id.0,
            name: names.get(&status.member.id).cloned(),
            names: names.clone(),
            incarnation: status.member.incarnation.to_string(),
            version: status.version.to_string(),
            versions: report.versions.beside(status),
            other_builds: report.other_builds.iter().map(|id| id.0).collect(),
            epoch: (status.epoch != Epoch(0)).then(|| status.epoch.to_string()),
            role: status.role.to_string(),
            is_first_candidate: is_first_candidate(status),
            condition: match (status.condition, status.leader) {
                (Condition::Ready | Condition::CatchingUp, None) => "no leader".to_owned(),
                (condition, _) => condition.to_string(),
            },
            term: status.term.0,
            leader: status.leader.map(|id| id.0),
            commit: status.commit.0,
            applied: status.applied.0,
            durable: status.durable.0,
            log: Log {
                first: status.base.index.next().0,
                last: status.last.index.0,
                last_term: status.last.term.0,
                bytes: status.log_bytes,
                capacity: status.log_capacity,
            },
            limits: Fill::new(&status.limits, status.log_capacity),
            members: status.members,
            expected: status.expected,
            answered: status.answered,
            health: Health {
                stored: status.is_durable,
                storage_full: status.is_full,
                unwritten_for: status.unwritten_for.0,
                leaderless_for: status.leaderless_for.0,
                key: status.key,
                accepted_keys: accepted_keys(status),
                refused_certificates: Refusals::of(status),
            },
            upgrade: status.upgrade.map(|upgrade| Upgrade {
                level: upgrade.level,
                known_level: upgrade.known,
                waits_for: upgrade.waits_for.map(|id| id.0),
            }),
            wide_sessions: Sessions::of(report),
            copies: Copies::of(status),
            warnings: report.warnings(),
            peers: peers.iter().map(|peer| Peer::new(peer, report)).collect(),
            counters: status.counters,
        }
    }
}

/// The names of the keys that a node accepts, starting with the one that seals.
#[must_use]
pub fn accepted_keys(status: &Status) -> Option<Vec<u8>> {
    Some(std::iter::once(status.key).chain(status.spare_keys?.names()).collect())
}

/// Whether a blank server is trying to form a cluster, and lacks a majority.
pub(crate) fn is_first_candidate(status: &Status) -> bool {
    let is_blank = status.role == coracle::RoleName::Blank;
    is_blank && !status.is_witness && status.answered < status.expected / 2
}

impl Fill {
    fn new(limits: &Limits, log_capacity: u32) -> Self {
        let part = |Gauge { used, bound }| Part { used, bound };
        let Limits { log_entries, uncommitted_bytes, window_bytes, members, sessions, pending } =
            *limits;
        Self {
            log_entries: part(log_entries),
            uncommitted_bytes: Part { used: uncommitted_bytes, bound: log_capacity },
            window_bytes,
            members: part(members),
            sessions: part(sessions),
            pending: part(pending),
        }
    }
}

impl Peer {
    fn new(peer: &PeerStatus, Report { status, witnesses, names, .. }: &Report) -> Self {
        let incarnation = peer.member.incarnation;
        let progress = |progress: ProgressStatus| Progress {
            matched: progress.matched.0,
            next: progress.next.0,
            in_flight: progress.in_flight,
            in_flight_bytes: progress.in_flight_bytes,
            round_trip: progress.round_trip.map(|span| span.0),
            silent_for: progress.silent_for.0,
        };
        Self {
            id: peer.member.id.0,
            name: names.get(&peer.member.id).cloned(),
            incarnation: (incarnation.0 != 0).then(|| incarnation.to_string()),
            answered: peer.has_answered,
            heard: match peer.progress {
                _ if !peer.has_answered => "never",
                Some(progress) if progress.silent_for.0 < SILENT => "now",
                None if status.leader == Some(peer.member.id) => "now",
                None if status.condition == Condition::Blank => "now",
                Some(_) | None => "earlier",
            },
            witness: witnesses.contains(&peer.member.id),
            progress: peer.progress.map(progress),
        }
    }
}

fn by_name<S: Serializer>(counters: &Counters, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(counters.iter())
}

/// A follower counts as silent after this many microseconds: more than a heartbeat of any profile.
const SILENT: u64 = 4_000_000;

#[cfg(test)]
pub(crate) mod tests {
    use coracle::{EntryId, Incarnation, Index, MemberId, NodeId, RoleName, Term, Ticks};

    use super::*;

    fn member(id: u32, incarnation: Incarnation) -> MemberId {
        MemberId { id: NodeId(id), incarnation }
    }

    pub fn status() -> Status {
        Status {
            member: member(1, Incarnation(0xabc)),
            epoch: Epoch(0xdef),
            role: RoleName::Leader,
            condition: Condition::Ready,
            term: Term(2),
            leader: Some(NodeId(1)),
            commit: Index(7),
            applied: Index(6),
            base: EntryId { term: Term(1), index: Index(4) },
            last: EntryId { term: Term(2), index: Index(8) },
            durable: Index(8),
            log_bytes: 512,
            log_capacity: 4096,
            limits: Limits {
                log_entries: Gauge { used: 4, bound: 64 },
                uncommitted_bytes: 100,
                window_bytes: 65_536,
                members: Gauge { used: 3, bound: 9 },
                sessions: Gauge { used: 5, bound: 1024 },
                pending: Gauge { used: 6, bound: 256 },
            },
            members: 3,
            expected: 3,
            answered: 1,
            counters: Counters {
                elections: 3,
                leaderships: 1,
                heartbeats: 9,
                ..Counters::default()
            },
            ..Status::default()
        }
    }

    fn report() -> Report {
        let (matched, next) = (Index(7), Index(9));
        let (round_trip, silent_for) = (Some(Ticks(1250)), Ticks(50_999));
        let (in_flight, in_flight_bytes) = (1, 64);
        let progress = Some(ProgressStatus {
            matched,
            next,
            in_flight,
            in_flight_bytes,
            round_trip,
            silent_for,
        });
        let peers = vec![
            PeerStatus { member: member(2, Incarnation(5)), has_answered: true, progress },
            PeerStatus { member: member(3, Incarnation(0)), has_answered: false, progress: None },
        ];
        Report::new(status(), peers)
    }

    #[test]
    fn everything_is_shown() {
        let text = report().to_string();
        for line in [
            "node          1, incarnation 0000000000000abc",
            concat!("version       ", env!("CARGO_PKG_VERSION")),
            "epoch         0000000000000def",
            "role          leader in term 2",
            "condition     ready",
            "leader        node 1",
            "entries       committed 7, applied 6, durable 8",
            "log           5 to 8, the last of term 2; 512 of 4096 bytes (12.5%)",
            "members       3; started with 3; 1 others answered",
            "room          4 of 64 entries, 100 of 4096 bytes uncommitted",
            "              3 of 9 members, 5 of 1024 sessions, 6 of 256 requests",
            "              65536 bytes in flight to each follower",
            "terms         candidate in 3, leader in 1",
            "heartbeats    9 rounds sent",
            "         2  0000000000000005  yes                7           9         64      1.25ms        50ms",
            "         3  unknown           no",
            "  elections                   3",
        ] {
            assert!(text.lines().any(|shown| shown == line), "{line:?} in\n{text}");
        }
        let indented = text.lines().filter(|line| line.starts_with("  ")).count();
        assert_eq!(indented, Counters::default().iter().count() + 5);
    }

    #[test]
    fn a_node_says_what_keeps_it_from_serving() {
        let told = |stored, storage_full, unwritten_for| {
            let health = Health {
                stored,
                storage_full,
                unwritten_for,
                leaderless_for: 5_200_000,
                ..Form::new(&report()).health
            };
            Form { leader: None, health, ..Form::new(&report()) }.to_string()
        };
        let text = told(false, false, 0);
        assert!(text.contains("\nleader        not known, for 5.2s\n"), "{text}");
        assert!(text.contains("\nstorage       none: the node forgets everything when it ends\n"));
        assert!(told(true, false, 999_999).contains("\nstorage       a directory\n"));
        let text = told(true, true, 12_000_999);
        assert!(text.contains("which is full") && text.contains("a write for 12s\n"), "{text}");
    }

    #[test]
    fn what_is_wrong_stands_beside_the_condition() {
        let status = Status { is_durable: true, unwritten_for: Ticks(12_000_000), ..status() };
        let report = Report::new(status, Vec::new());
        let text = report.to_string();
        let hangs = "\ncondition     ready\nwarning       the disk hangs: it has finished no write for 12s; ";
        assert!(text.contains(hangs), "{text}");
        let json = serde_json::to_value(report).unwrap();
        assert_eq!(
            (&json["condition"], &json["unwritten_for"]),
            (&"ready".into(), &12_000_000.into())
        );
        assert_eq!(json["warnings"][0]["kind"], "disk_hangs");
        assert_eq!(json["warnings"][0]["for"], 12_000_000);
    }

    #[test]
    fn a_node_without_a_leader_is_not_ready_and_hears_nobody() {
        let mut report = report();
        (report.status.role, report.status.leader) = (RoleName::Follower, Some(NodeId(2)));
        report.peers[0].progress = None;
        let shown = |report: &Report| {
            let json = serde_json::to_value(report).unwrap();
            [&json["condition"], &json["peers"][0]["heard"]].map(ToString::to_string).join(" ")
        };
        assert_eq!(shown(&report), r#""ready" "now""#);
        report.status.leader = None;
        assert_eq!(shown(&report), r#""no leader" "earlier""#);
    }

    #[test]
    fn the_same_is_in_json() {
        let json: serde_json::Value = serde_json::to_value(report()).unwrap();
        assert_eq!(json["id"], 1);
        assert_eq!(json["epoch"], "0000000000000def");
        assert_eq!(json["log"]["first"], 5);
        assert_eq!(json["limits"]["sessions"]["bound"], 1024);
        assert_eq!(json["limits"]["uncommitted_bytes"]["used"], 100);
        assert_eq!(json["peers"][0]["progress"]["in_flight_bytes"], 64);
        assert_eq!(json["peers"][0]["progress"]["round_trip"], 1250);
        assert_eq!(json["peers"][1]["progress"], serde_json::Value::Null);
        assert_eq!(json["counters"]["heartbeats"], 9);
    }
}
