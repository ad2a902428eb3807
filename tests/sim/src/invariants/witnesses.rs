//! Checks for witnesses, which vote but keep no log: parts of invariants 1, 2, 5, 6 and 7.

use coracle::internal::message::{AppendReply, Message};
use coracle::{EntryId, Epoch, Index, RoleName};

use super::{Annals, Chronicle, Scene, Sent, Verdict, View, annals, ensure};
use crate::entries::Known;

impl Chronicle {
    /// Checks that a witness only follows and applies nothing. Its stored entry id never decreases
    /// across restarts, and its in-memory one is never lower.
    pub(super) fn look_at_witness(
        &mut self,
        node: usize,
        view: &View,
        scene: &impl Scene,
    ) -> Verdict {
        let id = view.member.id;
        ensure(1, matches!(view.role.0, RoleName::Follower | RoleName::Blank), || {
            format!("{id} is a witness, and {:?}", view.role)
        })?;
        let has_applied = view.applied > Index::ZERO || scene.digest() != self.lives[node].digest;
        ensure(2, !has_applied, || format!("{id} is a witness, and applies something"))?;
        let annals = annals(&mut self.epochs, view.hard.epoch);
        let stored = scene.seen(view.member).unwrap_or_default();
        let before = annals.seen.entry(view.member).or_default();
        ensure(7, stored >= *before && view.last >= *before, || {
            format!("{id} had seen {before:?}, stores {stored:?} now and says {:?}", view.last)
        })?;
        *before = stored;
        let is_one = view.last == EntryId::default() || annals.entries.contains_key(&view.last);
        ensure(4, is_one, || format!("{id} has seen {:?}, which nobody has", view.last))?;
        self.lives[node].view = *view;
        Ok(())
    }

    /// Looks up an entry that any node has held.
    #[must_use]
    pub fn entry(&self, epoch: Epoch, id: EntryId) -> Option<Known> {
        let (_, annals) = self.epochs.iter().find(|(of, _)| *of == epoch)?;
        annals.entries.get(&id).map(|origin| Known { id, hash: origin.hash })
    }
}

impl Annals {
    /// Whether a log that ends with `last` has this entry.
    pub(super) fn covers(&self, last: EntryId, entry: EntryId) -> bool {
        let mut at = last;
        while at.index > entry.index {
            let Some(origin) = self.entries.get(&at) else { break };
            at = origin.previous;
        }
        at == entry
    }
}

impl Sent<'_> {
    /// Checks that a witness sends no requests.
    pub(super) fn is_of_witness(&self) -> Verdict {
        let is_leading = match self.message {
            Message::PreVote(_) | Message::Vote(_) | Message::Boot(_) | Message::Append(_) => true,
            Message::Chunk(_) | Message::TimeoutNow(_) | Message::Request(_) => true,
            Message::Hello(_) | Message::HelloReply(_) | Message::BootReply(_) => false,
            Message::PreVoteReply(_) | Message::VoteReply(_) | Message::AppendReply(_) => false,
            Message::ChunkReply(_) | Message::ReadRequest(_) | Message::ReadReply(_) => false,
            Message::Ask(_) | Message::Signal(_) => true,
            Message::Promise(promise) => !promise.is_grant,
            Message::Lend(_) | Message::Reminder(_) | Message::Reply(_) => false,
        };
        ensure(1, !is_leading, || {
            format!("{} is a witness, and says {:?}", self.view.member.id, self.message)
        })
    }

    /// Checks that a witness acknowledges only entries that it has stored in its leader's term.
    pub(super) fn has_seen(&self, reply: &AppendReply, index: Index) -> Verdict {
        let seen = self.durable.seen.unwrap_or_default();
        ensure(6, seen.term == reply.term && seen.index >= index, || {
            let id = self.view.member.id;
            format!("{id} acknowledges entry {index} in term {}, and stores {seen:?}", reply.term)
        })
    }
}
