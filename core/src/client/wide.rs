//! What a host needs from a client to use a [wide session](crate::lanes), and to close any.

use rand_core::Rng;

use super::request::{CHECK_BYTES, command_room};
use super::ticket::RESUMERS_NUMBERS;
use super::{Client, Kind, Phase, Session, StartError};
use crate::lanes::{LANES, SessionKind, lane_client, lane_of};
use crate::message::Want;
use crate::seal::Seal;
use crate::types::{ClientId, Epoch, SessionId, Ticks};
use crate::wire::PaddingHint;

/// An open wide session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The client that has opened it.
    pub client: ClientId,
    /// The epoch in which it is valid.
    pub epoch: Epoch,
    /// Its id.
    pub session: SessionId,
}

/// Where the next command in one lane continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lane {
    sequence: u64,
    /// The number of the lane's last request.
    number: u64,
}

impl Lane {
    /// The unused lane with this index, which is below [`LANES`].
    #[must_use]
    pub fn new(index: u16) -> Self {
        Self { sequence: u64::from(LANES) + u64::from(index), number: 0 }
    }

    /// The sequence number of its command.
    #[must_use]
    pub const fn sequence(self) -> u64 {
        self.sequence
    }

    /// The number of the last request before that command.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.number
    }

    /// The lane after a command whose last request had this number.
    #[must_use]
    pub fn next(self, number: u64) -> Self {
        Self { sequence: self.sequence.saturating_add(LANES.into()), number }
    }

    /// Like [`next`](Self::next), if other clients may resume that command.
    #[must_use]
    pub fn after_ticket(self, number: u64) -> Self {
        self.next(number.saturating_add(RESUMERS_NUMBERS))
    }
}

impl<A: Copy + PartialEq, S: Seal, R: Rng, const SERVERS: usize, const BYTES: usize>
    Client<A, S, R, SERVERS, BYTES>
{
    /// Starts to open a session, or to check the one that is open. It ends as an answered query. The
    /// session is a plain one unless the cluster has wide ones.
    ///
    /// # Errors
    /// [`StartError`]: nothing has changed.
    pub(crate) fn open(&mut self, kind: SessionKind) -> Result<(), StartError> {
        self.start(Kind::Open(PaddingHint::encode_kind(kind)), 0, |_| Some(0))
    }

    /// Its session, if that is a wide one. Other clients send the commands.
    pub(crate) fn grant(&self) -> Option<Grant> {
        let Session { id: session, epoch, .. } = self.session.filter(|session| session.is_wide)?;
        Some(Grant { client: self.id, epoch, session })
    }

    /// Makes this client send its next command in a lane. It forgets its own session and operation.
    pub(crate) fn enter_lane(&mut self, grant: Grant, lane: Lane) {
        (self.id, self.number) = (lane_client(grant.client, lane_of(lane.sequence)), lane.number);
        // Checking the session is up to the client that has opened it.
        let session = Session::new(grant.session, grant.epoch, lane.sequence, Ticks::NEVER);
        (self.session, self.phase) = (Some(session), Phase::Idle);
    }

    /// Counts the copies of its new command that a stream has sent. It accepts the replies to those.
    pub(crate) const fn count_sent(&mut self, copies: u64) {
        (self.number, self.asked_at) = (self.number.saturating_add(copies), self.now);
    }

    /// Pads its commands for short responses again.
    pub(crate) const fn expect_short_response(&mut self) {
        self.command_room = command_room(S::BYTES);
    }

    /// The number of its last request.
    pub(crate) const fn last_number(&self) -> u64 {
        self.number
    }

    /// Gives up its session, and writes the notice for the leader, which needs no reply. There is
    /// none while a ticket may need the session.
    pub(crate) fn close(&mut self, buffer: &mut [u8]) -> Option<(A, usize)> {
        let is_idle = matches!(self.phase, Phase::Idle);
        let session = self.session.filter(|session| is_idle && !session.has_ticket)?;
        let (number, hint) = (self.number.saturating_add(1), PaddingHint::Close(session.id));
        let length =
            self.write_request(number, &Want::Status, CHECK_BYTES + S::BYTES, hint, buffer)?;
        self.drop_session();
        Some((self.servers.get(self.target)?.address, length))
    }
}
