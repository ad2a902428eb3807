//! Clients that contend for a lock. At most one may count on it, and its tokens must grow.

use std::time::Duration;

use coracle_server::internal::SessionInternals;
use coracle_store::lock::{DEFAULT_HOLD, Driver, Held, LockOptions, LockStatus, LossReason};
use coracle_store::{Client, StoreError};

use crate::run::Run;

/// The last holder of the lock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Claim {
    token: u64,
    host: usize,
    /// The true time until which it may rely on the lock.
    until: Duration,
}

/// Takes the lock, holds it for a while and releases it, until the task is killed.
pub(crate) fn contend(run: &Run) {
    loop {
        run.sim.sleep(run.up_to(run.plan.election()));
        let (host, start) = (run.sim.add_client_host(), run.sim.now());
        let mut client = run.client_on(host);
        let Ok(mut driver) = stand_in_line(run, &mut client, "lock") else { continue };
        let mut job = run.up_to(run.plan.bound() / 2);
        let mut granted_in = None;
        while let Some(delay) = driver.step() {
            let delay = delay.min(Duration::from_secs(1));
            match driver.stand() {
                LockStatus::Held(held) if !job.is_zero() => {
                    // A second cluster knows nothing of the first one's locks.
                    granted_in = granted_in.or(driver.epoch());
                    if run.second_cluster.get().is_none_or(|it| granted_in != Some(it.epoch)) {
                        claim(run, host, held);
                    }
                    job = job.saturating_sub(delay);
                }
                status @ (LockStatus::Held(_) | LockStatus::Lost(_)) => {
                    // A holder that meets a second cluster gives up a lock that the first one still
                    // keeps for it, so its release takes effect.
                    let is_misled = status == LockStatus::Lost(LossReason::FormedAnew)
                        && run.second_cluster.get().is_some_and(|it| start <= it.end);
                    let releases = is_misled || matches!(status, LockStatus::Held(_));
                    if releases && run.claim.get().host == host {
                        run.claim.set(Claim { until: Duration::ZERO, ..run.claim.get() });
                    }
                    driver.leave();
                    continue;
                }
                _ => {}
            }
            if !delay.is_zero() {
                client.session().sleep(delay);
            }
        }
    }
}

/// Joins the line of a lock, with a span that outlasts an election.
pub(crate) fn stand_in_line(
    run: &Run,
    client: &mut Client,
    name: &str,
) -> Result<Driver, StoreError> {
    let span = (6 * run.plan.election()).clamp(Duration::from_secs(3), DEFAULT_HOLD);
    let wish = LockOptions::new().who("a contender").span(span);
    let (mut driver, _) = client.lock_driver(name, &wish)?;
    driver.set_date(run.sim.date());
    Ok(driver)
}

fn claim(run: &Run, host: usize, held: Held) {
    let (before, until) = (run.claim.get(), run.sim.true_time(host, held.until));
    if (before.token, before.host) != (held.token, host) {
        run.sim.say(format_args!("client {host} holds the lock with token {}", held.token));
        if before.until > run.sim.now() {
            run.sim.fail(format!(
                "client {host} holds the lock while another counts on it: {before:?}"
            ));
        }
        if held.token <= before.token {
            run.sim.fail(format!("token {} comes after {}", held.token, before.token));
        }
    }
    run.claim.set(Claim { token: held.token, host, until });
}
