//! The text form of a status.

use std::fmt::{self, Write};
use std::time::Duration;

use coracle::{Counters, NodeId};

use super::{Fill, Form, Health, Log, Part, Peer, Progress, Upgrade};
use crate::text::duration;

/// A machine's name in parentheses after a space, or nothing.
pub(super) struct NameSuffix<'a>(pub Option<&'a String>);

impl fmt::Display for NameSuffix<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |name| write!(f, " ({name})"))
    }
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, incarnation, role, condition, term, .. } = self;
        let epoch = self.epoch.as_deref().unwrap_or("none yet");
        let name = NameSuffix(self.name.as_ref());
        writeln!(f, "node          {id}{name}, incarnation {incarnation}")?;
        writeln!(f, "epoch         {epoch}")?;
        let is_witness = self.copies.is_witness();
        let witness = if is_witness { ", a witness: it votes, and holds no data" } else { "" };
        let candidate =
            if self.is_first_candidate { ", a candidate without a majority" } else { "" };
        writeln!(f, "role          {role} in term {term}{witness}{candidate}")?;
        writeln!(f, "condition     {condition}")?;
        for warning in &self.warnings {
            writeln!(f, "warning       {warning}")?;
        }
        match self.leader {
            Some(leader) => {
                writeln!(
                    f,
                    "leader        node {leader}{}",
                    NameSuffix(self.names.get(&NodeId(leader)))
                )?;
            }
            None => {
                let since = Duration::from_millis(self.health.leaderless_for / 1000);
                writeln!(f, "leader        not known, for {}", duration::format(since))?;
            }
        }
        self.health.fmt(f)?;
        if self.health.key != 0 {
            writeln!(f, "datagrams     sealed with key {}", self.health.key)?;
        }
        if let Some(refusals) = self.health.refused_certificates {
            writeln!(f, "refused       {refusals}")?;
        }
        let Self { commit, applied, durable, .. } = self;
        writeln!(f, "entries       committed {commit}, applied {applied}, durable {durable}")?;
        self.log.fmt(f)?;
        if let Some(Upgrade { level, known_level, .. }) = self.upgrade {
            writeln!(f, "level         {level} of {known_level}")?;
        }
        self.copies.fmt(f)?;
        let Self { members, expected, answered, .. } = self;
        let members = match members {
            0 if is_witness => "not known to a witness".to_owned(),
            members => members.to_string(),
        };
        writeln!(
            f,
            "members       {members}; started with {expected}; {answered} others answered"
        )?;
        self.limits.fmt(f)?;
        let Counters { elections, leaderships, heartbeats, .. } = &self.counters;
        writeln!(f, "terms         candidate in {elections}, leader in {leaderships}")?;
        writeln!(f, "heartbeats    {heartbeats} rounds sent")?;
        self.write_versions(f)?;
        self.wide_sessions.fmt(f)?;
        if !self.peers.is_empty() {
            writeln!(f, "\n{PEERS}")?;
        }
        for peer in &self.peers {
            peer.fmt(f)?;
        }
        f.write_str("\ncounters")?;
        for (name, count) in self.counters.iter() {
            write!(f, "\n  {name:<20} {count:>8}")?;
        }
        Ok(())
    }
}

impl Form {
    fn write_versions(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.versions.is_empty() {
            writeln!(f, "version       {}", self.version)?;
        } else {
            writeln!(f, "version       {}", self.versions)?;
        }
        if !self.other_builds.is_empty() {
            let nodes = Vec::from_iter(self.other_builds.iter().map(|id| format!("node {id}")));
            let nodes = nodes.join(", ");
            writeln!(f, "builds        another on {nodes}: the leader asks about each command")?;
        }
        Ok(())
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stored, storage_full, unwritten_for, .. } = *self;
        f.write_str("storage       ")?;
        if !stored {
            return writeln!(f, "none: the node forgets everything when it ends");
        }
        f.write_str("a directory")?;
        if storage_full {
            f.write_str(", which is full: the node takes no commands, or only small ones")?;
        }
        if unwritten_for >= SLOW {
            write!(
                f,
                ", which has not finished a write for {}",
                duration::format(Duration::from_millis(unwritten_for / 1000))
            )?;
        }
        writeln!(f)
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first, last, last_term, bytes, capacity } = self;
        let fill = 100.0 * f64::from(*bytes) / f64::from((*capacity).max(1));
        f.write_str("log           ")?;
        if last < first {
            f.write_str("empty")?;
        } else {
            write!(f, "{first} to {last}, the last of term {last_term}")?;
        }
        writeln!(f, "; {bytes} of {capacity} bytes ({fill:.1}%)")
    }
}

impl fmt::Display for Fill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { log_entries, uncommitted_bytes, window_bytes, members, sessions, pending } =
            self;
        writeln!(f, "room          {log_entries} entries, {uncommitted_bytes} bytes uncommitted")?;
        writeln!(f, "              {members} members, {sessions} sessions, {pending} requests")?;
        writeln!(f, "              {window_bytes} bytes in flight to each follower")
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { used, bound } = self;
        write!(f, "{used} of {bound}")
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let incarnation = self.incarnation.as_deref().unwrap_or("unknown");
        let answered = match self.heard {
            "now" => "yes",
            "never" => "no",
            earlier => earlier,
        };
        let mut line = format!("{:>10}  {incarnation:<16}  {answered:<8}", self.id);
        if let Some(Progress { matched, next, round_trip, silent_for, in_flight_bytes, .. }) =
            &self.progress
        {
            let round_trip = round_trip.map_or_else(
                || "-".to_owned(),
                |span| duration::format(Duration::from_micros(span)),
            );
            let silent = duration::format(Duration::from_millis(silent_for / 1000));
            // Writing to a string cannot fail.
            let _written = write!(
                line,
                "  {matched:>10}  {next:>10}  {in_flight_bytes:>9}  {round_trip:>10}  {silent:>10}"
            );
        }
        let witness = if self.witness { "  a witness" } else { "" };
        writeln!(f, "{}{witness}{}", line.trim_end(), NameSuffix(self.name.as_ref()))
    }
}

const PEERS: &str = "      peer  incarnation       answered     matched        next  in flight  round trip  silent for";
/// A write that takes at least this many microseconds is shown.
const SLOW: u64 = 1_000_000;
