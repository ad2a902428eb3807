//! The caller-provided memory of a node, and guarded access to it.

use core::ffi::c_void;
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
    /// Where the node was started. A copy would still point there.
    home: *mut Self,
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
    /// Lets `build` construct a node in this memory. After an error of `build`, it holds none.
    ///
    /// # Safety
    /// `memory` must be null, or valid for `size` bytes. If `build` succeeds, it must have
    /// initialised `log`, `member`, `event_data` and `auxiliary`.
    #[inline(always)]
    pub(crate) unsafe fn start(
        memory: *mut c_void,
        size: usize,
        build: impl FnOnce(*mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let node = memory.cast::<Self>();
        if node.is_null() || size < size_of::<Self>() || !node.is_aligned() {
            return Err(Error::NodeMemory);
        }
        // SAFETY: it is large enough and aligned, and ours unless a callback has called us.
        unsafe {
            if Self::state(node) == IN_USE {
                return Err(Error::InUse);
            }
            (&raw mut (*node).state).write(IN_USE);
            (&raw mut (*node).home).write(node);
            let built = build(node);
            (&raw mut (*node).state).write(if built.is_ok() { IDLE } else { 0 });
            built
        }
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
        // SAFETY: as for this function.
        match unsafe { Self::state(node) } {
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

    /// Like [`enter`](Self::enter), but refuses a node that has stopped.
    ///
    /// # Safety
    /// As for `enter`.
    pub(crate) unsafe fn enter_running<T>(
        node: *mut Self,
        act: impl FnOnce(&mut Member, &mut Auxiliary) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let checked = |member: &mut Member, auxiliary: &mut Auxiliary| {
            if member.has_stopped() { Err(Error::Stopped) } else { act(member, auxiliary) }
        };
        // SAFETY: as for this function.
        unsafe { Self::enter(node, checked) }
    }

    /// The state, or zero in a copy.
    ///
    /// # Safety
    /// `node` must be aligned memory of this size.
    #[inline(never)]
    unsafe fn state(node: *mut Self) -> State {
        // SAFETY: any bit pattern is a valid number or pointer. C may not have written them.
        let (state, home) = unsafe {
            ((&raw const (*node).state).read_volatile(), (&raw const (*node).home).read_volatile())
        };
        if home == node { state } else { 0 }
    }
}
