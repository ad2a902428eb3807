//! Collects the processes' traffic reports while someone is watching.

use std::sync::{Arc, Mutex, PoisonError};

use coracle::NodeId;
use coracle_http::internal::Sightings;

use super::Children;
use crate::faults::{Order, read_report, to_line};

/// The current receiver of reports.
#[derive(Clone, Default)]
pub struct Reporting(Arc<Mutex<Option<Sightings>>>);

impl Reporting {
    fn receiver(&self) -> Option<Sightings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Children {
    /// Directs reports to `receiver`, or stops them for `None`.
    pub fn report(&self, receiver: Option<Sightings>) {
        *self.reporting.0.lock().unwrap_or_else(PoisonError::into_inner) = receiver;
        self.keep_reporting();
    }

    /// Enables reporting on processes started since the last call.
    pub fn keep_reporting(&self) {
        let is_wanted = self.reporting.receiver().is_some();
        let mut running = self.lock();
        for process in running.processes.iter_mut().filter(|it| it.reports != is_wanted) {
            process.reports = is_wanted;
            let order = to_line(&[Order::Report(is_wanted)]);
            if let Some(Err(error)) = process.input.as_ref().map(|input| input.write(&order)) {
                log::debug!("node {}: {error}", process.id);
            }
        }
    }

    /// Forwards a process's output line if it is a report.
    pub fn take_report(&self, id: NodeId, line: &str) -> bool {
        let Some(report) = read_report(line) else { return false };
        if let Some(receiver) = self.reporting.receiver() {
            receiver.tell(id, report);
        }
        true
    }

    /// The process id of a node, if it is running.
    pub fn process(&self, id: NodeId) -> Option<u32> {
        let mut running = self.lock();
        let process = running.processes.iter_mut().find(|process| process.id == id)?;
        matches!(process.child.try_wait(), Ok(None)).then(|| process.child.id())
    }
}
