//! A client that knows the types of a state machine.

use core::marker::PhantomData;

use rand_core::Rng;
use serde::{Deserialize, de::DeserializeOwned};

use super::{Client, ClientDropped, ClientEvent, Fate, Outcome, StartError};
use crate::encode::{encode, read_whole};
use crate::machine::StateMachine;
use crate::seal::Seal;
use crate::types::{EntryId, Index, Ticks};

/// A typed [`Client`], which encodes the commands and queries of state machine `M` and decodes its
/// responses.
///
/// ```
/// use coracle::{Checksum, Client, ClientOptions, ClusterId, MachineClient, MachineEvent};
/// use coracle::{RandomFn, Server, StateMachine, Ticks};
/// # use coracle::{BadSnapshot, Full, Sink, Source};
/// # struct Sum;
/// # impl StateMachine for Sum {
/// #     type Command<'a> = u64; type Response = u64; type Query = (); type Answer<'a> = u64;
/// #     fn apply(&mut self, _: u64) -> u64 { 0 }
/// #     fn query(&self, _: &()) -> u64 { 0 }
/// #     fn snapshot<K: Sink>(&self, _: &mut K) -> Result<(), Full> { Ok(()) }
/// #     fn restore<K: Source>(&mut self, _: &mut K) -> Result<(), BadSnapshot> { Ok(()) }
/// # }
/// # fn hardware_random() -> u64 { 4 }
/// # fn send(_: [u8; 4], _: &[u8]) {}
///
/// // One server, and commands and responses of up to 64 bytes. A tick is a millisecond.
/// let options = ClientOptions::new(ClusterId(7), Ticks(20));
/// let servers = [Server::new([10, 0, 0, 1])];
/// let client = Client::<_, _, _, 1, 64>::new(options, &servers, RandomFn(hardware_random), Checksum);
/// let mut client = MachineClient::<Sum, _, _, _, 1, 64>::new(client.unwrap());
///
/// client.command(&5).unwrap();
/// let mut buffer = [0; 1200];
/// while let Some(event) = client.poll(&mut buffer) {
///     match event {
///         MachineEvent::Send { to, datagram } => send(to, datagram),
///         MachineEvent::Applied { response, .. } => assert_eq!(response, 5),
///         _ => {}
///     }
/// }
/// ```
#[derive(Debug)]
pub struct MachineClient<M, A, S, R, const SERVERS: usize, const BYTES: usize> {
    client: Client<A, S, R, SERVERS, BYTES>,
    machine: PhantomData<fn() -> M>,
}

/// An event from polling a [`MachineClient`]. `R` is the state machine's response type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[allow(clippy::large_enum_variant, reason = "nothing is kept: it lives until the next poll")]
pub enum MachineEvent<'b, A, R> {
    /// Send a request.
    Send {
        /// The server.
        to: A,
        /// The whole datagram.
        datagram: &'b [u8],
    },
    /// The command was committed and applied exactly once.
    Applied {
        /// The entry that took effect.
        entry: EntryId,
        /// The response of the state machine.
        response: R,
    },
    /// The query was answered.
    Answered {
        /// The last entry applied when the query ran.
        index: Index,
        /// The answer.
        answer: AnswerBytes<'b>,
    },
    /// The operation ended in some other way. The outcome says whether a command may have taken
    /// effect.
    Ended(Outcome<'b>),
}

/// The answer to a query, which may borrow from the buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct AnswerBytes<'b>(&'b [u8]);

impl<'b> AnswerBytes<'b> {
    /// Decodes it as the return type of [`StateMachine::query`], or any type with the same postcard
    /// encoding. `None` if that fails.
    #[must_use]
    pub fn read<T: Deserialize<'b>>(self) -> Option<T> {
        read_whole(self.0)
    }

    /// Its postcard bytes.
    #[must_use]
    pub const fn bytes(self) -> &'b [u8] {
        self.0
    }
}

impl<'b, A, R: DeserializeOwned> MachineEvent<'b, A, R> {
    /// Converts an untyped outcome.
    fn ended(outcome: Outcome<'b>) -> Self {
        match outcome {
            Outcome::Applied { entry, response } => match read_whole(response) {
                Some(response) => Self::Applied { entry, response },
                None => Self::Ended(outcome),
            },
            Outcome::Answered { index, answer } => {
                Self::Answered { index, answer: AnswerBytes(answer) }
            }
            Outcome::Status(_)
            | Outcome::Peers { .. }
            | Outcome::Admin(_)
            | Outcome::Refused { .. }
            | Outcome::SessionExpired
            | Outcome::EpochEnded
            | Outcome::AnswerTooLong { .. } => Self::Ended(outcome),
        }
    }
}

impl<M, A, S, R, const SERVERS: usize, const BYTES: usize> MachineClient<M, A, S, R, SERVERS, BYTES>
where
    M: StateMachine,
    A: Copy + PartialEq,
    S: Seal,
    R: Rng,
{
    /// Wraps an untyped client.
    pub const fn new(client: Client<A, S, R, SERVERS, BYTES>) -> Self {
        Self { client, machine: PhantomData }
    }

    /// Starts a command.
    ///
    /// # Errors
    /// See [`Client::command`].
    pub fn command(&mut self, command: &M::Command<'_>) -> Result<(), StartError> {
        self.client.command_with(|room| encode(command, room))
    }

    /// Starts a linearizable read.
    ///
    /// # Errors
    /// See [`Client::command`].
    pub fn query(&mut self, query: &M::Query) -> Result<(), StartError> {
        self.client.query_with(|room| encode(query, room))
    }

    /// Handles a datagram; see [`Client::step`].
    ///
    /// # Errors
    /// [`ClientDropped`] says why the datagram was dropped. It was counted; nothing else has
    /// changed.
    pub fn step(&mut self, from: A, datagram: &[u8]) -> Result<(), ClientDropped> {
        self.client.step(from, datagram)
    }

    /// Sets the clock; see [`Node::tell_time`](crate::Node::tell_time).
    pub fn tell_time(&mut self, now: Ticks) {
        self.client.tell_time(now);
    }

    /// The ticks until the next poll is due; see [`Client::next_timeout`].
    #[must_use]
    pub fn next_timeout(&self) -> Option<Ticks> {
        self.client.next_timeout()
    }

    /// Returns the next datagram to send or the operation's outcome, if any. `buffer` is as for
    /// [`Client::poll`].
    pub fn poll<'b>(&mut self, buffer: &'b mut [u8]) -> Option<MachineEvent<'b, A, M::Response>> {
        self.poll_for::<true>(buffer)
    }

    /// Like [`poll`](Self::poll). `OPERATOR` is as for [`Client::step_for`].
    pub(crate) fn poll_for<'b, const OPERATOR: bool>(
        &mut self,
        buffer: &'b mut [u8],
    ) -> Option<MachineEvent<'b, A, M::Response>> {
        Some(match self.client.poll_for::<OPERATOR>(buffer)? {
            ClientEvent::Send { to, datagram } => MachineEvent::Send { to, datagram },
            ClientEvent::Finished { outcome, .. } => MachineEvent::ended(outcome),
        })
    }

    /// Cancels the current operation; see [`Client::cancel`].
    pub const fn cancel(&mut self) -> Fate {
        self.client.cancel()
    }

    /// The untyped client, for status, members, tickets and counters.
    #[must_use]
    pub const fn client(&self) -> &Client<A, S, R, SERVERS, BYTES> {
        &self.client
    }

    /// Mutable access to the untyped client.
    pub const fn client_mut(&mut self) -> &mut Client<A, S, R, SERVERS, BYTES> {
        &mut self.client
    }
}
