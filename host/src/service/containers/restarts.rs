//! Takes the containers' restart policies from Docker, which would apply them without the lock, and
//! carries them out.
//!
//! Docker has them only while their unit starts, since Compose gives up when it waits for a container
//! that has exited. After a power loss in that time, the sweep stops what Docker has started.

use std::cell::LazyCell;
use std::time::{Duration, Instant, SystemTime};
use std::{io, mem};

use coracle_store::lock::now;

use super::engine::{Container, Settings};
use super::{Containers, lock};

/// The lifecycle stage of a part.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    Starting,
    Up,
    /// It stops, has stopped, or cannot be inspected.
    Down,
}

/// What a stopped container's original restart policy calls for.
enum Reaction {
    Restart {
        has_crashed: bool,
        is_brief: bool,
    },
    /// It should run, but Docker would not restart it: it was stopped, or has reached its limit.
    Failure,
}

/// The restart history of a container.
#[derive(Clone, Default)]
pub(super) struct Restarts {
    count: u64,
    /// When the next restart is due after a brief run that succeeded, and the pause until then.
    backoff: Option<(Instant, Duration)>,
}

/// A container that its restart policy should keep running.
#[derive(Clone)]
pub(super) struct Needed {
    name: String,
    /// When it was first found to be removed.
    pub missing_since: Option<Instant>,
    /// Whether there was maintenance since it was last seen, in which it may have been retired.
    may_be_retired: bool,
}

impl Restarts {
    /// Counts a restart, unless it must wait. Crashes need no backoff, since they fail the service.
    fn try_restart(&mut self, backs_off: bool, now: Instant) -> bool {
        let last = self.backoff.filter(|_| backs_off);
        if last.is_some_and(|(due, _)| now < due) {
            return false;
        }
        let pause = last.map_or(FIRST_BACKOFF, |(_, pause)| (2 * pause).min(MAX_BACKOFF));
        self.backoff = backs_off.then_some((now + pause, pause));
        self.count += 1;
        true
    }
}

impl Containers {
    /// Notes that a part is about to start. Containers that have ended before that may be left
    /// from an earlier version of the project, and are not restarted.
    pub fn begin(&self, part: &str) {
        let mut all = lock(&self.known);
        let known = all.entry(part.to_owned()).or_default();
        known.since = Some(SystemTime::now());
        known.settled.clear();
        known.needed.clear();
        known.restarts.clear();
    }

    /// Sets until when containers may be restarted, on the lock's clock. It does not block.
    pub fn allow_restarts(&self, until: Option<Duration>) {
        let before = mem::replace(&mut *lock(&self.restarts_until), until);
        if before.is_none() {
            let mut all = lock(&self.known);
            for needed in all.values_mut().flat_map(|known| known.needed.values_mut()) {
                needed.may_be_retired = true;
            }
        }
    }

    /// Whether any part has named containers.
    pub fn has_selectors(&self) -> bool {
        lock(&self.known).values().any(|known| !known.selectors.is_empty())
    }

    /// Turns the restart policies of a part's containers off, unless it starts. Returns the name of
    /// one that should run, but has ended for good or was removed.
    pub fn supervise(
        &self,
        part: &str,
        stage: impl FnOnce() -> Stage,
    ) -> io::Result<Option<String>> {
        let (stage, mut ended) = (LazyCell::new(stage), None);
        let all = self.find(part)?;
        for container in &all {
            let (id, name) = (&container.id, container.name().to_owned());
            let reaction = self.examine(part, id, || *stage)?;
            if let Some(Reaction::Failure) = reaction {
                ended = Some(name.clone());
            }
            let is_needed = reaction.is_some()
                || container.is_active() && lock(&self.policies).get(id).is_some();
            if let Some(known) = lock(&self.known).get_mut(part) {
                known.needed.remove(id);
                let needed = Needed { name, missing_since: None, may_be_retired: false };
                known.needed.extend(is_needed.then(|| (id.clone(), needed)));
            }
        }
        let removed = self.removed(part, &all);
        // The new start of a unit that is restarted by hand decides what it needs.
        if !removed.is_empty() && *stage != Stage::Up {
            lock(&self.known).entry(part.to_owned()).and_modify(|known| known.needed.clear());
            return Ok(ended);
        }
        let overdue = removed
            .into_iter()
            .find(|(_, missing_since)| missing_since.elapsed() >= REPLACEMENT_LIMIT);
        Ok(ended.or(overdue.map(|(name, _)| name)))
    }

    /// The containers that should run, but are gone without a successor of their name, and since when.
    fn removed(&self, part: &str, listed: &[Container]) -> Vec<(String, Instant)> {
        let mut all = lock(&self.known);
        let Some(known) = all.get_mut(part) else { return Vec::new() };
        let is_listed = |id: &str| listed.iter().any(|container| container.id == id);
        let has_others = listed.iter().any(Container::is_active);
        known.needed.retain(|id, needed| {
            let is_replaced = listed.iter().any(|container| container.name() == needed.name);
            is_listed(id) || !(is_replaced || needed.may_be_retired && has_others)
        });
        let gone = known.needed.iter_mut().filter(|(id, _)| !is_listed(id));
        gone.map(|(_, it)| (it.name.clone(), *it.missing_since.get_or_insert_with(Instant::now)))
            .collect()
    }

    /// Starts the containers of a part that Docker would restart, if the part is up. Returns the
    /// names of those that have crashed.
    pub fn restart(&self, part: &str, stage: impl FnOnce() -> Stage) -> io::Result<Vec<String>> {
        let (stage, mut crashed) = (LazyCell::new(stage), Vec::new());
        for container in self.find(part)? {
            if container.is_active() && self.is_settled(part, &container.id) {
                continue;
            }
            let reaction = self.examine(part, &container.id, || *stage)?;
            let Some(Reaction::Restart { has_crashed, is_brief }) = reaction else { continue };
            let _restarting = lock(&self.restarting);
            let is_allowed = *stage == Stage::Up && self.may_restart();
            match lock(&self.known).get_mut(part) {
                Some(known) if is_allowed => {
                    let restarts = known.restarts.entry(container.id.clone()).or_default();
                    if !restarts.try_restart(is_brief && !has_crashed, Instant::now()) {
                        continue;
                    }
                }
                _ => continue,
            }
            let started = self.engine.start(&container.id);
            if let Err(why) = &started {
                log::warn!("the container {} does not start again: {why}", container.name());
            }
            crashed.extend((has_crashed || started.is_err()).then(|| container.name().to_owned()));
        }
        Ok(crashed)
    }

    /// Waits until no restart is in progress, and turns off the policies that Docker still has, as a
    /// stop must. A failure does not hold the stop up.
    pub fn disable_policies(&self, part: &str) {
        drop(lock(&self.restarting));
        let known = lock(&self.known).get(part).cloned().unwrap_or_default();
        for id in known.ids.difference(&known.settled) {
            match self.disable_policy(id) {
                Ok(()) => self.set_settled(part, id, true),
                // Each further container might wait for an engine that hangs.
                Err(why) => return log::warn!("a container keeps its restart policy: {why}"),
            }
        }
    }

    /// Turns a container's restart policy off, and records it.
    pub(super) fn disable_policy(&self, id: &str) -> io::Result<()> {
        let has_policy = self.record_policy(id)?.is_some_and(|settings| settings.policy.is_some());
        if has_policy { self.engine.set_restart_policy(id, "no", 0) } else { Ok(()) }
    }

    /// `None` if the container is gone.
    fn record_policy(&self, id: &str) -> io::Result<Option<Settings>> {
        let Some(settings) = self.engine.settings(id)? else { return Ok(None) };
        if let Some(policy) = &settings.policy {
            match settings.max_restarts {
                0 => lock(&self.policies).remove(&limit_key(id)),
                limit => lock(&self.policies).insert(&limit_key(id), &limit.to_string()),
            }
            lock(&self.policies).insert(id, policy);
        }
        Ok(Some(settings))
    }

    /// Enables or disables a container's policy to suit the stage, and returns what the agent must
    /// do.
    fn examine(
        &self,
        part: &str,
        id: &str,
        stage: impl Fn() -> Stage,
    ) -> io::Result<Option<Reaction>> {
        let Some(settings) = self.record_policy(id)? else { return Ok(None) };
        let Some(policy) = lock(&self.policies).get(id).map(str::to_owned) else {
            self.set_settled(part, id, true);
            return Ok(None);
        };
        let (reaction, has_policy) =
            (self.reaction_to(part, id, &settings, &policy)?, settings.policy.is_some());
        if reaction.is_none() && !has_policy && self.is_settled(part, id) {
            return Ok(None);
        }
        if stage() == Stage::Starting {
            let _restarting = lock(&self.restarting);
            if self.may_restart() {
                self.set_settled(part, id, false);
                // It has outlasted an earlier run, as after `compose stop`.
                if !has_policy {
                    self.engine.set_restart_policy(id, &policy, self.limit(id).unwrap_or(0))?;
                }
                return Ok(None);
            }
        }
        if has_policy {
            self.engine.set_restart_policy(id, "no", 0)?;
        }
        // A unit that is down may be about to start.
        self.set_settled(part, id, stage() != Stage::Down);
        Ok(reaction)
    }

    fn may_restart(&self) -> bool {
        lock(&self.restarts_until).is_some_and(|until| now() < until)
    }

    fn is_settled(&self, part: &str, id: &str) -> bool {
        lock(&self.known).get(part).is_some_and(|known| known.settled.contains(id))
    }

    fn set_settled(&self, part: &str, id: &str, is_settled: bool) {
        let mut all = lock(&self.known);
        let Some(known) = all.get_mut(part) else { return };
        if is_settled {
            known.settled.insert(id.to_owned());
        } else {
            known.settled.remove(id);
        }
    }

    fn limit(&self, id: &str) -> Option<u64> {
        lock(&self.policies).get(&limit_key(id)).and_then(|limit| limit.parse().ok())
    }

    fn reaction_to(
        &self,
        part: &str,
        id: &str,
        settings: &Settings,
        policy: &str,
    ) -> io::Result<Option<Reaction>> {
        let mut all = lock(&self.known);
        let (Some(known), Some(started)) = (all.get_mut(part), settings.started) else {
            return Ok(None);
        };
        if settings.is_running {
            // The times alone would fail after a step of the clock.
            known.restarts.entry(id.to_owned()).or_default();
            return Ok(None);
        }
        let restarts = known.restarts.get(id).map(|restarts| restarts.count);
        let has_run =
            restarts.is_some() || known.since.is_some() && known.since <= settings.finished;
        drop(all);
        let has_failed = settings.exit_code != 0;
        let should_run = has_failed || policy != "on-failure";
        if !(has_run && should_run) {
            return Ok(None);
        }
        let limit = self.limit(id);
        // Compose stops a container before it replaces it.
        if limit.is_some() && restarts >= limit || self.engine.was_stopped(id, started)? {
            return Ok(Some(Reaction::Failure));
        }
        let is_brief = settings.finished.is_none_or(|finished| finished < started + STABLE_RUN);
        Ok(Some(Reaction::Restart { has_crashed: has_failed, is_brief }))
    }
}

/// The key of a container's limit on restarts, among the policies.
fn limit_key(id: &str) -> String {
    format!("{id}/limit")
}

/// A run of this length ends the backoff, as for Docker.
const STABLE_RUN: Duration = Duration::from_secs(10);
/// How long Compose may take to replace a container that it has removed.
const REPLACEMENT_LIMIT: Duration = Duration::from_secs(9);
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_between_brief_runs_doubles_up_to_a_minute() {
        let (mut restarts, started_at) = (Restarts::default(), Instant::now());
        let is_due =
            |second: &u64| restarts.try_restart(true, started_at + Duration::from_secs(*second));
        assert_eq!(Vec::from_iter((0..200).filter(is_due)), [0, 1, 3, 7, 15, 31, 63, 123, 183]);
        assert!(restarts.try_restart(false, started_at));
    }
}
