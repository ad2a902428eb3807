//! Tickets, with which another client can retry a command whose outcome is unknown.

use rand_core::Rng;
use serde::{Deserialize, Serialize};

use super::{Active, Client, Kind, Phase, Session, StartError, request};
use crate::bytes::copy;
use crate::encode::{derived, encode};
use crate::seal::Seal;
use crate::types::{ClientId, Epoch, SessionId};
use crate::wire::MAX_NUMBER;

/// A command whose outcome is unknown, with its session. Another client, even in another process,
/// can send it again, and it still takes effect once.
///
/// Keep it secret: it contains the command, and can be used to send commands in the client's
/// session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Ticket<'a> {
    client: ClientId,
    epoch: Epoch,
    session: SessionId,
    sequence: u64,
    /// The number of the first request that carried the command. At least 1.
    first: u64,
    /// The number of the client's last request. Not below `first`.
    number: u64,
    #[serde(with = "crate::bytes")]
    command: &'a [u8],
}

impl<'a> Ticket<'a> {
    /// The postcard bytes of the command.
    #[must_use]
    pub const fn command(&self) -> &'a [u8] {
        self.command
    }

    /// Encodes the ticket and returns its length, or `None` if the buffer is too short. The
    /// command's length plus 40 bytes is enough.
    #[must_use]
    pub fn encode(&self, buffer: &mut [u8]) -> Option<usize> {
        encode(self, buffer)
    }

    /// Decodes a ticket. `None` unless the bytes are the canonical encoding of one.
    #[must_use]
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let ticket: Self = derived(bytes)?;
        let has_session = ticket.epoch.0 != 0 && ticket.session.0 != 0 && ticket.sequence != 0;
        let has_numbers =
            0 < ticket.first && ticket.first <= ticket.number && ticket.number <= MAX_NUMBER;
        (ticket.client.0 != 0 && has_session && has_numbers).then_some(ticket)
    }
}

impl<A: Copy + PartialEq, S: Seal, R: Rng, const SERVERS: usize, const BYTES: usize>
    Client<A, S, R, SERVERS, BYTES>
{
    /// A ticket for the command that was sent and then cancelled, if any. Pass it to
    /// [`Client::resume`].
    #[must_use]
    pub fn ticket(&self) -> Option<Ticket<'_>> {
        let Phase::Abandoned { first } = self.phase else { return None };
        let Session { id, epoch, sequence, .. } = self.session?;
        let command = self.bytes.get(..self.length)?;
        let (client, session, number) = (self.id, id, self.number);
        Some(Ticket { client, epoch, session, sequence, first, number, command })
    }

    /// Resends a ticket's command, with the id and session of the client that issued it. This
    /// client's next operation leaves that session again. If the issuer still uses it, the issuer
    /// must call [`Client::skip_numbers`] before its next operation.
    ///
    /// # Errors
    /// [`StartError`]: nothing has changed.
    pub fn resume(&mut self, ticket: &Ticket<'_>) -> Result<(), StartError> {
        let Ticket { client, epoch, session: id, sequence, first, number, command } = *ticket;
        self.check_start()?;
        if number >= MAX_NUMBER {
            return Err(StartError::Exhausted);
        }
        let limit = self.limit(request::command_bytes(S::BYTES));
        if command.len() > limit {
            return Err(StartError::TooLarge { limit });
        }
        let room = self.bytes.get_mut(..command.len()).ok_or(StartError::TooLarge { limit })?;
        copy(room, command);
        self.length = command.len();
        // Higher numbers from under another id could be those that the issuer uses next.
        self.number = if self.id == client { self.number.max(number) } else { number };
        self.id = client;
        self.session = Some(Session {
            has_ticket: true,
            is_borrowed: true,
            ..Session::new(id, epoch, sequence, self.now)
        });
        self.phase = Phase::Active(Active::new(Kind::Command, first));
        Ok(())
    }

    /// Leaves the next 2^20 request numbers to the clients that resume this one's ticket. They have
    /// its id, so only the number tells a reply to them from one to its next operation. Does
    /// nothing during an operation.
    pub fn skip_numbers(&mut self) {
        if self.is_idle() {
            self.number = self.number.saturating_add(RESUMERS_NUMBERS).min(MAX_NUMBER);
        }
    }

    /// Draws a new id, so that the next command opens a new session. A cancelled command can no
    /// longer be retried. Does nothing during an operation.
    pub fn leave_session(&mut self) {
        if self.is_idle() {
            self.phase = Phase::Idle;
            self.drop_session();
        }
    }
}

/// Enough for hours of retries.
pub(super) const RESUMERS_NUMBERS: u64 = 1 << 20;
