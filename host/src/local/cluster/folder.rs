//! The data directories of a local cluster: one per node, under a common parent.

use std::fs;
use std::io::{self, Error, ErrorKind};
use std::path::{Path, PathBuf};

use coracle::{Epoch, NodeId};
use coracle_disk::Recovered;
use coracle_disk::internal::{Ballot, ReadOnly};
use coracle_server::internal::limits::MAX_NODES;
use coracle_server::internal::members;
use tempfile::TempDir;

use crate::local::cluster::ClusterArguments;
use crate::text::print::complain;

/// The parent directory.
#[derive(Default)]
pub enum Folder {
    /// Nothing is stored.
    #[default]
    None,
    /// Removed on drop.
    Temporary(TempDir),
    /// Kept afterwards.
    Given(PathBuf),
}

impl Folder {
    /// Chooses the directory from the arguments.
    ///
    /// # Errors
    /// If a temporary directory cannot be created.
    pub fn new(arguments: &ClusterArguments) -> io::Result<Self> {
        if arguments.memory {
            return Ok(Self::None);
        }
        if let Some(given) = &arguments.data_dir {
            return Ok(Self::Given(given.clone()));
        }
        let temporary = tempfile::Builder::new().prefix("coracle-").tempdir();
        temporary.map(Self::Temporary).map_err(|error| {
            let why =
                format!("not started: cannot create a temporary directory ({error}); try --memory");
            Error::new(error.kind(), why)
        })
    }

    /// A node's directory, as a command-line argument.
    pub fn of(&self, id: NodeId) -> Option<String> {
        self.path(id).map(|path| path.display().to_string())
    }

    /// Removes a node's directory and its contents, if it exists.
    ///
    /// # Errors
    /// If some of it may remain.
    pub fn remove(&self, id: NodeId) -> io::Result<()> {
        let Some(path) = self.path(id) else { return Ok(()) };
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                let why = format!("{} cannot be removed: {error}", path.display());
                Err(Error::new(error.kind(), why))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn path(&self, id: NodeId) -> Option<PathBuf> {
        let parent = match self {
            Self::None => return None,
            Self::Temporary(temporary) => temporary.path(),
            Self::Given(given) => given,
        };
        Some(parent.join(format!("{PREFIX}{id}")))
    }
}

/// The cluster's node ids, taken from the directory if it holds any.
///
/// # Errors
/// If the directory is unreadable, or holds a cluster of another size. Nothing has changed.
pub fn ids(arguments: &ClusterArguments) -> io::Result<Vec<NodeId>> {
    let requested = arguments.nodes.map(usize::from);
    let (folder, mut held) = match &arguments.data_dir {
        Some(folder) => (folder.display().to_string(), held(folder)?),
        None => (String::new(), Vec::new()),
    };
    if let Some(parent) = &arguments.data_dir {
        for id in never_added(parent, &held) {
            complain(format_args!(
                "node {id} is left out: its directory in {folder} is empty, and it is not a member"
            ));
            held.retain(|other| *other != id);
        }
    }
    let count = held.len();
    if count == 0 {
        return Ok((1..).map(NodeId).take(requested.unwrap_or(DEFAULT_NODES)).collect());
    }
    if count > MAX_NODES {
        let why = format!("not started: {folder} holds {count} nodes, more than {MAX_NODES}");
        return Err(Error::other(why));
    }
    if let Some(requested) = requested.filter(|requested| *requested != count) {
        let why =
            format!("not started: {folder} holds a cluster of {count} nodes, not of {requested}");
        return Err(Error::other(why));
    }
    Ok(held)
}

/// The witness: the node with a witness's directory, or else the last node if one was requested.
///
/// # Errors
/// If there would be as many witnesses as servers.
pub fn witness(arguments: &ClusterArguments, ids: &[NodeId]) -> io::Result<Option<NodeId>> {
    if arguments.witness && ids.len() < 3 {
        return Err(Error::other(
            "not started: a witness needs two servers, so use at least three nodes",
        ));
    }
    let is_witness = |id: &&NodeId| {
        let path = arguments.data_dir.as_ref().map(|parent| parent.join(format!("{PREFIX}{id}")));
        let files = path.and_then(|path| ReadOnly::look(&path).ok());
        files.is_some_and(|files| matches!(Ballot::read(&files), Ok(Some(_))))
    };
    let requested = ids.last().filter(|_| arguments.witness);
    Ok(ids.iter().find(is_witness).or(requested).copied())
}

/// Nodes that were started but never added, because the prompt exited in between. They hold no
/// data, and the latest configuration does not list them.
fn never_added(parent: &Path, held: &[NodeId]) -> Vec<NodeId> {
    let path = |id: &NodeId| parent.join(format!("{PREFIX}{id}"));
    // Leave an unreadable directory for its node to report.
    let read = |id: &NodeId| Recovered::read(&ReadOnly::look(&path(id)).ok()?).ok();
    // A node with a snapshot is a member, and would be slow to read.
    let is_empty = |id: &&NodeId| {
        let has_no_snapshot = !path(id).join("snapshot").exists();
        has_no_snapshot
            && read(id).is_some_and(|it| it.hard.is_none_or(|hard| hard.epoch == Epoch(0)))
    };
    let empty: Vec<NodeId> = held.iter().filter(is_empty).copied().collect();
    if empty.is_empty() || empty.len() == held.len() {
        return Vec::new();
    }
    let others = held.iter().filter(|id| !empty.contains(id));
    let newest = others.filter_map(read).max_by_key(|recovered| recovered.last);
    let Some((_, Some(members))) = newest.as_ref().and_then(members) else {
        return Vec::new();
    };
    let is_listed = |id: &NodeId| members.iter().any(|member| member.member.id == *id);
    empty.into_iter().filter(|id| !is_listed(id)).collect()
}

/// The sorted ids of the nodes in a directory.
fn held(folder: &Path) -> io::Result<Vec<NodeId>> {
    let fail = |error: Error| {
        let why = format!("not started: {} cannot be read: {error}", folder.display());
        Error::new(error.kind(), why)
    };
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(fail(error)),
    };
    let mut ids = Vec::new();
    for entry in entries {
        let name = entry.map_err(fail)?.file_name();
        let id = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        // Accept only the canonical spelling, so that no node appears twice.
        let is_canonical = |id: &NodeId| name.to_str() == Some(format!("{PREFIX}{id}").as_str());
        ids.extend(id.and_then(|id| id.parse().ok()).map(NodeId).filter(is_canonical));
    }
    ids.sort_unstable();
    Ok(ids)
}

const PREFIX: &str = "node-";
const DEFAULT_NODES: usize = 3;
