//! The job queue of `docs/embed/service.md`.

use std::collections::VecDeque;
use std::error::Error;

use coracle_server::{Keyring, Remote, Server, Service};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Jobs {
    waiting: VecDeque<String>,
}

#[derive(Debug, Serialize, Deserialize)]
enum Command {
    Push { job: String },
    Take,
}

impl Service for Jobs {
    const NAME: &str = "jobs";
    type Command = Command;
    type Response = Option<String>;

    fn apply(&mut self, command: Command) -> Option<String> {
        match command {
            Command::Push { job } => self.waiting.push_back(job),
            Command::Take => return self.waiting.pop_front(),
        }
        None
    }
}

const MEMBERS: &str = "1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003";
const KEY: &str = "cluster.key";

fn main() -> Result<(), Box<dyn Error>> {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("info"));
    let words: Vec<String> = std::env::args().skip(1).collect();
    let command = match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["serve", id] => return serve(id.parse()?),
        ["join", id, address] => return join(id.parse()?, address),
        ["push", job] => Command::Push { job: job.into() },
        ["take"] => Command::Take,
        _ => return Err("usage: jobs serve ID | join ID ADDRESS | push JOB | take".into()),
    };
    let jobs = Remote::<Jobs>::sealed(MEMBERS, &Keyring::open(KEY)?)?;
    println!("{:?}", jobs.command(command).wait()?);
    Ok(())
}

fn serve(id: u32) -> Result<(), Box<dyn Error>> {
    let server = Server::service(Jobs::default()).id(id).members(MEMBERS);
    server.keys(Keyring::open(KEY)?).data_dir(format!("data/{id}")).start()?.wait()?;
    Ok(())
}

fn join(id: u32, address: &str) -> Result<(), Box<dyn Error>> {
    let server = Server::service(Jobs::default()).id(id).listen(address).join(MEMBERS, true);
    server.keys(Keyring::open(KEY)?).data_dir(format!("data/{id}")).start()?.wait()?;
    Ok(())
}

#[test]
fn the_members_agree() {
    coracle_testing::Simulation::new(Jobs::default, |random, _jobs| match random.percent(60) {
        true => Command::Push { job: format!("job {}", random.below(100)) },
        false => Command::Take,
    })
    .equality(coracle_testing::equality!(Jobs))
    .invariant(|jobs| assert!(jobs.waiting.iter().all(|job| job.starts_with("job"))))
    .run();
}
