//! The version of coracle that a node runs.

use core::fmt;

/// The version of coracle that a node runs; see [`Status::version`](crate::Status::version).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Version([u8; 3]);

impl Version {
    /// The version of this library.
    pub const CURRENT: Self = Self::new([
        number(env!("CARGO_PKG_VERSION_MAJOR")),
        number(env!("CARGO_PKG_VERSION_MINOR")),
        number(env!("CARGO_PKG_VERSION_PATCH")),
    ]);

    /// The oldest version that may share a cluster with this one.
    pub const OLDEST_SUPPORTED: Self = Self([0, 1, 3]);

    /// The only version that does not report its number.
    pub(crate) const UNREPORTED: Self = Self([0, 1, 0]);

    /// The version with these major, minor and patch numbers.
    #[must_use]
    pub const fn new(numbers: [u8; 3]) -> Self {
        Self(numbers)
    }

    /// The major, minor and patch numbers.
    #[must_use]
    pub const fn numbers(self) -> [u8; 3] {
        self.0
    }
}

impl Default for Version {
    fn default() -> Self {
        Self::CURRENT
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.0;
        write!(f, "{major}.{minor}.{patch}")
    }
}

#[expect(clippy::panic, reason = "it runs at compile time")]
const fn number(digits: &str) -> u8 {
    match u8::from_str_radix(digits, 10) {
        Ok(number) => number,
        Err(_) => panic!("each number of a version is one byte on the wire"),
    }
}
