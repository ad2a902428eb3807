//! Finds out whether this machine could run the service.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use coracle_service::Definition;

use super::{Inbox, Input, spawn};
use crate::service::interfaces;
use crate::service::units::Units;

/// What would keep the service from running here.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Readiness {
    network: Option<String>,
    units: Option<String>,
}

impl Readiness {
    /// A unit file that is being replaced is no reason to stop a service that `is_active`.
    pub fn verdict(&self, is_active: bool) -> Result<(), String> {
        let units = self.units.as_ref().filter(|_| !is_active);
        self.network.as_ref().or(units).cloned().map_or(Ok(()), Err)
    }

    /// What cannot be examined keeps its last value.
    fn update(&mut self, definition: &Definition, units: Option<&Units>) -> io::Result<()> {
        if definition.addresses().next().is_some() {
            let all = interfaces::all()?;
            self.network = definition.addresses().find_map(|address| {
                match interfaces::choose(&all, address, definition.interface.as_deref()) {
                    Ok(it) => (!it.has_carrier).then(|| format!("{} has no carrier", it.name)),
                    Err(why) => Some(why),
                }
            });
        }
        if let Some(units) = units {
            self.units = units.obstacle()?;
        }
        Ok(())
    }
}

/// Returns the readiness now, and starts a thread that sends each change.
pub fn watch(
    definition: &Definition,
    units: Option<Arc<Units>>,
    inbox: Inbox,
) -> io::Result<Readiness> {
    let mut first = Readiness::default();
    first.update(definition, units.as_deref())?;
    let (mut readiness, definition) = (first.clone(), definition.clone());
    spawn("readiness", move || {
        for round in (0..UNIT_ROUNDS).rev().cycle() {
            thread::sleep(INTERVAL);
            let before = readiness.clone();
            if let Err(why) = readiness.update(&definition, units.as_deref().filter(|_| round == 0))
            {
                log::warn!("cannot tell whether this machine is ready: {why}");
            }
            if readiness != before && !inbox.send(Input::Readiness(readiness.clone())) {
                return;
            }
        }
    })?;
    Ok(first)
}

const INTERVAL: Duration = Duration::from_millis(250);
/// Units are examined less often, since that takes a process.
const UNIT_ROUNDS: u32 = 20;
