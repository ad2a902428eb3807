//! The node's concrete types, and its interface to an optional caller.

use coracle::{Array, Checksum, Dropped, Node, NodeError, Platform, Ticks};

use crate::capacities::{
    ADDRESS_BYTES, LOG_BYTES, LOG_SLOTS, MEMBERS, PENDING, RESPONSE_BYTES, SESSIONS,
};
use crate::errors::Error;
use crate::field::Field;
use crate::machine::Machine;
use crate::options::Random;
use crate::sealing::Sealing;
use crate::store::{Failure, Store};
use crate::values::InlineBytes;

/// The types of a node's parts.
pub(crate) struct Parts;

pub(crate) type Log = Array<LOG_BYTES, LOG_SLOTS>;

impl Platform for Parts {
    /// The log lives next to the node, and never passes through the stack.
    type Memory = Field<Log>;
    type Random = Random;
    type Seal = Checksum;
    type Storage = Store;
    type Machine = Machine;
    type Address = InlineBytes<ADDRESS_BYTES>;
}

pub(crate) type Member = Node<Parts, MEMBERS, SESSIONS, PENDING>;

pub(crate) type CoreEvent<'b> =
    coracle::Event<'b, InlineBytes<ADDRESS_BYTES>, InlineBytes<RESPONSE_BYTES>>;

/// Per-node state outside the `Node` itself.
pub(crate) struct Auxiliary {
    pub(crate) random: Random,
    pub(crate) caller: Option<&'static mut dyn Calls>,
    pub(crate) sealing: Sealing,
}

/// The outcome of a command.
pub(crate) enum CommandEnd {
    Applied { term: u64, index: u64, response: InlineBytes<RESPONSE_BYTES> },
    Failed(Error),
}

/// The layer between the program and a node. The node uses it only through this trait, so programs
/// without a caller do not link its code.
pub(crate) trait Calls {
    fn command(&mut self, command: &[u8]) -> Result<(), Error>;
    fn receive(
        &mut self,
        member: &mut Member,
        from: InlineBytes<ADDRESS_BYTES>,
        datagram: &[u8],
    ) -> Result<(), Dropped>;
    fn poll<'b>(
        &mut self,
        member: &mut Member,
        buffer: &'b mut [u8],
    ) -> Result<Option<CoreEvent<'b>>, NodeError<Failure>>;
    fn ended(&mut self, buffer: &mut [u8]) -> Option<CommandEnd>;
    fn next_timeout(&self, member: &Member) -> Option<Ticks>;
}
