//! The next version of the guide's service.

use std::collections::VecDeque;

use coracle_server::Service;
use coracle_testing::Simulation;
use serde::{Deserialize, Serialize};

use crate::service as v1;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Jobs {
    waiting: VecDeque<String>,
    #[serde(default)]
    cleared: usize,
}

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Clear,
    Push { job: String },
    Take,
}

impl Service for Jobs {
    const NAME: &str = "jobs";
    const CONVERTED_FIELDS: &[&str] = &["state.jobs.kind"];
    const RETIRED_FIELDS: &[&str] = &["state.owner"];
    type Command = Command;
    type Response = Option<String>;

    fn apply(&mut self, command: Command) -> Option<String> {
        match command {
            Command::Clear => self.cleared += self.waiting.drain(..).count(),
            Command::Push { job } => self.waiting.push_back(job),
            Command::Take => return self.waiting.pop_front(),
        }
        None
    }

    fn digest(&self) -> u64 {
        (self.waiting.len() + self.cleared) as u64
    }
}

#[test]
fn the_upgrade_loses_nothing() {
    let old = Simulation::new(v1::Jobs::default, |random, _| match random.percent(60) {
        true => v1::Command::Push { job: "mail".into() },
        false => v1::Command::Take,
    });
    let new = Simulation::new(Jobs::default, |random, _| match random.percent(90) {
        true => Command::Push { job: "mail".into() },
        false => Command::Clear,
    });
    old.seeds(0..1).upgrade_to(new).run();
}

#[test]
fn a_slow_upgrade_with_loss_passes_without_a_rollback() {
    let old = Simulation::new(v1::Jobs::default, |_, _| v1::Command::Push { job: "mail".into() });
    let new = Simulation::new(Jobs::default, |_, _| Command::Clear).slow();
    let old = old.slow().loss(0.2).seeds(0..1).commands(20);
    old.upgrade_to(new).converting("state.due").without_rollback().run();
}
