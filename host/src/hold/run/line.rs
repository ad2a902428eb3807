//! Waits in the queue until the lock is held.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use std::{mem, thread};

use coracle_server::Reason;
use coracle_store::lock::{DEFAULT_HOLD, Held, LockOptions, LockStatus, Place, now};
use coracle_store::{Client, StoreError};
use signal_hook::consts::SIGHUP;

use super::{
    End, HAS_ENDED, HUNG, Hold, LOST, POLL_INTERVAL, deadline, describe_loss, is_for_command,
};
use crate::hold::outage::Outage;
use crate::hold::{HoldArguments, copies};
use crate::text::commands::{printable, refusal};

impl Hold<'_> {
    /// Waits until the lock is held.
    pub(super) fn wait(&mut self, mut client: Client) -> Result<(Arc<Place>, Held), End> {
        self.run_missed_cleanup();
        let started = Instant::now();
        let place = Arc::new(self.stand_in_line(&mut client, started)?);
        self.pulse.beat();
        let watched = self.pulse.watch(Arc::downgrade(&place), self.arguments.ttl);
        watched.map_err(|error| End::Failed(format!("error: no thread: {error}"), 1))?;
        let held = self.wait_in_line(&place, client, started);
        // Leaving the queue is slow without an answer, and a signal need not wait for it.
        HAS_ENDED.store(held.is_err(), Ordering::Relaxed);
        Ok((place, held?))
    }

    fn wait_in_line(
        &mut self,
        place: &Place,
        mut client: Client,
        started: Instant,
    ) -> Result<Held, End> {
        let (mut is_silent, mut held_since) = (false, None);
        let (mut outage, mut obstacle) = (Outage::default(), None);
        loop {
            self.check(started, if is_silent { Some(SILENT) } else { obstacle.as_deref() })?;
            let update = place.next(POLL_INTERVAL * 5);
            let is_clean = self.run_missed_cleanup();
            if mem::replace(&mut is_silent, place.silence() > SILENCE_WARNING) != is_silent {
                self.say(if is_silent {
                    "the cluster does not answer; still waiting"
                } else {
                    "the cluster answers again; still waiting"
                });
            }
            if is_silent {
                self.explain(&mut outage, &mut client);
            } else {
                outage = Outage::default();
            }
            if let LockStatus::Held(held) = place.stand() {
                // An earlier holder's late --on-loss would undo this one's --on-gain.
                if !is_clean && held_since.is_none() {
                    self.say("waiting for the --on-loss of an earlier holder on this machine");
                }
                let waited = held_since.get_or_insert_with(Instant::now).elapsed();
                let limit = self.task.hook_timeout.saturating_add(self.task.on_loss_retry);
                // If it is late already, the next renewal will do.
                if (is_clean || waited > limit) && now() < deadline(&held).stop {
                    return Ok(held);
                }
            }
            if let Some(update) = &update {
                obstacle =
                    if let LockStatus::Refused(why) = update { Some(refusal(*why)) } else { None };
            }
            match update {
                None | Some(LockStatus::Held(_) | LockStatus::Coming) => {}
                Some(LockStatus::Waiting { ahead }) => {
                    let holder = self.holder(&mut client);
                    if self.arguments.is_try {
                        return Err(End::Failed(format!("not free: {holder}"), NOT_FREE));
                    }
                    self.say(&format!("waiting behind {ahead}: {holder}"));
                }
                Some(LockStatus::Closed { longest: limit }) => self.say(&format!(
                    "waiting for {} s: a cluster that was just formed knows of no earlier holder",
                    limit.as_secs() + 1
                )),
                Some(LockStatus::Refused(why)) => {
                    self.say(&format!("no place in line: {}; still trying", refusal(why)));
                }
                Some(LockStatus::Lost(why)) => {
                    return Err(End::Failed(describe_loss(why).to_owned(), LOST));
                }
                Some(LockStatus::Left) => return Err(End::Failed(HUNG.to_owned(), LOST)),
            }
        }
    }

    /// Takes a place in line, once the cluster answers.
    fn stand_in_line(&mut self, client: &mut Client, started: Instant) -> Result<Place, End> {
        let options = LockOptions::new().span(self.arguments.ttl);
        let options = match &self.arguments.who {
            Some(who) => options.who(who),
            None => options,
        };
        let (mut is_reported, mut is_checked) = (false, false);
        let mut outage = Outage::default();
        loop {
            client.session().limit(SILENCE_WARNING);
            let place = match client.stand_in_line(self.name, &options) {
                Ok(place) => Ok(place),
                Err(StoreError::Failure(failure)) if failure.reason() != Reason::OtherService => {
                    let failure = failure.why();
                    if !mem::replace(&mut is_reported, true) {
                        self.say(&format!("{failure}; still trying"));
                    }
                    Err(failure)
                }
                Err(why) => return Err(End::Failed(format!("error: {why}"), 1)),
            };
            is_checked = is_checked || self.check_copies(client);
            let failure = match place {
                Ok(place) => return Ok(place),
                Err(failure) => failure,
            };
            self.run_missed_cleanup();
            let retry_at = Instant::now() + RETRY_INTERVAL;
            while Instant::now() < retry_at {
                self.explain(&mut outage, client);
                self.check(started, Some(&failure))?;
                thread::sleep(POLL_INTERVAL);
            }
        }
    }

    /// Warns if the cluster cannot fail over. Returns whether it has answered.
    fn check_copies(&self, client: &mut Client) -> bool {
        let copies = copies::needs_all_servers(client.session());
        if let Ok(Some(copies)) = copies {
            self.say(&format!(
                "no failover when a server dies: with --copies {copies}, no lock can be taken \
                 while one is down until the servers are upgraded"
            ));
        }
        copies.is_ok()
    }

    fn explain(&self, outage: &mut Outage, client: &mut Client) {
        if let Some(cause) = outage.poll(client.session()) {
            self.say(&format!("{cause}; still waiting"));
        }
    }

    /// Ends the wait at a signal or a timeout. The `obstacle` is what keeps any machine from
    /// getting the lock, if known.
    fn check(&mut self, started: Instant, obstacle: Option<&str>) -> Result<(), End> {
        self.heartbeat();
        for signal in self.signals.try_iter().filter(|signal| !is_for_command(*signal)) {
            if signal != SIGHUP || self.has_terminal {
                return Err(End::Signal(signal));
            }
            self.say("ignoring SIGHUP: there is no command to reload; still waiting");
        }
        let HoldArguments { wait, is_try, .. } = self.arguments;
        let limit = wait.or(is_try.then_some(self.arguments.ttl.max(DEFAULT_HOLD) + TRY_MARGIN));
        if limit.is_some_and(|limit| started.elapsed() >= limit) {
            let why = obstacle.map(|why| format!(": {why}")).unwrap_or_default();
            // Had another machine held the lock, `--try` would have ended at once.
            let (prefix, status) = if *is_try { ("error: ", 1) } else { ("", NOT_FREE) };
            let text = format!("{prefix}not held in time{why}; nothing happened");
            return Err(End::Failed(text, status));
        }
        Ok(())
    }

    /// Describes the current holder.
    fn holder(&self, client: &mut Client) -> String {
        client.session().limit(RETRY_INTERVAL);
        let line = client.lines(Some(self.name)).ok().and_then(|lines| lines.into_iter().next());
        let holder = line.and_then(|line| line.places.into_iter().next());
        holder.map_or_else(
            || "its holder is not known".to_owned(),
            |holder| format!("held by {}", printable(holder.who.as_bytes())),
        )
    }
}

const SILENT: &str = "the cluster does not answer";
/// The pause between attempts to reach the cluster.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// After this time without an answer the user is told.
const SILENCE_WARNING: Duration = Duration::from_secs(3);
/// How long `--try` waits beyond the time in which a new cluster grants no lock.
const TRY_MARGIN: Duration = Duration::from_secs(5);
/// The same status as for an unmet condition in `coracle client`.
const NOT_FREE: u8 = 5;
