//! A program with one node, as one in C would have it: memory, a state machine that adds, and a clock.

#[path = "../../../tests/protocol/support/seeded.rs"]
mod seeded;

use core::cell::Cell;
use core::ffi::{c_int, c_void};
use std::alloc::{Layout, alloc_zeroed, dealloc};

use coracle_c::calls::*;
use coracle_c::{
    BUILD, DATAGRAM_BYTES, Error, Event, FLASH_PAGE_BYTES, FlashOptions, Kind, LOG_BYTES,
    NodeMemory, Options, SnapshotSink, SnapshotSource,
};

pub struct Program {
    node: *mut NodeMemory,
    machine: *mut Machine,
    now: Cell<u64>,
}

/// The sum of all commands.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    pub sum: u64,
    pub restored: u32,
    random: seeded::Random,
}

impl Program {
    pub fn new() -> Self {
        let node = unsafe { alloc_zeroed(layout()) }.cast();
        let machine = Box::into_raw(Box::new(Machine {
            random: seeded::Random::new(7),
            ..Machine::default()
        }));
        Self { node, machine, now: Cell::new(0) }
    }

    pub fn node(&self) -> *mut NodeMemory {
        self.node
    }

    pub fn machine(&self) -> Machine {
        unsafe { (*self.machine).clone() }
    }

    /// Those of a cluster of one.
    pub fn options(&self) -> Options {
        let mut options = unsafe { core::mem::zeroed::<Options>() };
        unsafe { coracle_options_fill(&mut options, size_of::<Options>(), BUILD) };
        options.id = 1;
        options.random = Some(random);
        options.random_context = self.machine.cast();
        options.context = self.machine.cast();
        options.apply = Some(apply);
        options.snapshot = Some(snapshot);
        options.restore = Some(restore);
        options
    }

    pub fn start(&self, options: &Options) -> Result<(), Error> {
        result(unsafe { coracle_start(self.node.cast(), coracle_node_size(), options) })
    }

    pub fn start_with_flash(&self, options: &Options, flash: &mut Flash) -> Result<(), Error> {
        let mut buffer = [0_u8; DATAGRAM_BYTES];
        let mut driver = unsafe { core::mem::zeroed::<FlashOptions>() };
        unsafe { coracle_flash_fill(&mut driver, size_of::<FlashOptions>()) };
        driver.context = core::ptr::from_mut(flash).cast();
        driver.read = Some(read);
        driver.write = Some(write);
        driver.erase = Some(erase);
        (driver.buffer, driver.buffer_size) = (buffer.as_mut_ptr().cast(), buffer.len());
        let size = coracle_node_size();
        result(unsafe { coracle_start_with_flash(self.node.cast(), size, options, &driver) })
    }

    /// Polls until this comes, and lets time pass meanwhile.
    pub fn wait(&self, kind: Kind) -> Event {
        for _ in 0..100 {
            if let Some(event) = self.poll(kind) {
                return event;
            }
            let span = unsafe { coracle_next_timeout(self.node) };
            self.now.set(self.now.get() + span.min(1000));
            assert_eq!(unsafe { coracle_tell_time(self.node, self.now.get()) }, 0);
        }
        panic!("{kind:?} does not come");
    }

    /// A node that was started again applies first what it had applied before.
    fn wait_for_entry(&self, index: u64) -> Event {
        loop {
            let event = self.wait(Kind::Applied);
            if event.index == index {
                return event;
            }
        }
    }

    fn poll(&self, kind: Kind) -> Option<Event> {
        let mut buffer = [0_u8; DATAGRAM_BYTES];
        loop {
            let mut event = unsafe { core::mem::zeroed::<Event>() };
            let (space, size) = (buffer.as_mut_ptr().cast(), buffer.len());
            let status = unsafe {
                coracle_poll_into(self.node, space, size, &mut event, size_of::<Event>())
            };
            match status {
                0 => return None,
                1 if event.kind == kind as u32 => return Some(event),
                1 => {}
                error => panic!("{:?}", Error::text(error)),
            }
        }
    }

    /// Proposes a command as soon as the node leads, and gives the response to it.
    pub fn applied(&self, command: &[u8]) -> Vec<u8> {
        let event = self.propose(command).1;
        unsafe { core::slice::from_raw_parts(event.data.cast::<u8>(), event.length) }.to_vec()
    }

    /// Adds a number, and gives the entry.
    pub fn commit(&self, number: u64) -> (u64, u64) {
        self.commit_long(number, 8)
    }

    /// The same with a command of this length.
    pub fn commit_long(&self, number: u64, length: usize) -> (u64, u64) {
        let mut command = number.to_le_bytes().to_vec();
        command.resize(length, 0);
        let (entry, event) = self.propose(&command);
        assert_eq!((event.term, event.index), entry);
        entry
    }

    fn propose(&self, command: &[u8]) -> ((u64, u64), Event) {
        let (bytes, length) = (command.as_ptr().cast(), command.len());
        let (mut term, mut index) = (0, 0);
        for _ in 0..100 {
            match unsafe { coracle_propose(self.node, bytes, length, &mut term, &mut index) } {
                0 => return ((term, index), self.wait_for_entry(index)),
                _ => drop(self.poll(Kind::Applied)),
            }
            self.now.set(self.now.get() + 10);
            assert_eq!(unsafe { coracle_tell_time(self.node, self.now.get()) }, 0);
        }
        panic!("the node does not lead");
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        unsafe {
            dealloc(self.node.cast(), layout());
            drop(Box::from_raw(self.machine));
        }
    }
}

fn layout() -> Layout {
    Layout::from_size_align(coracle_node_size(), coracle_node_align()).unwrap()
}

fn result(code: c_int) -> Result<(), Error> {
    let error = Error::ALL.iter().find(|error| error.code() == code);
    assert!(code == 0 || error.is_some());
    error.map_or(Ok(()), |error| Err(*error))
}

unsafe extern "C" fn random(context: *mut c_void) -> u64 {
    let machine = unsafe { &mut *context.cast::<Machine>() };
    machine.random.next()
}

unsafe extern "C" fn apply(
    context: *mut c_void,
    command: *const c_void,
    length: usize,
    response: *mut c_void,
    room: usize,
) -> usize {
    assert!(length >= 8 && room >= 8);
    let machine = unsafe { &mut *context.cast::<Machine>() };
    machine.sum += unsafe { command.cast::<u64>().read_unaligned() };
    unsafe { response.cast::<u64>().write_unaligned(machine.sum) };
    8
}

unsafe extern "C" fn snapshot(context: *mut c_void, sink: *mut SnapshotSink<'_>) -> c_int {
    let machine = unsafe { &*context.cast::<Machine>() };
    unsafe { coracle_write(sink, (&raw const machine.sum).cast(), 8) }
}

unsafe extern "C" fn restore(context: *mut c_void, source: *mut SnapshotSource<'_>) -> c_int {
    let machine = unsafe { &mut *context.cast::<Machine>() };
    machine.restored += 1;
    unsafe { coracle_take(source, (&raw mut machine.sum).cast(), 8) }
}

/// Flash that may only be programmed from ones to zeros.
pub struct Flash {
    bytes: Vec<u8>,
    pub is_broken: bool,
}

impl Flash {
    pub fn new() -> Self {
        let log = (2 * LOG_BYTES + 512).next_multiple_of(FLASH_PAGE_BYTES);
        Self { bytes: vec![0xff; 2 * (log + FLASH_PAGE_BYTES)], is_broken: false }
    }

    fn range(&mut self, from: u32, length: usize) -> &mut [u8] {
        let from = usize::try_from(from).unwrap();
        &mut self.bytes[from..from + length]
    }
}

unsafe extern "C" fn read(
    context: *mut c_void,
    from: u32,
    into: *mut c_void,
    length: usize,
) -> c_int {
    let flash = unsafe { &mut *context.cast::<Flash>() };
    let into = unsafe { core::slice::from_raw_parts_mut(into.cast::<u8>(), length) };
    into.copy_from_slice(flash.range(from, length));
    c_int::from(flash.is_broken)
}

unsafe extern "C" fn write(
    context: *mut c_void,
    at: u32,
    from: *const c_void,
    length: usize,
) -> c_int {
    let flash = unsafe { &mut *context.cast::<Flash>() };
    let bytes = unsafe { core::slice::from_raw_parts(from.cast::<u8>(), length) };
    for (to, from) in flash.range(at, length).iter_mut().zip(bytes) {
        *to &= from;
    }
    c_int::from(flash.is_broken)
}

unsafe extern "C" fn erase(context: *mut c_void, from: u32, length: u32) -> c_int {
    let flash = unsafe { &mut *context.cast::<Flash>() };
    flash.range(from, usize::try_from(length).unwrap()).fill(0xff);
    c_int::from(flash.is_broken)
}
