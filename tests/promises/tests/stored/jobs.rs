//! The directories in `services/`.

use std::collections::{BTreeMap, VecDeque};

use coracle_server::Service;
use serde::{Deserialize, Serialize};

use crate::samples::{archives, record_archive};
use crate::services::{Sample, resumes, write};

#[test]
fn a_service_resumes_from_the_directory_of_every_release() {
    archives("services").for_each(|folder| resumes::<Jobs>(folder.path()));
}

#[test]
fn a_service_resumes_from_a_directory_of_this_version() {
    let folder = write::<Jobs>();
    record_archive("services", folder.path());
    resumes::<Jobs>(folder.path());
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Jobs {
    pub waiting: VecDeque<String>,
    running: BTreeMap<u32, String>,
    last: Option<Outcome>,
    finished: u64,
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

impl Sample for Jobs {
    fn commands(name: &str) -> Vec<Command> {
        let push = |job: &str| Command::Push { job: job.to_owned() };
        let length = u8::try_from(name.len()).unwrap();
        vec![
            push(name),
            push("Grüße"),
            Command::Take(1),
            Command::Take(length.into()),
            Command::Finish(1, Outcome::Failed { status: -i32::from(length) }),
            push(&format!("{name} abcdefghijklmnopq ").repeat(1000)),
            push(""),
        ]
    }
}
