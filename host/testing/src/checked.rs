//! A service that reports to the ledger.

use std::fmt::Debug;
use std::sync::Arc;

use coracle_server::internal::convert;
use coracle_server::service::digest;
use coracle_server::{Server, Service};
use coracle_world::Launcher;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::ledger::{Effect, Ledger, Subject, fail};
use crate::version::Version;

/// `VERSION` is the place of its [`Subject`] in the ledger.
#[derive(Clone)]
pub struct Checked<S, const VERSION: usize> {
    state: S,
    applied: usize,
    /// These two are false after a restore.
    is_original: bool,
    is_compared: bool,
}

/// A tuple adds no name to the places of the state's fields.
impl<S: Service, const VERSION: usize> Serialize for Checked<S, VERSION> {
    fn serialize<K: Serializer>(&self, serializer: K) -> Result<K::Ok, K::Error> {
        (&self.state, self.applied).serialize(serializer)
    }
}

impl<'de, S: Service, const VERSION: usize> Deserialize<'de> for Checked<S, VERSION> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (state, applied) = Deserialize::deserialize(deserializer)?;
        Ok(Self { state, applied, is_original: false, is_compared: false })
    }
}

impl<S: Service<Command: Debug>, const VERSION: usize> Checked<S, VERSION> {
    /// Adds a version to the ledger, and returns what starts its members.
    pub fn enrol(
        version: &Version<S>,
        digest_as_newest: fn(&S) -> Result<u64, String>,
        digest_as_oldest: fn(&S::Response) -> Result<u64, String>,
    ) -> Launcher {
        let (version, initial) = (version.clone(), Arc::clone(&version.initial));
        let is_slow = version.is_slow;
        let subject =
            Subject { version, latest: (initial(), 0), digest_as_newest, digest_as_oldest };
        Ledger::with(|ledger| ledger.add(subject));
        Ledger::with(|ledger| ledger.has_workers |= is_slow);
        Launcher::new(move || {
            let builder = Server::service(Self::new(initial()));
            if is_slow { builder.slow() } else { builder }.into_server()
        })
    }

    fn new(state: S) -> Self {
        let checked = Self { state, applied: 0, is_original: true, is_compared: true };
        Self::check(|subject| subject.version.check_state(&checked.state));
        let digest = checked.digest_as_newest();
        if !Ledger::with(|ledger| ledger.starts_with(digest)) {
            fail("the members start with different states".to_owned());
        }
        checked
    }

    fn check<T>(check: impl FnOnce(&mut Subject<S>) -> Result<T, String>) -> T {
        Ledger::with(|ledger| check(ledger.subject(VERSION))).unwrap_or_else(|why| fail(why))
    }

    fn digest_as_newest(&self) -> u64 {
        Self::check(|subject| {
            let restored =
                subject.version.is_inexact.then(|| convert::<S>(&self.state)).transpose()?;
            (subject.digest_as_newest)(restored.as_ref().unwrap_or(&self.state))
                .map_err(|why| format!("the new version cannot read the old one's state: {why}"))
        })
    }

    /// Compares a state from a snapshot with the one that the commands have led to.
    fn compare_restored(&mut self) {
        let expected = Ledger::with(|ledger| ledger.state_after(self.applied));
        if expected != Some(self.digest_as_newest()) {
            fail(format!("a snapshot after command {} has lost data: {LOST}", self.applied));
        }
        self.is_compared = true;
    }

    /// Applies a command that no member of this version has applied before, with further checks.
    fn apply_first(&mut self, command: S::Command) -> S::Response {
        let (clone, before) = (self.state.clone(), self.state.digest());
        let response = self.state.apply(command);
        if clone.digest() != before {
            fail(SHARED.to_owned());
        }
        Self::check(|subject| {
            subject.latest = (self.state.clone(), self.applied + 1);
            subject.version.check_state(&self.state)?;
            subject.version.check_response(&response)
        });
        response
    }
}

impl<S: Service<Command: Debug>, const VERSION: usize> Service for Checked<S, VERSION> {
    const NAME: &str = S::NAME;
    const RETIRED_FIELDS: &[&str] = S::RETIRED_FIELDS;
    const CONVERTED_FIELDS: &[&str] = S::CONVERTED_FIELDS;
    type Command = S::Command;
    type Response = S::Response;

    fn apply(&mut self, command: S::Command) -> S::Response {
        if !self.is_compared {
            self.compare_restored();
        }
        let is_first = Ledger::with(|ledger| {
            ledger.begin(self.applied, || format!("{command:?}"));
            ledger.summary.applied_after_restore += u64::from(!self.is_original);
            self.applied >= ledger.subject::<S>(VERSION).latest.1
        });
        let response = if is_first { self.apply_first(command) } else { self.state.apply(command) };
        self.applied += 1;
        let effect = Effect {
            version: VERSION,
            state: self.digest_as_newest(),
            response: digest(&response),
            response_as_oldest: Self::check(|subject| Ok((subject.digest_as_oldest)(&response))),
        };
        Ledger::with(|ledger| ledger.end(effect)).unwrap_or_else(|why| fail(why));
        response
    }

    fn digest(&self) -> u64 {
        self.state.digest()
    }
}

const LOST: &str = "the version that reads it drops a field that the other one added or renamed. To rename \
    one, keep its stored name with `#[serde(rename)]`, not `alias`";
const SHARED: &str = "a clone of the state changes with the original, so a snapshot may hold later commands, \
    which are then applied twice: keep no `Mutex`, `RwLock` or atomic behind an `Arc`, and use \
    `Arc::make_mut`";
