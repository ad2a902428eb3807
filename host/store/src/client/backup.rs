//! Downloads a backup from one node.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::{EntryId, Server};
use coracle_machines::store::{Answer, BACKUP_CHUNK_BYTES, BackupReply, BackupStep, Query};
use coracle_server::internal::SessionInternals;
use coracle_server::{Failure, Session};
use log::{debug, info};

use super::{Client, Progress, StoreError, another, ask};
use crate::backup::{Backup, CHECKSUM_BYTES, Header};

impl Client {
    /// Takes a consistent backup, which has every change that was acknowledged before this call.
    ///
    /// One node freezes its state and keeps serving. The download continues through elections, and
    /// starts again at another server if that node fails. The node and this process each need as
    /// much extra memory as the store holds. Progress goes to [`on_progress`](Self::on_progress).
    ///
    /// # Errors
    /// If the cluster does not answer reads, and [`StoreError::NoBackup`] once every server has
    /// failed three times.
    pub fn backup(&mut self) -> Result<Backup, StoreError> {
        let mut reasons = Vec::new();
        for _ in 0..ROUNDS {
            reasons.clear();
            for server in self.responsive_first()? {
                match Download::new(&self.session, server)?.run(&self.progress) {
                    Ok(backup) => return Ok(backup),
                    Err(why) => {
                        info!("the backup from {} failed: {why}", server.address);
                        reasons.push((server.address, why));
                    }
                }
            }
        }
        Err(StoreError::NoBackup(reasons))
    }

    /// The servers, starting with one that has just answered a read.
    fn responsive_first(&mut self) -> Result<Vec<Server<SocketAddr>>, StoreError> {
        self.ask(&Query::Get(&[0_u8; 0][..]), |_| Some(()))?;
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

/// The answer to a step.
enum Reply {
    Chunk(Vec<u8>),
    Other(BackupReply),
}

impl Download {
    fn new(template: &Session, server: Server<SocketAddr>) -> Result<Self, StoreError> {
        let mut session = another(template, &[server])?;
        session.limit_refusals(CLOSED_PORT);
        Ok(Self { id: session.random(), session })
    }

    fn run(mut self, progress: &Progress) -> Result<Backup, String> {
        let (length, checksum) = self.begin()?;
        let backup = self.fetch(length, checksum, progress);
        self.session.limit(RELEASE_TIMEOUT);
        if let Err(why) = self.ask_once(BackupStep::End) {
            debug!("the node will free the backup when it expires: {why}");
        }
        backup
    }

    /// Waits until the node has an image, and returns its length and checksum.
    fn begin(&mut self) -> Result<(u64, u32), String> {
        let deadline = self.session.now() + BUSY_LIMIT;
        loop {
            match self.ask_with_retries(BackupStep::Begin).map_err(reason)? {
                Reply::Other(BackupReply::Ready { length, checksum }) => {
                    return Ok((length, checksum));
                }
                Reply::Other(BackupReply::Preparing) => {}
                Reply::Other(BackupReply::Busy) if self.session.now() < deadline => {}
                other => return Err(explain(&other)),
            }
            self.session.sleep(POLL_INTERVAL);
        }
    }

    fn fetch(&mut self, length: u64, checksum: u32, progress: &Progress) -> Result<Backup, String> {
        let status = self.session.status(0).map_err(Failure::why)?;
        if Some(status.epoch) != self.session.epoch() {
            return Err(StoreError::FormedAnew.to_string());
        }
        let last = EntryId { term: status.term, index: self.session.read_index() };
        let mut bytes = Header::new(status.epoch, last, length).encode();
        let start = bytes.len();
        let reserve = |it: &usize| bytes.try_reserve(it.saturating_add(CHECKSUM_BYTES)).is_ok();
        let Some(length) = usize::try_from(length).ok().filter(reserve) else {
            return Err(format!("this machine has no memory for its {length} bytes"));
        };
        self.append(&mut bytes, length, progress)?;
        if crc32fast::hash(&bytes[start..]) != checksum {
            return Err("the received bytes do not match the node's checksum".to_owned());
        }
        Backup::seal(bytes).map_err(|error| error.to_string())
    }

    /// Appends the image, in chunks as long as the node can send.
    fn append(
        &mut self,
        file: &mut Vec<u8>,
        length: usize,
        progress: &Progress,
    ) -> Result<(), String> {
        let (mut done, mut most) = (0, BACKUP_CHUNK_BYTES as usize);
        while done < length {
            let wanted = most.min(length - done);
            let bytes = u32::try_from(wanted).unwrap_or(BACKUP_CHUNK_BYTES);
            match self.ask_with_retries(BackupStep::Read { offset: done as u64, bytes }) {
                Ok(Reply::Chunk(chunk)) if chunk.len() == wanted => {
                    file.extend_from_slice(&chunk);
                    done += wanted;
                    progress.report(done, length);
                }
                Ok(other) => return Err(explain(&other)),
                Err(error) => {
                    let limit = self.session.refused_length();
                    let fitting = limit.map(|limit| limit.saturating_sub(CHUNK_OVERHEAD));
                    most = fitting.filter(|it| (1..wanted).contains(it)).ok_or(reason(error))?;
                }
            }
        }
        Ok(())
    }

    /// Retries after a timeout, as during an election.
    fn ask_with_retries(&mut self, step: BackupStep) -> Result<Reply, StoreError> {
        for _ in 1..TIMEOUTS {
            match self.ask_once(step) {
                Err(StoreError::Failure(_)) if self.session.refused_length().is_none() => {}
                result => return result,
            }
        }
        self.ask_once(step)
    }

    fn ask_once(&mut self, step: BackupStep) -> Result<Reply, StoreError> {
        ask(&mut self.session, &Query::<&[u8]>::Backup { id: self.id, step }, |answer| match answer
        {
            Answer::Chunk(chunk) => Some(Reply::Chunk(chunk.as_ref().to_vec())),
            Answer::Backup(reply) => Some(Reply::Other(reply)),
            _ => None,
        })
    }
}

fn reason(error: StoreError) -> String {
    match error {
        StoreError::Failure(failure) => failure.why(),
        error => error.to_string(),
    }
}

fn explain(reply: &Reply) -> String {
    let why = match reply {
        Reply::Other(BackupReply::Unable) => "it lacks the memory for a backup",
        Reply::Other(BackupReply::Busy) => "it is busy with other backups",
        Reply::Other(BackupReply::Gone) => "it has dropped the backup, perhaps in a restart",
        _ => "its answer does not fit the request",
    };
    why.to_owned()
}

/// How often each server is tried.
const ROUNDS: u32 = 3;
/// How many timeouts in a row end an attempt.
const TIMEOUTS: u32 = 3;
/// The size of an answer without its chunk.
const CHUNK_OVERHEAD: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long to wait for a busy node: longer than a node takes to notice that another download is
/// abandoned.
const BUSY_LIMIT: Duration = Duration::from_secs(10);
/// A node whose port is closed has lost its image.
const CLOSED_PORT: Duration = Duration::from_millis(100);
/// How long to wait for the node to confirm that the image is freed.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(300);
