//! The rate of commands through each of coracle's interfaces, beside openraft.
//!
//! Both sides run three members in one process, on loopback and without encryption. They have the
//! same [`table`], the same [`load`] and the system's allocator. With a directory, both acknowledge
//! a command once a majority has synced it. [`ours`] and [`peer`] say what else each side does.
//!
//! Each turn is a process of its own, so that it inherits no heap and no threads. The process may
//! thus be another build of this program. To make one for an earlier release, copy this folder to
//! the same place in a checkout of that release. A call that it lacks needs a fallback in [`ours`].

mod compare;
mod load;
mod ours;
mod peer;
mod table;

use std::path::PathBuf;
use std::process::{ExitCode, exit};
use std::thread;
use std::time::Duration;

use clap::{Parser, value_parser};

use compare::Plan;
use load::{Load, Side};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Measures commands per second through each of coracle's interfaces, beside openraft.
#[derive(Parser)]
struct Arguments {
    /// The sides to run; by default all that the storage allows
    #[arg(long, value_delimiter = ',')]
    sides: Vec<Side>,
    /// The numbers of clients, each with one command in flight
    #[arg(long, value_delimiter = ',', default_value = "1,64,1024")]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    clients: Vec<u32>,
    /// The lengths of a command's value
    #[arg(long, value_delimiter = ',', default_value = "16,4096,100000")]
    bytes: Vec<usize>,
    /// Store the logs in a temporary folder in this directory, instead of in memory
    #[arg(long)]
    directory: Option<PathBuf>,
    /// The duration of a turn, after a warm-up of a quarter of that
    #[arg(long, default_value = "2", value_parser = seconds)]
    seconds: Duration,
    /// The number of turns of each side
    #[arg(long, default_value = "5", value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Another build of this program, which also runs each of coracle's sides
    #[arg(long, value_name = "PROGRAM")]
    earlier: Option<PathBuf>,
    /// Run one turn in this process, and print its rate and the number of failed commands
    #[arg(long, value_name = "SIDE", conflicts_with_all = ["sides", "rounds", "earlier"])]
    turn: Option<Side>,
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Arguments) -> Result<()> {
    let Arguments { sides, clients, bytes, directory, seconds, rounds, earlier, turn } = arguments;
    if directory.is_none() && sides.iter().chain(&turn).any(|side| *side == Side::Database) {
        return Err("a database cannot run in memory; add --directory".into());
    }
    let loads: Vec<_> = bytes
        .iter()
        .flat_map(|&bytes| clients.iter().map(move |&clients| Load { clients, bytes, seconds }))
        .collect();
    let Some(side) = turn else {
        return Plan { sides, directory, rounds, earlier }.run(&loads);
    };
    let [load] = loads[..] else {
        return Err("--turn needs one value each for --clients and --bytes".into());
    };
    thread::spawn(move || {
        thread::sleep(seconds.saturating_mul(2).saturating_add(PATIENCE));
        eprintln!("the turn of {side} is stuck");
        exit(1);
    });
    let outcome = match side {
        Side::Machine => ours::machine(load, directory.as_deref()),
        Side::Leader | Side::Follower | Side::Remote => {
            ours::service(side, load, directory.as_deref())
        }
        Side::Database => ours::database(load, directory.as_deref()),
        Side::Openraft | Side::OpenraftPool => peer::run(side, load, directory.as_deref()),
    };
    println!("{}", outcome?);
    Ok(())
}

fn seconds(text: &str) -> Result<Duration> {
    let duration = Duration::try_from_secs_f64(text.parse()?)?;
    if duration.is_zero() { Err("it must be above 0".into()) } else { Ok(duration) }
}

/// The time that a turn has to start, finish its commands and check its members.
const PATIENCE: Duration = Duration::from_secs(90);
