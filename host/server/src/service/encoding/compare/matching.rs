//! Pairs the elements of two collections of the same length, whatever their order.
//!
//! Each stored element needs a partner that reads back the same. Signatures propose most partners,
//! so that only the rest needs a search. They save time, and decide nothing.

use super::signatures::SignatureKind;
use super::{Leniency, Outcome, Walk};
use crate::service::encoding::item::{Head, Item};
use crate::service::encoding::loss::Loss;

/// The elements of an array, or entries of a map.
#[derive(Clone)]
pub struct Elements {
    /// In ascending order.
    pub offsets: Vec<usize>,
    are_entries: bool,
}

impl Elements {
    pub fn of(collection: Item<'_>) -> Self {
        let are_entries = matches!(collection.head(), Head::Map(_));
        let parts = collection.parts().step_by(1 + usize::from(are_entries));
        Self { offsets: parts.map(|part| part.at).collect(), are_entries }
    }

    pub const fn entries() -> Self {
        Self { offsets: Vec::new(), are_entries: true }
    }

    /// The element at an offset, or the key and the value.
    pub fn parts<'a>(
        &self,
        whole: Item<'a>,
        at: usize,
    ) -> impl Iterator<Item = Item<'a>> + use<'a> {
        let first = whole.part_at(at);
        [first].into_iter().chain(self.are_entries.then(|| whole.part_at(first.end())))
    }

    fn all_parts<'a>(&self, whole: Item<'a>) -> Vec<Item<'a>> {
        self.offsets.iter().flat_map(|at| self.parts(whole, *at)).collect()
    }
}

impl<'a> Walk<'a> {
    /// Returns whether the partners are in the same order.
    pub(super) fn match_up(&mut self, stored: Elements, kept: Elements) -> Result<bool, Loss> {
        // A lenient comparison takes nearly any partner, which another element would then lack.
        let leniency = std::mem::take(&mut self.leniency);
        if leniency != Leniency::None {
            let mut is_in_order = false;
            let strict = self.attempt(|walk| {
                walk.match_up(stored.clone(), kept.clone()).map(|it| is_in_order = it)
            });
            self.leniency = leniency;
            if let Ok(changes) = strict {
                self.accept(changes);
                return Ok(is_in_order);
            }
        }
        let key = (stored.offsets[0], kept.offsets[0], self.is_converted, self.leniency);
        if let Some(loss) = self.unmatched.get(&key) {
            return Err(loss.clone());
        }
        let mut pairs = Vec::new();
        let outcome = self.find_partners([stored, kept], &mut pairs);
        outcome.inspect_err(|loss| _ = self.unmatched.insert(key, loss.clone()))?;
        pairs.sort_unstable();
        Ok(pairs.is_sorted_by_key(|(_, kept)| *kept))
    }

    /// Whether two arrays have alike elements, but in another order.
    pub(super) fn is_permuted(&self, stored: Item<'a>, kept: Item<'a>) -> bool {
        let sides = [stored, kept].map(Elements::of);
        [SignatureKind::Neighbours, SignatureKind::Scalars].into_iter().any(|by| {
            let [mut stored, mut kept] = self.signatures(&sides, by);
            let is_in_order = stored == kept;
            stored.sort_unstable();
            kept.sort_unstable();
            !is_in_order && stored == kept
        })
    }

    /// `left` has the stored and the kept elements without a partner.
    fn find_partners(
        &mut self,
        mut left: [Elements; 2],
        pairs: &mut Vec<(usize, usize)>,
    ) -> Outcome {
        let mut likeliest = None;
        for by in [
            SignatureKind::Bytes,
            SignatureKind::Places,
            SignatureKind::Scalars,
            SignatureKind::Neighbours,
        ] {
            let earlier = pairs.len();
            for pair in self.proposals(&left, by) {
                match self.try_partners(&left, pair) {
                    Ok(()) => pairs.push(pair),
                    Err(loss) if by == SignatureKind::Bytes => return Err(loss),
                    Err(loss) => _ = likeliest.get_or_insert(loss),
                }
            }
            for (side, elements) in left.iter_mut().enumerate() {
                let paired = pairs[earlier..].iter().map(|pair| <[_; 2]>::from(*pair)[side]);
                let mut paired = Vec::from_iter(paired);
                paired.sort_unstable();
                elements.offsets.retain(|at| paired.binary_search(at).is_err());
            }
            if left[0].offsets.is_empty() {
                return Ok(());
            }
            // After a conversion, nothing tells which element has become which.
            if self.is_converted {
                let stored = left[0].all_parts(self.stored.value);
                return self.conversion(&stored, &left[1].all_parts(self.kept.value));
            }
        }
        let mut free = left[1].offsets.clone();
        for &stored in &left[0].offsets {
            let is_partner = |kept: &usize| {
                let outcome = self.try_partners(&left, (stored, *kept));
                outcome.map_err(|loss| _ = likeliest.get_or_insert(loss)).is_ok()
            };
            let Some(index) = free.iter().position(is_partner) else {
                return Err(likeliest.expect("both sides have as many elements"));
            };
            pairs.push((stored, free.remove(index)));
        }
        Ok(())
    }

    fn try_partners(&mut self, sides: &[Elements; 2], (stored, kept): (usize, usize)) -> Outcome {
        let stored = sides[0].parts(self.stored.value, stored);
        let kept = sides[1].parts(self.kept.value, kept);
        self.attempt(|walk| walk.in_order(stored, kept)).map(|changes| self.accept(changes))
    }

    /// The offsets of stored and kept elements with equal signatures.
    fn proposals(&self, sides: &[Elements; 2], by: SignatureKind) -> Vec<(usize, usize)> {
        let [stored, kept] = self.signatures(sides, by);
        let mut kept = Vec::from_iter(kept.into_iter().zip(&sides[1].offsets));
        let mut stored = Vec::from_iter(stored.into_iter().zip(&sides[0].offsets));
        stored.sort_unstable();
        kept.sort_unstable();
        let mut kept = kept.into_iter().peekable();
        let partner = |(signature, at): (u64, &usize)| {
            while kept.next_if(|(other, _)| *other < signature).is_some() {}
            kept.next_if(|(other, _)| *other == signature).map(|(_, partner)| (*at, *partner))
        };
        let mut proposals = Vec::from_iter(stored.into_iter().filter_map(partner));
        proposals.sort_unstable();
        proposals
    }
}
