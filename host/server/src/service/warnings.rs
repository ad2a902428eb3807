//! Warnings about a service's data. Each is logged once per process.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use super::Service;
use super::encoding::Findings;

pub fn of_changes<S: Service>(places: &BTreeSet<String>) {
    for place in places {
        warn::<S>(&format!(
            "reads a value in `{place}` back differently than it was written. That is harmless if \
             the two are equal, and loses precision if the type was narrowed"
        ));
    }
}

pub fn of_findings<S: Service>(findings: &Findings) {
    of_changes::<S>(&findings.changed);
    for place in &findings.retired {
        warn::<S>(&format!("discards `{place}`, because `RETIRED_FIELDS` has its bare name"));
    }
}

pub fn of_bare_names<S: Service>() {
    for name in S::RETIRED_FIELDS.iter().filter(|entry| !entry.contains('.')) {
        warn::<S>(&format!(
            "retires every field named `{name}`, even one that a later version adds: name its \
             place in `RETIRED_FIELDS`, such as \"state.{name}\""
        ));
    }
}

pub fn warn<S: Service>(text: &str) {
    let text = format!("the service {:?} {text}", S::NAME);
    let mut logged = LOGGED.lock().unwrap_or_else(PoisonError::into_inner);
    if logged.len() < WARNINGS && logged.insert(text.clone()) {
        log::warn!("{text}");
    }
}

pub(super) static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Further ones are not logged.
const WARNINGS: usize = 256;
