//! Downloads a backup from one node, several chunks at a time.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use coracle::Server;
use coracle_machines::store::{Answer, BACKUP_CHUNK_BYTES, BackupReply, BackupStep, Query};
use coracle_server::{Failure, Session};
use log::{debug, info};

use super::{Client, StoreError, another, ask};
use crate::backup::{Backup, CHECKSUM_BYTES, Header};

impl Client {
    /// Takes a consistent backup, which has every change that was acknowledged before this call.
    ///
    /// One node freezes its state and keeps serving. The download continues through elections, and
    /// starts again at another server if that node fails. The node and this process each need as
    /// much extra memory as the store holds. Progress goes to [`on_progress`](Self::on_progress).
    ///
    /// # Errors
    /// If the cluster does not answer reads, or every server has failed three times.
    pub fn backup(&mut self) -> Result<Backup, StoreError> {
        let mut reasons = Vec::new();
        for _ in 0..ROUNDS {
            reasons.clear();
            for server in self.responsive_first()? {
                match Download::new(&self.session, server)?
                    .run(&mut |done, all| self.progress.tell(done, all))
                {
                    Ok(backup) => return Ok(backup),
                    Err(why) => {
                        info!("the backup from {} failed: {why}", server.address);
                        reasons.push(format!("{}: {why}", server.address));
                    }
                }
            }
        }
        Err(Failure::Refused(format!("no server delivered a backup ({})", reasons.join("; ")))
            .into())
    }

    /// The servers, starting with one that has just answered a read.
    fn responsive_first(&mut self) -> Result<Vec<Server<SocketAddr>>, StoreError> {
        self.ask(&Query::Get(&[]), |_| Some(()))?;
        let mut servers = self.session.servers().to_vec();
        servers.sort_by_key(|server| server.id != self.session.answered_by());
        Ok(servers)
    }
}

/// One attempt at one node.
struct Download {
    session: Session,
    id: u64,
}

impl Download {
    fn new(template: &Session, server: Server<SocketAddr>) -> Result<Self, StoreError> {
        let mut session = another(template, &[server])?;
        session.limit_refusals(CLOSED_PORT);
        Ok(Self { id: session.random(), session })
    }

    fn run(mut self, progress: &mut dyn FnMut(usize, usize)) -> Result<Backup, String> {
        let (length, checksum) = self.begin()?;
        let backup = self.fetch(length, checksum, progress);
        self.session.limit(FAREWELL);
        if let Err(why) = ask_once(&mut self.session, self.id, BackupStep::End) {
            debug!("the node will free the backup when it expires: {why}");
        }
        backup
    }

    /// Waits until the node has an image, and returns its length and checksum.
    fn begin(&mut self) -> Result<(u64, u32), String> {
        let deadline = self.session.now() + BUSY_LIMIT;
        loop {
            match ask_patiently(&mut self.session, self.id, BackupStep::Begin)? {
                BackupReply::Ready { length, checksum } => return Ok((length, checksum)),
                BackupReply::Preparing => {}
                BackupReply::Busy if self.session.now() < deadline => {}
                other => return Err(explain(&other)),
            }
            self.session.sleep(POLL_INTERVAL);
        }
    }

    fn fetch(
        &mut self,
        length: u64,
        checksum: u32,
        progress: &mut dyn FnMut(usize, usize),
    ) -> Result<Backup, String> {
        let status = self.session.status(0).map_err(Failure::why)?;
        if Some(status.epoch) != self.session.epoch() {
            return Err(StoreError::FormedAnew.to_string());
        }
        let mut bytes = Header::new(status.epoch, status.last, length).encode();
        let start = bytes.len();
        let reserve = |it: &usize| bytes.try_reserve(it.saturating_add(CHECKSUM_BYTES)).is_ok();
        let Some(length) = usize::try_from(length).ok().filter(reserve) else {
            return Err(format!("this machine has no memory for its {length} bytes"));
        };
        bytes.resize(start + length, 0);
        self.fill(&mut bytes[start..], progress)?;
        if crc32fast::hash(&bytes[start..]) != checksum {
            return Err("the received bytes do not match the node's checksum".to_owned());
        }
        Backup::seal(bytes).map_err(|error| error.to_string())
    }

    /// Reads all chunks. A session has one request in flight, so several sessions share the work:
    /// otherwise every round trip and every lost datagram would stall the download.
    fn fill(&self, image: &mut [u8], progress: &mut dyn FnMut(usize, usize)) -> Result<(), String> {
        let (id, total) = (self.id, image.len());
        let sessions = (0..total.div_ceil(CHUNKS_PER_SESSION * BACKUP_CHUNK_BYTES).min(SESSIONS))
            .map(|_| another(&self.session, self.session.servers()).map_err(reason))
            .collect::<Result<Vec<_>, _>>()?;
        let chunks = Mutex::new((0..).zip(image.chunks_mut(BACKUP_CHUNK_BYTES)));
        let is_over = AtomicBool::new(false);
        let next = || {
            let chunk = chunks.lock().unwrap_or_else(PoisonError::into_inner).next();
            chunk.filter(|_| !is_over.load(Ordering::Relaxed))
        };
        thread::scope(|scope| {
            let (sender, results) = mpsc::channel();
            let started = sessions.into_iter().try_for_each(|mut session| {
                let sender = sender.clone();
                let work = move || {
                    while let Some((number, chunk)) = next()
                        && sender.send(read_chunk(&mut session, id, number, chunk)).is_ok()
                    {
                    }
                };
                let thread = thread::Builder::new().name("backup".to_owned());
                let thread = thread.spawn_scoped(scope, work);
                thread.map(drop).map_err(|error| format!("cannot start a thread: {error}"))
            });
            drop(sender);
            let mut done = 0;
            let result = started.and_then(|()| {
                results.into_iter().try_for_each(|result| {
                    done += result?;
                    progress(done, total);
                    Ok(())
                })
            });
            is_over.store(true, Ordering::Relaxed);
            result
        })
    }
}

fn read_chunk(
    session: &mut Session,
    id: u64,
    number: u32,
    into: &mut [u8],
) -> Result<usize, String> {
    match ask_patiently(session, id, BackupStep::Read(number))? {
        BackupReply::Chunk(bytes) if bytes.len() == into.len() => {
            into.copy_from_slice(&bytes);
            Ok(into.len())
        }
        other => Err(explain(&other)),
    }
}

/// Retries after a timeout: among many thousands of requests on a lossy link, some will time out.
fn ask_patiently(session: &mut Session, id: u64, step: BackupStep) -> Result<BackupReply, String> {
    for _ in 1..TIMEOUTS {
        match ask_once(session, id, step) {
            Err(StoreError::Failure(_)) => {}
            result => return result.map_err(reason),
        }
    }
    ask_once(session, id, step).map_err(reason)
}

fn ask_once(session: &mut Session, id: u64, step: BackupStep) -> Result<BackupReply, StoreError> {
    ask(session, &Query::Backup { id, step }, |answer| match answer {
        Answer::Backup(reply) => Some(reply),
        _ => None,
    })
}

fn reason(error: StoreError) -> String {
    match error {
        StoreError::Failure(failure) => failure.why(),
        StoreError::OldMember => "its version has no online backups; upgrade it".to_owned(),
        error => error.to_string(),
    }
}

fn explain(reply: &BackupReply) -> String {
    let why = match reply {
        BackupReply::Unable => "it lacks the memory for a backup",
        BackupReply::Busy => "it is busy with other backups",
        BackupReply::Gone => "it has dropped the backup, perhaps in a restart",
        _ => "its answer does not fit the request",
    };
    why.to_owned()
}

/// How often each server is tried.
const ROUNDS: u32 = 3;
/// How many timeouts in a row end an attempt.
const TIMEOUTS: u32 = 3;
/// The most requests in flight.
const SESSIONS: usize = 32;
/// Fewer chunks are not worth another session.
const CHUNKS_PER_SESSION: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Longer than a node takes to notice that another download is abandoned.
const BUSY_LIMIT: Duration = Duration::from_secs(10);
/// A node whose port is closed has lost its image.
const CLOSED_PORT: Duration = Duration::from_millis(100);
/// How long to wait for the node to confirm that the image is freed.
const FAREWELL: Duration = Duration::from_millis(300);
