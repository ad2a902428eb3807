//! The panic handler. At opt-level s it is unreachable, and the linker drops it.

use core::panic::PanicInfo;

#[panic_handler]
fn panic(_: &PanicInfo<'_>) -> ! {
    coracle_panicked()
}

/// Aborts the program, or halts a microcontroller until its watchdog fires. The distinct symbol
/// shows whether it was linked.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn coracle_panicked() -> ! {
    #[cfg(not(target_os = "none"))]
    {
        unsafe extern "C" {
            safe fn abort() -> !;
        }
        abort()
    }
    #[cfg(target_os = "none")]
    loop {
        core::hint::spin_loop();
    }
}
