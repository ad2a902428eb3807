//! While a majority is healthy, every kind of operation completes.

use std::time::Duration;

use coracle_store::lock::LockStatus;
use coracle_store::{Change, Client, StoreError};

use super::Run;
use crate::excuses;
use crate::plan::Dimension;
use crate::run::workload::{locks, registers};

impl Run {
    /// Tries operations as a new client that knows at least one of these members.
    pub(super) fn probe(&self, healthy: &[u32]) {
        let known = self.known(healthy);
        self.sim.say(format_args!("probing through {known:?}"));
        let client = &mut self.client_of(&known);
        // Slow disks need longer than the default limit.
        client.session().limit(self.plan.bound() / 2);
        self.persist("a write", || registers::write(self, client, 0, None));
        self.persist("a read", || registers::read(self, client, 1));
        self.persist("the status", || client.session().report());
        if self.has_old_member() {
            return;
        }
        if !self.uses_versions() && self.permille(300) {
            return;
        }
        let key = format!("probe/{}", self.fresh());
        let condition = Change::new().if_absent("absent").delete(key.clone());
        let has_versions = self.persist("a condition", || match client.change(&condition) {
            Err(StoreError::Unsupported) if self.awaits_failed_member(healthy) => Ok(false),
            result => result.map(|_| true),
        });
        if !has_versions {
            return;
        }
        self.use_versions();
        if self.plan.has(Dimension::Disasters) && !self.plan.has(Dimension::Upgrades) {
            let keys = (0..8).map(|number| format!("{key}/{number:0200}"));
            let change = keys.fold(Change::new(), Change::delete);
            self.persist("a long transaction", || client.change(&change));
        }
        self.persist("a list", || client.list("register/", |_| {}));
        self.persist("a watch", || self.watch_expiry(client, &key));
        if self.permille(400) {
            self.persist("a lock", || self.take_lock(client, &key));
        }
    }

    /// Whether the leader reports that level 2 waits for a member that failed after its upgrade. Only
    /// that member could confirm the upgrade.
    fn awaits_failed_member(&self, healthy: &[u32]) -> bool {
        let upgrade = self.sim.leader().and_then(|id| self.sim.status(id)?.upgrade);
        let awaited = upgrade.filter(|it| it.level == 1).and_then(|it| it.waits_for);
        let has_failed = awaited.is_some_and(|id| !healthy.contains(&id.0));
        excuses::AWAITED_LEVEL.covers(self.plan.has(Dimension::Upgrades) && has_failed)
    }

    /// Sets a key with a TTL, and waits for both of its events.
    fn watch_expiry(&self, client: &mut Client, key: &str) -> Result<(), String> {
        let text = |error: StoreError| error.to_string();
        let mut watch = client.watch(key, false, None).map_err(text)?;
        client.change(&Change::new().set_for(key, "", Duration::from_millis(100))).map_err(text)?;
        for _ in 0..2 {
            watch.next_within(self.plan.bound()).map_err(text)?.ok_or("an event is missing")?;
        }
        Ok(())
    }

    pub(super) fn take_lock(&self, client: &mut Client, name: &str) -> Result<(), String> {
        let mut driver =
            locks::stand_in_line(self, client, name).map_err(|error| error.to_string())?;
        // In a new epoch locks stay closed for as long as an earlier holder may count on one.
        let deadline = self.sim.now() + self.plan.bound() + Duration::from_secs(11);
        let mut result = None;
        while let Some(delay) = driver.step() {
            let stand = driver.stand();
            let is_held = matches!(stand, LockStatus::Held(_));
            if result.is_none() && (is_held || self.sim.now() > deadline) {
                result =
                    Some(is_held.then_some(()).ok_or(format!("the contender stays {stand:?}")));
                driver.leave();
            } else if !delay.is_zero() {
                self.sim.sleep(delay.min(Duration::from_secs(1)));
            }
        }
        result.unwrap_or_else(|| Err("the contender has left".to_owned()))
    }
}
