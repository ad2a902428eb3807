//! A queue with copy-on-write chunks.

use std::collections::VecDeque;
use std::sync::Arc;

use super::steps::step;

/// A queue that is cheap to clone: one reference for each 16,384 items. The first change after a
/// clone copies the block and the chunk that it touches.
#[derive(Clone, Debug)]
pub(super) struct Queue<T> {
    blocks: VecDeque<Block<T>>,
    /// The items that have left the first block.
    popped: usize,
    length: usize,
}

type Block<T> = Arc<[Option<Chunk<T>>; BLOCK_CHUNKS]>;
type Chunk<T> = Arc<[Option<T>; CHUNK_ITEMS]>;

impl<T: Clone> Queue<T> {
    pub(super) const fn len(&self) -> usize {
        self.length
    }

    pub(super) fn get(&self, position: usize) -> Option<&T> {
        let (block, chunk, item) = place(self.popped.checked_add(position)?);
        self.blocks.get(block)?[chunk].as_ref()?[item].as_ref()
    }

    pub(super) fn get_mut(&mut self, position: usize) -> Option<&mut T> {
        let (block, chunk, item) = place(self.popped.checked_add(position)?);
        let chunk = Arc::make_mut(self.blocks.get_mut(block)?)[chunk].as_mut()?;
        Arc::make_mut(chunk)[item].as_mut()
    }

    pub(super) fn back(&self) -> Option<&T> {
        self.get(self.length.checked_sub(1)?)
    }

    /// The items from a position on.
    pub(super) fn iter_from(&self, position: usize) -> impl Iterator<Item = &T> {
        (position..self.length).filter_map(|position| self.get(position)).inspect(|_| step())
    }

    /// The number of items that are `is_before`. They must precede all others.
    pub(super) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let (mut low, mut high) = (0, self.length);
        while low < high {
            let middle = low.midpoint(high);
            if self.get(middle).is_some_and(&is_before) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    pub(super) fn push_back(&mut self, value: T) {
        let (block, chunk, item) = place(self.popped + self.length);
        if block == self.blocks.len() {
            self.blocks.push_back(empty());
        }
        let chunk = Arc::make_mut(&mut self.blocks[block])[chunk].get_or_insert_with(empty);
        Arc::make_mut(chunk)[item] = Some(value);
        self.length += 1;
    }

    pub(super) fn pop_front(&mut self) -> Option<T> {
        let (_, chunk, item) = place(self.popped);
        let chunk = &mut Arc::make_mut(self.blocks.front_mut()?)[chunk];
        let value = Arc::make_mut(chunk.as_mut()?)[item].take()?;
        self.popped += 1;
        self.length -= 1;
        if item + 1 == CHUNK_ITEMS {
            *chunk = None;
        }
        if self.popped == BLOCK_ITEMS {
            self.blocks.pop_front();
            self.popped = 0;
        }
        Some(value)
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { blocks: VecDeque::new(), popped: 0, length: 0 }
    }
}

/// The block, its chunk and its item at this offset from the start of the first block.
const fn place(offset: usize) -> (usize, usize, usize) {
    (offset / BLOCK_ITEMS, offset % BLOCK_ITEMS / CHUNK_ITEMS, offset % CHUNK_ITEMS)
}

fn empty<T, const N: usize>() -> Arc<[Option<T>; N]> {
    Arc::new([const { None }; N])
}

const CHUNK_ITEMS: usize = 64;
const BLOCK_CHUNKS: usize = 256;
const BLOCK_ITEMS: usize = BLOCK_CHUNKS * CHUNK_ITEMS;

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;

    #[test]
    fn it_is_a_queue_and_a_copy_does_not_change() {
        let (mut queue, mut model) = (Queue::default(), VecDeque::new());
        let (mut copies, mut next) = (Vec::new(), 0..);
        let rounds =
            [(0, 1), (1, 2), (63, 63), (BLOCK_ITEMS - 64, 20_000), (40_000, 16_385), (9, 0)];
        for (pushed, popped) in rounds {
            for number in next.by_ref().take(pushed) {
                queue.push_back(2 * number);
                model.push_back(2 * number);
            }
            copies.push((queue.clone(), model.clone()));
            (0..popped).for_each(|_| assert_eq!(queue.pop_front(), model.pop_front()));
            let middle = model.len() / 2;
            queue.get_mut(middle).into_iter().chain(model.get_mut(middle)).for_each(|it| *it += 1);
            copies.push((queue.clone(), model.clone()));
        }
        for (queue, model) in copies {
            assert!(queue.iter_from(0).eq(&model));
            assert_eq!((queue.len(), queue.back()), (model.len(), model.back()));
            assert_eq!([queue.get(model.len()), queue.get(usize::MAX)], [None; 2]);
            for bound in [0, 64, 70_000, u64::MAX] {
                let is_before = |it: &u64| *it < bound;
                assert_eq!(queue.partition_point(is_before), model.partition_point(is_before));
            }
        }
    }

    #[test]
    fn what_a_change_copies_does_not_grow_with_the_queue() {
        let (mut queue, item) = (Queue::default(), Rc::new(()));
        (0..100_000).for_each(|_| queue.push_back(Rc::clone(&item)));
        let copy = queue.clone();
        assert_eq!(Rc::strong_count(&item), 100_001);
        queue.pop_front();
        queue.get_mut(50_000);
        queue.push_back(Rc::clone(&item));
        assert!(Rc::strong_count(&item) <= copy.len() + 3 * CHUNK_ITEMS);
    }
}
