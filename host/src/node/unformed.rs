//! Lets a node with a hand-written configuration file wait for its cluster to exist.
//!
//! A joining node is silent until a member answers it, so a set of new nodes would look like
//! machines that are down. Such a node therefore first answers as blank. It forms no cluster.

use std::io;
use std::time::Duration;

use coracle::RoleName;
use coracle_server::ThreadMachine;
use log::warn;

use super::NodeArguments;
use crate::os::{Steps, thread};
use crate::settings::config_file::ConfigFile;
use crate::settings::machines::cache;
use crate::setup::survey::{Survey, Surveyor};
use crate::system::threads;

/// The configuration file, if the node is to join its machines, and has never seen their cluster.
pub fn file_of(arguments: &NodeArguments) -> Option<&'static ConfigFile> {
    let file = arguments.own_file().filter(|file| cache::read(&file.data_dir).is_none())?;
    (arguments.joined()? == file.joined()?).then_some(file)
}

/// Runs a node that waits to be added, until a listed server has a cluster. `show` gets the state for the
/// service manager.
///
/// # Errors
/// If the node cannot go on.
pub fn await_cluster<M: ThreadMachine>(
    file: &'static ConfigFile,
    mut steps: Steps<M>,
    show: fn(&str),
) -> io::Result<()> {
    if steps.node().raft().role() != RoleName::Blank {
        return Ok(());
    }
    show("the node holds no data, and looks for its cluster");
    let member = steps.handle();
    threads::spawn("survey", move || {
        let mut reported = String::new();
        while member.is_running() {
            let state = match Surveyor::of_listed(file).ask_twice() {
                // An operator may have added this node meanwhile.
                Ok(survey) if survey.own.is_some_and(|own| own.role != RoleName::Blank) => break,
                Ok(survey) if survey.server().is_some() => break,
                Ok(survey) => describe(&survey, file),
                Err(error) => format!("cannot ask the other machines: {error}"),
            };
            if state != reported {
                warn!("{state}");
                show(&state);
                reported = state;
            }
            thread::sleep(PAUSE);
        }
        member.leave("it starts again to join its cluster");
    })?;
    steps.run().map(drop)
}

fn describe(survey: &Survey, file: &ConfigFile) -> String {
    let new = format!(
        "It never forms one by itself: if the cluster is new, run `coracle init --from-config{}`",
        file.flag()
    );
    let advice = survey.witness_advice().unwrap_or(&new);
    format!("this node holds no data, and finds no cluster to join: {survey}. {advice}")
}

const PAUSE: Duration = Duration::from_secs(1);
