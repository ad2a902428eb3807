//! The locks of `locks.rs` under tokio, from a member and from a client. Any runtime will do.

use std::error::Error;

use coracle_server::Remote;
use locks::{Change, Locks, MEMBERS, member};

#[allow(dead_code, reason = "it has a main of its own")]
mod locks;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let members = [member(1).start()?, member(2).start()?, member(3).start()?];
    let client = Remote::<Locks>::connect(MEMBERS)?;
    let acquire = |owner| Change::Acquire { lock: "door".into(), owner };
    // Both are under way at once, and one of them wins.
    let (first, second) = tokio::join!(members[0].command(acquire(7)), client.command(acquire(8)));
    println!("7 has the lock: {}, 8 has it: {}", first?, second?);
    let holder = members[2].read(|locks| locks.holder("door")).await?;
    println!("its holder is {holder:?}");
    Ok(())
}
