//! What a data directory records of its cluster's origin, and of the clusters that it has met.

mod legacy;

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use coracle::{Epoch, Index};
use coracle_disk::Files;
use coracle_disk::internal::Label;

use crate::guards::standing::{Renewal, Stage};
use crate::storage::{Note, read_note};

/// The note `lineage`. It holds for one epoch, and is set aside with the data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    pub(crate) epoch: Epoch,
    /// The clusters that this one was restored or recovered from, or that it replaces. The latest
    /// is first.
    pub ancestors: Vec<Epoch>,
    pub(crate) renewal: Option<Renewal>,
    pub(crate) stage: Stage,
    /// The addresses of machines that may have been restored or recovered too.
    pub(crate) machines: Vec<String>,
    /// The version of the member list, and when this member first saw it.
    pub(crate) listed: Option<(Index, u64)>,
    /// The clusters that never stop this member again.
    pub(crate) overruled: Vec<Epoch>,
    /// The cluster for which this member has stopped.
    pub superseded: Option<Superseded>,
}

/// Why a member has stopped for another cluster. It is the content of an `io::Error`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Superseded {
    /// The other cluster.
    pub epoch: Epoch,
    /// Where it has answered.
    pub at: SocketAddr,
    /// The [fingerprint](coracle::Key::fingerprint) of the key to which it has answered.
    pub key: u64,
}

impl Lineage {
    /// The lineage of a cluster that has just been restored or recovered.
    pub(crate) fn renewed(
        epoch: Epoch,
        renewal: Renewal,
        ancestors: impl IntoIterator<Item = Epoch>,
        machines: impl IntoIterator<Item = String>,
    ) -> Self {
        let machines = machines.into_iter().filter(|it| it.len() <= MAX_ADDRESS_BYTES);
        Self {
            epoch,
            ancestors: distinct(ancestors),
            renewal: Some(renewal),
            stage: Stage::Restoring,
            machines: distinct(machines),
            ..Self::default()
        }
    }

    /// Reads the lineage of the data in a directory, in which a node may be running. If that data is
    /// damaged or gone, this is what is left of it.
    ///
    /// # Errors
    /// If the note is damaged, or cannot be read.
    pub fn read(directory: &Path) -> io::Result<Self> {
        let read = |note| read_file(directory, note);
        match Label::read(directory).ok().flatten().filter(|it| it.hard.epoch != Epoch(0)) {
            Some(label) => Self::of_data(label.hard.epoch, label.reached, &read),
            None => Self::stored(&read)?.map_or_else(|| legacy::remains(&read), Ok),
        }
    }

    /// The epochs that a restore or recovery in this directory supersedes, the latest first.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub fn history(directory: &Path) -> io::Result<Vec<Epoch>> {
        // A recovery that was interrupted has left the note of the epoch before.
        let notes = [Some(Self::read(directory)?), Self::stored(&|it| read_file(directory, it))?];
        let epochs = notes.into_iter().flatten().flat_map(|it| [vec![it.epoch], it.ancestors]);
        Ok(distinct(epochs.flatten().filter(|epoch| *epoch != Epoch(0))))
    }

    /// The lineage of a member's own data, which has reached this index.
    pub(crate) fn open(files: &impl Files, epoch: Epoch, reached: Index) -> io::Result<Self> {
        let read = |note: Note| read_note(files, note).map(|text| (files.path(note.name), text));
        Self::of_data(epoch, reached, &read)
    }

    /// Lets the member run again, and never stop for the same cluster.
    pub(crate) fn overrule(&mut self) {
        let latest = self.superseded.take().map(|it| it.epoch);
        self.overruled = distinct(latest.into_iter().chain(self.overruled.iter().copied()));
    }

    fn of_data(epoch: Epoch, reached: Index, read: Reader<'_>) -> io::Result<Self> {
        match Self::stored(read)? {
            Some(stored) if stored.epoch == epoch => Ok(stored),
            Some(_) | None if reached >= RENEWED => Ok(legacy::of_renewed(epoch, read)),
            Some(_) | None => Ok(Self { epoch, ..Self::default() }),
        }
    }

    fn stored(read: Reader<'_>) -> io::Result<Option<Self>> {
        let (path, text) = read(NOTE)?;
        text.map(|text| Self::parse(&text).ok_or_else(|| damaged(&path))).transpose()
    }

    fn parse(text: &str) -> Option<Self> {
        let mut it = Self::default();
        let renewal =
            |is_restore, date: &str| Some(Renewal { is_restore, date: date.parse().ok()? });
        for line in text.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["epoch", epoch] => it.epoch = parse_epoch(epoch)?,
                ["ancestor", epoch] => it.ancestors.push(parse_epoch(epoch)?),
                ["restored", date] => it.renewal = Some(renewal(true, date)?),
                ["recovered", date] => it.renewal = Some(renewal(false, date)?),
                ["restoring"] => it.stage = Stage::Restoring,
                ["alone"] => it.stage = Stage::Alone,
                ["machine", address] => it.machines.push(address.to_owned()),
                ["listed", version, date] => {
                    it.listed = Some((Index(version.parse().ok()?), date.parse().ok()?));
                }
                ["overruled", epoch] => it.overruled.push(parse_epoch(epoch)?),
                ["superseded", epoch, at] => {
                    let (epoch, at) = (parse_epoch(epoch)?, at.parse().ok()?);
                    it.superseded = Some(Superseded { epoch, at, key: 0 });
                }
                ["sealed", key] => {
                    it.superseded.as_mut()?.key = u64::from_str_radix(key, 16).ok()?;
                }
                // A later version may add lines.
                _ => {}
            }
        }
        (it.epoch != Epoch(0)).then_some(it)
    }
}

/// The text of the note.
impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "epoch {}", self.epoch)?;
        self.ancestors.iter().try_for_each(|epoch| writeln!(f, "ancestor {epoch}"))?;
        if let Some(Renewal { is_restore, date }) = self.renewal {
            writeln!(f, "{} {date}", if is_restore { "restored" } else { "recovered" })?;
        }
        match self.stage {
            Stage::Restoring => writeln!(f, "restoring")?,
            Stage::Alone => writeln!(f, "alone")?,
            Stage::Grown => {}
        }
        self.machines.iter().try_for_each(|address| writeln!(f, "machine {address}"))?;
        self.listed
            .iter()
            .try_for_each(|(version, date)| writeln!(f, "listed {version} {date}"))?;
        self.overruled.iter().try_for_each(|epoch| writeln!(f, "overruled {epoch}"))?;
        let Some(Superseded { epoch, at, key }) = self.superseded else { return Ok(()) };
        writeln!(f, "superseded {epoch} {at}")?;
        if key == 0 { Ok(()) } else { writeln!(f, "sealed {key:016x}") }
    }
}

impl fmt::Display for Superseded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { epoch, at, .. } = self;
        write!(
            f,
            "the node has stopped, and keeps its data: the node at {at} runs a restored or recovered \
             cluster (epoch {epoch}), which supersedes this machine's data. To follow it, run `coracle \
             invite` there and `coracle join` here, or give this node a new directory and --join {at}. To \
             keep this data instead, stop that cluster, and run `coracle resume` here"
        )
    }
}

/// This is what `unwrap` prints, and a `main` that returns the error.
impl fmt::Debug for Superseded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Superseded {}

/// A date as the note has it.
pub fn milliseconds(date: SystemTime) -> u64 {
    let since = date.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the path of a note, and its text if it exists.
type Reader<'a> = &'a dyn Fn(Note) -> io::Result<(String, Option<String>)>;

fn read_file(directory: &Path, note: Note) -> io::Result<(String, Option<String>)> {
    let path = directory.join(note.name);
    let name = path.display().to_string();
    match std::fs::read(path) {
        Ok(bytes) => Ok((name, Some(String::from_utf8_lossy(&bytes).into_owned()))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok((name, None)),
        Err(error) => Err(io::Error::new(error.kind(), format!("{name}: {error}"))),
    }
}

fn parse_epoch(digits: &str) -> Option<Epoch> {
    u64::from_str_radix(digits, 16).ok().map(Epoch)
}

fn damaged(path: &str) -> io::Error {
    io::Error::other(format!("{path} is damaged: move it away"))
}

/// The first items that differ, as many as a note has room for.
fn distinct<T: PartialEq>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut all = Vec::new();
    for item in items {
        if !all.contains(&item) && all.len() < MAX_ITEMS {
            all.push(item);
        }
    }
    all
}

pub const NOTE: Note = Note {
    name: "lineage",
    unwritten: "after a restart, this node may not notice a second cluster",
};
/// Only a restore or a recovery takes a log this far.
pub const RENEWED: Index = Index(1 << 40);
/// With these limits the text fits a note, and the ancestors fit a datagram.
const MAX_ITEMS: usize = 16;
const MAX_ADDRESS_BYTES: usize = 160;
