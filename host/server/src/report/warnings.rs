//! Warnings derived from a node's status.

use std::fmt;
use std::time::Duration;

use coracle::{
    Condition, Crowding, DatabaseAlarms, NodeId, StaleCredentials, Status, Upgrade, Version,
};
use serde::Serialize;

use super::copies::Copies;
use super::diagnosis::Diagnosis;
use crate::text::duration;

/// A problem of a running node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Warning {
    /// A name for scripts.
    pub kind: &'static str,
    /// Its duration in microseconds, if the node reports one.
    pub r#for: Option<u64>,
    /// What is wrong, and what the node does about it.
    pub text: String,
}

impl Warning {
    const ALL: [&str; Diagnosis::OF_STATUS.len()] = {
        let mut names = [""; Diagnosis::OF_STATUS.len()];
        let mut index = 0;
        while index < names.len() {
            names[index] = Diagnosis::OF_STATUS[index].name();
            index += 1;
        }
        names
    };

    /// All kinds that a status can produce.
    #[must_use]
    pub const fn kinds() -> &'static [&'static str] {
        &Self::ALL
    }

    pub(crate) const fn new(diagnosis: Diagnosis, text: String) -> Self {
        Self { kind: diagnosis.name(), r#for: None, text }
    }

    /// What its `kind` stands for.
    #[must_use]
    pub(crate) fn diagnosis(&self) -> Diagnosis {
        Diagnosis::of_warning(self.kind)
    }
}

/// The warnings for a status.
pub fn of(status: &Status) -> Vec<Warning> {
    // Nodes without a cluster, and those whose cluster is lost, have a condition of their own.
    let is_member = matches!(status.condition, Condition::CatchingUp | Condition::Ready);
    let leaderless = (status.leader.is_none() && is_member).then_some(status.leaderless_for.0);
    let late = status.upgrade.and_then(old_member);
    let copies = Copies::of(status).warning();
    // A discarded snapshot counts as one that found no space, and an export that hangs as a write.
    let is_misattributed = |warning: &Warning| match warning.diagnosis() {
        Diagnosis::DiskFull => status.has_bad_snapshot,
        _ => status.database.export_stalled_for.is_some(),
    };
    let warnings = disk(status)
        .filter(|warning| !is_misattributed(warning))
        .or_else(|| space(status.database))
        .into_iter()
        .chain(leaderless.and_then(|span| no_leader(span, status.outsiders.other_key)));
    let warnings = warnings.chain(copies).chain(late).chain(no_room(status.crowding));
    let alarms = [
        status.other_cluster.map(other_cluster),
        status.contradicted_by().map(contradicted).or(status.rolled_back.map(rolled_back)),
        status.diverged_from.map(diverged),
        status.has_bad_snapshot.then(bad_snapshot),
        stalled(status),
        status.database.is_damaged.then(bad_database),
    ];
    let warnings = warnings.chain(stale_credentials(status.stale)).chain(spare_keys(status));
    warnings.chain(alarms.into_iter().flatten()).collect()
}

/// Continues a sentence that begins with the name of a node which runs this version.
#[must_use]
pub fn outdated(version: Version) -> String {
    format!(
        "runs coracle {version}, and {} supports only {} or later beside it: upgrade that node now",
        Version::CURRENT,
        Version::OLDEST_SUPPORTED
    )
}

pub(crate) fn other_cluster(id: NodeId) -> Warning {
    let text = format!(
        "node {id} belongs to another cluster, and one of the two has the other's address as a member's, so \
         clients may reach either: `coracle health` tells them apart. Stop the nodes of one, move their data \
         away, and let them join the other"
    );
    Warning::new(Diagnosis::OtherCluster, text)
}

pub(crate) fn rolled_back(id: NodeId) -> Warning {
    let text = format!(
        "node {id} lacks entries that it has acknowledged, so it was restored from an earlier copy or cloned: \
         move its directory away and restart it, or stop the clone"
    );
    Warning::new(Diagnosis::RolledBack, text)
}

pub(crate) fn contradicted(leader: NodeId) -> Warning {
    let text = format!(
        "node {leader} leads without committed changes that this node has, so a machine was restored from an \
         earlier copy. This node has halted and keeps its data, which may be the only copy. To continue from \
         it, stop the other nodes and run `coracle recover` here. To give those changes up, move its \
         directory away and let it join again"
    );
    Warning::new(Diagnosis::RolledBack, text)
}

pub(crate) fn diverged(id: NodeId) -> Warning {
    let text = format!(
        "its state differs from node {id}'s after the same commands, so the state machine is not \
         deterministic, or a database was edited: fix it, and then move away the directories of the members whose state is wrong \
         and restart them, one at a time"
    );
    Warning::new(Diagnosis::Diverged, text)
}

fn bad_snapshot() -> Warning {
    let text = "its last snapshot could not be restored, so it keeps its log, which grows until one \
        can: the node's log says why; remove the value with a command, or fix the program";
    Warning::new(Diagnosis::BadSnapshot, text.to_owned())
}

fn stalled(status: &Status) -> Option<Warning> {
    let all = [
        (status.apply_stalled_for, "a command has been running", "later ones"),
        (status.database.import_stalled_for, "its import has read no row", "all commands"),
        (status.database.export_stalled_for, "its export has written no row", "its checkpoints"),
    ];
    all.into_iter().find_map(|(span, what, waiting)| {
        let seconds = span?.0 / 1_000_000;
        let text = format!(
            "{what} for {seconds} s, and {waiting} wait for it: restart the node if it hangs"
        );
        Some(Warning::new(Diagnosis::ApplyStalled, text))
    })
}

fn bad_database() -> Warning {
    let text = "its database is deleted or damaged: the node's log says why; move its whole directory \
        away and restart it, so that it gets the data from its cluster";
    Warning::new(Diagnosis::BadDatabase, text.to_owned())
}

fn space(database: DatabaseAlarms) -> Option<Warning> {
    if database.is_space_short {
        let text = format!(
            "the disk of its database is nearly full: the node accepts only commands that free \
             space{HANDS_OVER}"
        );
        return Some(Warning::new(Diagnosis::DiskFull, text));
    }
    let text = "the disk of its database is filling up: the node will soon hold commands back";
    database.is_space_low.then(|| Warning::new(Diagnosis::DiskLow, text.to_owned()))
}

fn stale_credentials(stale: StaleCredentials) -> Option<Warning> {
    let all = [
        (stale.keys, "keys"),
        (stale.tokens, "HTTP tokens"),
        (stale.certificate, "TLS certificate or client authorities"),
    ];
    let names: Vec<_> = all.into_iter().filter_map(|(is, name)| is.then_some(name)).collect();
    let text = format!(
        "the node still uses its old {}: a changed file cannot be loaded; the log says why, and the node \
         retries every second",
        names.join(" and ")
    );
    (!names.is_empty()).then_some(Warning::new(Diagnosis::StaleCredentials, text))
}

fn spare_keys(status: &Status) -> Option<Warning> {
    let describe = |name| match name {
        0 => "unsealed datagrams".to_owned(),
        _ => format!("key {name}"),
    };
    let spare: Vec<_> = status.spare_keys?.names().map(describe).collect();
    let text = format!(
        "it uses {}, and also accepts {}: a key rotation is unfinished",
        describe(status.key),
        spare.join(" and ")
    );
    (!spare.is_empty()).then_some(Warning::new(Diagnosis::SpareKeys, text))
}

fn no_room(Crowding { last, .. }: Crowding) -> Option<Warning> {
    let text = format!(
        "node {} has come back without its data, which makes it another member, and this leader has no room for \
         one more: remove a member, or raise the capacity of all nodes by one",
        last?.id
    );
    Some(Warning::new(Diagnosis::NoRoom, text))
}

pub(crate) fn old_member(Upgrade { level, waits_for, .. }: Upgrade) -> Option<Warning> {
    let text = format!(
        "clients ask for commands of level {}, and node {} has not said that it knows them: start it \
         with the version that this node has",
        level.saturating_add(1),
        waits_for?
    );
    Some(Warning::new(Diagnosis::OldMember, text))
}

fn disk(status: &Status) -> Option<Warning> {
    let span = status.unwritten_for.0;
    let (diagnosis, what) = match (status.is_full, span) {
        (true, ..SLOW) => {
            let span = Some(status.full_for.0).filter(|span| *span > 0);
            let since = span.map_or_else(String::new, |span| format!(", for {}", rounded(span)));
            let full = match status.is_durable {
                true => "the disk is full",
                false => "the state does not fit the memory for snapshots",
            };
            let text = format!(
                "{full}{since}: the node accepts no commands, or only small ones, until there is \
                 room{HANDS_OVER}"
            );
            return Some(Warning { r#for: span, ..Warning::new(Diagnosis::DiskFull, text) });
        }
        (false, ..SLOW) => return None,
        (false, SLOW..HUNG) => (Diagnosis::DiskSlow, "is slow"),
        (false, HUNG..) => (Diagnosis::DiskHangs, "hangs"),
        // It was full before it stalled, and cannot tell whether it still is.
        (true, SLOW..) => (Diagnosis::DiskHangs, "hangs or is full"),
    };
    let text = format!(
        "the disk {what}: it has finished no write for {}; the node confirms nothing until it does\
         {HANDS_OVER}",
        rounded(span)
    );
    Some(Warning { r#for: Some(span), ..Warning::new(diagnosis, text) })
}

fn no_leader(span: u64, other_key: Option<NodeId>) -> Option<Warning> {
    let why = match other_key {
        Some(id) => format!("node {id} is running, but sends with another key"),
        None => "the node reaches no majority, or no node is elected".to_owned(),
    };
    let text = format!("no leader for {}: {why}; commands and reads wait", rounded(span));
    (span >= SLOW)
        .then_some(Warning { r#for: Some(span), ..Warning::new(Diagnosis::NoLeader, text) })
}

/// In whole milliseconds.
fn rounded(span: u64) -> String {
    duration::format(Duration::from_millis(span / 1000))
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

const HANDS_OVER: &str = ", and hands over if it leads and another member can write";
/// Anything that takes this many microseconds is a warning.
const SLOW: u64 = 1_000_000;
/// A disk that has finished nothing for this many microseconds most likely never will.
const HUNG: u64 = 10_000_000;

#[cfg(test)]
mod tests {
    use coracle::{MemberId, NodeId, Ticks};

    use super::*;
    use crate::report::tests::status;

    fn told(change: impl FnOnce(&mut Status)) -> Vec<(&'static str, String)> {
        let mut status = Status { is_durable: true, ..status() };
        change(&mut status);
        let warnings = of(&status);
        warnings.into_iter().map(|it| (it.kind, it.text)).collect()
    }

    #[test]
    fn a_disk_is_slow_then_hangs_and_one_without_room_is_full() {
        let disk = |is_full, span| {
            let told = told(|status| {
                (status.is_full, status.unwritten_for) = (is_full, Ticks(span));
            });
            told.into_iter()
                .next()
                .map(|(kind, text)| (kind, text[..text.find(';').unwrap_or(21)].to_owned()))
        };
        assert_eq!(disk(false, 999_999), None);
        let slow = "the disk is slow: it has finished no write for 1s";
        assert_eq!(disk(false, 1_000_999), Some(("disk_slow", slow.to_owned())));
        let hangs = "the disk hangs: it has finished no write for 12.5s";
        assert_eq!(disk(false, 12_500_000), Some(("disk_hangs", hangs.to_owned())));
        assert_eq!(disk(true, 0), Some(("disk_full", "the disk is full: the".to_owned())));
        let told = told(|status| (status.is_full, status.full_for) = (true, Ticks(7_000_100)));
        assert!(told[0].1.starts_with("the disk is full, for 7s: the node accepts no"), "{told:?}");
        let both = "the disk hangs or is full: it has finished no write for 2s";
        assert_eq!(disk(true, 2_000_000), Some(("disk_hangs", both.to_owned())));
    }

    #[test]
    fn the_names_for_scripts_stay_and_others_are_plain_warnings() {
        let released = "no_leader disk_slow disk_hangs disk_full one_copy too_few_copies \
            old_member no_room stale_credentials other_cluster rolled_back diverged bad_snapshot \
            spare_keys";
        assert!(Warning::kinds().join(" ").starts_with(released));
        for diagnosis in Diagnosis::OF_STATUS {
            assert_eq!(Warning::new(diagnosis, String::new()).diagnosis(), diagnosis);
        }
        let mut report = crate::Report::new(status(), Vec::new());
        report.warn("disk_quota", "from a later version".to_owned());
        let unknown = report.warnings()[0].diagnosis();
        assert_eq!(
            (unknown.name(), unknown.urgency()),
            ("disk_quota", crate::report::diagnosis::Urgency::Warning)
        );
        assert_eq!(unknown.remedy(), "read its log");
    }

    #[test]
    fn a_leader_without_room_names_who_waits() {
        let mut crowding = Crowding::default();
        assert!(told(|status| status.crowding = crowding).is_empty());
        crowding.last = Some(MemberId { id: NodeId(3), ..MemberId::default() });
        let told = told(|status| status.crowding = crowding);
        let [(kind, text)] = &told[..] else { panic!("one warning: {told:?}") };
        assert!(Warning::kinds().contains(kind));
        assert!(text.starts_with("node 3 has come back without its data"), "{text}");
    }

    #[test]
    fn a_member_of_an_earlier_version_is_named() {
        let waiting = |waits_for| {
            let mut upgrade = Upgrade::default();
            (upgrade.level, upgrade.known, upgrade.waits_for) = (1, 2, waits_for);
            told(|status| status.upgrade = Some(upgrade))
        };
        assert!(waiting(None).is_empty());
        let [(kind, text)] = &waiting(Some(NodeId(3)))[..] else { panic!("one warning") };
        assert_eq!(*kind, "old_member");
        assert!(
            text.starts_with("clients ask for commands of level 2, and node 3 has not"),
            "{text}"
        );
    }

    #[test]
    fn a_member_without_a_leader_says_since_when() {
        let leaderless = |leader, condition, span| {
            told(|status| {
                (status.leader, status.condition) = (leader, condition);
                status.leaderless_for = Ticks(span);
            })
        };
        let told = leaderless(None, Condition::Ready, 5_200_000);
        assert!(
            told[0].1.starts_with("no leader for 5.2s: the node reaches no majority"),
            "{told:?}"
        );
        assert!(
            leaderless(None, Condition::Ready, 900_000).is_empty(),
            "an election takes a while"
        );
        assert!(leaderless(None, Condition::Blank, 5_200_000).is_empty());
        assert!(leaderless(Some(NodeId(1)), Condition::Ready, 0).is_empty());
    }
}
