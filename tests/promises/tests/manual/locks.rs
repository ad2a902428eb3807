//! The examples `locks`, `async` and `killed` of `coracle-server`.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::mpsc::channel;

use coracle_server::service::Builder;
use coracle_server::{Remote, Server, Service};
use coracle_udp::waiting::awaited;
use serde::{Deserialize, Serialize};

use crate::free_members;

/// The owner of each lock.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Locks(BTreeMap<String, u32>);

#[derive(Serialize, Deserialize)]
enum Change {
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
    fn holder(&self, lock: &str) -> Option<u32> {
        self.0.get(lock).copied()
    }
}

fn member(id: u32, list: &str) -> Builder<Locks> {
    Server::service(Locks::default()).id(id).members(list).memory()
}

#[test]
fn the_first_member_gets_the_lock() -> Result<(), Box<dyn Error>> {
    let list = free_members(3);
    let members: Vec<_> = (1..=3).map(|id| member(id, &list).start()).collect::<Result<_, _>>()?;
    for (owner, member) in (1..).zip(&members) {
        let has_it = member.command(Change::Acquire { lock: "door".into(), owner }).wait()?;
        let holder = member.read(|locks| locks.holder("door")).wait()?;
        assert_eq!((has_it, holder), (owner == 1, Some(1)));
    }
    members.into_iter().try_for_each(|member| member.stop().map(drop))?;
    Ok(())
}

#[tokio::test]
async fn a_member_and_a_client_compete_under_tokio() -> Result<(), Box<dyn Error>> {
    let list = free_members(3);
    let members = [member(1, &list).start()?, member(2, &list).start()?, member(3, &list).start()?];
    let client = Remote::<Locks>::connect(&list)?;
    let acquire = |owner| Change::Acquire { lock: "door".into(), owner };
    let (first, second) = tokio::join!(members[0].command(acquire(7)), client.command(acquire(8)));
    let holder = members[2].read(|locks| locks.holder("door")).await?;
    assert_eq!((first?, second?), (holder == Some(7), holder == Some(8)));
    assert!(holder.is_some());
    Ok(())
}

#[test]
fn a_killed_leader_comes_back_and_catches_up() -> Result<(), Box<dyn Error>> {
    let (folder, list) = (tempfile::tempdir()?, free_members(3));
    let start = |id: u32| member(id, &list).data_dir(folder.path().join(id.to_string())).start();
    let mut members: Vec<_> = (1..=3).map(start).collect::<Result<_, _>>()?;
    let (printer, printed) = channel();
    for member in &members {
        let id = member.view().wait()?.member.id;
        let (mut told, printer) = (None, printer.clone());
        member.handle().watch(move |view| {
            if told.replace(view.role) != Some(view.role) {
                _ = printer.send(format!("node {id} is {} in term {}", view.role, view.term));
            }
        });
    }
    members[0].command(Change::Acquire { lock: "before".into(), owner: 1 }).wait()?;

    let leader = awaited(|| members[0].view().wait().unwrap().leader).ok_or("nobody leads")?;
    let killed = members.remove(usize::try_from(leader.0 - 1)?);
    killed.handle().kill();
    killed.wait()?;
    members[0].command(Change::Acquire { lock: "meanwhile".into(), owner: 2 }).wait()?;

    let back = start(leader.0)?;
    let holders = back.read(|locks| format!("{locks:?}")).wait()?;
    assert_eq!(holders, r#"Locks({"before": 1, "meanwhile": 2})"#);
    let lead = format!("node {leader} is leader in term ");
    assert!(printed.try_iter().any(|line| line.starts_with(&lead)));
    Ok(())
}
