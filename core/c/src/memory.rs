//! The caller-provided memory of a node, and guarded access to it.

use core::mem::MaybeUninit;

use coracle::Address;
use coracle_flash::Flash;

use crate::capacities::{ADDRESS_BYTES, RESPONSE_BYTES};
use crate::errors::Error;
use crate::flash::Driver;
use crate::member::{Auxiliary, Log, Member};
use crate::values::InlineBytes;

/// `coracle_node`. It is self-referential, so never take a reference to the whole.
#[repr(C)]
pub struct NodeMemory {
    state: State,
    pub(crate) log: Log,
    pub(crate) flash: MaybeUninit<Flash<Driver>>,
    pub(crate) member: MaybeUninit<Member>,
    pub(crate) event_data: EventData,
    pub(crate) auxiliary: MaybeUninit<Auxiliary>,
}

/// The data of the last polled event.
pub(crate) struct EventData {
    pub(crate) response: InlineBytes<RESPONSE_BYTES>,
    pub(crate) client: InlineBytes<ADDRESS_BYTES>,
    pub(crate) peer: Address,
}

/// Magic numbers, unlikely to occur in uninitialised memory.
type State = u32;
const IDLE: State = 0x636f_7261;
const IN_USE: State = 0x636c_6521;

impl NodeMemory {
    /// Marks the memory as holding no node.
    ///
    /// # Safety
    /// `node` must be writable.
    pub(crate) unsafe fn clear(node: *mut Self) {
        // SAFETY: guaranteed by the caller.
        unsafe { (&raw mut (*node).state).write(0) };
    }

    /// Marks the memory as holding a node.
    ///
    /// # Safety
    /// `log`, `member`, `event_data` and `auxiliary` must be initialised.
    pub(crate) unsafe fn set(node: *mut Self) {
        // SAFETY: guaranteed by the caller.
        unsafe { (&raw mut (*node).state).write(IDLE) };
    }

    /// Runs `act` with exclusive access to the node.
    ///
    /// # Safety
    /// `node` must be null, or aligned memory of this size that no other thread uses.
    pub(crate) unsafe fn enter<T>(
        node: *mut Self,
        act: impl FnOnce(&mut Member, &mut Auxiliary) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if node.is_null() {
            return Err(Error::Argument);
        }
        // SAFETY: guaranteed by the caller. The pointers are to different fields.
        let (state, member, auxiliary) = unsafe {
            (&raw mut (*node).state, &raw mut (*node).member, &raw mut (*node).auxiliary)
        };
        // SAFETY: any bit pattern is a valid number.
        match unsafe { state.read() } {
            IDLE => {}
            IN_USE => return Err(Error::InUse),
            _ => return Err(Error::NotStarted),
        }
        // SAFETY: as above. Re-entrant callbacks will find the node in use.
        unsafe { state.write(IN_USE) };
        // SAFETY: the node is initialised, and no other reference exists while it is in use.
        let (member, auxiliary) =
            unsafe { ((*member).assume_init_mut(), (*auxiliary).assume_init_mut()) };
        let acted = act(member, auxiliary);
        // SAFETY: as above.
        unsafe { state.write(IDLE) };
        acted
    }
}
