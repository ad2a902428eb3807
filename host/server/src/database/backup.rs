//! Writes the backup of a database, and opens it for a restore.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use coracle::{BadSnapshot, EntryId, Epoch, Source};
use coracle_disk::internal::private_file;
use crc32fast::Hasher;
use log::warn;

use super::engine::Engine;
use super::export::Meter;
use super::trail::Trail;
use super::{Database, Result, rows, versions};
use crate::database_files::backup::{BUFFER_BYTES, DAMAGED, Header, MAGIC, Reader, verify};
use crate::guards::fault::caught;
use crate::guards::probe::append;
use crate::service::Ledger;
use crate::snapshot;

pub fn write<D: Database>(
    path: &Path,
    (epoch, last): (Epoch, EntryId),
    view: D::View,
    used: &Ledger,
    engine: &Engine<D>,
) -> Result<()> {
    let path = follow_links(path)?;
    let folder = path.parent().ok_or("it names no file")?;
    // This fails before the long export, and is repeated after it.
    earlier_epoch(&path)?;
    remove_abandoned(&path, folder)?;
    let partial = with_suffix(&path, &format!("{:016x}{PARTIAL}", getrandom::u64()?));
    let file = private_file().write(true).create_new(true).open(&partial)?;
    let header = Header { name: D::NAME.to_owned(), version: D::VERSION, epoch, last };
    let finish = || -> Result<()> {
        // The lock tells other backups that this file is in use.
        file.lock()?;
        caught(|| write_contents(&file, &header, view, used, engine))
            .map_err(|why| format!("`export` has panicked: {why}"))??;
        // A new cluster that is still empty must not destroy the last backup of the old one.
        if let Some(earlier) = earlier_epoch(&path)?.filter(|earlier| *earlier != epoch) {
            let mut names = (0..).map(|copy| match copy {
                0 => with_suffix(&path, &earlier.to_string()),
                _ => with_suffix(&path, &format!("{earlier}.{copy}")),
            });
            let kept = names.find(|name| !name.exists()).ok_or("no name is free")?;
            fs::rename(&path, &kept)?;
            warn!("the backup of another cluster is kept as {}", kept.display());
        }
        Ok(fs::rename(&partial, &path)?)
    };
    if let Err(why) = finish() {
        return Err(match fs::remove_file(&partial) {
            Ok(()) => why,
            Err(left) => format!("{why}; {} remains: {left}", partial.display()).into(),
        });
    }
    Ok(coracle_disk::internal::sync_directory(folder)?)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{suffix}"));
    name.into()
}

/// A link stays in place, even if its target does not exist yet.
fn follow_links(path: &Path) -> Result<PathBuf> {
    let mut path = std::path::absolute(path)?;
    for _ in 0..MAX_LINKS {
        if !path.is_symlink() {
            return Ok(path);
        }
        path = path.parent().unwrap_or(&path).join(fs::read_link(&path)?);
    }
    Err("its links form a loop".into())
}

/// Deletes the unfinished backups to this path that killed processes have left.
fn remove_abandoned(path: &Path, folder: &Path) -> io::Result<()> {
    let prefix = format!("{}.", path.file_name().unwrap_or_default().display());
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let number = name.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(PARTIAL));
        let is_ours =
            number.is_some_and(|it| it.len() == 16 && u64::from_str_radix(it, 16).is_ok());
        if is_ours && File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok()) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

fn write_contents<D: Database>(
    file: &File,
    header: &Header,
    view: D::View,
    used: &Ledger,
    engine: &Engine<D>,
) -> Result<()> {
    let (mut file, mut checksum) = (BufWriter::with_capacity(BUFFER_BYTES, file), Hasher::new());
    let mut meter = shares_disk(file.get_ref(), engine.folder()?)?.then(Meter::default);
    let mut write = |bytes: &[u8]| -> Result<()> {
        if meter.as_mut().is_some_and(|meter| !meter.has_room(engine, bytes, 0)) {
            return Err("it would fill the disk of the database, so choose another disk".into());
        }
        if engine.is_cancelled() {
            return Err("the member is ending".into());
        }
        checksum.update(bytes);
        Ok(file.write_all(bytes)?)
    };
    let header = append(Vec::new(), header);
    for part in [MAGIC, &(header.len() as u64).to_le_bytes(), &header] {
        write(part)?;
    }
    engine.on_exported(rows::export::<D>(view, &mut write))?;
    // This follows the rows, so a reader that does not know it can stop before it.
    for part in [append(Vec::new(), &Trail::default()), append(Vec::new(), used)] {
        write(&(part.len() as u64).to_le_bytes())?;
        write(&part)?;
    }
    file.write_all(&checksum.finalize().to_le_bytes())?;
    Ok(file.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?)
}

/// Whether a file is on a folder's file system, or may be.
fn shares_disk(file: &File, folder: &Path) -> io::Result<bool> {
    let (file, folder) = (file.metadata()?, folder.metadata()?);
    cfg_select! {
        unix => {
            use std::os::unix::fs::MetadataExt;
            Ok(file.dev() == folder.dev())
        }
        _ => Ok(file.is_file() && folder.is_dir()),
    }
}

/// The cluster whose backup the file is, if there is one. A mistyped path must not destroy the file
/// that it names.
fn earlier_epoch(path: &Path) -> Result<Option<Epoch>> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Ok(metadata) if metadata.is_file() && metadata.len() == 0 => return Ok(None),
        Err(error) => return Err(error.into()),
        Ok(_) => {}
    }
    let mut reader = Reader::open(path).map_err(|why| format!("it exists, and {why}"))?;
    let header: Header =
        snapshot::read(&mut reader).map_err(|BadSnapshot| format!("it exists, and {DAMAGED}"))?;
    Ok(Some(header.epoch))
}

/// Verifies a whole backup, and returns it with its rows still to be read.
pub fn open<D: Database>(path: &Path) -> Result<(Header, Reader)> {
    let (header, reader) = verify(path)?;
    if header.name != D::NAME {
        return Err(format!("it is a backup of {:?}, not of {:?}", header.name, D::NAME).into());
    }
    versions::check::<D>(header.version).map_err(|why| format!("it {why}"))?;
    Ok((header, reader))
}

/// Reads what follows the rows and the trail. The backups of earlier releases have nothing there.
pub fn used_commands(reader: &mut Reader) -> std::result::Result<Ledger, &'static str> {
    match reader.left() {
        Some(0) => Ok(Ledger::default()),
        _ => snapshot::read(reader).or(Err(DAMAGED)),
    }
}

const PARTIAL: &str = ".partial";
const MAX_LINKS: usize = 40;
