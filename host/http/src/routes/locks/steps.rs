//! Carries out the actions of a place in line.

use std::thread;

use coracle_store::Client;
use coracle_store::internal::{Lookout, Next, Waiter};
use log::debug;
use tokio::time::timeout;

use crate::clients::Clients;

/// Sends a request, or waits until the status may have changed. Returns false once the place has
/// been given up. It can be cancelled.
pub async fn advance(clients: &Clients, waiter: &mut Waiter) -> bool {
    match waiter.next_action() {
        Next::Ask(question) => {
            let link = match question.needs_session() {
                true => clients.session_link().await,
                false => clients.link().await,
            };
            // Without a link, the request counts as lost.
            if let Ok(mut link) = link {
                link.limit = question.longest;
                waiter.ask(&mut link, question).await;
            }
        }
        Next::Wait(delay) => {
            _ = timeout(delay, waiter.woken(|it| start_lookout(clients, it))).await;
        }
        Next::Nothing => return false,
    }
    true
}

/// Starts a lookout. If that fails, the waiter's polls take longer to find the lock free.
fn start_lookout(clients: &Clients, lookout: Lookout) {
    if let Some(member) = clients.local() {
        return lookout.follow(member);
    }
    let started = clients.backend().session().and_then(|session| {
        thread::Builder::new().name("lookout".to_owned()).spawn(move || {
            if let Err(error) = lookout.watch(&mut Client::new(session)) {
                debug!("the watch of a lock has ended: {error}");
            }
        })
    });
    if let Err(error) = started {
        debug!("a lock cannot be watched: {error}");
    }
}
