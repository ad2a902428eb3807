//! An AVL tree of slots, ordered by key. Inserting or deleting a key changes only one path.

use core::cmp::Ordering;

use heapless::Vec;

use super::Slot;

/// The number of a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Link(pub(super) u32);

/// A slot's subtrees, of smaller and of larger keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Branches {
    pub(super) before: Link,
    pub(super) behind: Link,
}

#[derive(Clone, Copy)]
pub(super) enum Side {
    Before,
    Behind,
}

/// The ancestors of a slot, from the root down.
pub(super) type Path = Vec<Link, DEPTH>;

/// The root slot.
#[derive(Clone, Copy)]
pub(super) struct Tree(pub(super) Link);

impl Link {
    pub(super) const NONE: Self = Self(u32::MAX);

    /// The null link's index is beyond all slots.
    #[inline]
    pub(super) fn index(self) -> usize {
        word(self.0)
    }
}

impl Branches {
    const NONE: Self = Self { before: Link::NONE, behind: Link::NONE };

    const fn on(self, side: Side) -> Link {
        match side {
            Side::Before => self.before,
            Side::Behind => self.behind,
        }
    }

    const fn set(&mut self, side: Side, link: Link) {
        match side {
            Side::Before => self.before = link,
            Side::Behind => self.behind = link,
        }
    }
}

impl Side {
    const fn other(self) -> Self {
        match self {
            Self::Before => Self::Behind,
            Self::Behind => Self::Before,
        }
    }
}

impl Tree {
    pub(super) const EMPTY: Self = Self(Link::NONE);

    /// Descends to the slot that compares equal, or else returns the side of the last slot on the
    /// path where it belongs.
    pub(super) fn search(
        self,
        slots: &[Slot],
        path: &mut Path,
        compare: impl Fn(&Slot) -> Ordering,
    ) -> Result<Link, Side> {
        let (mut link, mut side) = (self.0, Side::Before);
        while let Some(slot) = slots.get(link.index()) {
            side = match compare(slot) {
                Ordering::Equal => return Ok(link),
                Ordering::Greater => Side::Before,
                Ordering::Less => Side::Behind,
            };
            pass(path, link);
            link = slot.branches.on(side);
        }
        Err(side)
    }

    /// Appends a slot after all others.
    pub(super) fn push(&mut self, slots: &mut [Slot], link: Link) {
        let (mut path, mut last) = (Path::new(), self.0);
        while let Some(slot) = slots.get(last.index()) {
            pass(&mut path, last);
            last = slot.branches.behind;
        }
        self.insert(slots, link, path, Side::Behind);
    }

    /// Iterates over the slots in order.
    pub(super) fn iter(self, slots: &[Slot]) -> impl Iterator<Item = &Slot> {
        let mut path = Path::new();
        let mut next = self.0;
        core::iter::from_fn(move || {
            while let Some(slot) = slots.get(next.index()) {
                pass(&mut path, next);
                next = slot.branches.before;
            }
            let slot = slots.get(path.pop()?.index())?;
            next = slot.branches.behind;
            Some(slot)
        })
    }

    /// Inserts a slot as a child of the last one on the path.
    pub(super) fn insert(&mut self, slots: &mut [Slot], link: Link, path: Path, side: Side) {
        if let Some(slot) = slots.get_mut(link.index()) {
            (slot.branches, slot.height) = (Branches::NONE, 1);
        }
        match path.last().and_then(|above| slots.get_mut(above.index())) {
            Some(above) => above.branches.set(side, link),
            None => self.0 = link,
        }
        self.balance(slots, path);
    }

    /// Removes the slot to which the path leads.
    pub(super) fn remove(&mut self, slots: &mut [Slot], link: Link, mut path: Path) {
        let Branches { before, behind } = branches(slots, link);
        if before == Link::NONE || behind == Link::NONE {
            let rest = if before == Link::NONE { behind } else { before };
            self.replace(slots, path.last(), link, rest);
            return self.balance(slots, path);
        }
        // The in-order successor has no left child, so it can leave its place and take this one.
        let depth = path.len();
        let mut next = link;
        let mut below = behind;
        while below != Link::NONE {
            pass(&mut path, next);
            next = below;
            below = branches(slots, next).before;
        }
        let rest = branches(slots, next).behind;
        self.replace(slots, path.last(), next, rest);
        let gone = slots.get(link.index()).copied();
        if let Some((next, gone)) = slots.get_mut(next.index()).zip(gone) {
            (next.branches, next.height) = (gone.branches, gone.height);
        }
        if let Some(place) = path.get_mut(depth) {
            *place = next;
        }
        let above = depth.checked_sub(1).and_then(|above| path.get(above));
        self.replace(slots, above, link, next);
        self.balance(slots, path);
    }

    /// Rebalances from the end of the path upwards, for as long as heights change.
    fn balance(&mut self, slots: &mut [Slot], mut path: Path) {
        while let Some(link) = path.pop() {
            let before = height(slots, link);
            let top = level(slots, link);
            if top != link {
                self.replace(slots, path.last(), link, top);
            }
            if height(slots, top) == before {
                return;
            }
        }
    }

    /// Replaces a child of `above`, or the root.
    fn replace(&mut self, slots: &mut [Slot], above: Option<&Link>, old: Link, new: Link) {
        let Some(above) = above.and_then(|above| slots.get_mut(above.index())) else {
            self.0 = new;
            return;
        };
        let side = if above.branches.before == old { Side::Before } else { Side::Behind };
        above.branches.set(side, new);
    }
}

/// Appends a slot to a path, whose capacity suffices for the tallest tree.
#[inline]
fn pass(path: &mut Path, link: Link) {
    path.push(link).unwrap_or_default();
}

/// Rebalances a slot whose subtrees differ in height by up to two, and returns the new subtree
/// root.
fn level(slots: &mut [Slot], link: Link) -> Link {
    let branches = branches(slots, link);
    let (before, behind) = (height(slots, branches.before), height(slots, branches.behind));
    let side = match before.abs_diff(behind) {
        0 | 1 => {
            measure(slots, link);
            return link;
        }
        _ if before > behind => Side::Before,
        _ => Side::Behind,
    };
    let below = branches.on(side);
    let inner = self::branches(slots, below);
    if height(slots, inner.on(side.other())) > height(slots, inner.on(side)) {
        let risen = rotate(slots, below, side.other());
        if let Some(slot) = slots.get_mut(link.index()) {
            slot.branches.set(side, risen);
        }
    }
    rotate(slots, link, side)
}

/// Rotates the child on this side up.
fn rotate(slots: &mut [Slot], link: Link, side: Side) -> Link {
    let risen = branches(slots, link).on(side);
    let between = branches(slots, risen).on(side.other());
    if let Some(slot) = slots.get_mut(link.index()) {
        slot.branches.set(side, between);
    }
    measure(slots, link);
    if let Some(slot) = slots.get_mut(risen.index()) {
        slot.branches.set(side.other(), link);
    }
    measure(slots, risen);
    risen
}

/// Recomputes a slot's height from its children's.
fn measure(slots: &mut [Slot], link: Link) {
    let Branches { before, behind } = branches(slots, link);
    let highest = height(slots, before).max(height(slots, behind));
    if let Some(slot) = slots.get_mut(link.index()) {
        slot.height = highest.saturating_add(1);
    }
}

fn height(slots: &[Slot], link: Link) -> u8 {
    slots.get(link.index()).map_or(0, |slot| slot.height)
}

fn branches(slots: &[Slot], link: Link) -> Branches {
    slots.get(link.index()).map_or(Branches::NONE, |slot| slot.branches)
}

/// Converts to `usize`, saturating so that an overflow is out of bounds.
#[inline]
pub(super) fn word(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// An arena holds fewer than 2^29 records, so the tree has at most 42 levels.
const DEPTH: usize = 42;
