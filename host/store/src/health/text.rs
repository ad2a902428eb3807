//! The health of a cluster on one screen.

use std::fmt;

use super::{Health, Lock, Member, Severity};
use crate::Usage;
use crate::numbers::DISTANT;

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.verdict, self.summary)?;
        self.members.iter().try_for_each(|member| write!(f, "\n{member}"))?;
        if !self.versions.is_empty() {
            write!(f, "\nversion: {}", self.versions)?;
        }
        self.locks.iter().flatten().try_for_each(|lock| write!(f, "\n{lock}"))?;
        self.notes.iter().try_for_each(|note| write!(f, "\n{}", printable(note)))?;
        if let Some(Usage { keys, max_keys, bytes, max_bytes, .. }) = self.store {
            write!(f, "\nstore: {keys} of {max_keys} keys, {bytes} of {max_bytes} bytes")?;
        }
        for Member { id, refused_certificates, .. } in &self.members {
            if let Some(refusals) = refused_certificates {
                write!(f, "\nnote: node {id} refused {refusals}; its log names the client")?;
            }
        }
        for problem in &self.problems {
            let text = printable(&problem.text);
            write!(f, "\n{}: {text}\n  to do: {}", problem.severity, problem.remedy)?;
        }
        Ok(())
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ok => "OK",
            Self::Warning => "WARNING",
            Self::Critical => "CRITICAL",
            Self::Unknown => "UNKNOWN",
        })
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}", self.id)?;
        self.name.iter().try_for_each(|name| write!(f, " ({name})"))?;
        self.address.iter().try_for_each(|address| write!(f, " at {address}"))?;
        write!(f, ": {}", self.state)?;
        if self.witness {
            f.write_str(", witness")?;
        }
        if self.part != "voter" {
            write!(f, ", {}", self.part)?;
        }
        match self.behind {
            // The indexes that a restore skips do not count as entries.
            Some(DISTANT..) => f.write_str(", waits for a snapshot"),
            Some(behind @ LAGGING..) => write!(f, ", {behind} entries behind"),
            Some(_) | None => Ok(()),
        }
    }
}

impl fmt::Display for Lock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lock {}: ", printable(&self.name))?;
        match self.holder.as_ref().zip(self.token) {
            Some((holder, token)) => write!(f, "held by {} (token {token})", printable(holder))?,
            None => f.write_str("not granted yet, because the cluster is new")?,
        }
        match self.waiting.as_slice() {
            [] => f.write_str("; no standby"),
            waiting => write!(f, "; waiting: {}", printable(&waiting.join(", "))),
        }
    }
}

/// Escapes control characters, so that a user's text cannot drive the terminal or forge a line.
fn printable(text: &str) -> String {
    let escaped =
        |it: char| if it.is_control() { it.escape_default().collect() } else { String::from(it) };
    text.chars().map(escaped).collect()
}

/// Under load a healthy follower lacks a few entries.
const LAGGING: u64 = 100;
