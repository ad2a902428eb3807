//! Rare events that a large batch must reach: a check of something that never happens proves
//! nothing.

use crate::dimensions::{Choice, Dimension};
use crate::report::Counts;

/// A batch of at least this many runs must reach every rare event.
pub const MANY: u64 = 10_000;

/// A rare event's counter name, and the dimension that it needs.
type Row = (&'static str, Option<Dimension>);

const RARE: &[Row] = &[
    ("ambushes", Some(Dimension::Ambushes)),
    ("changes: batches tried on a copy", Some(Dimension::Changes)),
    ("copies: successes checked", Some(Dimension::Copies)),
    ("datagrams held by filters", Some(Dimension::Filters)),
    ("leftovers: answers", Some(Dimension::Leftovers)),
    ("lemmas: rivals with other voters", Some(Dimension::Changes)),
    ("reads at deposed leaders", Some(Dimension::Ambushes)),
    ("clusters given up by their operator", Some(Dimension::Losses)),
    ("configurations taken back", Some(Dimension::Changes)),
    ("configurations taken back, joint ones", Some(Dimension::Changes)),
    ("crashes in a write", Some(Dimension::Troubles)),
    ("dead epochs left", Some(Dimension::Losses)),
    ("dead leaders whose heartbeats go on", Some(Dimension::Seals)),
    ("disk: entries without their hard state", Some(Dimension::Troubles)),
    ("disk: installs under way at a crash", Some(Dimension::Troubles)),
    ("disk: lost writes", Some(Dimension::Troubles)),
    ("disk: pieces of snapshots damaged", Some(Dimension::Rooms)),
    ("disk: snapshots under way at a crash", Some(Dimension::Troubles)),
    ("disk: torn writes", Some(Dimension::Troubles)),
    ("disks lost", Some(Dimension::Losses)),
    ("disks that are full in the calm", Some(Dimension::FullDisks)),
    ("disks that hang in the calm", Some(Dimension::Hangs)),
    ("elections", None),
    ("elections without a winner", None),
    ("entries of earlier terms committed", None),
    ("entries taken back", None),
    ("first starts without some", Some(Dimension::FirstStarts)),
    ("founders that all lost their disks", Some(Dimension::Outgrowth)),
    ("images damaged", Some(Dimension::Losses)),
    ("images taken up", Some(Dimension::Losses)),
    ("leases that did not cover a read", Some(Dimension::Leases)),
    ("levels: old programs that stopped after their removal", Some(Dimension::Levels)),
    ("levels: renewals of what had ended", Some(Dimension::Levels)),
    ("members that move", Some(Dimension::Moves)),
    ("nodes with a wrong directory", Some(Dimension::Directories)),
    ("own commands overwritten", None),
    ("restarts with nothing stored", Some(Dimension::Losses)),
    ("rollbacks detected", Some(Dimension::Rollbacks)),
    ("round trips that changed in the calm", Some(Dimension::SlowLinks)),
    ("sealed: dropped, another key", Some(Dimension::Seals)),
    ("sealed: dropped, forged", Some(Dimension::Seals)),
    ("sealed: dropped, repeated", Some(Dimension::Seals)),
    ("snapshots_installed", None),
    ("stops between two steps of a leader", Some(Dimension::Stops)),
    ("transfers", Some(Dimension::Changes)),
    ("transfers_failed", Some(Dimension::Changes)),
    ("single failures that were borne", Some(Dimension::Witnesses)),
    #[cfg(feature = "alloc")]
    ("wide: commands beside another of their session", Some(Dimension::Wide)),
    #[cfg(feature = "alloc")]
    ("wide: switches back", Some(Dimension::Wide)),
    #[cfg(feature = "alloc")]
    ("wide: tickets answered", Some(Dimension::Wide)),
    #[cfg(feature = "alloc")]
    ("wide: tickets expired", Some(Dimension::Wide)),
    ("witnesses: that were shown something", Some(Dimension::Witnesses)),
    ("witnesses: votes granted", Some(Dimension::Witnesses)),
];

/// Events that cannot occur in runs with witnesses.
const WITHOUT_WITNESSES: [&str; 4] = [
    "founders that all lost their disks",
    "images damaged",
    "images taken up",
    "nodes with a wrong directory",
];

/// The rare events that a batch should have reached but did not.
#[must_use]
pub fn missing(counts: &Counts, runs: u64, choice: &Choice) -> Vec<&'static str> {
    if runs < MANY {
        return Vec::new();
    }
    let may_be = |needs: &Option<Dimension>| needs.is_none_or(|it| choice.allows(it));
    let due = RARE.iter().filter(|(_, needs)| may_be(needs)).map(|(name, _)| *name);
    let all_have_witnesses = choice.has(Dimension::Witnesses, false);
    let due = due.filter(|name| !(all_have_witnesses && WITHOUT_WITNESSES.contains(name)));
    due.filter(|name| counts.times(name) == 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_batch_without_something_rare_names_it() {
        let mut counts = Counts::default();
        let choice = Choice::default();
        assert!(missing(&counts, MANY - 1, &choice).is_empty());
        for name in missing(&counts, MANY, &choice) {
            counts.add(name, 1);
        }
        assert!(missing(&counts, MANY, &choice).is_empty());
        counts.add("elections", 0);
        let (_, rest): (Vec<_>, Vec<_>) = RARE.iter().partition(|(name, _)| *name == "elections");
        let mut others = Counts::default();
        rest.iter().for_each(|(name, _)| others.add(name, 1));
        assert_eq!(missing(&others, MANY, &choice), ["elections"]);
        assert!(!RARE.iter().any(|(name, _)| name.is_empty()));
    }

    #[test]
    fn what_cannot_happen_beside_witnesses_is_asked_only_of_batches_that_have_other_runs() {
        let mut choice = Choice::default();
        choice.draw_all();
        let some = missing(&Counts::default(), MANY, &choice);
        choice.add(Dimension::Witnesses);
        let all = missing(&Counts::default(), MANY, &choice);
        let spared: Vec<_> = some.into_iter().filter(|name| !all.contains(name)).collect();
        assert_eq!(spared, WITHOUT_WITNESSES);
    }
}
