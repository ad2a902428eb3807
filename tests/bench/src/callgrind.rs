//! Tells callgrind which instructions to count, so that it runs the others at several times the speed.

/// Starts counting, under `--instr-atstart=no`. Does nothing outside valgrind.
pub fn start() {
    request(START_INSTRUMENTATION);
}

/// Stops counting.
pub fn stop() {
    request(STOP_INSTRUMENTATION);
}

/// Makes one of valgrind's client requests.
#[cfg(target_arch = "x86_64")]
#[allow(unsafe_code, reason = "valgrind recognises a request only by these instructions")]
fn request(code: u64) {
    let arguments = [code, 0, 0, 0, 0, 0];
    // SAFETY: the rotations add up to two full turns, so a processor changes only its flags. Valgrind
    // reads the six words, and writes its answer to rdx.
    unsafe {
        std::arch::asm!(
            "rol rdi, 3",
            "rol rdi, 13",
            "rol rdi, 61",
            "rol rdi, 51",
            "xchg rbx, rbx",
            in("rax") arguments.as_ptr(),
            inout("rdx") 0_u64 => _,
            options(nostack),
        );
    }
}

/// The figures and their budgets are for x86_64.
#[cfg(not(target_arch = "x86_64"))]
const fn request(_code: u64) {}

/// Callgrind's requests begin with the letters CT.
const START_INSTRUMENTATION: u64 = 0x4354_0004;
const STOP_INSTRUMENTATION: u64 = 0x4354_0005;
