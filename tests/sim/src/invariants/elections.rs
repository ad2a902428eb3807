//! Invariants 1 and 3, and the votes of invariant 6.

use std::collections::{BTreeMap, BTreeSet};

use coracle::{Epoch, MemberId, Term};

use super::{Annals, Chronicle, Leadership, Life, Sightings, Verdict, View, annals, ensure};

impl Annals {
    /// Invariant 1: no other node has led this term. Invariant 3: the leader has every entry
    /// committed by a leader of an earlier term. The committing leader's term counts, not the
    /// entry's, which may be older (section 5.4.2).
    pub(super) fn on_leader(
        &mut self,
        view: &View,
        life: &Life,
        sightings: &mut Sightings,
    ) -> Verdict {
        let term = view.hard.term;
        if let Some(leader) = self.leaders.get(&term) {
            return ensure(1, leader.member == view.member, || {
                format!("{} and {} both lead term {term}", leader.member.id, view.member.id)
            });
        }
        sightings.leaders += 1;
        if self.leaders.last_key_value().is_some_and(|(latest, _)| *latest > term) {
            sightings.late_leaders += 1;
        }
        self.leaders.insert(term, Leadership { member: view.member, last: view.last });
        for committed in self.committed.iter().filter(|committed| committed.by < term) {
            let index = committed.known.id.index;
            ensure(3, life.known(index) == Some(committed.known), || {
                format!(
                    "{} leads term {term} without {:?}, committed by the leader of term {}",
                    view.member.id, committed.known.id, committed.by
                )
            })?;
        }
        Ok(())
    }

    fn on_vote(&mut self, term: Term, voter: MemberId, candidate: MemberId) -> Verdict {
        let first = *self.votes.entry((term, voter)).or_insert(candidate);
        ensure(6, first == candidate, || {
            format!("{} voted for {} and {} in term {term}", voter.id, first.id, candidate.id)
        })
    }
}

impl Chronicle {
    /// Invariant 6: records a vote that was sent. The voter never votes for another candidate in
    /// this term.
    ///
    /// # Errors
    /// If it has already voted for another candidate.
    pub fn vote(
        &mut self,
        epoch: Epoch,
        term: Term,
        voter: MemberId,
        candidate: MemberId,
    ) -> Verdict {
        annals(&mut self.epochs, epoch).on_vote(term, voter, candidate)
    }

    /// The number of terms in which several candidates got votes and none won.
    #[must_use]
    pub fn split_votes(&self) -> u64 {
        let mut split = 0;
        for (_, annals) in &self.epochs {
            let mut terms: BTreeMap<Term, BTreeSet<MemberId>> = BTreeMap::new();
            for ((term, _), candidate) in &annals.votes {
                terms.entry(*term).or_default().insert(*candidate);
            }
            terms.retain(|term, of| of.len() > 1 && !annals.leaders.contains_key(term));
            split += terms.len() as u64;
        }
        split
    }

    /// The leader of a term.
    #[must_use]
    pub fn leader(&self, epoch: Epoch, term: Term) -> Option<MemberId> {
        let (_, annals) = self.epochs.iter().find(|(of, _)| *of == epoch)?;
        annals.leaders.get(&term).map(|leadership| leadership.member)
    }
}
