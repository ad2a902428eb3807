//! Applies committed commands, each once in its session (thesis 6.3).

use rand_core::Rng;

use super::command::Content;
use super::levels::advance;
use super::sessions::{Admission, Last, Sessions};
use super::{Event, Node, NodeError, Platform, ResponseOf};
use crate::encode::read_whole;
use crate::log::{Entry, Memory};
use crate::machine::StateMachine;
use crate::raft::{Apply, Violation};
use crate::seal::Seal;
use crate::status::count;
use crate::types::{EntryId, SessionId, Term, Ticks};

/// The result of applying an entry.
pub(super) struct Applied<R> {
    pub(super) entry: EntryId,
    /// The session and sequence number of its command, or the session that it opened and zero.
    pub(super) session: Option<(SessionId, u64)>,
    pub(super) effect: Effect<R>,
}

/// An entry's effect on the state.
pub(super) enum Effect<R> {
    /// The state machine applied the command.
    Done(R),
    /// The command is a duplicate, and was applied from this entry.
    Before(EntryId, R),
    /// A session was opened, evicting this many others.
    Opened(SessionId, usize),
    /// The session has ended, or has forgotten the command.
    Expired,
    /// The entry is not a command in any version: it only advances time, or no node wrote it.
    None,
}

/// Why this node cannot apply an entry as the others do. Nothing was applied.
pub(super) enum CannotApply {
    /// The session table is smaller than the log requires.
    Sessions(TooFewSessions),
    /// The command has a level that this program does not support.
    Level,
    /// The command cannot be decoded. Leaders propose only what they can decode, so other members
    /// apply it.
    Undecodable,
}

/// The session table is smaller than the log requires.
pub(super) struct TooFewSessions {
    pub(super) needed: u64,
}

impl From<TooFewSessions> for CannotApply {
    fn from(sessions: TooFewSessions) -> Self {
        Self::Sessions(sessions)
    }
}

impl<E> From<CannotApply> for NodeError<E> {
    fn from(why: CannotApply) -> Self {
        match why {
            CannotApply::Sessions(TooFewSessions { needed }) => Self::Sessions { needed },
            CannotApply::Level => Self::Violation(Violation::Level),
            CannotApply::Undecodable => Self::Violation(Violation::Undecodable),
        }
    }
}

/// Applies one entry.
///
/// # Errors
/// `CannotApply` if this node cannot reproduce the entry's effect on other nodes.
pub(super) fn apply<M, R, S, F, const N: usize, const SESSIONS: usize>(
    apply: Apply<'_, M, R, S, N>,
    machine: &mut F,
    sessions: &mut Sessions<F::Response, SESSIONS>,
) -> Result<Option<Applied<F::Response>>, CannotApply>
where
    M: Memory,
    R: Rng,
    S: Seal,
    F: StateMachine,
{
    let Some(entry) = apply.entry() else { return Ok(None) };
    #[cfg(feature = "alloc")]
    if entry.level == super::LONG_LEVEL || sessions.long.is_used() {
        // Borrowing a copy lets the usual path keep the entry in registers.
        let copy = entry;
        let applied = super::long::apply(&copy, apply.clock(), machine, sessions)?;
        apply.done();
        return Ok(Some(applied));
    }
    let applied = apply_entry(&entry, apply.clock(), machine, sessions)?;
    apply.done();
    Ok(Some(applied))
}

/// Like [`apply`], for a machine of level 1 and a copy of the sessions.
#[cfg(feature = "alloc")]
pub(super) fn rehearse<F: StateMachine, const SESSIONS: usize>(
    entry: &Entry<'_>,
    machine: &mut F,
    sessions: &mut Sessions<F::Response, SESSIONS>,
) -> Result<Applied<F::Response>, CannotApply> {
    let no_clock = (Ticks(0), None);
    if entry.level == super::LONG_LEVEL || sessions.long.is_used() {
        super::long::apply(entry, no_clock, machine, sessions)
    } else {
        apply_entry(entry, no_clock, machine, sessions)
    }
}

/// Applies an entry that holds a whole command. The clock comes with our term if we lead.
#[inline(always)]
pub(super) fn apply_entry<F: StateMachine, const SESSIONS: usize>(
    entry: &Entry<'_>,
    (clock, leading_term): (Ticks, Option<Term>),
    machine: &mut F,
    sessions: &mut Sessions<F::Response, SESSIONS>,
) -> Result<Applied<F::Response>, CannotApply> {
    let id = entry.id;
    let data = advance(machine, entry, clock, leading_term).ok_or(CannotApply::Level)?;
    let mut asked_by = None;
    let effect = match Content::read(data) {
        Some(Content::Plain(command)) => {
            Effect::Done(machine.apply(read_whole(command).ok_or(CannotApply::Undecodable)?))
        }
        Some(Content::Open(client, most)) => {
            let (session, evicted) = sessions.open(id.index, client, most)?;
            asked_by = Some((session, 0));
            Effect::Opened(session, evicted)
        }
        #[cfg(feature = "alloc")]
        Some(Content::OpenWith(opening)) if sessions.wide.is_on() => {
            let (session, evicted) = sessions.open_with(id.index, &opening)?;
            asked_by = Some((session, 0));
            Effect::Opened(session, evicted)
        }
        #[cfg(feature = "alloc")]
        Some(Content::OpenWith(_)) => Effect::None,
        Some(Content::Session { session, sequence, command }) => {
            asked_by = Some((session, sequence));
            match sessions.begin(session, sequence, id.index) {
                Admission::New(last) => {
                    let command = read_whole(command).ok_or(CannotApply::Undecodable)?;
                    let response = machine.apply(command);
                    *last = Some(Last::new(sequence, id, response.clone()));
                    Effect::Done(response)
                }
                Admission::Before(entry, response) => Effect::Before(entry, response),
                Admission::Unknown => Effect::Expired,
            }
        }
        None => Effect::None,
    };
    if machine.era().is_some_and(|era| era.known == 0) {
        return Err(CannotApply::Level);
    }
    Ok(Applied { entry: id, session: asked_by, effect })
}

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Records the answer for the request that is waiting for this entry.
    pub(super) fn on_applied<'b>(
        &mut self,
        applied: Option<Applied<ResponseOf<P>>>,
    ) -> Option<Event<'b, P::Address, ResponseOf<P>>> {
        let Applied { entry, session, effect } = applied?;
        let counters = self.raft.counters_mut();
        match &effect {
            Effect::Before(..) => count(&mut counters.duplicates),
            Effect::Opened(_, evicted) => {
                (0..*evicted).for_each(|_| count(&mut counters.sessions_evicted));
            }
            Effect::Expired => count(&mut counters.sessions_expired),
            Effect::Done(_) | Effect::None => {}
        }
        if let Some((session, sequence)) = session
            && self.pending.has_entries()
        {
            self.pending.on_applied(entry, self.sessions.sender(session, sequence), &effect);
        }
        #[cfg(feature = "alloc")]
        match (session, &effect) {
            (Some(_), Effect::Done(response)) => self.count_response(response),
            (_, Effect::None) => self.long.has_work |= self.keeps_burst(),
            _ => {}
        }
        match effect {
            Effect::Done(response) => Some(Event::Applied { entry, response }),
            Effect::Before(..) | Effect::Opened(..) | Effect::Expired | Effect::None => None,
        }
    }
}
