//! Answers a range request from a view: filters, sorts, then limits.

use bytes::Bytes;
use coracle_store::internal::mvcc::{Item, KeyRange, View};

use crate::error::{self, Result};
use crate::messages::{KeyValue, RangeRequest, RangeResponse, ResponseHeader};
use crate::share::{Share, Size};

/// An empty end means one key, and a zero byte means no end.
pub fn key_range(key: &[u8], end: &[u8]) -> KeyRange {
    match end {
        [] => KeyRange::key(key),
        [0] => KeyRange { start: key.to_vec(), end: None },
        end => KeyRange { start: key.to_vec(), end: Some(end.to_vec()) },
    }
}

/// Whether these ranges have so many keys that scanning them would hold up other requests.
pub fn are_large(ranges: &[KeyRange], view: &View) -> bool {
    ranges.iter().flat_map(|range| view.items(range)).nth(FEW_KEYS).is_some()
}

impl RangeRequest {
    pub fn check(&self) -> Result<()> {
        if self.key.is_empty() {
            return Err(error::EMPTY_KEY);
        }
        let is_known =
            (0..=DESCEND).contains(&self.sort_order) && (0..5).contains(&self.sort_target);
        if is_known { Ok(()) } else { Err(error::INVALID_SORT) }
    }

    pub fn range(&self) -> KeyRange {
        key_range(&self.key, &self.range_end)
    }

    /// The earlier revision that it asks for, if any.
    pub fn past(&self) -> Option<u64> {
        positive(self.revision)
    }

    /// Like [`answer`](Self::answer), but first takes the memory for it.
    pub fn answer_within(
        &self,
        share: &Share,
        view: &View,
        header: &ResponseHeader,
    ) -> Result<RangeResponse> {
        share.add(self.size(view))?;
        Ok(self.answer(view, header))
    }

    /// The size of the answer. If that is a limited part of another order, it is an upper bound.
    pub fn size(&self, view: &View) -> Size {
        let (range, limit) = (self.range(), if self.count_only { 0 } else { self.limit() });
        let size = |item: Item| {
            if self.keys_only { Size { keys: 1, bytes: item.key.len() } } else { Size::from(&item) }
        };
        let sizes = view.items(&range).filter(|item| self.accepts(item)).map(size);
        if self.is_sorted() || limit == 0 {
            return sizes.take(limit).sum();
        }
        let mut longest = 0;
        let all: Size = sizes.inspect(|size| longest = size.bytes.max(longest)).sum();
        Size { keys: all.keys.min(limit), bytes: all.bytes.min(longest.saturating_mul(limit)) }
    }

    pub fn answer(&self, view: &View, header: &ResponseHeader) -> RangeResponse {
        let (range, limit) = (self.range(), self.limit());
        let needed = if self.is_sorted() { limit.saturating_add(1) } else { usize::MAX };
        let items = view.items(&range).filter(|item| self.accepts(item));
        let mut items: Vec<Item> = items.take(if self.count_only { 0 } else { needed }).collect();
        items.sort_by(|a, b| {
            let order = match self.sort_target {
                1 => a.count.cmp(&b.count),
                2 => a.created.cmp(&b.created),
                3 => a.modified.cmp(&b.modified),
                4 => a.value.cmp(&b.value),
                _ => a.key.cmp(&b.key),
            };
            if self.sort_order == DESCEND { order.reverse() } else { order }
        });
        let more = items.len() > limit;
        let mut kvs: Vec<KeyValue> = items.iter().take(limit).map(KeyValue::from).collect();
        if self.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        RangeResponse { header: Some(header.clone()), kvs, more, count: view.count(&range) as u64 }
    }

    fn limit(&self) -> usize {
        positive(self.limit).and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX)
    }

    /// Whether the view's order is the one that it asks for.
    const fn is_sorted(&self) -> bool {
        self.sort_target == 0 && self.sort_order != DESCEND
    }

    fn accepts(&self, item: &Item) -> bool {
        let is_within = |revision: u64, min: i64, max: i64| {
            i128::from(revision) >= min.into() && (max == 0 || i128::from(revision) <= max.into())
        };
        is_within(item.modified, self.min_mod_revision, self.max_mod_revision)
            && is_within(item.created, self.min_create_revision, self.max_create_revision)
    }
}

impl From<&Item> for KeyValue {
    fn from(item: &Item) -> Self {
        Self {
            key: Bytes::from_owner(item.key.clone()),
            create_revision: item.created,
            mod_revision: item.modified,
            version: item.count,
            value: Bytes::from_owner(item.value.clone()),
            lease: item.lease,
        }
    }
}

pub fn positive(number: i64) -> Option<u64> {
    u64::try_from(number).ok().filter(|number| *number > 0)
}

const FEW_KEYS: usize = 1000;
const DESCEND: i32 = 2;
