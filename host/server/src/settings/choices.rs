//! Refuses a member that would obey the network or forget its data, unless its user has asked for that.

use std::net::SocketAddr;
use std::path::Path;
use std::{fmt, io};

use coracle::Epoch;
use coracle_disk::internal::Label;
use log::info;

use super::{Joining, Settings};
use crate::storage::{HostStorage, Note};

/// Why a member does not start. It is the content of an `io::Error`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lack {
    /// Other machines can reach this address, and it has neither keys nor `plain`.
    Key(SocketAddr),
    /// It has neither `data_dir` nor `memory`.
    Directory,
}

impl Settings {
    /// Checks the choices of a member with these addresses of its own. It changes nothing.
    ///
    /// A blank member without keys may join a cluster that answers plain datagrams over the network,
    /// since that cluster is open already. Its directory then lets it resume.
    ///
    /// # Errors
    /// A [`Lack`], or why the directory cannot be read.
    pub fn check_choices(&mut self, own: impl IntoIterator<Item = SocketAddr>) -> io::Result<()> {
        if self.data_dir.is_none() && !self.is_memory {
            return Err(Lack::Directory.into());
        }
        let exposed = own.into_iter().find(|it| !it.ip().to_canonical().is_loopback());
        let Some(exposed) = exposed.filter(|_| self.keys.is_none() && !self.is_plain) else {
            return Ok(());
        };
        let joins = matches!(self.joining, Joining::Asks { .. });
        self.inherits_plain = joins && self.data_dir.as_deref().map_or(Ok(true), may_inherit)?;
        self.inherits_plain.ok_or(Lack::Key(exposed).into())
    }

    /// Records that the member has inherited plain datagrams. Any other start ends that, since it
    /// may put the member into a cluster that is sealed, or on loopback.
    pub fn record_choices(&self, storage: &mut HostStorage) {
        if self.inherits_plain {
            info!("This node has no key, so it joins only a cluster that answers plain datagrams");
        }
        let Some(notes) = storage.notes() else { return };
        if !notes.read(NOTE).is_ok_and(|note| note.is_some() == self.inherits_plain) {
            notes.write_now(NOTE, self.inherits_plain.then_some(""));
        }
    }
}

/// Whether a directory is blank, or got its data from a plain cluster.
fn may_inherit(directory: &Path) -> io::Result<bool> {
    let label = Label::read(directory).map_err(io::Error::other)?;
    Ok(label.is_none_or(|it| it.hard.epoch == Epoch(0))
        || directory.join(NOTE.name).try_exists()?)
}

impl fmt::Display for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(listen) => write!(
                f,
                "without a key, a member at {listen} would obey anybody: call `keys`, or on a trusted \
                 network `plain`"
            ),
            Self::Directory => f.write_str(
                "without a directory, a member would forget acknowledged writes: call `data_dir`, or \
                 `memory` if its data may be lost",
            ),
        }
    }
}

/// This is what `unwrap` prints, and a `main` that returns the error.
impl fmt::Debug for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Lack {}

impl From<Lack> for io::Error {
    fn from(lack: Lack) -> Self {
        Self::new(io::ErrorKind::InvalidInput, lack)
    }
}

const NOTE: Note = Note {
    name: "plain",
    unwritten: "a later start without a key may be wrongly refused or allowed",
};
