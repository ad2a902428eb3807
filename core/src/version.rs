//! The version of coracle that a node runs.

use core::fmt;

/// The version of coracle that a node runs; see [`Status::version`](crate::Status::version).
///
/// Three releases carry the number 0.1.0. They are shown as its builds 1 to 3, after the highest
/// command level of their store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Version {
    numbers: [u8; 3],
    /// Zero for later versions, and for a small witness, whose builds send the same status.
    build: u8,
}

impl Version {
    /// The version of this library.
    pub const CURRENT: Self = Self::new([
        number(env!("CARGO_PKG_VERSION_MAJOR")),
        number(env!("CARGO_PKG_VERSION_MINOR")),
        number(env!("CARGO_PKG_VERSION_PATCH")),
    ]);

    pub(crate) const fn new(numbers: [u8; 3]) -> Self {
        Self { numbers, build: 0 }
    }

    /// A build of 0.1.0, which reports no version.
    pub(crate) const fn unnumbered(build: u8) -> Self {
        Self { numbers: [0, 1, 0], build }
    }

    /// The major, minor and patch numbers.
    #[must_use]
    pub const fn numbers(self) -> [u8; 3] {
        self.numbers
    }

    /// Whether the version predates the safety fixes of 0.1.0 build 3.
    #[must_use]
    pub const fn lacks_safety_fixes(self) -> bool {
        matches!(self.build, 1 | 2)
    }
}

impl Default for Version {
    fn default() -> Self {
        Self::CURRENT
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.numbers;
        write!(f, "{major}.{minor}.{patch}")?;
        if self.build > 0 {
            write!(f, " build {}", self.build)?;
        }
        Ok(())
    }
}

#[expect(clippy::panic, reason = "it runs at compile time")]
const fn number(digits: &str) -> u8 {
    match u8::from_str_radix(digits, 10) {
        Ok(number) => number,
        Err(_) => panic!("each number of a version is one byte on the wire"),
    }
}
