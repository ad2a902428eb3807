//! The agent's place in the lock's queue.

use std::fs::File;
use std::io::{self, Error, Read};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use coracle_machines::store::MIN_LEASE;
use coracle_server::internal::SessionInternals;
use coracle_service::{Definition, lock_name};
use coracle_store::internal::release_places;
use coracle_store::lock::{LockOptions, LockStatus, Place};

use super::cluster::Cluster;
use super::{Inbox, Input, say, spawn};
use crate::hold::pulse::Pulse;
use crate::os::thread::JoinHandle;
use crate::text::commands::refusal;

/// Takes and gives up places, without blocking.
pub struct Queue {
    cluster: Cluster,
    inbox: Inbox,
    ttl: Duration,
    /// The description of this agent's places: its machine, and a random number.
    who: String,
    /// The previous agent's description, while its places may be released.
    predecessor: Option<String>,
    /// Whether no agent has run since the machine booted.
    pub is_first: bool,
    /// Holds `who` for the next agent. Its file lock proves that the previous one has ended.
    record: File,
    /// Counts requests, so that a thread can tell that its own is outdated.
    request: Arc<AtomicU64>,
    place: Option<Arc<Place>>,
    pulse: Pulse,
    releases: Vec<JoinHandle<()>>,
}

impl Queue {
    pub fn new(
        cluster: Cluster,
        definition: &Definition,
        mut record: File,
        inbox: Inbox,
    ) -> io::Result<Self> {
        let mut earlier = String::new();
        record.read_to_string(&mut earlier)?;
        let who = format!(
            "{} {:016x}",
            cluster.machine,
            getrandom::u64().map_err(|it| Error::other(it.to_string()))?
        );
        // Only its own reaper can confirm the end of a command, and only this definition is known
        // to be stopped by the next agent.
        let stamp = format!("\n{}", definition.digest());
        let predecessor = earlier.strip_suffix(&stamp).filter(|_| definition.command().is_none());
        let queue = Self {
            cluster,
            inbox,
            ttl: definition.ttl(),
            who,
            predecessor: predecessor.map(str::to_owned),
            is_first: earlier.is_empty(),
            record,
            request: Arc::default(),
            place: None,
            pulse: Pulse::default(),
            releases: Vec::new(),
        };
        queue.stamp(definition).map(|()| queue)
    }

    /// Tells the next agent which definition this one runs.
    pub fn stamp(&self, definition: &Definition) -> io::Result<()> {
        self.record.set_len(0)?;
        self.record.write_all_at(format!("{}\n{}", self.who, definition.digest()).as_bytes(), 0)
    }

    /// The status of the place, if there is one. Renewals end unless this is called regularly.
    pub fn poll(&self) -> Option<LockStatus> {
        self.pulse.beat();
        self.place.as_deref().map(Place::stand)
    }

    /// Requests a place, which arrives as [`Input::Place`].
    pub fn join(&self) -> io::Result<()> {
        let (current, inbox) = (Arc::clone(&self.request), self.inbox.clone());
        let (request, ttl) = (current.load(Ordering::Relaxed), self.ttl);
        let (mut client, service) = (self.cluster.client()?, self.cluster.service.clone());
        let options = LockOptions::new().who(&self.who).span(ttl);
        let work = move || {
            while current.load(Ordering::Relaxed) == request {
                match client.stand_in_line(&lock_name(&service), &options) {
                    Ok(place) => {
                        let place = Arc::new(place);
                        inbox.send(Input::Place(request, Arc::clone(&place)));
                        return follow(&service, &place, ttl, &inbox);
                    }
                    Err(why) => log::info!("{service}: no place in line: {why}"),
                }
                thread::sleep(RETRY_INTERVAL);
            }
        };
        spawn("place", work).map(drop)
    }

    pub fn adopt(&mut self, request: u64, place: Arc<Place>) -> io::Result<()> {
        if request != self.request.load(Ordering::Relaxed) {
            return self.in_background(move || place.leave());
        }
        self.pulse.watch(Arc::downgrade(&place), self.ttl.max(MIN_HOLD))?;
        self.place = Some(place);
        Ok(())
    }

    /// Releases the place if the service `has_stopped`, and otherwise lets it expire.
    pub fn give_up(&mut self, has_stopped: bool) -> io::Result<()> {
        self.request.fetch_add(1, Ordering::Relaxed);
        if let Some(place) = self.place.take() {
            if !has_stopped {
                place.abandon();
            }
            self.in_background(move || place.leave())?;
        }
        let Some(who) = self.predecessor.take().filter(|_| has_stopped) else { return Ok(()) };
        let (mut client, service) = (self.cluster.client()?, self.cluster.service.clone());
        client.session().open_without_copies();
        self.in_background(move || {
            if let Err(why) = release_places(&mut client, &lock_name(&service), &who) {
                log::info!("{service}: the last agent's place is left to expire: {why}");
            }
        })
    }

    /// Returns the threads that are still releasing places.
    pub fn finish(mut self) -> Vec<JoinHandle<()>> {
        std::mem::take(&mut self.releases)
    }

    fn in_background(&mut self, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        self.releases.retain(|thread| !thread.is_finished());
        self.releases.push(spawn("release", work)?);
        Ok(())
    }
}

impl Drop for Queue {
    /// After an error or a panic the service may still run, and a dropped place would be released.
    fn drop(&mut self) {
        self.place.iter().for_each(|place| place.abandon());
    }
}

/// Wakes the event loop at each change of the place, and explains why it cannot get the lock.
fn follow(service: &str, place: &Place, ttl: Duration, inbox: &Inbox) {
    let mut is_reported = false;
    loop {
        let update = place.next(Duration::from_secs(1));
        if update.is_some() && !inbox.send(Input::Wake) {
            return;
        }
        let may_be_too_short =
            !is_reported && ttl < MIN_HOLD && place.stand() == LockStatus::Coming;
        match update {
            Some(LockStatus::Lost(_) | LockStatus::Left) => return,
            Some(LockStatus::Refused(why)) => {
                say(service, format_args!("no place in line: {}; still trying", refusal(why)));
            }
            Some(LockStatus::Closed { longest }) => {
                let seconds = longest.as_secs() + 1;
                say(service, format_args!("waiting for {seconds} s: the cluster was just formed"));
            }
            None if may_be_too_short && place.silence() > MIN_HOLD => {
                is_reported = true;
                say(service, "no place in line yet; members below level 3 need --ttl 3s or more");
            }
            _ => {}
        }
    }
}

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The shortest span of a lock below level 3.
const MIN_HOLD: Duration = Duration::from_millis(MIN_LEASE);
