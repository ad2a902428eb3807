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

/// The first `most` keys with a prefix that follow `after`.
#[derive(Clone, Copy, Debug)]
pub struct Span<'a> {
    /// How the keys start.
    pub prefix: &'a [u8],
    /// The last key of the previous page.
    pub after: Option<&'a [u8]>,
    /// The maximum number of keys.
    pub most: usize,
}

impl<'a> Span<'a> {
    pub(crate) const fn all(prefix: &'a [u8]) -> Self {
        Self { prefix, after: None, most: usize::MAX }
    }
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
        Ok(self.gather(Span::all(prefix.as_ref()), progress, true)?.0)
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
        Ok(self.gather(Span::all(prefix.as_ref()), progress, false)?.0)
    }

    /// Lists up to `most` keys with a prefix, starting after `after`.
    ///
    /// A page shows one version, but the next page may show a later one.
    ///
    /// # Errors
    /// As for [`list`](Self::list).
    pub fn page(
        &mut self,
        prefix: impl AsRef<[u8]>,
        after: Option<&[u8]>,
        most: usize,
    ) -> Result<Page, StoreError> {
        self.need_versions()?;
        let span = Span { prefix: prefix.as_ref(), after, most };
        let (Listing { items, .. }, is_last) = self.gather(span, |_| (), false)?;
        Ok(Page { items, is_last })
    }

    /// Lists keys as of one version, and tells whether they are the last.
    pub(super) fn gather(
        &mut self,
        span: Span<'_>,
        mut progress: impl FnMut(usize),
        with_values: bool,
    ) -> Result<(Listing, bool), StoreError> {
        'attempts: for _ in 0..MAX_ATTEMPTS {
            let mut keys = Keys::new(span.after);
            loop {
                // Deletions may have left too few, and a short page would look like the last.
                let is_consistent = self.extend(span, &mut keys, &mut progress, with_values)?;
                if is_consistent && (!with_values || self.read_values(&mut keys, span.most)?) {
                    return Ok(keys.listing(span.most));
                }
                if !self.catch_up(span.prefix, &mut keys)? {
                    continue 'attempts;
                }
            }
        }
        Err(StoreError::Restless)
    }

    /// Fetches pages until there are enough keys, or no more. Returns whether they all show the
    /// version of `keys`.
    fn extend(
        &mut self,
        span: Span<'_>,
        keys: &mut Keys,
        progress: &mut impl FnMut(usize),
        with_values: bool,
    ) -> Result<bool, StoreError> {
        let mut is_consistent = true;
        while !keys.is_last && keys.items.len() < span.most {
            let (page, at) =
                self.fetch_page(span.prefix, keys.through.as_deref(), span.most, with_values)?;
            is_consistent &= *keys.next.get_or_insert(cursor_after(at)) == cursor_after(at);
            keys.add(page);
            progress(keys.items.len());
        }
        Ok(is_consistent)
    }

    /// Replays the changes since the first page. Returns false if they have left the history.
    fn catch_up(&mut self, prefix: &[u8], keys: &mut Keys) -> Result<bool, StoreError> {
        loop {
            let from = without_waiting(keys.next.unwrap_or_default());
            match many_changes(&mut self.session, &mut self.short_answers, prefix, true, from)? {
                Fetched::Forgotten(_) => return Ok(false),
                Fetched::Changes { next, has_more, events } => {
                    events.into_iter().for_each(|event| keys.change(event));
                    keys.next = Some(next);
                    if !has_more {
                        return Ok(true);
                    }
                }
            }
        }
    }

    /// Reads the long values of the first keys. Returns false if one has changed meanwhile.
    fn read_values(&mut self, keys: &mut Keys, most: usize) -> Result<bool, StoreError> {
        let long =
            keys.items.iter_mut().take(most).filter(|(_, (_, value))| value.whole().is_none());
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
#[derive(Debug, Default, PartialEq)]
struct Keys {
    items: BTreeMap<Vec<u8>, (u64, Content)>,
    /// It covers the keys after `after`, up to `through`, or all further ones if `is_last`.
    after: Option<Vec<u8>>,
    through: Option<Vec<u8>>,
    is_last: bool,
    /// The first change that it may not include; `None` before the first page.
    next: Option<Cursor>,
}

impl Keys {
    fn new(after: Option<&[u8]>) -> Self {
        let after = after.map(<[u8]>::to_vec);
        Self { through: after.clone(), after, ..Self::default() }
    }

    fn add(&mut self, page: Page) {
        self.is_last = page.is_last || page.items.is_empty();
        self.through = page.items.last().map(|item| item.key.clone());
        self.items.extend(page.items.into_iter().map(|it| (it.key, (it.version, it.value))));
    }

    fn change(&mut self, event: Event) {
        let key = Some(&event.key);
        if key <= self.after.as_ref() || !self.is_last && key > self.through.as_ref() {
            return;
        }
        match event.what {
            EventKind::Set(value) => {
                self.items.insert(event.key, (event.version, value));
            }
            EventKind::Deleted | EventKind::Ended => {
                self.items.remove(&event.key);
            }
        }
    }

    /// The first `most` keys, and whether they are the last.
    fn listing(self, most: usize) -> (Listing, bool) {
        let is_last = self.is_last && self.items.len() <= most;
        let items = self.items.into_iter().take(most);
        let items = items.map(|(key, (version, value))| Item { key, version, value }).collect();
        // The cursor points at the version after the state's.
        let at = self.next.map_or(0, |next| next.version.saturating_sub(1));
        (Listing { at, items }, is_last)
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
