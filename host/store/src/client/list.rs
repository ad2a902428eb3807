//! Consistent listings of keys.

use std::collections::BTreeMap;

use coracle_machines::store::{Answer, Cursor, Listed, Query, Shown};

use super::watch::{Fetched, many_changes};
use super::{Client, value};
use crate::{Content, Event, EventKind, Item, StoreError};

/// A consistent snapshot of some keys and their values.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The version of the snapshot.
    pub at: u64,
    /// The items, sorted by key.
    pub items: Vec<Item>,
}

/// One page of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page {
    /// The items, sorted by key.
    pub items: Vec<Item>,
    /// Whether this is the last page.
    pub is_last: bool,
}

impl Listing {
    /// The cursor of the first change after this listing, for [`Client::watch`].
    #[must_use]
    pub const fn next(&self) -> Cursor {
        cursor_after(self.at)
    }
}

impl From<Shown<'_>> for Content {
    fn from(shown: Shown<'_>) -> Self {
        match shown {
            Shown::Whole(value) => Self::Whole(value.to_vec()),
            Shown::Long(length) => Self::Long(usize::try_from(length).unwrap_or(usize::MAX)),
            // A variant of a later version, so the value must be read separately.
            _ => Self::Long(0),
        }
    }
}

impl Client {
    /// Lists the keys with a prefix and their whole values, as of one version. `progress` gets the
    /// number of keys found so far.
    ///
    /// # Errors
    /// If no node can answer, and [`StoreError::Restless`].
    pub fn list(
        &mut self,
        prefix: impl AsRef<[u8]>,
        progress: impl FnMut(usize),
    ) -> Result<Listing, StoreError> {
        self.need_versions()?;
        self.gather(prefix.as_ref(), progress, true)
    }

    /// Like [`list`](Self::list), but returns only the lengths of long values.
    ///
    /// # Errors
    /// As for [`list`](Self::list).
    pub fn outline(
        &mut self,
        prefix: impl AsRef<[u8]>,
        progress: impl FnMut(usize),
    ) -> Result<Listing, StoreError> {
        self.need_versions()?;
        self.gather(prefix.as_ref(), progress, false)
    }

    /// Lists up to `most` keys with a prefix, starting after `after`.
    ///
    /// Unless it is the whole list, this is not a snapshot: two pages, or parts of a long one, may
    /// reflect different versions.
    ///
    /// # Errors
    /// If no node can answer.
    pub fn page(
        &mut self,
        prefix: impl AsRef<[u8]>,
        after: Option<&[u8]>,
        most: usize,
    ) -> Result<Page, StoreError> {
        self.need_versions()?;
        Ok(self.page_as_of(prefix.as_ref(), after, most)?.0)
    }

    /// Also returns a version up to which the page reflects all changes.
    pub(super) fn page_as_of(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        most: usize,
    ) -> Result<(Page, u64), StoreError> {
        let (keys, is_last) = self.pages(prefix, after, most, &mut |_| (), false)?;
        let is_torn_list = after.is_none() && is_last && !keys.is_consistent;
        let Listing { at, mut items } =
            if is_torn_list { self.gather(prefix, |_| (), false)? } else { keys.listing() };
        let is_last = is_last && items.len() <= most;
        items.truncate(most);
        Ok((Page { items, is_last }, at))
    }

    pub(super) fn gather(
        &mut self,
        prefix: &[u8],
        mut progress: impl FnMut(usize),
        with_values: bool,
    ) -> Result<Listing, StoreError> {
        for _ in 0..MAX_ATTEMPTS {
            let (mut keys, _) = self.pages(prefix, None, usize::MAX, &mut progress, with_values)?;
            let mut is_remembered = keys.is_consistent || self.catch_up(prefix, &mut keys)?;
            while is_remembered {
                if !with_values || self.read_values(&mut keys)? {
                    return Ok(keys.listing());
                }
                // A value changed before it was read.
                is_remembered = self.catch_up(prefix, &mut keys)?;
            }
        }
        Err(StoreError::Restless)
    }

    /// Fetches pages until they have at least `most` keys, and tells whether those are the last. Keys
    /// may change between pages.
    fn pages(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        most: usize,
        progress: &mut impl FnMut(usize),
        with_values: bool,
    ) -> Result<(Keys, bool), StoreError> {
        let (mut page, first) = self.fetch_page(prefix, after, most, with_values)?;
        let mut keys =
            Keys { items: BTreeMap::new(), next: cursor_after(first), is_consistent: true };
        loop {
            let after = page.items.last().map(|item| item.key.clone());
            for item in page.items {
                keys.items.insert(item.key, (item.version, item.value));
            }
            progress(keys.items.len());
            let missing = most.saturating_sub(keys.items.len());
            if page.is_last || after.is_none() || missing == 0 {
                return Ok((keys, page.is_last));
            }
            let at;
            (page, at) = self.fetch_page(prefix, after.as_deref(), missing, with_values)?;
            keys.is_consistent &= at == first;
        }
    }

    /// Replays the changes since the first page. Returns false if they have left the history.
    fn catch_up(&mut self, prefix: &[u8], keys: &mut Keys) -> Result<bool, StoreError> {
        loop {
            let from = without_waiting(keys.next);
            match many_changes(&mut self.session, &mut self.short_answers, prefix, true, from)? {
                Fetched::Forgotten(_) => return Ok(false),
                Fetched::Changes { next, has_more, events } => {
                    events.into_iter().for_each(|event| keys.change(event));
                    keys.next = next;
                    if !has_more {
                        return Ok(true);
                    }
                }
            }
        }
    }

    /// Reads the long values. Returns false if one has changed meanwhile.
    fn read_values(&mut self, keys: &mut Keys) -> Result<bool, StoreError> {
        let long = keys.items.iter_mut().filter(|(_, (_, value))| value.whole().is_none());
        for (key, (version, content)) in long {
            let found = value::read(
                &mut self.session,
                &mut self.short_answers,
                key,
                *version,
                &self.progress,
            )?;
            let Some(found) = found else { return Ok(false) };
            *content = Content::Whole(found.value);
        }
        Ok(true)
    }

    /// Fetches one answer's keys, and the version they reflect. A short answer may have more than
    /// `most`, and never has long values.
    pub(super) fn fetch_page(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
        most: usize,
        has_long_values: bool,
    ) -> Result<(Page, u64), StoreError> {
        let most = u32::try_from(most).unwrap_or(u32::MAX);
        let long = Query::LongList { prefix, after, most, has_long_values };
        let queries = [long, Query::List { prefix, after }];
        self.short_answers.ask(&mut self.session, queries, |answer| match answer {
            Answer::Keys { at, is_last, keys } => {
                Some((Page { items: keys.into_iter().map(item).collect(), is_last }, at))
            }
            Answer::LongKeys { at, is_last, keys } => {
                let items = keys.items().map(|it| it.map(item)).collect::<Option<_>>()?;
                Some((Page { items, is_last }, at))
            }
            _ => None,
        })
    }
}

fn item(Listed { key, version, value }: Listed<'_>) -> Item {
    Item { key: key.to_vec(), version, value: value.into() }
}

/// A listing in progress.
#[derive(Debug, PartialEq)]
struct Keys {
    items: BTreeMap<Vec<u8>, (u64, Content)>,
    /// The first change that it does not include.
    next: Cursor,
    /// Whether all pages are as of the same version.
    is_consistent: bool,
}

impl Keys {
    fn change(&mut self, event: Event) {
        match event.what {
            EventKind::Set(value) => {
                self.items.insert(event.key, (event.version, value));
            }
            EventKind::Deleted | EventKind::Ended => {
                self.items.remove(&event.key);
            }
        }
    }

    fn listing(self) -> Listing {
        let items = self.items.into_iter();
        let items = items.map(|(key, (version, value))| Item { key, version, value }).collect();
        // The cursor points at the version after the state's.
        Listing { at: self.next.version.saturating_sub(1), items }
    }
}

/// The first change after this version.
const fn cursor_after(version: u64) -> Cursor {
    Cursor { version: version.saturating_add(1), skip: 0 }
}

/// An equivalent cursor, at the end of the previous version. Servers answer it at once instead of
/// waiting for a change.
const fn without_waiting(from: Cursor) -> Cursor {
    match from {
        Cursor { version, skip: 0 } if version > 0 => {
            Cursor { version: version - 1, skip: u32::MAX }
        }
        from => from,
    }
}

/// How many times a listing starts over because the changes have outrun the history.
const MAX_ATTEMPTS: u32 = 5;

#[cfg(test)]
mod tests;
