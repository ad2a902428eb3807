//! `coracle inspect`: verifies and describes a stopped node's data directory, or a backup.

pub mod backup;
mod database;
mod witness;

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use coracle::{EntryId, HardState, MemberId};
use coracle_disk::internal::{ReadOnly, walk};
use coracle_disk::{DiskError, Identity, Kept, Recovered, Summary};
use coracle_server::internal::address::place;
use coracle_server::internal::databases::database_bytes;
use coracle_server::internal::{content, members};
use serde::Serialize;

use crate::cli::refuse;
use crate::settings::config_file;
use crate::text::commands;
use crate::text::print::{failed, give};

/// Arguments of `coracle inspect`.
#[derive(Args)]
pub struct InspectArguments {
    /// Data directory of a stopped node, or a backup (- for standard input) [default: this
    /// machine's directory]
    #[arg(value_name = "DIR|FILE")]
    directory: Option<PathBuf>,
    /// Also print each entry of the log
    #[arg(long)]
    entries: bool,
    /// Print one JSON object on one line
    #[arg(long)]
    json: bool,
}

/// Verifies the directory or backup, and prints a report.
pub fn run(arguments: &InspectArguments) -> ExitCode {
    inspect(arguments).unwrap_or_else(|why| failed(format_args!("error: {why}")))
}

fn inspect(arguments: &InspectArguments) -> Result<ExitCode, String> {
    let InspectArguments { directory, entries, json } = arguments;
    let path = match directory {
        Some(path) => path,
        None => match config_file::current().map_err(|why| why.to_string())? {
            Some(file) => &file.data_dir,
            None => {
                refuse("inspect", "this machine is not set up: name a directory or a backup".into())
            }
        },
    };
    if backup::is_file(path) {
        if *entries {
            return Err("--entries is for a data directory: a backup has no log".to_owned());
        }
        return Ok(match database::look(path)? {
            Some(report) => show(&report, *json),
            None => show(&backup::BackupSummary::new(path)?, *json),
        });
    }
    Ok(match witness::look(path)? {
        Some(witness) => show(&witness, *json),
        None => {
            let (recovered, report) = look(path, *entries)?;
            show(&Inspection { database_bytes: database_bytes(path, &recovered)?, ..report }, *json)
        }
    })
}

fn show<T: fmt::Display + Serialize>(report: &T, is_json: bool) -> ExitCode {
    if !is_json {
        return give(report);
    }
    match serde_json::to_string(report) {
        Ok(text) => give(&text),
        Err(error) => failed(format_args!("error: the answer cannot be written: {error}")),
    }
}

/// Reads a directory without changing it, and builds its report.
///
/// # Errors
/// Why no node could start from it.
pub fn look(path: &Path, has_entries: bool) -> Result<(Recovered, Inspection), String> {
    let files = ReadOnly::look(path).map_err(|error| explain(&error))?;
    let recovered = Recovered::read(&files).map_err(|error| explain(&error))?;
    let (Some(identity), Some(hard)) = (recovered.identity, recovered.hard) else {
        let state = format!("{} holds no node's state", path.display());
        return Err(match node_within(path) {
            Some(node) => format!("{state}, but {} does", node.display()),
            None => format!("{state}: nothing was ever confirmed in it"),
        });
    };
    let leader = coracle_server::internal::contradicted_by(&files, hard.incarnation)
        .map_err(|error| explain(&error))?;
    let report = Inspection {
        contradicted_by: leader.map(|id| id.0),
        ..Inspection::new(path, identity, &hard, &recovered, has_entries)
    };
    Ok((recovered, report))
}

/// Finds a node's directory inside that of a local cluster, which is easily mistaken for one.
fn node_within(path: &Path) -> Option<PathBuf> {
    let folders = path.read_dir().ok()?.filter_map(|entry| Some(entry.ok()?.path()));
    folders.filter(|folder| folder.join("state").is_file()).min()
}

/// Rewords a disk error for a read-only command.
fn explain(error: &DiskError) -> String {
    match error {
        DiskError::Io { file, doing, error, .. } => {
            format!("{file} cannot be {doing} ({error}); nothing was changed")
        }
        DiskError::InUse(_) => {
            format!("{error}. Stop its node first, or use `coracle status`")
        }
        other => other.to_string(),
    }
}

/// The contents of a directory, in display order.
#[derive(Serialize)]
pub struct Inspection {
    directory: String,
    id: u32,
    incarnation: String,
    cluster: String,
    epoch: Option<String>,
    term: u64,
    vote: Option<Candidate>,
    /// Whether a copy of the hard state must be written again.
    state_repaired: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    contradicted_by: Option<u32>,
    configuration: Option<ListedConfiguration>,
    snapshot: Option<Snapshot>,
    #[serde(skip_serializing_if = "Option::is_none")]
    database_bytes: Option<u64>,
    log: Log,
    #[serde(skip_serializing_if = "Option::is_none")]
    entries: Option<Vec<ListedEntry>>,
}

#[derive(Serialize)]
struct Candidate {
    id: u32,
    incarnation: String,
}

impl From<MemberId> for Candidate {
    fn from(MemberId { id, incarnation }: MemberId) -> Self {
        Self { id: id.0, incarnation: incarnation.to_string() }
    }
}

/// The effective configuration, which need not be committed (thesis 4.1).
#[derive(Serialize)]
struct ListedConfiguration {
    index: u64,
    /// `None` if the entry cannot be decoded.
    members: Option<Vec<ListedMember>>,
}

#[derive(Serialize)]
struct ListedMember {
    id: u32,
    incarnation: String,
    part: String,
    datagram: u16,
    log_bytes: usize,
    log_entries: usize,
    address: Option<String>,
    witness: bool,
}

#[derive(Serialize)]
struct Snapshot {
    index: u64,
    term: u64,
    bytes: u64,
}

#[derive(Serialize)]
struct Log {
    base: u64,
    base_term: u64,
    last: u64,
    last_term: u64,
    count: u64,
    bytes: usize,
    records: u64,
    first_segment: u64,
    last_segment: u64,
    torn_bytes: u64,
}

#[derive(Serialize)]
struct ListedEntry {
    index: u64,
    term: u64,
    what: String,
}

impl Inspection {
    fn new(
        path: &Path,
        identity: Identity,
        hard: &HardState,
        recovered: &Recovered,
        has_entries: bool,
    ) -> Self {
        let vote = hard.vote.map(Candidate::from);
        Self {
            directory: path.display().to_string(),
            id: identity.id.0,
            incarnation: hard.incarnation.to_string(),
            cluster: format!("{:016x}", identity.cluster.0),
            epoch: (hard.epoch.0 != 0).then(|| hard.epoch.to_string()),
            term: hard.term.0,
            vote,
            state_repaired: recovered.summary.is_state_repaired,
            contradicted_by: None,
            configuration: configuration(recovered),
            snapshot: recovered.snapshot.as_ref().map(|kept| {
                let Kept { applied: EntryId { term, index }, length, .. } = kept;
                Snapshot { index: index.0, term: term.0, bytes: *length }
            }),
            database_bytes: None,
            log: Log::new(recovered),
            entries: has_entries.then(|| entries(recovered)),
        }
    }
}

impl Log {
    fn new(recovered: &Recovered) -> Self {
        let Recovered { base, last, run, summary, .. } = recovered;
        let Summary { segments: (first_segment, last_segment), records, torn, .. } = *summary;
        Self {
            base: base.index.0,
            base_term: base.term.0,
            last: last.index.0,
            last_term: last.term.0,
            count: last.index.since(base.index),
            bytes: run.len(),
            records,
            first_segment,
            last_segment,
            torn_bytes: torn,
        }
    }
}

/// The latest configuration in the log or the snapshot.
fn configuration(recovered: &Recovered) -> Option<ListedConfiguration> {
    let (index, members) = members(recovered)?;
    let member = |member: coracle::Member| ListedMember {
        id: member.member.id.0,
        incarnation: member.member.incarnation.to_string(),
        part: member.part.to_string(),
        datagram: member.sizes.datagram,
        log_bytes: member.sizes.log.bytes(),
        log_entries: member.sizes.log.slots(),
        address: place(&member.address).map(|address| address.to_string()),
        witness: member.is_witness(),
    };
    let members = members.map(|members| members.into_iter().map(member).collect());
    Some(ListedConfiguration { index: index.0, members })
}

fn entries(recovered: &Recovered) -> Vec<ListedEntry> {
    let stored = walk(&recovered.run, recovered.base.index.next()).flatten();
    let describe = |bytes: &[u8]| commands::decode(bytes).as_ref().map(commands::describe);
    let listed = stored.map(|stored| {
        let what = match stored.entry() {
            Some(entry) => content(Some(entry), describe),
            None => format!("of the kind {}, which this program does not know", stored.kind),
        };
        ListedEntry { index: stored.id.index.0, term: stored.id.term.0, what }
    });
    listed.collect()
}

impl fmt::Display for Inspection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, incarnation, cluster, term, log, .. } = self;
        writeln!(f, "directory     {}", self.directory)?;
        writeln!(f, "node          {id}, incarnation {incarnation}")?;
        writeln!(f, "cluster       {cluster}")?;
        writeln!(f, "epoch         {}", self.epoch.as_deref().unwrap_or("none yet"))?;
        writeln!(f, "term          {term}")?;
        write_vote(self.vote.as_ref(), f)?;
        write_copies(self.state_repaired, f)?;
        if let Some(leader) = self.contradicted_by {
            writeln!(
                f,
                "halted        it has committed changes that node {leader} lacked as leader"
            )?;
        }
        match &self.configuration {
            None => writeln!(f, "members       not known yet")?,
            Some(configuration) => write!(f, "{configuration}")?,
        }
        match &self.snapshot {
            None => writeln!(f, "snapshot      none")?,
            Some(Snapshot { index, term, bytes }) => {
                write!(f, "snapshot      up to index {index} of term {term}, ")?;
                writeln!(f, "{bytes} bytes, its checksum is right")?;
            }
        }
        if let Some(bytes) = self.database_bytes {
            writeln!(f, "database      {bytes} bytes, not verified: only its program can read it")?;
        }
        write!(f, "{log}")?;
        if let Some(entries) = &self.entries {
            write!(f, "\n\n     index    term  entry")?;
            for ListedEntry { index, term, what } in entries {
                write!(f, "\n{index:>10}  {term:>6}  {what}")?;
            }
        }
        Ok(())
    }
}

fn write_vote(vote: Option<&Candidate>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match vote {
        None => writeln!(f, "vote          none in this term"),
        Some(Candidate { id, incarnation }) => {
            writeln!(f, "vote          for node {id}, incarnation {incarnation}")
        }
    }
}

fn write_copies(is_repaired: bool, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let copies = if is_repaired {
        "a copy is not as it was written; the next start writes it again"
    } else {
        "all copies are as they were written"
    };
    writeln!(f, "state         {copies}")
}

impl fmt::Display for ListedConfiguration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let index = self.index;
        let Some(members) = &self.members else {
            return writeln!(f, "members       entry {index} names them and is not understood");
        };
        writeln!(f, "members       {}, as entry {index} names them", members.len())?;
        for ListedMember { id, incarnation, part, address, witness, .. } in members {
            let address = address.as_deref().unwrap_or("no address");
            let witness = if *witness { ", a witness" } else { "" };
            writeln!(f, "{id:>10}  {part}, {address}, incarnation {incarnation}{witness}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { base, base_term, last, last_term, count, bytes, records, .. } = self;
        if *count == 0 {
            writeln!(f, "log           empty, after index {base} of term {base_term}")?;
        } else {
            let first = base + 1;
            let count = pluralize(*count, "entry", "entries");
            write!(f, "log           index {first} to {last} (term {last_term}), ")?;
            writeln!(f, "{count}, {bytes} bytes, after index {base} of term {base_term}")?;
        }
        let records = pluralize(*records, "record", "records");
        match (self.first_segment, self.last_segment) {
            (0, _) => writeln!(f, "segments      none; the next start begins one")?,
            (first, last) if first == last => {
                writeln!(f, "segment       number {first}, {records}")?;
            }
            (first, last) => writeln!(f, "segments      {first} to {last}, {records}")?,
        }
        match self.torn_bytes {
            0 => write!(f, "torn          nothing"),
            torn => write!(
                f,
                "torn          {torn} bytes after the last record, never confirmed; the next start \
                 cuts them off"
            ),
        }
    }
}

fn pluralize(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_a_single_segment_is_not_taken_for_how_many_there_are() {
        let log = |(first_segment, last_segment)| {
            let (base, base_term, last, last_term) = (0, 0, 2, 1);
            let (count, bytes, records, torn_bytes) = (2, 7, 2, 0);
            let log = Log {
                base,
                base_term,
                last,
                last_term,
                count,
                bytes,
                records,
                first_segment,
                last_segment,
                torn_bytes,
            };
            log.to_string()
        };
        assert!(log((2, 2)).contains("\nsegment       number 2, 2 records\n"));
        assert!(log((2, 5)).contains("\nsegments      2 to 5, 2 records\n"));
    }
}
