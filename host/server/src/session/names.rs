//! Sessions with named state machines, and the causes of requests that are not understood.

use std::time::Duration;

use coracle::{Epoch, Fate, Outcome, Refusal};

use super::Session;
use crate::failure::{Failure, Reason, by_fate, by_refusal, not_started, refused};
use crate::guards::name::{MachineName, Name};
use crate::guards::probe::{Identity, Probe};
use crate::report::warnings::old_member;

/// Whether a session's servers must run the store, and what is known about that.
#[derive(Clone, Copy, Default)]
pub(super) struct StoreCheck {
    is_required: bool,
    /// The epoch in which it has passed.
    found_in: Option<Epoch>,
    /// The operation under way is its probe, which even a blank node answers.
    pub is_asking: bool,
}

impl Session {
    /// Addresses commands and queries to the state machine with this [name](crate::Server::name).
    #[must_use]
    pub fn named(mut self, name: &str) -> Self {
        (self.link.name, self.is_name_checked) = (Some(Name::new(name)), false);
        self
    }

    /// Checks that the servers run the state machine that this session is for, unless that is known.
    /// It passes if none of them answers.
    ///
    /// # Errors
    /// [`Failure::Refused`] names both machines.
    pub fn check_name(&mut self) -> Result<(), Failure> {
        if self.is_name_checked {
            return Ok(());
        }
        let Some(theirs) = self.ask_name() else { return Ok(()) };
        let (theirs, ours) = (theirs.as_deref(), self.link.name.as_ref().map(Name::as_str));
        self.is_name_checked = theirs == ours;
        let why = || {
            let (theirs, ours) = (MachineName(theirs), MachineName(ours));
            Reason::OtherService
                .because(format_args!("the cluster runs {theirs}, and this client is for {ours}"))
        };
        self.is_name_checked.then_some(()).ok_or_else(|| Failure::Refused(why()))
    }

    /// Makes commands and queries fail if the servers say that they do not run the store.
    pub(crate) const fn require_store(&mut self) {
        self.store.is_required = true;
    }

    /// Asks a server whether it runs the store, if that is required and not known for this epoch.
    /// A board cannot tell, and passes.
    pub(super) fn check_store(&mut self, limit: Duration) -> Result<(), Failure> {
        let is_current = |epoch| [Epoch(0), epoch].contains(&self.heard_in);
        if !self.store.is_required || self.store.found_in.is_some_and(is_current) {
            return Ok(());
        }
        self.client.query(&Probe::Name.encode()).map_err(not_started)?;
        self.store.is_asking = true;
        let answer = self.finish(limit, |outcome| match outcome {
            Outcome::Answered { answer, .. } => Ok(postcard::from_bytes::<Identity>(answer).ok()),
            // The operation itself finds out what else is wrong.
            _ => Ok(None),
        });
        self.store.is_asking = false;
        if let Some(Identity { name, is_store: false }) = answer.map_err(Failure::without_effect)? {
            let theirs = name.map_or_else(
                || "a state machine of its own".to_owned(),
                |name| MachineName(Some(&name)).to_string(),
            );
            return Err(Failure::Refused(Reason::OtherService.because(format_args!(
                "the cluster runs {theirs}, and this client is for coracle's store"
            ))));
        }
        self.store.found_in = Some(self.heard_in);
        Ok(())
    }

    /// Handles a request that a node has refused as malformed. Returns a failure if it was meant for
    /// another state machine.
    pub(super) fn check_refusal(&mut self, fate: Fate) -> Result<(), Failure> {
        self.check_name().map_err(|failure| by_fate(fate, failure))
    }

    /// The failure of a command that was not understood. It names the member that holds up new commands.
    pub(super) fn not_understood(&self, fate: Fate) -> Failure {
        let upgrade =
            self.answered_at.and_then(|at| self.statuses_at([at], LIMIT).first()?.1.upgrade);
        let detail = upgrade.and_then(old_member).map_or_else(String::new, |it| format!(": {it}"));
        let why = format!("{}{detail}", refused(Refusal::Malformed));
        by_refusal(fate, Reason::NotUnderstood.because(why))
    }

    /// Asks the server that answered last, or else any.
    pub(crate) fn ask_name(&self) -> Option<Option<String>> {
        let mut servers: Vec<_> = self.servers().iter().map(|server| server.address).collect();
        servers.sort_by_key(|address| Some(*address) != self.answered_at);
        self.inquire_aside(LIMIT, async |it, limit| {
            it.probe(&servers, Probe::Name, limit).await.name()
        })?
    }
}

const LIMIT: Duration = Duration::from_millis(500);
