//! Locks that only one owner can hold at a time, on three members.
//!
//! `cargo run -p coracle-server --example locks` runs all three. To run them in three terminals, give
//! each its id: `... --example locks 1`. They keep the locks in memory; `killed.rs` stores them.

use std::collections::BTreeMap;
use std::error::Error;

use coracle_server::service::Builder;
use coracle_server::{Server, Service};
use serde::{Deserialize, Serialize};

/// The owner of each lock.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Locks(BTreeMap<String, u32>);

#[derive(Serialize, Deserialize)]
pub enum Change {
    Acquire { lock: String, owner: u32 },
    Release { lock: String, owner: u32 },
}

impl Service for Locks {
    const NAME: &str = "locks";
    type Command = Change;
    type Response = bool;

    fn apply(&mut self, change: Change) -> bool {
        match change {
            Change::Acquire { lock, owner } => *self.0.entry(lock).or_insert(owner) == owner,
            Change::Release { lock, owner } => {
                self.holder(&lock) == Some(owner) && self.0.remove(&lock).is_some()
            }
        }
    }
}

impl Locks {
    pub fn holder(&self, lock: &str) -> Option<u32> {
        self.0.get(lock).copied()
    }
}

pub const MEMBERS: &str = "1=127.0.0.1:7101,2=127.0.0.1:7102,3=127.0.0.1:7103";

pub fn member(id: u32) -> Builder<Locks> {
    Server::service(Locks::default()).id(id).members(MEMBERS).memory()
}

fn main() -> Result<(), Box<dyn Error>> {
    let ids = match std::env::args().nth(1) {
        Some(id) => vec![id.parse()?],
        None => vec![1, 2, 3],
    };
    let members: Vec<_> = ids.iter().map(|id| member(*id).start()).collect::<Result<_, _>>()?;
    for (owner, member) in ids.into_iter().zip(&members) {
        let has_it = member.command(Change::Acquire { lock: "door".into(), owner }).wait()?;
        let holder = member.read(|locks| locks.holder("door")).wait()?;
        println!("member {owner} has the lock: {has_it}; its holder is {holder:?}");
    }
    members.into_iter().try_for_each(|member| member.stop().map(drop))?;
    Ok(())
}
