//! A leader election. Start several copies, each with its own name:
//! `cargo run -p coracle-store --example leader -- ann 127.0.0.1:9001 127.0.0.1:9002`
//!
//! No two lead at once, provided clock rates agree within 1 % and no step of the work takes longer
//! than `STEP`. They lead in order of arrival. The next one takes over `SPAN` after the leader
//! dies, or at once if it exits normally.
//!
//! A paused leader (a migrating virtual machine, a stopped process) may not notice in time that it
//! was replaced. Hence the token, which grows from leader to leader: whatever the work writes to
//! should remember the highest token and refuse lower ones.

use std::error::Error;
use std::thread::sleep;
use std::time::Duration;

use coracle_server::Session;
use coracle_server::address::{any_address, server};
use coracle_store::Client;
use coracle_store::lock::{LockOptions, LockStatus, Place};

const SPAN: Duration = Duration::from_secs(5);
const STEP: Duration = Duration::from_secs(1);

fn main() -> Result<(), Box<dyn Error>> {
    let mut words = std::env::args().skip(1);
    let name = words.next().ok_or("usage: leader NAME HOST:PORT...")?;
    let servers =
        words.map(|word| any_address(&word).map(server)).collect::<Result<Vec<_>, _>>()?;
    let mut client = Client::new(Session::new(&servers)?);
    let wish = LockOptions::new().who(&*name).span(SPAN);
    loop {
        let place = client.stand_in_line("leader", &wish)?;
        while let Some(stand) = place.next(Duration::MAX) {
            match stand {
                LockStatus::Held(held) => {
                    work(&name, &place, held.token);
                    break;
                }
                LockStatus::Waiting { .. } => println!("{name} waits"),
                LockStatus::Closed { longest } => println!("{name} waits for {longest:.0?}"),
                other => println!("{name}: {other:?}"),
            }
        }
        // Dropping the place lets the next program lead.
    }
}

/// Works in short steps, and starts none that might outlast the lock.
fn work(name: &str, place: &Place, token: u64) {
    println!("{name} leads, with the token {token}");
    while place.left() > STEP {
        sleep(STEP / 10);
    }
    println!("{name} has lost the lock, and stops");
}
