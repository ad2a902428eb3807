//! A minimal HAL: clock, interrupts, serial port and watchdog.

use core::{
    ptr::null_mut,
    sync::atomic::{AtomicBool, Ordering},
};

use cortex_m::{interrupt::InterruptNumber, peripheral::NVIC};
use defmt::{Display2Format, error, unwrap};
use defmt_semihosting as _;
use embassy_executor::raw::Executor;
use embassy_time::driver_cmsdk::{
    init_cortex_m, on_interrupt_alarm, on_interrupt_timekeeping, regs::Registers,
};
use static_cell::StaticCell;

use crate::{ethernet, live, on_serial};

/// A custom executor loop, since embassy's Cortex-M one makes the emulator spin.
#[cortex_m_rt::entry]
fn main() -> ! {
    static EXECUTOR: StaticCell<Executor> = StaticCell::new();

    // SAFETY: nothing else uses these timers, and the handler below serves their interrupts.
    unsafe {
        let timers = [TIMERS, TIMERS + 0x1000].map(|at| Registers::new_mmio_at(at));
        let [time, alarm] = timers;
        init_cortex_m(CLOCK_HZ, TIME, time, ALARM, alarm);
        NVIC::unmask(SERIAL_LINE);
    }
    write(SERIAL + BAUD_DIVIDER, 16);
    write(SERIAL + CONTROL, SEND | RECEIVE | RECEIVE_INTERRUPT);

    let executor = EXECUTOR.init(Executor::new(null_mut()));
    executor.spawner().spawn(unwrap!(live(executor.spawner())));
    loop {
        // SAFETY: it is polled nowhere else.
        unsafe { executor.poll() };
        cortex_m::interrupt::free(|_| {
            // An interrupt now ends the wait, and is handled afterwards.
            if !IS_WOKEN.swap(false, Ordering::Relaxed) {
                cortex_m::asm::wfi();
            }
        });
    }
}

static IS_WOKEN: AtomicBool = AtomicBool::new(false);

/// Called by the executor when a task is ready.
#[unsafe(export_name = "__pender")]
fn wake(_: *mut ()) {
    IS_WOKEN.store(true, Ordering::Relaxed);
}

/// Handles all interrupts.
#[cortex_m_rt::exception]
unsafe fn DefaultHandler(number: i16) {
    match u16::try_from(number).map(Interrupt) {
        // SAFETY: these interrupts belong to the time driver.
        Ok(TIME) => unsafe { on_interrupt_timekeeping() },
        Ok(ALARM) => unsafe { on_interrupt_alarm() },
        Ok(NETWORK_CARD) => ethernet::on_interrupt(),
        Ok(SERIAL_LINE) => {
            write(SERIAL + INTERRUPTS, 1 << 1);
            while read(SERIAL + STATE) & HAS_RECEIVED != 0 {
                on_serial(read(SERIAL).to_le_bytes()[0]);
            }
        }
        // The watchdog raises one warning before it resets.
        _ => {}
    }
}

/// Stops feeding the watchdog, which then resets the board.
#[panic_handler]
fn panic(info: &core::panic::PanicInfo<'_>) -> ! {
    error!("{}", Display2Format(info));
    loop {}
}

/// Starts the watchdog with a 4 s timeout.
pub fn start_watchdog() {
    write(WATCHDOG, 2 * CLOCK_HZ);
    write(WATCHDOG + CONTROL, 0b11);
}

/// Feeds the watchdog.
pub fn feed_watchdog() {
    write(WATCHDOG + INTERRUPTS, 1);
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Interrupt(u16);

// SAFETY: the constants below are this machine's interrupt numbers.
unsafe impl InterruptNumber for Interrupt {
    fn number(self) -> u16 {
        self.0
    }
}

const SERIAL_LINE: Interrupt = Interrupt(0);
const TIME: Interrupt = Interrupt(8);
const ALARM: Interrupt = Interrupt(9);
/// The network card's interrupt, which fires continuously until the card is set up.
pub const NETWORK_CARD: Interrupt = Interrupt(13);

pub fn read(register: usize) -> u32 {
    // SAFETY: callers pass this machine's registers, which may be read at any time.
    unsafe { (register as *const u32).read_volatile() }
}

pub fn write(register: usize, value: u32) {
    // SAFETY: callers pass this machine's registers, which do not affect memory.
    unsafe { (register as *mut u32).write_volatile(value) }
}

const CLOCK_HZ: u32 = 25_000_000;
const TIMERS: usize = 0x4000_0000;
pub const SERIAL: usize = 0x4000_4000;
const WATCHDOG: usize = 0x4000_8000;

/// Register offsets of the serial port and the watchdog.
pub const STATE: usize = 0x04;
const CONTROL: usize = 0x08;
const INTERRUPTS: usize = 0x0c;
const BAUD_DIVIDER: usize = 0x10;

const HAS_RECEIVED: u32 = 1 << 1;
const SEND: u32 = 1;
const RECEIVE: u32 = 1 << 1;
const RECEIVE_INTERRUPT: u32 = 1 << 3;
