//! Sizes on the command line.

use std::io;

use bytesize::ByteSize;
use clap::Args;
use coracle::MIN_LOG_SLOTS;
use coracle_machines::store::Capacity;

use crate::settings::config_file::ConfigFile;

/// The capacity of a node's log.
#[derive(Args, Clone, Debug)]
pub struct LogArguments {
    /// Size of the in-memory log; older entries are replaced by a snapshot
    #[arg(long, value_name = "BYTES", default_value = "16MiB", value_parser = parse_buffer_size)]
    pub log_bytes: usize,
    /// Maximum entries in the in-memory log; a power of two
    #[arg(long, value_name = "COUNT", default_value_t = 1 << 19, value_parser = parse_entries)]
    pub log_entries: usize,
}

/// Parses a number of bytes. `64M` and `64MB` are decimal; `64Mi` and `64MiB` are binary.
///
/// # Errors
/// Shows the accepted forms.
pub fn parse_size(text: &str) -> Result<u64, String> {
    // The library refuses a no-break space, rounds `1.5` to one byte, and saturates on an overflow.
    let plain = text.trim().replace(char::is_whitespace, " ");
    let lacks_unit = plain.contains('.') && !plain.ends_with(char::is_alphabetic);
    let size = plain.parse().ok().map(|ByteSize(bytes)| bytes);
    size.filter(|bytes| *bytes < u64::MAX && !lacks_unit)
        .ok_or_else(|| format!("{text:?} is not a number of bytes: write 65536, 64KiB or 16MB"))
}

/// Parses the size of a log or a window.
///
/// # Errors
/// If it is not a size, or out of range.
pub fn parse_buffer_size(text: &str) -> Result<usize, String> {
    let bytes = usize::try_from(parse_size(text)?).ok();
    bytes.filter(|bytes| (MIN_BYTES..=MAX_BYTES).contains(bytes)).ok_or_else(|| {
        format!(
            "{text} is out of range: it must be from {MIN_BYTES} bytes to {} MiB",
            MAX_BYTES >> 20
        )
    })
}

fn parse_entries(text: &str) -> Result<usize, String> {
    let count: usize = text.parse().map_err(|_| format!("{text:?} is not a number of entries"))?;
    if !count.is_power_of_two() || !(MIN_LOG_SLOTS..=MAX_ENTRIES).contains(&count) {
        return Err(format!("{count} is not a power of two from {MIN_LOG_SLOTS} to {MAX_ENTRIES}"));
    }
    Ok(count)
}

/// The options of `coracle node` that differ from the default for this capacity.
pub fn store_options(Capacity { keys, bytes }: Capacity) -> Vec<(String, String)> {
    let keys = (keys != STORE_KEYS).then(|| ("store-keys".to_owned(), keys.to_string()));
    let bytes = (bytes != STORE_BYTES).then(|| ("store-bytes".to_owned(), exact_size(bytes)));
    keys.into_iter().chain(bytes).collect()
}

/// The capacity that a file gives its node.
///
/// # Errors
/// If an option's value is invalid.
pub fn store_capacity(file: &ConfigFile) -> io::Result<Capacity> {
    let read =
        |key, default| file.option(key).map_or(Ok(default), parse_size).map_err(io::Error::other);
    Ok(Capacity { keys: read("store-keys", STORE_KEYS)?, bytes: read("store-bytes", STORE_BYTES)? })
}

/// A size in the largest binary unit that divides it.
fn exact_size(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.iter().find(|(bits, _)| bytes.trailing_zeros() >= *bits) {
        Some((bits, unit)) => format!("{}{unit}", bytes >> bits),
        None => bytes.to_string(),
    }
}

/// The default of `--store-keys`.
pub const STORE_KEYS: u64 = 1 << 20;
/// The default of `--store-bytes`.
pub const STORE_BYTES: u64 = 64 << 20;

/// An entry may take a quarter of the log, and the largest command must fit.
const MIN_BYTES: usize = 8 << 10;
const MAX_BYTES: usize = 2048 << 20;
const MAX_ENTRIES: usize = 1 << 28;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_and_binary_units() {
        for text in ["64MB", "64M", "64m", "64 MB", "64\u{a0}MB", "64mb", "64000000", "64000 kB"] {
            assert_eq!(parse_size(text), Ok(64_000_000), "{text}");
        }
        for text in ["64MiB", "64 MiB", "64Mi", "64mib", " 65536KiB ", "0.0625GiB"] {
            assert_eq!(parse_size(text), Ok(64 << 20), "{text}");
        }
        for text in ["", "KiB", "-1", "1,5MB", "1.5", "6 4MB", "64MBs", "99999999999999GiB"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_exact_size_is_read_back() {
        for text in ["2GiB", "1536MiB", "64KiB", "64000001"] {
            assert_eq!(exact_size(parse_size(text).unwrap()), text);
        }
    }

    #[test]
    fn buffers_have_bounds() {
        assert_eq!(parse_buffer_size("8KiB"), Ok(8 << 10));
        assert_eq!(parse_buffer_size("8192"), Ok(8 << 10));
        assert_eq!(parse_buffer_size("2048MiB"), Ok(2048 << 20));
        for wrong in ["8191", "2049MiB", "99999999999999999999"] {
            assert!(parse_buffer_size(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn entries_are_a_power_of_two() {
        assert_eq!(parse_entries("16"), Ok(16));
        assert_eq!(parse_entries("268435456"), Ok(MAX_ENTRIES));
        for wrong in ["8", "17", "536870912", "", "x"] {
            assert!(parse_entries(wrong).is_err(), "{wrong}");
        }
    }
}
