//! The readmes of the project and of `coracle-server`.

use std::collections::BTreeMap;

use coracle_server::{Server, Service};
use serde::{Deserialize, Serialize};

use crate::free_members;

/// Visitors of a site, counted on every member.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Visitors(u64);

impl Service for Visitors {
    const NAME: &str = "visitors";
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, more: u64) -> u64 {
        self.0 += more;
        self.0
    }
}

#[test]
fn visitors_are_counted() -> Result<(), Box<dyn std::error::Error>> {
    // A cluster of one. Separate further members with commas.
    let member =
        Server::service(Visitors::default()).id(1).members(free_members(1)).memory().start()?;
    assert_eq!(member.command(3).wait()?, 3);
    assert_eq!(member.read(|visitors| visitors.0).wait()?, 3);
    Ok(())
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Locks {
    owners: BTreeMap<String, u32>,
}

impl Service for Locks {
    // any state with Clone, Serialize and Deserialize
    const NAME: &str = "locks";
    type Command = (String, u32);
    type Response = bool;
    fn apply(&mut self, (lock, owner): (String, u32)) -> bool {
        *self.owners.entry(lock).or_insert(owner) == owner
    }
}

#[tokio::test]
async fn a_lock_is_granted() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let node = Server::service(Locks::default())
        .id(1)
        .members(free_members(1))
        .data_dir(folder.path())
        .start()?;
    let granted = node.command(("door".into(), 7)).await?; // on any member, once
    let holder = node.read(|locks| locks.owners.get("door").copied()).await?; // linearizable
    assert!(granted && holder == Some(7));
    Ok(())
}
