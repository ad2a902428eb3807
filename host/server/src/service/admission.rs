//! A leader's decision on each command.
//!
//! While the members run different builds, a command waits until the gate (`gate.rs`) has
//! asked them about it. A refusal goes through the log, so that it is final and its reason reaches
//! the client: the command is then logged too, and every member skips it.

use std::collections::{BTreeMap, VecDeque};

use coracle::NodeId;

use super::build::Build;
use super::ledger::{Ledger, Subject, Verdict};
use crate::guards::hash::hash_bytes;

/// What a replica and its gate tell each other. It is not replicated.
#[derive(Default)]
pub struct Admission {
    /// The other members that apply commands, once the gate has looked.
    pub others: Option<Vec<NodeId>>,
    /// Whether every verdict in the log has been applied.
    pub is_settled: bool,
    /// The commands to check, each with the hash of its bytes.
    pub wanted: VecDeque<(u64, Vec<u8>)>,
    pub checks: BTreeMap<u64, Check>,
    /// The verdict that a command is waiting for.
    pub verdict: Option<Verdict>,
}

pub enum Check {
    Running,
    Understood,
    Refused(String),
}

impl Admission {
    /// Whether all members have announced this build.
    pub fn is_uniform(&self, ledger: &Ledger, build: Build) -> bool {
        self.others.iter().flatten().all(|id| ledger.builds.get(id) == Some(&build))
    }

    /// Starts to check a command, unless that has been done.
    pub fn check(&mut self, id: u64, bytes: &[u8]) -> &Check {
        self.checks.entry(id).or_insert_with(|| {
            self.wanted.push_back((id, bytes.to_vec()));
            Check::Running
        })
    }

    /// Whether the command has been checked, and would be treated accordingly if it were logged now.
    pub fn is_decided(&mut self, ledger: &Ledger, shape: u64, bytes: &[u8]) -> bool {
        let id = hash_bytes(bytes);
        let refusal = match self.check(id, bytes) {
            Check::Running => return false,
            Check::Understood => None,
            Check::Refused(why) => Some(why.clone()),
        };
        if !self.is_settled {
            return false;
        }
        let subject = match ledger.refusal_of(shape, bytes) {
            logged if logged.map(|(_, why)| why) == refusal.as_deref() => return true,
            Some((subject, _)) => subject,
            None if !ledger.is_known(shape) => Subject::Shape(shape),
            None => Subject::Command(id),
        };
        self.verdict.get_or_insert(match ledger.refusal_to_evict(subject) {
            Some(subject) => Verdict { subject, refusal: None },
            None => Verdict { subject, refusal },
        });
        false
    }

    pub fn is_refused(&self, bytes: &[u8]) -> bool {
        !self.checks.is_empty()
            && matches!(self.checks.get(&hash_bytes(bytes)), Some(Check::Refused(_)))
    }

    /// Forgets the results of all checks.
    pub fn reset(&mut self) {
        self.checks.retain(|_, check| matches!(check, Check::Running));
        self.verdict = None;
    }
}
