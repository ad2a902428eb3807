//! Chooses the ranges of keys in which an import reads etcd.
//!
//! For each page, etcd counts all keys of the requested range. Asking for everything that remains would
//! therefore take quadratic time. So a large range is split where a binary trie of the keys branches, and
//! each key is counted about once for each level of that trie.

/// The part of the key space that is yet to be read.
pub struct Pages {
    start: Vec<u8>,
    /// The ends of nested ranges that all begin at `start`, the nearest last.
    ends: Vec<End>,
}

struct End {
    /// The first key after the range; `None` for the end of the key space.
    key: Option<Vec<u8>>,
    /// The number of unread keys before it, once etcd has counted them.
    remaining: Option<u64>,
}

/// What etcd has answered for a range.
pub struct Page<'a> {
    pub first: &'a [u8],
    pub last: &'a [u8],
    pub keys: u64,
    /// The number of keys in the whole range.
    pub count: u64,
}

impl Pages {
    pub fn new() -> Self {
        Self { start: vec![0], ends: vec![End { key: None, remaining: None }] }
    }

    /// The start and the end of the next request, as etcd takes them. `None` after the last page.
    pub fn next_range(&self) -> Option<(&[u8], &[u8])> {
        Some((&self.start, self.ends.last()?.key.as_deref().unwrap_or(&[0])))
    }

    /// Takes the answer to that request, which is `None` if the range was empty.
    pub fn advance(&mut self, page: Option<&Page<'_>>) {
        for remaining in self.ends.iter_mut().filter_map(|end| end.remaining.as_mut()) {
            *remaining = remaining.saturating_sub(page.map_or(0, |page| page.keys));
        }
        let Some(mut end) = self.ends.pop() else { return };
        match page.filter(|page| page.count > page.keys) {
            Some(page) => {
                self.start = [page.last, &[0]].concat();
                let is_inside = |key: &Vec<u8>| end.key.as_ref().is_none_or(|end| key < end);
                let inner: Vec<_> = branches(page.first, page.last).filter(is_inside).collect();
                end.remaining = Some(page.count - page.keys);
                self.ends.push(end);
                self.ends
                    .extend(inner.into_iter().map(|key| End { key: Some(key), remaining: None }));
            }
            None => self.start = end.key.unwrap_or_default(),
        }
        // Many branches are empty, so a small range takes fewer requests as a whole.
        let is_small = |end: &End| end.remaining.is_some_and(|keys| keys <= SMALL_RANGE_KEYS);
        if let Some(outermost) = self.ends.iter().position(is_small) {
            self.ends.truncate(outermost + 1);
        }
    }
}

/// The keys at which the trie branches off to the right above a page, the farthest first.
fn branches<'a>(first: &[u8], last: &'a [u8]) -> impl Iterator<Item = Vec<u8>> + use<'a> {
    let bit = |key: &[u8], at: usize| key.get(at / 8).map(|byte| byte & (0x80 >> (at % 8)) != 0);
    let shared = (0..last.len() * 8).take_while(|at| bit(first, *at) == bit(last, *at)).count();
    (0..shared).filter(move |at| bit(last, *at) == Some(false)).map(|at| {
        let (byte, mask) = (last[at / 8], 0x80 >> (at % 8));
        [&last[..at / 8], &[(byte | mask) & !(mask - 1)]].concat()
    })
}

/// Counting this many keys costs etcd less than sending a page.
const SMALL_RANGE_KEYS: u64 = 8192;

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads these keys as from etcd. Returns the number of requests, and of keys that etcd has counted.
    fn read(keys: impl Iterator<Item = Vec<u8>>) -> (usize, usize) {
        let mut keys: Vec<_> = keys.collect();
        keys.sort();
        keys.dedup();
        let (mut pages, mut done, mut requests, mut counted) = (Pages::new(), 0, 0, 0);
        while let Some((start, end)) = pages.next_range() {
            let position = |bound: &[u8]| keys.partition_point(|key| **key < *bound);
            let range = &keys[position(start)..if end == [0] { keys.len() } else { position(end) }];
            assert_eq!(position(start), done, "a key is skipped or repeated");
            let sent = &range[..range.len().min(PAGE_KEYS)];
            done += sent.len();
            requests += 1;
            counted += range.len();
            let page = sent.first().zip(sent.last()).map(|(first, last)| Page {
                first,
                last,
                keys: sent.len() as u64,
                count: range.len() as u64,
            });
            pages.advance(page.as_ref());
        }
        assert_eq!(done, keys.len());
        (requests, counted)
    }

    #[test]
    fn etcd_counts_each_key_only_a_few_times_whatever_the_keys_look_like() {
        const KEYS: usize = 1 << 19;
        let scatter = |number: usize| (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let shapes: [&dyn Fn(usize) -> Vec<u8>; 5] = [
            &|number| format!("k/{number}").into(),
            &|number| scatter(number).to_be_bytes().into(),
            &|number| [&[0xff; 9][..], &number.to_be_bytes()].concat(),
            &|number| {
                format!("/registry/pods/team-{}/web-{:x}", number % 200, scatter(number)).into()
            },
            &|number| format!("{}/{}/{number}", number % 50, "long".repeat(20)).into(),
        ];
        for (shape, key) in shapes.into_iter().enumerate() {
            let (requests, counted) = read((0..KEYS).map(key));
            // Without the splits, each key would be counted 256 times on average.
            assert!(counted <= 16 * KEYS, "shape {shape}: {} times", counted / KEYS);
            // A long prefix has many empty branches, each of which costs a request without keys.
            let per_page = if key(0).len() > 64 { 16 } else { 4 };
            assert!(requests <= per_page * KEYS / PAGE_KEYS, "shape {shape}: {requests} requests");
        }
    }

    #[test]
    fn a_small_etcd_takes_one_request_for_each_page() {
        for (keys, pages) in [(0, 1), (1, 1), (PAGE_KEYS, 1), (8 * PAGE_KEYS + 1, 9)] {
            assert_eq!(read((0..keys).map(|number| format!("k/{number}").into())).0, pages);
        }
    }

    const PAGE_KEYS: usize = 1024;
}
