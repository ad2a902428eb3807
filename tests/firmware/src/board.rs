//! A minimal board: a serial line that carries datagrams, and a clock.

use cortex_m::peripheral::SYST;

/// The peer at the other end: the byte that precedes each datagram.
pub type Address = u8;

/// The first serial port of the LM3S6965. A frame is the address of its sender or receiver, two
/// bytes of length, and the datagram.
pub struct Line {
    /// Only one instance may own the registers.
    _owned: (),
}

impl Line {
    /// The serial port.
    #[must_use]
    pub const fn new() -> Self {
        Self { _owned: () }
    }

    /// Receives a datagram if it fits, and returns its sender and length.
    pub fn receive(&mut self, into: &mut [u8]) -> Option<(Address, usize)> {
        if read(FLAGS) & NOTHING_RECEIVED != 0 {
            return None;
        }
        let from = self.take();
        let length = usize::from(u16::from_le_bytes([self.take(), self.take()]));
        let mut space = into.iter_mut();
        for _byte in 0..length {
            let byte = self.take();
            if let Some(to) = space.next() {
                *to = byte;
            }
        }
        (length <= into.len()).then_some((from, length))
    }

    /// Tells the host, at address 0, that the board has started. Returns the length of its answer.
    pub fn greet(&mut self, answer: &mut [u8]) -> usize {
        // Interrupts stay masked, and only end a sleep.
        cortex_m::interrupt::disable();
        write(CONTROL, WITH_QUEUES);
        write(INTERRUPTS, ON_RECEIVE);
        write(NVIC_ENABLE, LINE_INTERRUPT);
        self.send(0, &[]);
        loop {
            self.wait();
            if let Some((0, length)) = self.receive(answer) {
                return length;
            }
        }
    }

    /// Sleeps until a byte arrives, after [`greet`](Self::greet). The host sends empty frames, so
    /// that timers are served.
    pub fn wait(&mut self) {
        write(NVIC_CLEAR, LINE_INTERRUPT);
        if read(INTERRUPTS) & ON_RECEIVE != 0 && read(FLAGS) & NOTHING_RECEIVED != 0 {
            cortex_m::asm::wfi();
        }
    }

    /// Sends a datagram.
    pub fn send(&mut self, to: Address, datagram: &[u8]) {
        let Ok(length) = u16::try_from(datagram.len()) else { return };
        self.put(to);
        length.to_le_bytes().into_iter().for_each(|byte| self.put(byte));
        datagram.iter().for_each(|byte| self.put(*byte));
    }

    fn take(&mut self) -> u8 {
        while read(FLAGS) & NOTHING_RECEIVED != 0 {
            self.wait();
        }
        read(DATA).to_le_bytes()[0]
    }

    fn put(&mut self, byte: u8) {
        while read(FLAGS) & CANNOT_SEND != 0 {}
        write(DATA, u32::from(byte));
    }
}

impl Default for Line {
    fn default() -> Self {
        Self::new()
    }
}

/// The time in milliseconds, by the timer of the core, which counts down.
pub struct Clock {
    timer: SYST,
    last: u32,
    now: u64,
}

impl Clock {
    /// Starts the timer.
    #[must_use]
    pub fn new(mut timer: SYST) -> Self {
        timer.set_clock_source(cortex_m::peripheral::syst::SystClkSource::Core);
        timer.set_reload(RELOAD);
        timer.clear_current();
        timer.enable_counter();
        Self { timer, last: RELOAD, now: 0 }
    }

    /// Returns the milliseconds since the start. It must be called again before the timer wraps,
    /// within a second.
    pub fn now(&mut self) -> u64 {
        let now = SYST::get_current();
        let passed = self.last.wrapping_sub(now) & RELOAD;
        let whole = passed / TICKS_PER_MILLISECOND;
        self.last = self.last.wrapping_sub(whole * TICKS_PER_MILLISECOND) & RELOAD;
        let _running = self.timer.is_counter_enabled();
        self.now += u64::from(whole);
        self.now
    }
}

/// Execution stops here.
pub fn stop() -> ! {
    loop {
        cortex_m::asm::wfi();
    }
}

fn read(register: *const u32) -> u32 {
    // SAFETY: one of the registers below, which may be read at any time.
    unsafe { register.read_volatile() }
}

fn write(register: *mut u32, value: u32) {
    // SAFETY: one of the registers below, for a port that only this code uses.
    unsafe { register.write_volatile(value) }
}

const DATA: *mut u32 = 0x4000_c000 as *mut u32;
const FLAGS: *const u32 = 0x4000_c018 as *const u32;
const CONTROL: *mut u32 = 0x4000_c02c as *mut u32;
const INTERRUPTS: *mut u32 = 0x4000_c038 as *mut u32;
const NVIC_ENABLE: *mut u32 = 0xe000_e100 as *mut u32;
const NVIC_CLEAR: *mut u32 = 0xe000_e280 as *mut u32;
const WITH_QUEUES: u32 = 0x70;
const ON_RECEIVE: u32 = 1 << 4;
const LINE_INTERRUPT: u32 = 1 << 5;
const NOTHING_RECEIVED: u32 = 1 << 4;
const CANNOT_SEND: u32 = 1 << 5;

const RELOAD: u32 = 0x00ff_ffff;
const TICKS_PER_MILLISECOND: u32 = 12_500;
