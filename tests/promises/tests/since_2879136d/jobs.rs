//! The service that the other programs run, and its simulation.

use std::collections::{BTreeMap, VecDeque};

use coracle_server::Service;
use coracle_testing::{Random, Simulation, Summary};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Jobs {
    pub waiting: VecDeque<String>,
    pub running: BTreeMap<u32, String>,
    pub last: Option<Outcome>,
    pub finished: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    Done,
    Failed { status: i32 },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    Push { job: String },
    Take(u32),
    Finish(u32, Outcome),
    Count,
}

impl Service for Jobs {
    const NAME: &str = "jobs";
    type Command = Command;
    type Response = Result<usize, String>;

    fn apply(&mut self, command: Command) -> Self::Response {
        match command {
            Command::Push { job } => self.waiting.push_back(job),
            Command::Take(worker) => {
                self.running.insert(worker, self.waiting.pop_front().ok_or("no job")?);
            }
            Command::Finish(worker, outcome) => {
                self.running.remove(&worker).ok_or("idle")?;
                (self.last, self.finished) = (Some(outcome), self.finished + 1);
            }
            Command::Count => {}
        }
        Ok(self.waiting.len())
    }
}

pub fn push(job: &str) -> Command {
    Command::Push { job: job.to_owned() }
}

fn simulation() -> Simulation<Jobs> {
    let generate = |random: &mut Random, jobs: &Jobs| match random.pick(jobs.running.keys()) {
        Some(worker) if random.percent(20) => Command::Finish(*worker, Outcome::Done),
        _ if random.percent(70) => push(&format!("job {}", random.below(100))),
        _ => Command::Take(random.below(3) as u32),
    };
    Simulation::new(Jobs::default, generate).members(3).seeds(0..1).commands(30).log(64 << 10, 64)
}

#[test]
fn a_simulation_passes_and_reports_a_broken_invariant() {
    let Summary { commands, faults: _, applied_after_restore: _, .. } =
        simulation().invariant(|jobs| assert!(jobs.running.len() <= 3)).run();
    assert!(commands > 0);
    let failed: Result<Summary, String> =
        simulation().invariant(|jobs| assert!(jobs.waiting.is_empty(), "a job waits")).try_run();
    assert!(failed.unwrap_err().contains("a job waits"));
}
