//! Writes in bursts through members' handles, which share one session each.

use std::sync::mpsc::channel;

use coracle_machines::store::Response;
use coracle_server::internal::{HandleInternals, Submission, Submitted};
use coracle_server::{Failure, decode_token};
use coracle_store::Change;
use coracle_store::internal::direct;

use super::history::{Outcome, WriteId};
use super::registers::{KEYS, name, value};
use crate::run::Run;

type Ended = Result<Submitted<Response>, Failure>;

/// Writes registers until the task is killed. The token of a write that times out is tried again and
/// again at any member, while later bursts go on.
pub(crate) fn work(run: &Run) {
    let mut tokens: Vec<(WriteId, Vec<u8>)> = Vec::new();
    loop {
        run.sim.sleep(run.up_to(run.plan.election()) * run.pick(&[1, 1, 5]));
        let member = run.pick(&run.members());
        if run.sim.handle(member).is_none() {
            continue;
        }
        let mut burst: Vec<_> = (0..run.between(1, 8)).map(|_| write(run)).collect();
        let fresh = burst.len();
        tokens.retain(|_| run.permille(700));
        burst.extend(tokens.iter().map(|(id, ticket)| (*id, Submission::resume(ticket.clone()))));
        for (place, id, ended) in submit(run, member, burst) {
            run.sim.say(format_args!("write {id} through node {member}: {ended:?}"));
            match ended {
                Ok(Submitted::Applied { epoch, entry, response }) => {
                    if let Ok(applied) = direct::applied(entry, response) {
                        record(run, id, epoch, applied.version());
                    }
                }
                Ok(Submitted::Unknown { token: Some(token), .. }) if place < fresh => {
                    tokens.push((id, decode_token(&token).expect("it is whole")));
                }
                Err(Failure::Refused(_)) if place < fresh => {
                    run.history.borrow_mut().end_write(id, Outcome::NothingHappened);
                }
                Ok(_) | Err(_) => {}
            }
        }
    }
}

fn write(run: &Run) -> (WriteId, Submission) {
    let key = run.pick(&[0, 1, KEYS - 1]);
    let id = run.history.borrow_mut().begin_write(key, None);
    let command = direct::encode_change(&Change::new().set(name(key), value(id)), None);
    (id, Submission::new(command.expect("it is short enough")).substitute(direct::substitute()))
}

/// Returns the outcomes, each with its place in the burst.
fn submit(
    run: &Run,
    member: u32,
    burst: Vec<(WriteId, Submission)>,
) -> Vec<(usize, WriteId, Ended)> {
    let Some(handle) = run.sim.handle(member) else { return Vec::new() };
    let (count, (sender, outcomes)) = (burst.len(), channel());
    for (place, (id, submission)) in burst.into_iter().enumerate() {
        let limit = run.up_to(run.plan.election()) * run.pick(&[1, 4]) / run.pick(&[1, 1, 20]);
        let sender = sender.clone();
        let tell = move |ended| _ = sender.send((place, id, ended));
        handle.submit(submission.within(limit)).then(tell);
    }
    let mut all = Vec::new();
    let collect = || {
        all.extend(outcomes.try_iter());
        (all.len() == count).then_some(())
    };
    run.sim.drive(member, &handle, collect, &|| run.sim.sleep(run.plan.election() / 20));
    all.extend(outcomes.try_iter());
    all
}

/// Every answer to one write must name the same version.
fn record(run: &Run, id: WriteId, epoch: coracle::Epoch, version: u64) {
    let mut history = run.history.borrow_mut();
    match history.outcome(id) {
        Outcome::Applied { version: first, .. } if first != version => {
            run.sim.fail(format!("write {id} took effect at versions {first} and {version}"));
        }
        Outcome::Applied { .. } => {}
        Outcome::Unknown | Outcome::NothingHappened => {
            let returned = history.moment();
            history.end_write(id, Outcome::Applied { epoch, version, returned });
        }
    }
}
