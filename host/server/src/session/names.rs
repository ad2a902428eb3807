//! Sessions with named state machines, and the causes of requests that are not understood.

use std::time::Duration;

use coracle::{Fate, Refusal};

use super::Session;
use crate::failure::{Failure, Reason, by_fate, by_refusal, refused};
use crate::guards::name::{Called, Name};
use crate::guards::probe::Probe;
use crate::report::warnings::old_member;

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
            let (theirs, ours) = (Called(theirs), Called(ours));
            Reason::OtherService
                .because(format_args!("the cluster runs {theirs}, and this client is for {ours}"))
        };
        self.is_name_checked.then_some(()).ok_or_else(|| Failure::Refused(why()))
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
