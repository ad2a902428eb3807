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
    /// Call it again to delete the rest.
    pub fn delete_in_steps(
        &mut self,
        prefix: impl AsRef<[u8]>,
        mut progress: impl FnMut(usize),
    ) -> Result<Applied, StoreError> {
        let prefix = prefix.as_ref();
        let all = Change::new().delete_prefix(prefix);
        match self.change(&all) {
            Err(StoreError::Refused(Refusal::TooManyDeletions)) => {}
            result => return result,
        }
        let (mut deleted, mut most, mut after) = (0, STEP_KEYS, None);
        loop {
            let (mut page, _) = self.fetch_page(prefix, after.as_deref(), most, false)?;
            if page.is_last || page.items.is_empty() {
                // This also takes the keys that were set in the meantime.
                let last = self.change(&all)?;
                return Ok(Applied { deleted: last.deleted.map(|it| it + deleted as u64), ..last });
            }
            page.items.truncate(most);
            match self.change(&page.items.iter().fold(Change::new(), with_deletion)) {
                Ok(applied) => {
                    let short = page.items.iter().filter(|it| it.key.len() <= MAX_KEY_BYTES);
                    let long = applied.deleted.and_then(|it| usize::try_from(it).ok());
                    deleted += short.count() + long.unwrap_or(0);
                    after = page.items.pop().map(|item| item.key);
                    progress(deleted);
                }
                // While a member is down, a change may have to fit a datagram.
                Err(StoreError::TooLong { .. }) if page.items.len() > 1 => {
                    most = page.items.len() / 2
                }
                Err(error) => return Err(error),
            }
        }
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
