//! Clients that write, read and watch a few keys, and record the answers.

use std::time::Duration;

use coracle_machines::store::{Answer, Query};
use coracle_server::{Failure, Reason, decode_token};
use coracle_store::internal::{Key, Reader, direct};
use coracle_store::{Change, Client, EventKind, StoreError};

use super::history::{Outcome, Read, Watched, WriteId};
use crate::excuses;
use crate::run::Run;

/// Reads and writes until the task is killed.
pub(crate) fn work(run: &Run) {
    let pace = run.plan.election() * run.between(2, 20) / 10;
    loop {
        let mut client = run.client();
        client.session().limit(run.up_to(run.plan.bound() / 2));
        let mut last = [None; KEYS as usize];
        for _ in 0..run.between(1, 30) {
            let key = run.pick(&[0, 0, 1, KEYS - 1]);
            let last = &mut last[usize::from(key)];
            let expects = last.filter(|_| run.uses_versions() && run.permille(400));
            let result = if run.permille(550) {
                write(run, &mut client, key, expects).map(Some)
            } else {
                read(run, &mut client, key)
            };
            *last = result.unwrap_or(*last);
            run.sim.sleep(run.up_to(pace));
        }
    }
}

/// Writes a new value, if the key still has that of `expects`.
pub(crate) fn write(
    run: &Run,
    client: &mut Client,
    key: u8,
    expects: Option<WriteId>,
) -> Result<WriteId, StoreError> {
    let id = run.history.borrow_mut().begin_write(key, expects);
    if is_long(id) && !run.uses_versions() {
        run.history.borrow_mut().end_write(id, Outcome::NothingHappened);
        return write(run, client, key, expects);
    }
    let mut change = Change::new().set(name(key), value(id));
    if let Some(expected) = expects {
        change = change.if_value(name(key), value(expected));
    }
    let result = commit(run, client, id, &change);
    run.sim.say(format_args!("write {id} to key {key}, expecting {expects:?}: {result:?}"));
    result.map(|_| id)
}

/// Commits the change of a write, records its outcome, and returns its version.
pub(super) fn commit(
    run: &Run,
    client: &mut Client,
    id: WriteId,
    change: &Change,
) -> Result<u64, StoreError> {
    let mut result = client.change(change);
    let mut epoch = client.epoch();
    let was_unknown = result.as_ref().is_err_and(StoreError::is_unknown);
    if was_unknown && run.permille(500) {
        result = client.retry();
        epoch = client.epoch();
    } else if was_unknown && run.permille(500) && !is_final(&result) {
        let token = client
            .token()
            .unwrap_or_else(|| run.sim.fail(format!("there is no retry token after {result:?}")));
        let (ticket, mut other) = (decode_token(&token).expect("it is whole"), run.client());
        let resumed = other.session().resume(&ticket).map_err(StoreError::from);
        result = resumed.and_then(|(_, (entry, response))| direct::applied(entry, response));
        epoch = other.epoch();
    }
    let outcome = match &result {
        Ok(applied) => {
            let (epoch, returned) =
                (epoch.expect("an answer has one"), run.history.borrow_mut().moment());
            Outcome::Applied { epoch, version: applied.version(), returned }
        }
        Err(StoreError::Unmet { .. } | StoreError::Refused(_)) => Outcome::NothingHappened,
        Err(StoreError::Unsupported) if excuses::REFUSED_LEVEL.covers(true) => Outcome::Unknown,
        Err(error) if was_unknown || error.is_unknown() => Outcome::Unknown,
        Err(_) => Outcome::NothingHappened,
    };
    run.history.borrow_mut().end_write(id, outcome);
    result.map(|applied| applied.version())
}

/// Reads a value, even from a member that knows only level 1.
pub(crate) fn any_value(client: &mut Client, key: &str) -> Result<Option<Vec<u8>>, StoreError> {
    match client.value(key) {
        Err(StoreError::Unsupported) => {}
        result => return result,
    }
    let query = Query::Get(Key::new(key.as_bytes()).expect("the key is short"));
    Reader::Session(client).ask(&query, |answer| match answer {
        Answer::Value(value) => Some(value.map(<[u8]>::to_vec)),
        _ => None,
    })
}

/// Whether the error says that the command or its session has ended, which leaves nothing to retry.
fn is_final<T>(result: &Result<T, StoreError>) -> bool {
    let Err(StoreError::Failure(failure @ Failure::Unknown(_))) = result else { return false };
    matches!(failure.reason(), Reason::TooLong | Reason::SessionLost)
}

/// Reads a key, and returns the write that it saw.
pub(crate) fn read(run: &Run, client: &mut Client, key: u8) -> Result<Option<WriteId>, StoreError> {
    let called = run.history.borrow_mut().moment();
    let (found, version) = if run.uses_versions() {
        let found = client.read(name(key))?;
        let version = found.as_ref().map(|it| it.version);
        (found.map(|found| found.value), version)
    } else {
        (any_value(client, &name(key))?, None)
    };
    let saw = found.map(|found| writer(run, &found));
    run.sim.say(format_args!("read of key {key}: write {saw:?}, version {version:?}"));
    let epoch = client.epoch().expect("an answer has one");
    let version = version.filter(|version| run.is_own_version(epoch, *version));
    run.history.borrow_mut().read(Read { key, called, epoch, saw, version });
    Ok(saw)
}

/// Watches all registers until the task is killed.
pub(crate) fn watch(run: &Run) {
    loop {
        run.sim.sleep(run.up_to(run.plan.election()));
        let Ok(mut watch) = run.client().watch(PREFIX, true, None) else { continue };
        let place = run.history.borrow().watches.len();
        let (epoch, from) = (watch.epoch(), watch.next_cursor().version);
        run.history.borrow_mut().watches.push(Watched { epoch, from, events: Vec::new() });
        loop {
            match watch.next_within(Duration::from_secs(60)) {
                Ok(Some(event)) => {
                    let EventKind::Set(content) = &event.what else {
                        run.sim
                            .fail(format!("a watch saw {event:?}, but nobody deletes registers"));
                    };
                    let id = content.whole().map(|value| writer(run, value));
                    run.history.borrow_mut().watches[place].events.push((event.version, id));
                }
                Ok(None) | Err(StoreError::Failure(_)) => {}
                Err(_) => break,
            }
        }
    }
}

pub(super) fn name(key: u8) -> String {
    format!("{PREFIX}{key}")
}

/// Whether the value of this write exceeds a datagram.
const fn is_long(id: WriteId) -> bool {
    id % 16 == 15
}

pub(super) fn value(id: WriteId) -> Vec<u8> {
    format!("{id:08}").repeat(if is_long(id) { 300 } else { 1 + id * 7 % 40 }).into_bytes()
}

pub(super) fn writer(run: &Run, found: &[u8]) -> WriteId {
    let id = found.get(..8).and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    id.filter(|id| value(*id) == found).unwrap_or_else(|| {
        run.sim.fail(format!("nobody wrote the value {}", String::from_utf8_lossy(found)))
    })
}

pub(crate) const KEYS: u8 = 3;
pub(super) const PREFIX: &str = "register/";
