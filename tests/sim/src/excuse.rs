//! Excuses: what a judge lets pass, or a run avoids. Each simulator keeps its own in one list.
//!
//! Uses are counted for the whole process. No run reads the counts, so they change none.

use std::fmt::Write;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::{fs, io};

/// Defines a static for each `NAME: "what", "why";`, and their [`List`] as `ALL`.
#[macro_export]
macro_rules! excuses {
    ($heading:literal; $($name:ident: $what:literal, $why:literal;)*) => {
        $(pub(crate) static $name: $crate::excuse::Excuse =
            $crate::excuse::Excuse::new(stringify!($name), $what, $why);)*

        /// All excuses of this simulator.
        pub static ALL: $crate::excuse::List =
            $crate::excuse::List { heading: $heading, excuses: &[$(&$name),*] };

        #[test]
        fn the_page_lists_these_excuses() {
            let is_current = ALL.is_page_current().expect("a page with this heading");
            assert!(is_current, "EXCUSES.md is out of date: run the simulator with --write-excuses");
        }
    };
}

/// One thing that is excused or avoided.
#[derive(Debug)]
pub struct Excuse {
    name: &'static str,
    what: &'static str,
    why: &'static str,
    uses: AtomicU64,
    is_denied: AtomicBool,
}

impl Excuse {
    /// An excuse that has not been used yet.
    #[must_use]
    pub const fn new(name: &'static str, what: &'static str, why: &'static str) -> Self {
        Self { name, what, why, uses: AtomicU64::new(0), is_denied: AtomicBool::new(false) }
    }

    /// Returns whether the excuse is granted, and counts that. Where possible, ask only if it
    /// makes a difference: after the check has failed, or just before the step that it would skip.
    pub fn covers(&self, is_its_case: bool) -> bool {
        let is_granted = is_its_case && !self.is_denied.load(Relaxed);
        if is_granted {
            self.uses.fetch_add(1, Relaxed);
        }
        is_granted
    }

    fn name(&self) -> String {
        self.name.to_lowercase().replace('_', "-")
    }
}

/// The excuses of one simulator.
#[derive(Debug)]
pub struct List {
    /// The heading of their table in `tests/sim/EXCUSES.md`.
    pub heading: &'static str,
    /// In the order of that table.
    pub excuses: &'static [&'static Excuse],
}

impl List {
    /// Denies an excuse to all runs of this process, which shows whether it is still needed.
    ///
    /// # Errors
    /// No excuse has this name.
    pub fn deny(&self, name: &str) -> Result<String, &'static str> {
        let excuse = self.excuses.iter().find(|it| it.name() == name);
        excuse.ok_or("tests/sim/EXCUSES.md has the names")?.is_denied.store(true, Relaxed);
        Ok(name.to_owned())
    }

    /// The options that deny the same excuses again, each with a leading space.
    #[must_use]
    pub fn denials(&self) -> String {
        let denied = self.excuses.iter().filter(|it| it.is_denied.load(Relaxed));
        denied.fold(String::new(), |text, it| text + " --deny " + &it.name())
    }

    /// A table of how often each excuse has been used.
    #[must_use]
    pub fn report(&self) -> String {
        let mut text = format!("{:24}{:>12}\n", "excuse", "uses");
        for excuse in self.excuses {
            _ = writeln!(text, "{:24}{:>12}", excuse.name(), excuse.uses.load(Relaxed));
        }
        text
    }

    /// Replaces this list's table in `tests/sim/EXCUSES.md`.
    ///
    /// # Errors
    /// The page cannot be read or written, or lacks the heading.
    pub fn write_page(&self) -> io::Result<()> {
        fs::write(PAGE, self.page()?)
    }

    /// Whether that table is up to date.
    ///
    /// # Errors
    /// The page cannot be read, or lacks the heading.
    pub fn is_page_current(&self) -> io::Result<bool> {
        Ok(self.page()? == fs::read_to_string(PAGE)?)
    }

    fn page(&self) -> io::Result<String> {
        let (old, heading) = (fs::read_to_string(PAGE)?, format!("\n## {}\n", self.heading));
        let missing = || io::Error::other(format!("{PAGE} lacks the heading {}", self.heading));
        let (before, rest) = old.split_once(&heading).ok_or_else(missing)?;
        let mut page =
            format!("{before}{heading}\n| name | excused or avoided | reason |\n|---|---|---|\n");
        for excuse in self.excuses {
            _ = writeln!(page, "| {} | {} | {} |", excuse.name(), excuse.what, excuse.why);
        }
        Ok(page + rest.find("\n## ").map_or("", |next| &rest[next..]))
    }
}

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/EXCUSES.md");
