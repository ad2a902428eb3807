//! What an agent publishes beside its report.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Definition, Report};

/// One machine's facts for operators. No decision about placement depends on them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Details {
    /// The digest of its definition, which shows whether these details belong to its report.
    pub digest: String,
    /// The service's units and addresses, which no other service may have.
    pub resources: Vec<String>,
    /// Flaws that do not keep the service from running.
    pub warnings: Vec<String>,
    /// A container of the service that runs, or has lately run, there without the lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stray: Option<String>,
    /// The service that this one follows, because its ready check names that one.
    pub follows: Option<String>,
    /// The machine to which the service fails back.
    pub(crate) fails_back_to: Option<String>,
    /// The token and date of its latest turns that followed a failure.
    failovers: Vec<(u64, u64)>,
}

impl Details {
    /// The details of a service that has not run yet.
    #[must_use]
    pub fn new(definition: &Definition) -> Self {
        let mut details = Self::default();
        details.define(definition);
        details
    }

    /// Updates what follows from the definition.
    pub fn define(&mut self, definition: &Definition) {
        let addresses = definition.addresses().map(|address| address.ip().to_string());
        self.resources = definition.units().map(str::to_owned).chain(addresses).collect();
        self.digest = definition.digest();
        self.fails_back_to = definition.failback.and(definition.prefer.clone());
    }

    /// Records the turn of this report, if it followed a failure.
    pub fn note(&mut self, report: &Report) {
        // The cause may be corrected during the turn.
        if report.cause.is_none() {
            return;
        }
        self.failovers.retain(|(token, _)| *token != report.token);
        if report.follows_failure() {
            self.failovers.truncate(MAX_FAILOVERS - 1);
            self.failovers.insert(0, (report.token, report.since));
        }
    }

    /// The number of failovers to this machine in the ten minutes before `date`.
    pub(crate) fn recent_failovers(&self, date: Duration) -> usize {
        // Another machine's clock may be ahead.
        self.failovers.iter().filter(|(_, at)| at.abs_diff(date.as_secs()) < RECENT_SECONDS).count()
    }
}

const MAX_FAILOVERS: usize = 8;
const RECENT_SECONDS: u64 = 600;
