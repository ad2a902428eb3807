//! Metrics of the store and its locks.

use coracle_store::internal::Reader;
use coracle_store::lock::Line;
use coracle_store::{Client, StoreError, Usage};

use super::exposition::Page;
use crate::routes::locks::{holder, waiting};

/// A summary of the replicated state.
pub struct Contents {
    usage: Usage,
    locks: Vec<Line>,
    pub has_services: bool,
}

impl Contents {
    pub fn read(client: &mut Client) -> Result<Self, StoreError> {
        let usage = client.usage()?;
        let has_services = Reader::Session(client).has_prefix(coracle_service::PREFIX.as_ref())?;
        Ok(Self { usage, locks: client.lines(None)?, has_services })
    }

    pub fn write(&self, page: &mut Page) {
        write_usage(page, &self.usage);
        write_locks(page, &self.locks);
    }
}

fn write_usage(page: &mut Page, usage: &Usage) {
    page.gauge("coracle_store_keys", "Keys in the store.", usage.keys);
    page.gauge("coracle_store_keys_limit", "The maximum number of keys.", usage.max_keys);
    page.gauge("coracle_store_used_bytes", "Bytes of keys and values.", usage.bytes);
    page.gauge("coracle_store_capacity_bytes", "The capacity of the store.", usage.max_bytes);
    page.gauge("coracle_store_leases", "Leases, including those of locks.", usage.leases);
}

fn write_locks(page: &mut Page, lines: &[Line]) {
    page.gauge("coracle_locks", "Locks that are held or waited for.", lines.len());
    let lines = || lines.iter().take(MAX_LOCKS);
    let holders = || lines().filter_map(|line| Some((&line.name, holder(line)?)));
    let held = lines().map(|line| (&line.name, u8::from(holder(line).is_some())));
    page.gauges(("coracle_lock_held", "Whether the lock has a holder."), "lock", held);
    let waiters = lines().map(|line| (&line.name, waiting(line).count()));
    page.gauges(("coracle_lock_waiting", "Clients that wait for the lock."), "lock", waiters);
    let tokens = holders().map(|(lock, place)| (lock, place.token));
    page.gauges(("coracle_lock_token", "The holder's fencing token."), "lock", tokens);
    let names = holders().map(|(lock, place)| [("lock", lock), ("holder", &place.who)]);
    page.infos("coracle_lock_holder_info", "The holder of the lock.", names);
}

/// Bounds the number of series.
const MAX_LOCKS: usize = 256;
