//! Erases what a node's next operation needs, one page per turn.
//!
//! Nothing is erased before an operation asks for it. A restart forgets every erase, so erasing
//! earlier would add wear.

use coracle::Upcoming;
use embedded_storage::nor_flash::NorFlash;

use super::Flash;
use crate::medium::{Result, bytes_of};

/// The places that must be erased: the next log, the free area, both or neither.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Needs(u8);

impl Needs {
    pub(super) const NOTHING: Self = Self(0);
    const LOG: Self = Self(1);
    pub(super) const AREA: Self = Self(2);

    const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    const fn includes(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl<F: NorFlash> Flash<F> {
    /// Whether the node is in a series of erases, so that its next turn may block for one.
    ///
    /// If your network driver runs in a task that an erase would stop, let it transmit the datagrams
    /// that are queued before you poll again.
    #[must_use]
    pub fn is_erasing(&self) -> bool {
        self.wanted != Needs::NOTHING
    }

    /// Returns whether an operation can run now, and otherwise records what it needs.
    pub(super) fn request(&mut self, upcoming: Upcoming<'_>, turn: u64) -> bool {
        let needs = match upcoming {
            Upcoming::Write(write) if self.log.can_append::<F>(write) => return true,
            Upcoming::Write(_) | Upcoming::Install => Needs::LOG,
            // It will probably be refused again, and the leader's snapshot must not give way to that.
            Upcoming::Save if self.was_refused && self.staged.is_some() => Needs::LOG,
            Upcoming::Save => Needs::LOG.and(Needs::AREA),
            Upcoming::Stage(name, offset, bytes) => {
                let is_new = self.staged_end(name).is_none();
                if !(is_new && self.can_hold(name, offset, bytes_of(bytes.len()))) {
                    return true;
                }
                Needs::AREA
            }
        };
        // Pieces arrive before the poll. If they took an area that was erased for the node's own
        // snapshot, that snapshot would have it erased again and again.
        let is_reserved = needs == Needs::AREA && self.wanted.includes(Needs::LOG);
        // The operation takes a turn of its own, because it may erase the notice or a header.
        if is_reserved || turn == self.used_turn || !self.is_erased(needs) {
            self.wanted = self.wanted.and(needs);
            return false;
        }
        self.wanted = Needs::NOTHING;
        self.used_turn = turn;
        true
    }

    /// Erases a page that is wanted, unless this turn is used.
    pub(super) fn erase_for_turn(&mut self, turn: u64) -> Result<(), F> {
        if turn == self.used_turn {
            return Ok(());
        }
        if self.is_erased(self.wanted) {
            self.wanted = Needs::NOTHING;
            return Ok(());
        }
        self.used_turn = turn;
        self.unless_dead(|this| this.erase_page(this.wanted))
    }

    #[inline(never)]
    pub(super) fn is_erased(&self, needs: Needs) -> bool {
        let is_area_erased = self.erased == self.log.ring.first.snapshot_bytes;
        (!needs.includes(Needs::LOG) || self.log.is_next_erased())
            && (!needs.includes(Needs::AREA) || is_area_erased)
    }

    /// Erases one page of places that are not yet [erased](Self::is_erased). The log comes first,
    /// so that a staged snapshot which is complete can be installed before it would be discarded.
    #[inline(never)]
    pub(super) fn erase_page(&mut self, needs: Needs) -> Result<(), F> {
        if !self.log.is_set_up() || needs.includes(Needs::LOG) && !self.log.is_next_erased() {
            return self.log.erase_next(&mut self.flash, None);
        }
        self.staged = None;
        let at = self.log.ring.area(self.free_area()) + self.erased;
        let page = bytes_of(F::ERASE_SIZE);
        self.erased += page;
        self.log.erase(&mut self.flash, at, page, None).or_else(|error| self.skip_area(error))
    }
}
