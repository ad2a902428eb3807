//! The leader is killed, and comes back with all that happened meanwhile: three members that store
//! their state.

use std::error::Error;
use std::time::Instant;

use locks::{Change, member};

#[allow(dead_code, reason = "it has a main of its own")]
mod locks;

fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let start = |id: u32| member(id).data_dir(folder.path().join(id.to_string())).start();
    let mut members: Vec<_> = (1..=3).map(start).collect::<Result<_, _>>()?;
    for member in &members {
        let id = member.view().wait()?.member.id;
        let mut told = None;
        member.handle().watch(move |view| {
            if told.replace(view.role) != Some(view.role) {
                println!("node {id} is {} in term {}", view.role, view.term);
            }
        });
    }
    members[0].command(Change::Acquire { lock: "before".into(), owner: 1 }).wait()?;

    let leader =
        members[0].view().wait()?.leader.ok_or("a command was done, so there is a leader")?;
    let place = usize::try_from(leader.0 - 1)?;
    let killed = members.remove(place);
    killed.handle().kill();
    killed.wait()?;
    let since = Instant::now();
    members[0].command(Change::Acquire { lock: "meanwhile".into(), owner: 2 }).wait()?;
    println!("node {leader} was killed, and {:?} later the others go on", since.elapsed());

    let back = start(leader.0)?;
    let holders = back.read(|locks| format!("{locks:?}")).wait()?;
    println!("node {leader} is back and knows {holders}");
    Ok(())
}
