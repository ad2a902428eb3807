//! The reasons that reports state, and that other agents act on.
//!
//! The store holds them as text, and agents of different versions compare that. So they are a
//! stored format: never reword them, and read them only here.

use crate::Report;

impl Report {
    /// Whether the service has come to this machine because of a failure.
    pub(crate) fn follows_failure(&self) -> bool {
        self.cause.as_deref().is_some_and(|cause| {
            let reason = cause.split_once(": ").map_or(cause, |(_machine, reason)| reason);
            ![FIRST_START, SHUT_DOWN, BY_REQUEST, MAINTENANCE, FAILBACK].contains(&reason)
        })
    }

    /// Whether the service has left for the preferred machine.
    pub(crate) fn has_failed_back(&self) -> bool {
        self.left.as_deref() == Some(FAILBACK)
    }

    /// Whether the ready check is what keeps the machine out of the queue.
    pub(crate) fn fails_ready_check(&self) -> bool {
        self.problem.as_ref().is_some_and(|problem| problem.starts_with(READY_CHECK))
    }

    /// Whether the machine is not reset because another one was, for the same service.
    pub(crate) fn follows_reset(&self) -> bool {
        self.no_reset.as_deref() == Some(WAS_RESET)
    }
}

pub const FIRST_START: &str = "first start";
pub const SHUT_DOWN: &str = "shut down";
pub const BY_REQUEST: &str = "moved by request";
pub const MAINTENANCE: &str = "maintenance";
pub const FAILBACK: &str = "failback";
pub const SILENT: &str = "stopped answering";
pub const AGENT_RESTARTED: &str = "its agent restarted";
pub const RESET: &str = "was reset, because the service did not stop";

/// How a report's problem begins if the ready check is what keeps the machine out of the queue.
pub const READY_CHECK: &str = "the ready check";

/// Two of the reasons in [`Report::no_reset`].
pub const WAS_RESET: &str = "a machine was reset for it, and it has not run and stopped here since";
pub const NO_MAJORITY: &str = "the cluster would lose its majority";
