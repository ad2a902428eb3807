//! The order of systemd's pending jobs.
//!
//! One call lists it. A search through the units' `After=` would keep systemd busy for a second, and
//! delay the handover of every service on a machine that shuts down.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::system::systemd::Systemd;

/// Whether the job of `unit` waits for that of `other`, directly or not.
pub fn waits_for(systemd: &Systemd, unit: &str, other: &str) -> io::Result<bool> {
    let listing = systemd.control(&["list-jobs", "--before", "--no-legend", "--full"])?;
    Ok(awaited(&listing, unit).contains(other))
}

/// The units whose jobs must end before that of `unit` begins.
fn awaited<'a>(listing: &'a str, unit: &'a str) -> BTreeSet<&'a str> {
    let (mut direct, mut job) = (BTreeMap::<&str, Vec<&str>>::new(), "");
    for line in listing.lines() {
        // `ID UNIT TYPE STATE` precedes lines with `(UNIT/TYPE)`, whose wording varies by version.
        match line.split_once('(').and_then(|(_, rest)| rest.split_once('/')) {
            Some((other, _)) => direct.entry(job).or_default().push(other),
            None => job = line.split_whitespace().nth(1).unwrap_or_default(),
        }
    }
    let (mut all, mut pending) = (BTreeSet::new(), vec![unit]);
    while let Some(unit) = pending.pop() {
        pending.extend(direct.get(unit).into_iter().flatten().filter(|it| all.insert(**it)));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTING: &str = "\
 998 coracle-service@books.service stop running
1058 basic.target stop waiting
├─   \twaiting for job 998 (coracle-service@books.service/stop)   -  -
└─   \twaiting for job 1020 (app.service/stop)   -  -
1111 srv-a\\x2db.mount stop waiting
└─   \twaiting for job 1058 (basic.target/stop)   -  -
1020 app.service stop running
1030 nginx.service stop waiting
└─   \twaiting for job 1020 (app.service/stop)   -  -";

    #[test]
    fn a_job_waits_for_those_before_it_whatever_the_wording() {
        let other_wording = LISTING.replace("waiting for", "blocking").replace("└─   ", "");
        for listing in [LISTING, &other_wording] {
            let of = |unit| Vec::from_iter(awaited(listing, unit)).join(" ");
            assert_eq!(
                of("srv-a\\x2db.mount"),
                "app.service basic.target coracle-service@books.service"
            );
            assert_eq!(of("nginx.service"), "app.service");
            assert_eq!(of("app.service"), "");
            assert_eq!(of("absent.service"), "");
        }
    }
}
