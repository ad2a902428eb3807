//! Rewords the library's refusal of a node that lacks a key, a directory or a cluster.

use std::io;
use std::net::SocketAddr;

use coracle_server::internal::Lack;

use crate::settings::key;
use crate::settings::variables::{MEMORY, PLAIN};

/// Names the program's two remedies. `has_file` is whether the node's options come from
/// `coracle.toml`. Other errors are unchanged.
pub fn explain(error: io::Error, has_file: bool) -> io::Error {
    let why = match error.get_ref().and_then(|it| it.downcast_ref()) {
        Some(Lack::Key(listen)) => {
            let (key, plain) = match has_file {
                true => ("set `key-file` to one", "set `plain = true` under [node]"),
                false => ("pass --key-file with one", "pass --plain"),
            };
            format!(
                "without a key, a node at {listen} would obey anybody: {key} from `coracle key new`, \
                 or on a trusted network {plain} (or {PLAIN}=1)"
            )
        }
        Some(Lack::Directory) => format!(
            "without a directory, a node would forget acknowledged writes: pass --data-dir DIR, or \
             --memory (or {MEMORY}=1) if its data may be lost"
        ),
        Some(Lack::Cluster(listen)) => format!(
            "the node at {listen} has no data and no peers, so it could form a second cluster: check \
             that its disk is mounted, pass --join, or for a new cluster run this command once with --found"
        ),
        None => return error,
    };
    io::Error::new(error.kind(), why)
}

/// Adds a likely cause if a node at this address has no key, and the cluster to join does not answer.
pub fn explain_silence(error: io::Error, listen: SocketAddr) -> io::Error {
    let is_keyless = key::keys().is_none() && !listen.ip().is_loopback();
    if error.kind() != io::ErrorKind::TimedOut || !is_keyless {
        return error;
    }
    io::Error::new(error.kind(), format!("{error}; if the cluster has a key, pass --key-file"))
}
