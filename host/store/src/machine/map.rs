//! A sorted map with copy-on-write nodes.

use std::{iter, mem, ops::Bound, slice, sync::Arc};

use super::steps::step;

/// Shared, immutable bytes.
pub(crate) type Bytes = Arc<[u8]>;

/// A B-tree that is cheap to clone. The first change after a clone copies the nodes on its path.
#[derive(Clone, Debug)]
pub(crate) struct Map<V> {
    root: Arc<Node<V>>,
    length: usize,
}

/// A subtree. All leaves are at the same depth.
#[derive(Clone, Debug)]
enum Node<V> {
    /// Sorted, and empty only in an empty map.
    Leaf(Vec<(Bytes, V)>),
    /// Never empty.
    Inner(Vec<Child<V>>),
}

#[derive(Clone, Debug)]
struct Child<V> {
    /// Above all keys of the previous child, and not above its own. Ignored for the first child.
    from: Bytes,
    node: Arc<Node<V>>,
}

impl<V: Clone> Map<V> {
    pub(crate) const fn len(&self) -> usize {
        self.length
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&V> {
        self.get_key_value(key).map(|(_, value)| value)
    }

    pub(crate) fn get_key_value(&self, key: &[u8]) -> Option<&(Bytes, V)> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Inner(children) => node = &children[child_of(children, key)].node,
                Node::Leaf(entries) => return Some(&entries[position(entries, key).ok()?]),
            }
        }
    }

    /// The last key.
    pub(crate) fn last(&self) -> Option<&Bytes> {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Inner(children) => node = &children.last()?.node,
                Node::Leaf(entries) => return entries.last().map(|(key, _)| key),
            }
        }
    }

    /// Sets a key, and returns its previous value.
    pub(crate) fn insert(&mut self, key: Bytes, value: V) -> Option<V> {
        let (old, upper) = Arc::make_mut(&mut self.root).insert(key, value);
        self.length += usize::from(old.is_none());
        if let Some(upper) = upper {
            let lower = Child { from: Bytes::default(), node: self.root.clone() };
            self.root = Arc::new(Node::Inner(vec![lower, upper]));
        }
        old
    }

    /// Removes a key, and returns it with its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<(Bytes, V)> {
        let removed = Arc::make_mut(&mut self.root).remove(key)?;
        self.length -= 1;
        while let Node::Inner(children) = &*self.root
            && let [only] = &**children
        {
            self.root = only.node.clone();
        }
        Some(removed)
    }

    /// Iterates in order from a bound.
    pub(crate) fn range<'a>(
        &'a self,
        from: Bound<&[u8]>,
    ) -> impl Iterator<Item = (&'a Bytes, &'a V)> + use<'a, V> {
        let mut node = &*self.root;
        // For each level, the siblings after the path.
        let mut behind = Vec::new();
        let mut entries = loop {
            match node {
                Node::Inner(children) => {
                    let place = match from {
                        Bound::Unbounded => 0,
                        Bound::Included(key) | Bound::Excluded(key) => child_of(children, key),
                    };
                    behind.push(children[place + 1..].iter());
                    node = &children[place].node;
                }
                Node::Leaf(entries) => break entries[begin(entries, from)..].iter(),
            }
        };
        iter::from_fn(move || {
            loop {
                if let Some((key, value)) = entries.next() {
                    step();
                    return Some((key, value));
                }
                entries = next_leaf(&mut behind)?;
            }
        })
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Bytes, &V)> {
        self.range(Bound::Unbounded)
    }
}

impl<V> Default for Map<V> {
    fn default() -> Self {
        Self { root: Arc::new(Node::Leaf(Vec::new())), length: 0 }
    }
}

impl<V: Clone> Node<V> {
    /// Sets a key. Returns its previous value, and the upper part if the node was split.
    fn insert(&mut self, key: Bytes, value: V) -> (Option<V>, Option<Child<V>>) {
        match self {
            Self::Leaf(entries) => {
                let position = match position(entries, &key) {
                    Ok(position) => {
                        return (Some(mem::replace(&mut entries[position].1, value)), None);
                    }
                    Err(position) => position,
                };
                entries.insert(position, (key, value));
                let upper = split(entries, position);
                let child = |upper: Vec<(Bytes, V)>| Child {
                    from: upper[0].0.clone(),
                    node: Arc::new(Self::Leaf(upper)),
                };
                (None, upper.map(child))
            }
            Self::Inner(children) => {
                let place = child_of(children, &key);
                let (old, upper) = Arc::make_mut(&mut children[place].node).insert(key, value);
                let Some(upper) = upper else { return (old, None) };
                children.insert(place + 1, upper);
                let upper = split(children, place + 1);
                let child = |upper: Vec<Child<V>>| Child {
                    from: upper[0].from.clone(),
                    node: Arc::new(Self::Inner(upper)),
                };
                (old, upper.map(child))
            }
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<(Bytes, V)> {
        let children = match self {
            Self::Leaf(entries) => return Some(entries.remove(position(entries, key).ok()?)),
            Self::Inner(children) => children,
        };
        let place = child_of(children, key);
        let removed = Arc::make_mut(&mut children[place].node).remove(key)?;
        match children[place].node.width() {
            0 => {
                children.remove(place);
            }
            1..NARROW => {
                join(children, place);
                if place > 0 {
                    join(children, place - 1);
                }
            }
            _ => {}
        }
        Some(removed)
    }

    const fn width(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Inner(children) => children.len(),
        }
    }
}

/// Splits off the upper part of an overfull node, after an insertion at this position.
fn split<T>(all: &mut Vec<T>, position: usize) -> Option<Vec<T>> {
    // Ascending insertions leave full nodes behind.
    let lower = if position == WIDTH { WIDTH } else { WIDTH / 2 };
    (all.len() > WIDTH).then(|| all.split_off(lower))
}

/// Merges this child with the next if both are small.
fn join<V: Clone>(children: &mut Vec<Child<V>>, place: usize) {
    let [lower, upper, ..] = &children[place..] else { return };
    if lower.node.width() + upper.node.width() > NARROW {
        return;
    }
    let Child { from, node } = children.remove(place + 1);
    match (Arc::make_mut(&mut children[place].node), Arc::unwrap_or_clone(node)) {
        (Node::Leaf(lower), Node::Leaf(upper)) => lower.extend(upper),
        (Node::Inner(lower), Node::Inner(mut upper)) => {
            // It was ignored in a first child, but matters now.
            upper[0].from = from;
            lower.extend(upper);
        }
        _ => unreachable!("all leaves are at the same depth"),
    }
}

/// Descends to the next leaf.
fn next_leaf<'a, V>(behind: &mut Vec<slice::Iter<'a, Child<V>>>) -> Option<Entries<'a, V>> {
    loop {
        match behind.last_mut()?.next().map(|child| &*child.node) {
            Some(Node::Inner(children)) => behind.push(children.iter()),
            Some(Node::Leaf(entries)) => return Some(entries.iter()),
            None => {
                behind.pop();
            }
        }
    }
}

type Entries<'a, V> = slice::Iter<'a, (Bytes, V)>;

/// The child that contains the key, or would.
fn child_of<V>(children: &[Child<V>], key: &[u8]) -> usize {
    let is_before = |child: &Child<V>| {
        step();
        *child.from <= *key
    };
    children[1..].partition_point(is_before)
}

/// The position of a key in a leaf, or else where it would be inserted.
fn position<V>(entries: &[(Bytes, V)], key: &[u8]) -> Result<usize, usize> {
    entries.binary_search_by(|(other, _)| {
        step();
        (**other).cmp(key)
    })
}

/// The position of a leaf's first key within the bound.
fn begin<V>(entries: &[(Bytes, V)], from: Bound<&[u8]>) -> usize {
    match from {
        Bound::Unbounded => 0,
        Bound::Included(key) => position(entries, key).unwrap_or_else(|position| position),
        Bound::Excluded(key) => {
            position(entries, key).map_or_else(|position| position, |position| position + 1)
        }
    }
}

/// The maximum number of entries or children in a node.
const WIDTH: usize = 64;

/// Two siblings are merged if their combined size is at most this.
const NARROW: usize = WIDTH / 2;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Debug)]
    enum Step {
        Insert(u16),
        Remove(u16),
        /// Removes all keys from here on, of this many.
        Sweep(u16, u16),
        Copy,
    }

    /// Enough for three levels.
    const KEYS: u16 = 10_000;

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            10 => (0..KEYS).prop_map(Step::Insert),
            5 => (0..KEYS).prop_map(Step::Remove),
            1 => (0..KEYS, 0..KEYS / 4).prop_map(|(from, count)| Step::Sweep(from, count)),
            1 => Just(Step::Copy),
        ]
    }

    /// A node and all below it, with their depths.
    fn nodes<'a>(
        node: &'a Arc<Node<u32>>,
        depth: usize,
        all: &mut Vec<(usize, &'a Arc<Node<u32>>)>,
    ) {
        all.push((depth, node));
        if let Node::Inner(children) = &**node {
            children.iter().for_each(|child| nodes(&child.node, depth + 1, all));
        }
    }

    fn same(map: &Map<u32>, model: &BTreeMap<Vec<u8>, u32>) {
        assert_eq!(map.len(), model.len());
        assert!(
            map.iter()
                .map(|(key, value)| (&**key, value))
                .eq(model.iter().map(|(key, value)| (&**key, value)))
        );
        let mut all = Vec::new();
        nodes(&map.root, 0, &mut all);
        let is_empty = map.len() == 0;
        assert!(is_empty || all.iter().all(|(_, node)| (1..=WIDTH).contains(&node.width())));
        let leaves = all.iter().filter(|(_, node)| matches!(***node, Node::Leaf(_)));
        let mut depths: Vec<_> = leaves.map(|(depth, _)| *depth).collect();
        depths.dedup();
        assert_eq!(depths.len(), 1, "all leaves are at the same depth");
    }

    proptest! {
        #![proptest_config(crate::seeded(16))]

        #[test]
        fn it_is_a_sorted_map_and_a_copy_does_not_change(
            first in 0..KEYS,
            steps in prop::collection::vec(step(), 1..600),
        ) {
            let mut map = Map::default();
            let mut model = BTreeMap::new();
            let mut copies = Vec::new();
            for key in 0..first {
                map.insert(Arc::from(key.to_be_bytes()), 0);
                model.insert(key.to_be_bytes().to_vec(), 0);
            }
            for (number, step) in (1..).zip(steps) {
                match step {
                    Step::Insert(key) => {
                        let key = key.to_be_bytes();
                        prop_assert_eq!(map.insert(Arc::from(key), number), model.insert(key.to_vec(), number));
                    }
                    Step::Remove(key) => {
                        let key = key.to_be_bytes();
                        prop_assert_eq!(map.remove(&key).map(|removed| removed.1), model.remove(&key[..]));
                    }
                    Step::Sweep(from, count) => {
                        for key in from..from + count {
                            let key = key.to_be_bytes();
                            prop_assert_eq!(map.remove(&key).map(|removed| removed.1), model.remove(&key[..]));
                        }
                    }
                    Step::Copy => copies.push((map.clone(), model.clone())),
                }
            }
            same(&map, &model);
            for (copy, model) in &copies {
                same(copy, model);
            }
            for key in (0..KEYS + 10).step_by(7).map(u16::to_be_bytes) {
                prop_assert_eq!(map.get(&key), model.get(&key[..]));
                for from in [Bound::Included(&key[..]), Bound::Excluded(&key[..])] {
                    let expected = model.range::<[u8], _>((from, Bound::Unbounded)).next();
                    let found = map.range(from).next();
                    prop_assert_eq!(found.map(|(key, _)| &**key), expected.map(|(key, _)| &**key));
                }
            }
        }
    }

    #[test]
    fn what_a_change_copies_does_not_grow_with_the_map() {
        let mut map = Map::default();
        for key in 0..100_000_u32 {
            map.insert(Arc::from(key.to_be_bytes()), key);
        }
        let before = map.clone();
        map.insert(Arc::from(7_u32.to_be_bytes()), 0);
        map.remove(&50_000_u32.to_be_bytes());
        let (mut now, mut then) = (Vec::new(), Vec::new());
        nodes(&map.root, 0, &mut now);
        nodes(&before.root, 0, &mut then);
        let was_there = |node: &Arc<_>| then.iter().any(|(_, other)| Arc::ptr_eq(node, other));
        let changed = now.iter().filter(|(_, node)| !was_there(node)).count();
        // The root, and two nodes below it on each of the two ways.
        assert_eq!((changed, now.len() > 1500), (5, true));
    }
}
