//! Keeps the heap small after another thread has restored the store.
//!
//! glibc gives each thread an arena of its own, and reuses free memory only within it. The restored keys are
//! in the disk's arena, while those that they replace, and those that replace them later, are in the member's.
//! So the process would take twice the store. A single arena would cost a fifth of the requests per second.

/// Returns free memory to the system, now and whenever the process has grown by a tenth.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub fn keep_trimmed() {
    use std::sync::Once;
    use std::time::Duration;
    use std::{fs, thread};

    #[expect(unsafe_code, reason = "no dependency wraps this call")]
    // SAFETY: this is its signature in glibc, and any thread may call it with any value.
    unsafe extern "C" {
        safe fn malloc_trim(kept: usize) -> std::ffi::c_int;
    }

    fn resident_pages() -> Option<u64> {
        fs::read_to_string("/proc/self/statm").ok()?.split(' ').nth(1)?.parse().ok()
    }

    fn watch() {
        let mut trimmed = 0;
        while let Some(pages) = resident_pages() {
            if pages > trimmed + trimmed / 10 {
                malloc_trim(0);
                trimmed = resident_pages().unwrap_or(pages);
            }
            trimmed = trimmed.min(pages);
            thread::sleep(Duration::from_secs(1));
        }
    }

    static WATCHER: Once = Once::new();
    malloc_trim(0);
    WATCHER.call_once(|| {
        if let Err(error) = thread::Builder::new().name("trimming".to_owned()).spawn(watch) {
            log::warn!("cannot start a thread that returns free memory: {error}");
        }
    });
}

/// The static program has one heap for all threads.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub const fn keep_trimmed() {}
