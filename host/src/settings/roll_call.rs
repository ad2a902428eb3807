//! Asks the machines of the configuration file whether they belong to a cluster.

use std::time::Duration;
use std::{fmt, io};

use coracle::{RoleName, Status};
use coracle_server::address::{address_like, listen_address, server};

use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::key;

/// The answers of all listed machines, this one included. `Display` describes the others.
pub struct RollCall<'a> {
    own: Option<&'a Machine>,
    answers: Vec<(&'a Machine, Answer)>,
}

#[derive(PartialEq, Eq)]
enum Answer {
    Blank,
    /// It holds the data or the vote of a cluster.
    Member,
    /// Why its state is unknown.
    None(String),
}

impl<'a> RollCall<'a> {
    /// Asks all machines at once with this process's keys, and waits up to `limit`.
    ///
    /// # Errors
    /// If the key is unusable, this machine's own address does not resolve, or there is no socket.
    pub fn take(file: &'a ConfigFile, limit: Duration) -> io::Result<Self> {
        let own = file.own();
        let first = own.or(file.listed.first()).map(|it| file.reached_here(&it.address));
        let first = listen_address(&first.unwrap_or_default())?;
        let look_up = |it: &Machine| address_like(&file.reached_here(&it.address), first);
        let found: Vec<_> = file.listed.iter().map(look_up).collect();
        let session = key::session(&[server(first)])?;
        let told = session.statuses_at(found.iter().flatten().copied(), limit);
        let answers = file.listed.iter().zip(found).map(|(machine, found)| {
            let answer = match found {
                Ok(at) => Answer::of(machine, told.iter().find(|it| it.0 == at).map(|it| &it.1)),
                Err(error) => Answer::None(format!("is not found ({error})")),
            };
            (machine, answer)
        });
        Ok(Self { own, answers: answers.collect() })
    }

    /// This machine if it belongs to a cluster, or else a server that does. A witness admits nobody.
    pub fn member(&self) -> Option<&'a Machine> {
        let own = self.members().find(|it| Some(*it) == self.own);
        own.or_else(|| self.members().find(|it| !it.witness))
    }

    /// What to do if only witnesses remember a cluster.
    pub fn witness_advice(&self) -> Option<&'static str> {
        (self.member().is_none() && self.members().next().is_some()).then_some(
            "Only a witness has the state of a cluster, and it stores no data. If a server still has its \
             data, start it, and list it under [machines]. Otherwise see `coracle restore`",
        )
    }

    /// Whether this machine's node answers.
    pub fn is_own_running(&self) -> bool {
        self.answers
            .iter()
            .any(|(it, answer)| Some(*it) == self.own && !matches!(answer, Answer::None(_)))
    }

    fn members(&self) -> impl Iterator<Item = &'a Machine> {
        self.answers.iter().filter(|(_, it)| *it == Answer::Member).map(|(machine, _)| *machine)
    }

    /// Whether all other machines answer, and hold no data.
    pub fn are_others_blank(&self) -> bool {
        self.others().all(|(_, answer)| *answer == Answer::Blank)
    }

    fn others(&self) -> impl Iterator<Item = &(&'a Machine, Answer)> {
        self.answers.iter().filter(|(machine, _)| Some(*machine) != self.own)
    }
}

impl Answer {
    fn of(machine: &Machine, status: Option<&Status>) -> Self {
        match status {
            None => Self::None(format!("does not answer at {}", machine.address)),
            Some(status) if status.role != RoleName::Blank => Self::Member,
            Some(status) if status.member.id.0 != machine.id => {
                Self::None(format!("answers as node {}, not {}", status.member.id, machine.id))
            }
            Some(_) => Self::Blank,
        }
    }
}

impl fmt::Display for RollCall<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |(machine, answer): &(&Machine, Answer)| {
            let state = match answer {
                Answer::Blank => "runs without data",
                Answer::Member => "belongs to a cluster",
                Answer::None(why) => why,
            };
            format!("{} {state}", machine.name)
        };
        f.write_str(&self.others().map(describe).collect::<Vec<_>>().join(", "))
    }
}
