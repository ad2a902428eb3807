//! Constructs a node in place, in memory provided by C.

use core::ffi::c_void;
use core::mem::MaybeUninit;

use coracle::{Checksum, NodeId, Raft, RaftOf, VolatileSnapshots};
use coracle_flash::Flash;

use crate::capacities::MEMBERS;
use crate::errors::Error;
use crate::flash::{FlashOptions, identity};
use crate::machine::Machine;
use crate::member::{Auxiliary, Log, Member, Parts};
use crate::memory::{EventData, NodeMemory};
use crate::options::{Options, Random};
use crate::sealing::Sealing;
use crate::sized::{self, read_struct};
use crate::store::Store;
use crate::values::InlineBytes;

/// Starts a node without durable storage.
///
/// # Safety
/// As documented for `coracle_start` in the header.
#[inline(never)]
pub(crate) unsafe fn start(
    memory: *mut c_void,
    size: usize,
    options: *const Options,
) -> Result<(), Error> {
    // SAFETY: as for this function.
    let (node, options) = unsafe { (empty(memory, size)?, read_struct(options)?) };
    let core = options.for_core()?;
    let (random, machine) = (options.random()?, options.machine()?);
    let mut space = [NodeId(0); MEMBERS];
    let others = options.others(&mut space)?;
    if options.snapshots_size > 0 && machine.snapshot.is_none() {
        return Err(Error::Callback);
    }
    // SAFETY: the options state this length, and the node now owns the memory.
    let areas: &'static mut [u8] =
        unsafe { sized::space(options.snapshots, options.snapshots_size) }?;
    let half = areas.len() / 2;
    let (kept, staged) = areas.split_at_mut_checked(half).unwrap_or_default();
    // SAFETY: the memory is ours, and nobody refers to it yet.
    let log = unsafe { clean_log(node) };
    let store = Store::Memory(VolatileSnapshots::new(kept, staged));
    // SAFETY: as above.
    let place = unsafe { place(node, &core, random) };
    put(place, Raft::new(&core, others, log, random, Checksum), store, machine)?;
    // SAFETY: all fields are initialised.
    unsafe { NodeMemory::set(node) };
    Ok(())
}

/// Starts a node from its flash.
///
/// # Safety
/// As documented for `coracle_start_with_flash` in the header.
#[inline(never)]
pub(crate) unsafe fn start_with_flash(
    memory: *mut c_void,
    size: usize,
    options: *const Options,
    flash: *const FlashOptions,
) -> Result<(), Error> {
    // SAFETY: as for this function.
    let (node, options, flash) =
        unsafe { (empty(memory, size)?, read_struct(options)?, read_struct(flash)?) };
    let core = options.for_core()?;
    let (random, machine) = (options.random()?, options.machine()?);
    let mut space = [NodeId(0); MEMBERS];
    let others = options.others(&mut space)?;
    if machine.snapshot.is_none() {
        return Err(Error::Callback);
    }
    // SAFETY: the options state this length, and nothing else uses the buffer until we return.
    let buffer = unsafe { sized::space(flash.buffer, flash.buffer_size) }?;
    let opened = Flash::open(flash.driver()?, flash.layout(), identity(&core))?;
    // SAFETY: the memory is ours, and nobody refers to it yet.
    let (log, flash) = unsafe { (clean_log(node), (*node).flash.write(opened)) };
    // SAFETY: as above.
    let place = unsafe { place(node, &core, random) };
    let started = flash.start(&core, others, (log, random, Checksum), buffer);
    let snapshot = flash.recovered().and_then(|recovered| recovered.snapshot);
    let member = put(place, started, Store::Flash(flash), machine)?;
    if let Some(snapshot) = snapshot {
        member.restore_kept(snapshot.length)?;
    }
    // SAFETY: all fields are initialised.
    unsafe { NodeMemory::set(node) };
    Ok(())
}

/// Checks that the memory can hold a node, and marks it empty.
///
/// # Safety
/// `memory` must be null, or valid for `size` bytes.
unsafe fn empty(memory: *mut c_void, size: usize) -> Result<*mut NodeMemory, Error> {
    let node = memory.cast::<NodeMemory>();
    if node.is_null() || size < size_of::<NodeMemory>() || !node.is_aligned() {
        return Err(Error::NodeMemory);
    }
    // SAFETY: it is large enough and aligned.
    unsafe { NodeMemory::clear(node) };
    Ok(node)
}

/// Zeroes the log's memory in place.
///
/// # Safety
/// `node` must be a node's memory, with no live references into it.
unsafe fn clean_log(node: *mut NodeMemory) -> &'static mut Log {
    // SAFETY: the field is within the memory.
    let log = unsafe { &raw mut (*node).log };
    // SAFETY: it consists of integers, and nothing else refers to it. The header requires the
    // memory to outlive the node.
    unsafe {
        log.write_bytes(0, 1);
        &mut *log
    }
}

/// Initialises the auxiliary fields, and returns the node's slot.
///
/// # Safety
/// As for `clean_log`, except that the log and the flash may be borrowed.
unsafe fn place<'m>(
    node: *mut NodeMemory,
    options: &coracle::Options,
    random: Random,
) -> &'m mut MaybeUninit<Member> {
    let event_data = EventData {
        response: InlineBytes::EMPTY,
        client: InlineBytes::EMPTY,
        peer: coracle::Address::EMPTY,
    };
    let sealing = Sealing::new(Some(options.id), options.timing.heartbeat, random);
    // SAFETY: both are within the memory, and nothing refers to them.
    unsafe {
        (&raw mut (*node).event_data).write(event_data);
        (*node).auxiliary.write(Auxiliary { random, caller: None, sealing });
        &mut (*node).member
    }
}

/// Builds the node if the raft was created.
///
/// A raft is most of a node, and stack is scarce. This and `make` are separate functions so that
/// the copy out of the `Result` is not on the stack while the raft is being built.
#[inline(never)]
fn put<E: Into<Error>>(
    place: &mut MaybeUninit<Member>,
    raft: Result<RaftOf<Parts, MEMBERS>, E>,
    store: Store,
    machine: Machine,
) -> Result<&mut Member, Error> {
    match raft {
        Ok(raft) => Ok(make(place, raft, store, machine)),
        Err(error) => Err(error.into()),
    }
}

/// Builds the node in place. As an argument, the slot is known not to alias.
#[inline(never)]
fn make(
    place: &mut MaybeUninit<Member>,
    raft: RaftOf<Parts, MEMBERS>,
    store: Store,
    machine: Machine,
) -> &mut Member {
    place.write(Member::new(raft, store, machine))
}
