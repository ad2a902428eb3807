//! Pages of keys, and the long values that belong to them.

use std::sync::Arc;

use axum::body::Bytes;
use coracle::Epoch;
use coracle_machines::store::MAX_SHOWN_BYTES;
use coracle_store::direct::Stored;
use coracle_store::{Client, Content, Item, StoreError};

use super::store::Value;
use super::{Clients, RequestError, member};
use crate::budget::{BUFFER_BYTES, Reservation};

/// A page of keys.
pub struct Listed {
    pub entries: Vec<Entry>,
    pub is_last: bool,
    /// The first version that the page may not reflect.
    pub next: u64,
    pub epoch: Option<Epoch>,
    /// Counts the entries' long values.
    pub reservation: Reservation,
}

/// A key in a page.
pub enum Entry {
    /// It shares its key and value with the store, so a page takes little memory while it waits.
    Shared(Stored),
    /// See [`Entry::open`].
    Copied(Item, Option<Bytes>),
}

impl Clients {
    /// Lists up to `most` keys. If that is the whole list, it is a consistent snapshot.
    pub async fn page(
        &self,
        prefix: Vec<u8>,
        after: Option<Vec<u8>>,
        most: usize,
        with_values: bool,
    ) -> Result<Listed, RequestError> {
        let Some(member) = self.reader() else {
            return self.session_page(prefix, after, most, with_values).await;
        };
        member::read(member.client().need_versions()).await?;
        let read = member
            .client()
            .read(move |store| (store.page(&prefix, after.as_deref(), most), store.version() + 1));
        let (((stored, is_last), next), epoch) = member::read(read).await?;
        let mut entries: Vec<Entry> = stored.into_iter().map(Entry::Shared).collect();
        // The store shares these values, so they take memory only once they are replaced.
        let reservation = with_values.then(|| self.reserve_values(&entries)).flatten();
        if reservation.is_none() {
            entries = entries.into_iter().map(Entry::without_long_value).collect();
        }
        let reservation = reservation.unwrap_or_default();
        Ok(Listed { entries, is_last, next, epoch: Some(epoch), reservation })
    }

    /// Reads the value of a listed key, or `None` if that version has left the history.
    pub async fn get_listed(
        &self,
        item: &Item,
        epoch: Option<Epoch>,
    ) -> Result<Option<Value>, RequestError> {
        let (key, version) = (item.key.clone(), item.version);
        if let Some((member, epoch)) = self.reader().zip(epoch) {
            // A session may have listed a version that the member has yet to apply.
            let stored = member::read(member.client().get_at(&key, version, epoch)).await?;
            if let Some(stored) = stored.filter(|it| it.version == version) {
                return Ok(Some(stored.into()));
            }
            let read = member.client().read(move |store| store.get(&key, version));
            let (stored, now) = member::read(read).await?;
            return in_epoch(stored.map(Value::from), Some(now), Some(epoch));
        }
        let read = self.with(move |client| {
            let found = client.read_at(key, version)?;
            Ok((found.map(|it| Value::new(it.value.into(), it.version, it.life)), client.epoch()))
        });
        let (value, now) = read.await?;
        in_epoch(value, now, epoch)
    }

    /// Reads the current value of a listed key.
    pub async fn get_replacement(
        &self,
        item: &Item,
        epoch: Option<Epoch>,
    ) -> Result<Option<Value>, RequestError> {
        let (value, now) = self.get(&item.key).await?;
        in_epoch(value, now, epoch)
    }

    async fn session_page(
        &self,
        prefix: Vec<u8>,
        after: Option<Vec<u8>>,
        most: usize,
        with_values: bool,
    ) -> Result<Listed, RequestError> {
        let (is_first, wanted) = (after.is_none(), prefix.clone());
        let page =
            self.with(move |client| outline(client, &wanted, after.as_deref(), most)).await?;
        let needs_values = with_values && is_first && page.is_last;
        if needs_values
            && (1..=BUFFER_BYTES).contains(&long_bytes(&page.entries))
            && let Some(reservation) = self.reserve_values(&page.entries)
        {
            let all = self.with(move |client| Ok((client.list(prefix, |_| ())?, client.epoch())));
            let (all, epoch) = all.await?;
            // Keys may have been added meanwhile.
            if all.items.len() <= most {
                let next = all.next().version;
                let entries = all.items.into_iter().map(Entry::from).collect();
                return Ok(Listed { entries, is_last: true, next, epoch, reservation });
            }
        }
        Ok(page)
    }

    fn reserve_values(&self, entries: &[Entry]) -> Option<Reservation> {
        self.listed.try_resize(Reservation::default(), long_bytes(entries))
    }
}

impl Entry {
    pub fn key(&self) -> &[u8] {
        match self {
            Self::Shared(stored) => &stored.key,
            Self::Copied(item, _) => &item.key,
        }
    }

    /// Returns an item that has only the length of a long value. Also returns that value, unless
    /// slow clients have used up the budget for keeping such values in memory.
    pub fn open(self) -> (Item, Option<Bytes>) {
        match self {
            Self::Copied(item, long) => (item, long),
            Self::Shared(stored) if stored.value.len() <= MAX_SHOWN_BYTES => {
                (stored.to_item(), None)
            }
            Self::Shared(mut stored) => {
                let value: Arc<[u8]> = std::mem::take(&mut stored.value);
                let mut item = stored.to_item();
                item.value = Content::Long(value.len());
                (item, Some(Bytes::from_owner(value)))
            }
        }
    }

    fn without_long_value(self) -> Self {
        if self.long_bytes() == 0 { self } else { Self::Copied(self.open().0, None) }
    }

    fn long_bytes(&self) -> usize {
        match self {
            Self::Shared(stored) if stored.value.len() > MAX_SHOWN_BYTES => stored.value.len(),
            Self::Copied(Item { value: Content::Long(length), .. }, _) => *length,
            Self::Shared(_) | Self::Copied(..) => 0,
        }
    }
}

impl From<Item> for Entry {
    fn from(mut item: Item) -> Self {
        let Content::Whole(value) = &mut item.value else { return Self::Copied(item, None) };
        let long = (value.len() > MAX_SHOWN_BYTES).then(|| Bytes::from(std::mem::take(value)));
        if let Some(long) = &long {
            item.value = Content::Long(long.len());
        }
        Self::Copied(item, long)
    }
}

fn long_bytes(entries: &[Entry]) -> usize {
    entries.iter().map(Entry::long_bytes).sum()
}

fn in_epoch<T>(value: T, now: Option<Epoch>, listed: Option<Epoch>) -> Result<T, RequestError> {
    if now == listed { Ok(value) } else { Err(StoreError::FormedAnew.into()) }
}

/// A page without its long values.
fn outline(
    client: &mut Client,
    prefix: &[u8],
    after: Option<&[u8]>,
    most: usize,
) -> Result<Listed, StoreError> {
    // An empty listing reveals the current version.
    let mut next = client.outline(UNUSED_PREFIX, |_| ())?.next().version;
    let mut page = client.page(prefix, after, most)?;
    if after.is_none() && page.is_last {
        let all = client.outline(prefix, |_| ())?;
        // Keys may have been added meanwhile.
        page.is_last = all.items.len() <= most;
        if page.is_last {
            (next, page.items) = (all.next().version, all.items);
        }
    }
    let (entries, reservation) =
        (page.items.into_iter().map(Entry::from).collect(), Reservation::default());
    Ok(Listed { entries, is_last: page.is_last, next, epoch: client.epoch(), reservation })
}

/// A prefix that no UTF-8 key has.
const UNUSED_PREFIX: [u8; 16] = [0xff; 16];
