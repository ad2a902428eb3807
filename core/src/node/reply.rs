//! Replies to clients, which are never longer than their requests.

use serde::Serialize;

use super::pending::{Pending, Requester, Work};
use super::{Destination, Node, Platform};
use crate::configuration::MembersBuffer;
use crate::encode::encoded_length;
use crate::machine::StateMachine;
use crate::message::{AdminAnswer, Answer, Refusal, Reply};
use crate::seal::Seal;
use crate::wire::body::Kind;
use crate::wire::{self, ClientRoute, HEADER_BYTES, Header, MAX_NUMBER, Route};

/// The discriminants of the [`Answer`] variants whose payload is encoded in place.
const APPLIED: u8 = 1;
const ANSWERED: u8 = 2;
const STATUS: u8 = 3;
const PEERS: u8 = 9;

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Writes the next reply that is ready.
    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    pub(super) fn write_answer(
        &mut self,
        buffer: &mut [u8],
    ) -> Option<(Destination<P::Address>, usize)> {
        // Skip replies that cannot be sent. Each iteration removes one from the table.
        for _ in 0..=PENDING {
            let Pending { requester, work } = self.pending.take_answered()?;
            // Nothing depends on this number, so it may wrap.
            self.reply_number =
                if self.reply_number < MAX_NUMBER { self.reply_number + 1 } else { 1 };
            if let Some(length) = self.write_within_limit(&requester, &work, buffer) {
                return Some((Destination::Client(requester.address), length));
            }
        }
        None
    }

    /// Writes a reply, or a refusal that says how long the request must be.
    fn write_within_limit(
        &self,
        requester: &Requester<P::Address>,
        work: &Work<P>,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let written = self.write_work(requester, work, buffer);
        let needed = match written {
            Some(length) if length <= requester.length => return Some(length),
            Some(length) => length,
            None => buffer.len(),
        };
        let needed = u32::try_from(needed).unwrap_or(u32::MAX);
        let refused = Answer::Refused(Refusal::AnswerLongerThanRequest(needed));
        let written = self.write_plain(requester, refused, buffer);
        written.filter(|length| *length <= requester.length)
    }

    fn write_work(
        &self,
        requester: &Requester<P::Address>,
        work: &Work<P>,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let answer = match work {
            // The client retries, and is answered from its session once the copies exist.
            Work::Applied(entry, _) if !self.may_acknowledge(*entry) => Answer::Unknown,
            Work::Applied(entry, response) => {
                let place = [entry.term.0, entry.index.0];
                return self.write_payload(requester, APPLIED, &place, response, buffer);
            }
            // The read was confirmed just before a leader's snapshot emptied the machine.
            Work::Ready(_) if self.raft.is_restoring() => Answer::Busy,
            Work::Ready(query) => {
                let place = [self.raft.applied().0];
                let answer = self.machine.query(query);
                return self.write_payload(requester, ANSWERED, &place, &answer, buffer);
            }
            Work::Status { with_details } => {
                return self.write_status(requester, *with_details, buffer);
            }
            Work::Members => return self.write_members(requester, buffer),
            Work::Admin(answer) => Answer::Admin(*answer),
            Work::Peers(first) => return self.write_peers(requester, *first, buffer),
            #[cfg(feature = "alloc")]
            Work::Opened(session) if self.sessions.wide.contains(*session) => {
                Answer::OpenedWide(*session)
            }
            Work::Opened(session) => Answer::Opened(*session),
            Work::NotLeader(leader) => Answer::NotLeader(*leader),
            Work::Busy => Answer::Busy,
            Work::Unknown
            | Work::Entry(..)
            | Work::Query(..)
            | Work::OtherEpoch(_)
            | Work::Change(..) => Answer::Unknown,
            Work::Expired => Answer::SessionExpired,
            Work::Refused(refusal) => Answer::Refused(*refusal),
        };
        self.write_plain(requester, answer, buffer)
    }

    /// Writes the status. Kept out of line, because it is large.
    #[inline(never)]
    fn write_status(
        &self,
        requester: &Requester<P::Address>,
        with_details: bool,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let status = self.status();
        self.write_payload(requester, STATUS, &[], &status.payload(with_details), buffer)
    }

    /// Writes the current configuration.
    fn write_members(&self, requester: &Requester<P::Address>, buffer: &mut [u8]) -> Option<usize> {
        let configuration = self.raft.configuration();
        let mut space = MembersBuffer::<MEMBERS>::new();
        let answer = AdminAnswer::Members {
            version: configuration.index,
            is_committed: configuration.index <= self.raft.commit(),
            members: space.encode(&configuration.members)?,
        };
        self.write_plain(requester, Answer::Admin(answer), buffer)
    }

    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    fn header(&self, requester: &Requester<P::Address>) -> Header {
        let route = ClientRoute {
            cluster: self.raft.cluster(),
            epoch: self.raft.hard_state().epoch,
            client: requester.client,
        };
        Header { number: self.reply_number, route: Route::Client(route) }
    }

    #[cfg_attr(not(target_pointer_width = "64"), inline(never))]
    fn write_plain(
        &self,
        requester: &Requester<P::Address>,
        answer: Answer<'_>,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let from = self.raft.member().id;
        let reply = Reply { echo: requester.number, from, answer };
        let seal = self.raft.seal_ref();
        wire::encode_with(&self.header(requester), Kind::Reply, seal, buffer, |writer| {
            writer.postcard(&reply)
        })
    }

    /// Writes a reply with its payload encoded in place: the variant, `numbers` (a term and index,
    /// an index, or nothing), the payload's length and the payload.
    fn write_payload<T: Serialize>(
        &self,
        requester: &Requester<P::Address>,
        variant: u8,
        numbers: &[u64],
        payload: &T,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let seal = self.raft.seal_ref();
        let size = encoded_length(payload)?;
        wire::encode_with(&self.header(requester), Kind::Reply, seal, buffer, |writer| {
            writer.varint(requester.number)?;
            writer.varint(u64::from(self.raft.member().id.0))?;
            writer.byte(variant)?;
            for number in numbers {
                writer.varint(*number)?;
            }
            writer.varint(u64::try_from(size).unwrap_or(u64::MAX))?;
            writer.postcard(payload)
        })
    }

    /// Writes as many peers as fit the request's length, but at least one, so that a client with
    /// too little padding learns how much it needs.
    #[inline(never)]
    fn write_peers(
        &self,
        requester: &Requester<P::Address>,
        first: u8,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let seal = self.raft.seal_ref();
        let total = self.raft.peers().count();
        let passed = usize::from(first);
        let room = requester.length.min(buffer.len());
        let room = room.saturating_sub(PEERS_BYTES).saturating_sub(P::Seal::BYTES);
        let mut count = 0_usize;
        let mut size = 0_usize;
        for peer in self.raft.peers().skip(passed) {
            let grown = size.saturating_add(encoded_length(&peer)?);
            if count > 0 && grown > room {
                break;
            }
            count = count.saturating_add(1);
            size = grown;
        }
        wire::encode_with(&self.header(requester), Kind::Reply, seal, buffer, |writer| {
            writer.varint(requester.number)?;
            writer.varint(u64::from(self.raft.member().id.0))?;
            writer.byte(PEERS)?;
            writer.byte(first)?;
            writer.byte(u8::try_from(total).unwrap_or(u8::MAX))?;
            writer.varint(u64::try_from(size).unwrap_or(u64::MAX))?;
            self.raft.peers().skip(passed).take(count).try_for_each(|peer| writer.postcard(&peer))
        })
    }
}

/// The maximum size of a page without its peers: header, client route, request number, node id,
/// variant, offset and total, and page length.
const PEERS_BYTES: usize = HEADER_BYTES + 24 + 7 + 5 + 1 + 2 + 3;
