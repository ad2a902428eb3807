//! Deletes more keys than one change can.

use coracle_machines::Refusal;
use coracle_machines::store::MAX_KEY_BYTES;

use super::Client;
use crate::{Applied, Change, Item, StoreError};

impl Client {
    /// Deletes all keys with a prefix, in several changes if they are too many for
    /// [one](Change::delete_prefix). After each step but the last, `progress` gets the number of keys
    /// deleted so far.
    ///
    /// Others can see the states in between. The result is that of the last change, which leaves no
    /// key with the prefix. It counts the keys of all steps, and may include some that others
    /// deleted first.
    ///
    /// # Errors
    /// As for [`change`](Self::change), but the steps that `progress` has reported remain in effect.
    /// Call it again to delete the rest. [`StoreError::Refilled`] if others keep adding keys.
    /// [`StoreError::IndistinctKeys`] if too many keys share their first 512 bytes.
    pub fn delete_in_steps(
        &mut self,
        prefix: impl AsRef<[u8]>,
        mut progress: impl FnMut(usize),
    ) -> Result<Applied, StoreError> {
        let mut sweep = Sweep::new(prefix.as_ref());
        if let Some(applied) = sweep.finish(self)? {
            return Ok(applied);
        }
        // Enough for twice the keys of the whole store. A pass alone may never catch up with a writer.
        let rounds = 2 * self.usage()?.keys.div_ceil(STEP_KEYS as u64);
        let (mut this_pass, mut last_pass) = (0, usize::MAX);
        for _ in 0..rounds {
            this_pass += sweep.round(self, &mut progress)?;
            if let Some(applied) = sweep.finish(self)? {
                return Ok(applied);
            }
            if sweep.after.is_none() {
                if this_pass >= last_pass {
                    break;
                }
                (this_pass, last_pass) = (0, this_pass);
            }
        }
        Err(StoreError::Refilled)
    }
}

/// A deletion that passes over the keys of a prefix in order.
struct Sweep<'a> {
    prefix: &'a [u8],
    /// The last deleted key. `None` between passes.
    after: Option<Vec<u8>>,
    deleted: usize,
    /// The most keys that are not known to be too long for one change.
    fitting: usize,
}

impl<'a> Sweep<'a> {
    const fn new(prefix: &'a [u8]) -> Self {
        Self { prefix, after: None, deleted: 0, fitting: STEP_KEYS }
    }

    /// Deletes all remaining keys at once, unless they are too many.
    fn finish(&self, client: &mut Client) -> Result<Option<Applied>, StoreError> {
        match client.step(&Change::new().delete_prefix(self.prefix)) {
            Ok(last) => {
                let deleted = last.deleted.map(|it| it + self.deleted as u64);
                Ok(Some(Applied { deleted, ..last }))
            }
            Err(StoreError::Refused(Refusal::TooManyDeletions)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Deletes at least `STEP_KEYS` keys, or the rest of the pass. Returns how many it has listed.
    fn round(
        &mut self,
        client: &mut Client,
        progress: &mut impl FnMut(usize),
    ) -> Result<usize, StoreError> {
        let (mut listed, mut most) = (0, self.fitting);
        while listed < STEP_KEYS {
            let (page, _) = client.fetch_page(self.prefix, self.after.as_deref(), most, false)?;
            let is_last = page.is_last && page.items.len() <= most;
            let items = &page.items[..most.min(page.items.len())];
            let Some(last) = items.last() else {
                self.after = None;
                break;
            };
            match client.step(&items.iter().fold(Change::new(), with_deletion)) {
                Ok(applied) => {
                    let short = items.iter().filter(|it| it.key.len() <= MAX_KEY_BYTES);
                    let long = applied.deleted.and_then(|it| usize::try_from(it).ok());
                    self.deleted += short.count() + long.unwrap_or(0);
                    progress(self.deleted);
                    listed += items.len();
                    most = self.fitting.min(2 * most);
                    self.after = (!is_last).then(|| last.key.clone());
                    if is_last {
                        break;
                    }
                }
                // While a member is a board or down, a change may have to fit a datagram.
                Err(StoreError::TooLong { .. }) if items.len() > 1 => {
                    self.fitting = items.len() / 2;
                    most = self.fitting;
                }
                // Each long key takes all others with it that start like it.
                Err(StoreError::Refused(Refusal::TooManyDeletions)) => {
                    if items.len() == 1 {
                        return Err(StoreError::IndistinctKeys);
                    }
                    most = items.len() / 2;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }
}

fn with_deletion(change: Change, Item { key, .. }: &Item) -> Change {
    if key.len() <= MAX_KEY_BYTES {
        return change.delete(key.as_slice());
    }
    // Only etcd's API can name a longer key.
    change.delete_prefix(&key[..MAX_KEY_BYTES])
}

/// Few enough that a step does not hold up other clients.
const STEP_KEYS: usize = 4096;
