//! Constructs a node in place, in memory provided by C.

use core::mem::MaybeUninit;

use coracle::{Checksum, NodeId, Setup};
use coracle_flash::internal::FlashInternals;
use coracle_flash::{Flash, Ring, StartError};

use crate::capacities::{DATAGRAM_BYTES, MEMBERS};
use crate::errors::Error;
use crate::field::Field;
use crate::flash::{Driver, FlashOptions, identity};
use crate::machine::Machine;
use crate::member::{Auxiliary, Log, Member};
use crate::memory::{EventData, NodeMemory};
use crate::options::{Options, Random};
use crate::sealing::Sealing;
use crate::sized::{self, read_struct};
use crate::store::Store;
use crate::values::InlineBytes;

/// Starts a node without durable storage.
///
/// # Safety
/// `node` must be a node's memory, with no live references into it. The options must be as the
/// header describes.
#[inline(never)]
pub(crate) unsafe fn start(node: *mut NodeMemory, options: *const Options) -> Result<(), Error> {
    // SAFETY: as for this function.
    let options = unsafe { read_struct(options) }?;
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
    // SAFETY: the memory is ours, and nobody refers to it yet.
    let log = unsafe { clean_log(node) };
    let store = Store::in_memory(areas);
    // SAFETY: as above.
    let place = unsafe { place(node, &core, random) };
    build(place, Setup::new(&core, others, log, random, Checksum), store, machine)?;
    Ok(())
}

/// Starts a node from a ring of `bytes` in its flash, or else from one layout.
///
/// # Safety
/// As for [`start`], and `flash` must be as the header describes.
pub(crate) unsafe fn start_with_flash(
    node: *mut NodeMemory,
    options: *const Options,
    flash: *const FlashOptions,
    bytes: Option<u32>,
) -> Result<(), Error> {
    // SAFETY: as for this function.
    let (options, flash) = unsafe { (read_struct(options)?, read_struct(flash)?) };
    let ring =
        bytes.map_or_else(|| flash.layout().into(), |bytes| Ring::new(flash.layout(), bytes));
    // SAFETY: as for this function.
    let resume = |buffer: &mut [u8]| unsafe { resume(node, &options, (&flash, ring), buffer) };
    // SAFETY: the options state this length, and nothing else uses the buffer until we return.
    match unsafe { sized::space(flash.buffer, flash.buffer_size) } {
        Ok(buffer) if buffer.len() >= options.datagram as usize => resume(buffer),
        _ => with_buffer_on_stack(resume),
    }
}

/// Kept out of line, so that programs that lend a buffer do not need the stack for it.
#[inline(never)]
fn with_buffer_on_stack<T>(act: impl FnOnce(&mut [u8]) -> T) -> T {
    act(&mut [0; DATAGRAM_BYTES])
}

/// # Safety
/// As for [`start`].
#[inline(never)]
unsafe fn resume(
    node: *mut NodeMemory,
    options: &Options,
    (flash, ring): (&FlashOptions, Ring),
    buffer: &mut [u8],
) -> Result<(), Error> {
    let core = options.for_core()?;
    let (random, machine) = (options.random()?, options.machine()?);
    let mut space = [NodeId(0); MEMBERS];
    let others = options.others(&mut space)?;
    if machine.snapshot.is_none() {
        return Err(Error::Callback);
    }
    // SAFETY: the field is within the memory.
    let slot = unsafe { &raw mut (*node).flash };
    // SAFETY: the memory is ours, and nobody refers to it yet.
    open(unsafe { &mut *slot }, flash, ring, &core)?;
    // SAFETY: it is initialised now. `stored` is used only while the node makes no call.
    let (mut stored, store) = unsafe {
        let flash = slot.cast::<Flash<Driver>>();
        (Field::new(flash), Store::in_flash(Field::new(flash)))
    };
    // SAFETY: nothing refers to the rest of the memory.
    let (log, place) = unsafe { (clean_log(node), place(node, &core, random)) };
    let found = stored.recovered();
    let saved = found.as_ref().map(|found| stored.saved(found, buffer)).transpose()?;
    let mut setup = Setup::new(&core, others, log, random, Checksum);
    if let Some(saved) = &saved {
        setup = setup.recovering(saved);
    }
    let member = build(place, setup, store, machine)?;
    let Some(found) = found else { return Ok(()) };
    member.recover_entries(|_, take| {
        stored.each_entry(buffer, |entry| take(entry).map_err(StartError::Entries))
    })?;
    if let Some(snapshot) = found.snapshot {
        member.restore_kept(snapshot.length)?;
    }
    Ok(())
}

/// Opens the flash in its slot. Kept out of line, so that its copies leave the stack again.
#[inline(never)]
fn open(
    slot: &mut MaybeUninit<Flash<Driver>>,
    flash: &FlashOptions,
    ring: Ring,
    options: &coracle::Options,
) -> Result<(), Error> {
    slot.write(Flash::open_ring(flash.driver(&ring)?, ring, identity(options))?);
    Ok(())
}

/// Zeroes the log's memory in place.
///
/// # Safety
/// `node` must be a node's memory, with no live references into it.
unsafe fn clean_log(node: *mut NodeMemory) -> Field<Log> {
    // SAFETY: the field is within the memory.
    let log = unsafe { &raw mut (*node).log };
    // SAFETY: it consists of integers, and nothing else refers to it. The header requires the
    // memory to outlive the node.
    unsafe {
        log.write_bytes(0, 1);
        Field::new(log)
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

/// Builds the node in its slot, so that it never passes through the stack. As an argument, the slot
/// is known not to alias.
#[inline(never)]
fn build<'m>(
    place: &'m mut MaybeUninit<Member>,
    setup: Setup<'_, Field<Log>, Random, Checksum>,
    store: Store,
    machine: Machine,
) -> Result<&'m mut Member, Error> {
    Ok(Member::new_in(place, setup, store, || machine)?)
}
