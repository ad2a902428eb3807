//! Commands from any member, through a client that lives next to the node in its own memory.

use core::ffi::c_void;
use core::mem::MaybeUninit;

use coracle::{Caller, Checksum, Dropped, MachineEvent, NodeError, Outcome, StartError, Ticks};

use crate::capacities::{ADDRESS_BYTES, COMMAND_BYTES};
use crate::errors::Error;
use crate::member::{Auxiliary, Calls, CommandEnd, CoreEvent, Member, Parts};
use crate::memory::NodeMemory;
use crate::options::Random;
use crate::store::Failure;
use crate::values::{Command, InlineBytes};

/// `coracle_caller`.
pub struct CallerMemory(MaybeUninit<Inner>);

type Inner = Caller<Parts, Random, COMMAND_BYTES>;

impl Calls for Inner {
    fn command(&mut self, command: &[u8]) -> Result<(), Error> {
        self.command(&Command(command)).map_err(|error| match error {
            StartError::TooLarge { .. } => Error::TooLarge,
            _ => Error::Busy,
        })
    }

    fn receive(
        &mut self,
        member: &mut Member,
        from: InlineBytes<ADDRESS_BYTES>,
        datagram: &[u8],
    ) -> Result<(), Dropped> {
        self.step(member, from, datagram)
    }

    fn poll<'b>(
        &mut self,
        member: &mut Member,
        buffer: &'b mut [u8],
    ) -> Result<Option<CoreEvent<'b>>, NodeError<Failure>> {
        self.poll(member, buffer)
    }

    fn ended(&mut self, buffer: &mut [u8]) -> Option<CommandEnd> {
        Some(match self.finished(buffer)? {
            MachineEvent::Applied { entry, response } => {
                CommandEnd::Applied { term: entry.term.0, index: entry.index.0, response }
            }
            MachineEvent::Ended(Outcome::Refused { .. }) => CommandEnd::Failed(Error::TooLarge),
            _ => CommandEnd::Failed(Error::NotKnown),
        })
    }

    fn next_timeout(&self, member: &Member) -> Option<Ticks> {
        self.next_timeout(member)
    }
}

/// Attaches a caller to a node.
///
/// # Safety
/// As documented for `coracle_caller_start` in the header.
pub(crate) unsafe fn start(
    memory: *mut c_void,
    size: usize,
    node: *mut NodeMemory,
    repeat_after: Ticks,
) -> Result<(), Error> {
    let caller = memory.cast::<CallerMemory>();
    if caller.is_null() || size < size_of::<CallerMemory>() || !caller.is_aligned() {
        return Err(Error::NodeMemory);
    }
    let act = |member: &mut Member, auxiliary: &mut Auxiliary| {
        let made = Inner::new(member, OWN, Checksum, auxiliary.random, repeat_after);
        let made = made.map_err(|_| Error::Heartbeat)?;
        // SAFETY: it is large enough, aligned, and exclusively ours for the node's lifetime.
        auxiliary.caller = Some(unsafe { (*caller).0.write(made) });
        Ok(())
    };
    // SAFETY: as for this function.
    unsafe { NodeMemory::enter(node, act) }
}

/// The caller's address at its own node. It matches no network address.
const OWN: InlineBytes<ADDRESS_BYTES> = InlineBytes::full(0xff);
