//! What a machine remembers of its earlier clusters, in hidden files of its data directory.

use std::io::{self, ErrorKind};
use std::path::Path;

use coracle::Index;
use coracle_server::internal::limits::MAX_NODES;

use crate::settings::machines::Machine;
use crate::system::files::{self, named};
use crate::text::print::complain;

/// The machines of the clusters that this one has replaced. They may have been restored or recovered too.
pub fn former_machines(data_dir: &Path) -> io::Result<Vec<Machine>> {
    let path = data_dir.join(FORMER);
    match files::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        text => serde_json::from_str(&text?).map_err(|_| damaged(&path)),
    }
}

/// Prepends the machines of an abandoned cluster to the known ones.
pub fn add_former_machines(data_dir: &Path, machines: &[Machine]) -> io::Result<()> {
    let mut all = machines.to_vec();
    let earlier = former_machines(data_dir)?.into_iter();
    all.extend(earlier.filter(|old| machines.iter().all(|new| new.address != old.address)));
    all.truncate(MAX_NODES);
    files::replace(&data_dir.join(FORMER), &serde_json::to_string(&all)?, 0o644, None).map(drop)
}

/// Records an index that a cluster on this machine has reached, and returns the highest so far. A restore
/// continues above it, whatever has become of that cluster's data.
pub fn reach(data_dir: &Path, index: Index) -> io::Result<Index> {
    let path = data_dir.join(HIGHEST);
    let highest = numbers(&path)?.into_iter().fold(index.0, u64::max);
    files::replace(&path, &format!("{highest}\n"), 0o644, None).map(|_| Index(highest))
}

/// Like [`reach`], for a restore. Explains a start that is needlessly high.
pub fn floor(data_dir: &Path, index: Index) -> io::Result<Index> {
    let highest = reach(data_dir, index)?;
    if highest > index && highest.0 >= JSON_PRECISION_LIMIT {
        complain(format_args!(
            "warning: an earlier cluster on this machine reached version {highest}, and some clients round \
             such numbers. To start lower, move {} away and restore again",
            data_dir.join(HIGHEST).display()
        ));
    }
    Ok(highest)
}

fn numbers(path: &Path) -> io::Result<Vec<u64>> {
    let text = match files::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        text => text?,
    };
    let numbers = text.split_whitespace().map(str::parse);
    numbers.collect::<Result<_, _>>().map_err(|_| damaged(path))
}

fn damaged(path: &Path) -> io::Error {
    named(path)(io::Error::other("it is damaged: move it away"))
}

/// Lua's JSON encoder rounds numbers from this value on.
const JSON_PRECISION_LIMIT: u64 = 100_000_000_000_000;
const FORMER: &str = ".former";
const HIGHEST: &str = ".highest";
