//! Applies the commands.

use std::collections::HashMap;
use std::sync::{Mutex, OnceLock, PoisonError, Weak};

use coracle_machines::Refusal;
use coracle_machines::store::{Life, Response};

use super::command::{Command, KeyRange, MIN_LEASE_ID, MIN_SPAN, Step, granted};
use super::keyspace::Keyspace as _;
use super::view::{Item, Outcome};
use crate::Store;
use crate::machine::changes::{Effect, deletable};
use crate::machine::limits;
use crate::machine::map::Bytes;
use crate::machine::records::record_bytes;

/// The replicated state that these commands add.
#[derive(Clone, Copy, Debug)]
pub(in crate::machine) struct Tracking {
    /// The revision of the last compaction.
    pub(in crate::machine) floor: u64,
    /// No visible key was removed after this revision.
    pub(in crate::machine) last_removal: u64,
}

/// The receipts that this member's callers wait for, by tag.
#[derive(Default)]
pub(in crate::machine) struct Receipts(
    pub(super) Mutex<HashMap<u64, Weak<OnceLock<Vec<Outcome>>>>>,
);

impl Store {
    pub(in crate::machine) fn apply_mvcc(&mut self, body: &[u8]) -> Result<Response, Refusal> {
        let Ok((command, [])) = postcard::take_from_bytes(body) else {
            return Err(Refusal::Malformed);
        };
        let (now, has_level_4) = (self.moment.index.0, self.has_level_4());
        if command == Command::Raise && !has_level_4 {
            // Members without that level cannot decode it, and change nothing.
            return Err(Refusal::Malformed);
        }
        let lowest_id = if has_level_4 { MIN_LEASE_ID } else { 1 };
        let tracking = self.tracking.get_or_insert(Tracking { floor: 0, last_removal: now });
        match command {
            Command::Run { tag, steps } => return self.run(tag, &steps),
            Command::Grant { id, .. } if id == 0 || id < lowest_id => {
                return Err(Refusal::Malformed);
            }
            Command::Grant { span: ..MIN_SPAN, .. } => return Err(Refusal::SpanTooShort),
            Command::Grant { id, .. } if self.records.leases().contains_key(&granted(id)) => {
                return Err(Refusal::LeaseExists);
            }
            Command::Grant { id, span } => self.grant(granted(id), span, 0)?,
            Command::Compact(revision) if revision > now => return Err(Refusal::FutureRevision),
            Command::Compact(revision) if revision <= tracking.floor && tracking.floor > 0 => {
                return Err(Refusal::Compacted);
            }
            Command::Compact(revision) => tracking.floor = revision,
            Command::Raise => {}
        }
        Ok(Response::Done)
    }

    fn run(&mut self, tag: u64, steps: &[Step<'_>]) -> Result<Response, Refusal> {
        let receipts = self.receipts.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        let receipt = receipts.remove(&tag).and_then(|receipt| receipt.upgrade());
        let (mut effects, mut outcomes, mut deleted) = (Vec::new(), Vec::new(), 0);
        let path = self.view().path(steps);
        for (step, holds) in path {
            let first = effects.len();
            let result = match step {
                Step::Put { key, value, lease } => {
                    self.put_keeping(key, *value, *lease).map(|effect| effects.push(effect))
                }
                Step::Delete(range) => {
                    // The view is dropped first, or the removals would copy the map's nodes.
                    let keys = deletable(self.view().items(range).map(|it| it.key), &mut deleted);
                    keys.map(|keys| effects.extend(keys.iter().filter_map(|key| self.remove(key))))
                }
                Step::If { .. } | Step::Skip(_) | Step::Read => Ok(()),
            };
            if let Err(refusal) = result {
                effects.into_iter().rev().for_each(|effect| self.undo(effect));
                return Err(refusal);
            }
            if receipt.is_some() {
                outcomes.extend(self.outcome(step, holds, &effects[first..]));
            }
        }
        self.remember(effects);
        if let Some(receipt) = receipt {
            receipt.get_or_init(|| outcomes);
        }
        Ok(Response::DeletedKeys(deleted as u64))
    }

    /// Sets a key, and takes what is not given from its present record.
    fn put_keeping(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        lease: Option<i64>,
    ) -> Result<Effect, Refusal> {
        if !KeyRange::ALL.contains(key) {
            return Err(Refusal::Malformed);
        }
        let present = || self.records.get(key).ok_or(Refusal::NoSuchKey);
        let value = match value {
            Some(value) => Bytes::from(value),
            None => present()?.value.clone(),
        };
        let end = match lease {
            Some(0) => self.end_of(key, Life::Forever)?,
            Some(id) => self.end_of(key, Life::Lease(granted(id)))?,
            None => present()?.end,
        };
        if self.has_level_4() {
            limits::LEVEL_4.check(key, value.len())?;
            self.check_reserve(key, value.len())?;
        } else {
            self.check_lengths(key, value.len())?;
        }
        self.check_room(key, value.len())?;
        Ok(self.put(key, value, end))
    }

    /// Leaves the last bytes to keys that grow a little. Kubernetes renews its leases by writing
    /// them, and could otherwise lose the controllers that would free some space.
    fn check_reserve(&self, key: &[u8], value: usize) -> Result<(), Refusal> {
        let most = self.capacity.bytes - self.capacity.bytes / RESERVE_DIVISOR;
        let all = self.records.bytes() + record_bytes(key.len(), value);
        let may_replace = |old: usize| {
            value <= old + SMALL_GROWTH_BYTES || all - record_bytes(key.len(), old) <= most
        };
        let fits =
            all <= most || self.records.get(key).is_some_and(|it| may_replace(it.value.len()));
        if fits { Ok(()) } else { Err(Refusal::OutOfSpace) }
    }

    fn outcome(&self, step: &Step<'_>, holds: bool, effects: &[Effect]) -> Option<Outcome> {
        let item = |it: &Effect| Some(Item::new(&it.key, it.before.as_ref()?, self.origin));
        let mut replaced = effects.iter().filter_map(item);
        match step {
            Step::If { .. } => Some(Outcome::Tested(holds)),
            Step::Put { .. } => Some(Outcome::Put(replaced.next())),
            Step::Delete(_) => Some(Outcome::Deleted(replaced.collect())),
            Step::Read => Some(Outcome::Read(self.view())),
            Step::Skip(_) => None,
        }
    }
}

/// The reserve is this part of the capacity.
const RESERVE_DIVISOR: u64 = 128;
const SMALL_GROWTH_BYTES: usize = 1024;
