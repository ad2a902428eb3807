//! Invariant 21: the lemmas from which election safety and log matching follow. They break steps before a second
//! leader appears, and in many runs in which none ever would.

use coracle::{EntryId, Epoch, MemberId, RoleName, Term};

use super::{Annals, Chronicle, Life, Scene, Verdict, View, annals, ensure};

/// A candidate in some term.
#[derive(Clone, Copy)]
struct Contender<'a> {
    member: MemberId,
    last: EntryId,
    halves: &'a [Vec<MemberId>],
}

impl Chronicle {
    /// Checks a node's new state against the lemmas; [`look`](Self::look) must follow.
    ///
    /// # Errors
    /// The lemma that does not hold.
    pub fn check_lemmas(&mut self, node: usize, view: &View, scene: &impl Scene) -> Verdict {
        let before = &self.lives[node].view;
        if before == view || view.is_witness || view.hard.epoch == Epoch::default() {
            return Ok(());
        }
        let annals = annals(&mut self.epochs, view.hard.epoch);
        if view.last != before.last {
            annals.is_written_by_its_leader(view, before)?;
        }
        if view.role.0 != RoleName::Candidate {
            return Ok(());
        }
        let (id, term) = (view.member.id, view.hard.term);
        ensure(21, view.last.term < term, || {
            format!("{id} is a candidate in term {term}, and holds {:?} of that term", view.last)
        })?;
        let halves = scene.halves();
        let candidate = Contender { member: view.member, last: view.last, halves: &halves };
        let ballot = Ballot { annals, term, scene };
        ballot.cannot_win_again(candidate)?;
        let is_rival = |life: &&Life| {
            let is_same_term =
                (life.view.hard.epoch, life.view.hard.term) == (view.hard.epoch, term);
            let stands = life.view.is_leader() || life.view.role.0 == RoleName::Candidate;
            // Two majorities of the same voters overlap, and invariant 6 allows each one vote.
            is_same_term && stands && life.view.member != view.member && life.halves != halves
        };
        for life in self.lives.iter().filter(is_rival) {
            self.sightings.rivals += 1;
            let rival =
                Contender { member: life.view.member, last: life.view.last, halves: &life.halves };
            if !life.view.is_leader() {
                ballot.cannot_both_win(candidate, rival)?;
            }
        }
        Ok(())
    }
}

impl Annals {
    /// An entry that no node had before is one that the leader of its term has just appended. Entries before the
    /// last one follow by log matching.
    fn is_written_by_its_leader(&self, view: &View, before: &View) -> Verdict {
        let last = view.last;
        let leads = |view: &View| view.is_leader() && view.hard.term == last.term;
        let is_old = last == EntryId::default() || self.entries.contains_key(&last);
        ensure(21, is_old || leads(view) || leads(before), || {
            format!(
                "{} holds {last:?}, which the leader of that term has not written",
                view.member.id
            )
        })
    }
}

/// The votes of one term: those that were cast, and those that the voters' disks still allow.
struct Ballot<'a, S> {
    annals: &'a Annals,
    term: Term,
    scene: &'a S,
}

impl<S: Scene> Ballot<'_, S> {
    /// Once a term has a leader, no candidate can reach a quorum of its own configuration in it.
    fn cannot_win_again(&self, candidate: Contender<'_>) -> Verdict {
        let Some(leader) = self.annals.leaders.get(&self.term) else { return Ok(()) };
        let grants = |voter| voter != leader.member && self.may_grant(voter, candidate);
        ensure(21, !has_quorum(candidate.halves, grants), || {
            let (id, leader) = (candidate.member.id, leader.member.id);
            format!("{id} could still win term {}, which {leader} has won", self.term)
        })
    }

    /// No way to divide the voters gives each of two candidates a quorum of its own configuration.
    fn cannot_both_win(&self, one: Contender<'_>, other: Contender<'_>) -> Verdict {
        let mut voters = one.halves.concat();
        voters.sort_unstable();
        voters.dedup();
        let both_win = (0..1_u32 << voters.len()).any(|division| {
            let is_for_one = |voter| {
                let place = voters.iter().position(|it| *it == voter);
                voter == one.member
                    || voter != other.member
                        && place.is_some_and(|place| division >> place & 1 == 1)
            };
            has_quorum(one.halves, |it| is_for_one(it) && self.may_grant(it, one))
                && has_quorum(other.halves, |it| !is_for_one(it) && self.may_grant(it, other))
        });
        ensure(21, !both_win, || {
            format!("{} and {} could both win term {}", one.member.id, other.member.id, self.term)
        })
    }

    fn may_grant(&self, voter: MemberId, candidate: Contender<'_>) -> bool {
        match self.annals.votes.get(&(self.term, voter)) {
            Some(vote) => *vote == candidate.member,
            None if voter == candidate.member => true,
            None => {
                let is_older =
                    self.scene.durable_last(voter).is_some_and(|it| it <= candidate.last);
                is_older && !self.scene.is_term_durable(voter, self.term.next())
            }
        }
    }
}

fn has_quorum(halves: &[Vec<MemberId>], grants: impl Fn(MemberId) -> bool) -> bool {
    halves.iter().all(|half| 2 * half.iter().filter(|voter| grants(**voter)).count() > half.len())
}
