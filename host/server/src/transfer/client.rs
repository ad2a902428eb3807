//! The core's client, extended to long requests and replies.
//!
//! The core's client runs the operation with an empty payload, and decides where to send it and when
//! to retry. Its clock stops while a transfer makes progress.

mod download;
mod upload;

use std::fmt;
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, Ordering};

use coracle::internal::message::{Answer, Message, Request, Want};
use coracle::internal::wire::{self, Header};
use coracle::{
    ClientDropped, ClientEvent, Fate, NodeId, Outcome, Refusal, StartError, Ticket, Ticks,
};

use super::flight::Path;
use super::{CommandId, Echo, FULL_BYTES, Step, TransferReply, encode, with_hints};
use crate::datagram::seal::FastChecksum;
use crate::failure::{Reason, Why};
use crate::limits::{DATAGRAM_BYTES, MAX_COMMAND_BYTES, SHORT_BYTES};
use crate::platform::HostClient;
use download::Download;
use upload::{MAX_GUESS, Upload};

/// A sans-IO client for commands, queries and replies of any size.
pub struct LongClient {
    client: Box<HostClient>,
    transfer: Box<Transfer>,
    /// Whether it has issued a ticket for its last command. Another client may then be using the same
    /// id and session.
    has_issued: AtomicBool,
}

/// The state beside the core's client.
struct Transfer {
    now: Ticks,
    /// As of the last confirmation, for the next transfer.
    path: Path,
    /// The operation's first request number, and its latest request with the time of sending.
    first: u64,
    latest: Option<(Header, Ticks)>,
    /// The number of its first request that was long enough for a long reply.
    full_from: u64,
    after: Option<CommandId>,
    /// Whether the answer is known to have at most [`BRIEF_BYTES`].
    is_brief: bool,
    upload: Option<Upload>,
    download: Option<Download>,
    /// The most pieces of a reply that had arrived, over all attempts.
    most_fetched: usize,
    /// The payload of a long reply, once the core's client has accepted the rest.
    payload: Option<Vec<u8>>,
    /// A long reply that its member can drop.
    release: Option<(SocketAddr, u32)>,
    refusal: Option<TooLong>,
    progress: Option<(usize, usize)>,
    buffer: [u8; DATAGRAM_BYTES as usize],
}

/// A request that the leader refused for its length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLong {
    pub bytes: usize,
    pub limit: usize,
    /// The member that keeps the limit at one datagram.
    pub by: Option<NodeId>,
}

impl LongClient {
    pub fn new(client: Box<HostClient>) -> Self {
        let transfer = Box::new(Transfer::new(Ticks(0)));
        Self { client, transfer, has_issued: AtomicBool::new(false) }
    }

    /// The core's client, ready to start a new operation. After a ticket, the session stays with the
    /// issuer, whose new requests get numbers that no resumer uses.
    pub fn for_new_operation(&mut self) -> &mut HostClient {
        if self.client.is_idle() && std::mem::take(self.has_issued.get_mut()) {
            self.client.skip_numbers();
        }
        &mut self.client
    }

    /// Starts a command, given as its postcard bytes.
    pub fn command(&mut self, bytes: impl AsRef<[u8]> + Into<Vec<u8>>) -> Result<(), StartError> {
        let is_long = check_length(bytes.as_ref())? > MAX_SINGLE_COMMAND;
        self.for_new_operation().command(if is_long { &[] } else { bytes.as_ref() })?;
        self.restart(is_long.then(|| bytes.into()));
        Ok(())
    }

    /// Starts a query, given as its postcard bytes.
    pub fn query(&mut self, bytes: &[u8]) -> Result<(), StartError> {
        check_length(bytes)?;
        let is_long = match self.for_new_operation().query(bytes) {
            Err(StartError::TooLarge { .. }) => self.client.query(&[]).map(|()| true)?,
            started => started.map(|()| false)?,
        };
        self.restart(is_long.then(|| bytes.to_vec()));
        Ok(())
    }

    /// Resends a ticket's command in its own session.
    pub fn resume(&mut self, ticket: &Ticket<'_>) -> Result<(), StartError> {
        self.client.resume(ticket)?;
        self.restart(None);
        Ok(())
    }

    /// Drops the buffers of the last operation, and takes those of the next.
    pub fn restart(&mut self, upload: Option<Vec<u8>>) {
        let upload = upload.map(Upload::new);
        *self.transfer =
            Transfer { upload, path: self.transfer.path, ..Transfer::new(self.transfer.now) };
    }

    /// The encoded ticket of the command whose outcome is unknown. A long command has one only with
    /// a `substitute`, which takes its place unless it has already taken effect.
    pub fn ticket(&self, substitute: Option<&[u8]>) -> Option<Vec<u8>> {
        self.ticket_instead(if self.transfer.upload.is_some() { Some(substitute?) } else { None })
    }

    /// Like [`ticket`](Self::ticket), but a `substitute` stands for a short command too.
    pub fn ticket_instead(&self, substitute: Option<&[u8]>) -> Option<Vec<u8>> {
        let ticket = self.client.ticket()?;
        self.has_issued.store(true, Ordering::Relaxed);
        // Some parts were never sent, so nothing has happened.
        if self.transfer.upload.as_ref().is_some_and(|upload| !upload.is_exposed()) {
            return None;
        }
        let mut bytes = vec![0; ticket.command().len() + TICKET_OVERHEAD];
        let length = ticket.encode(&mut bytes)?;
        bytes.truncate(length);
        if let Some(substitute) = substitute {
            // The command comes last.
            bytes.truncate(length - crate::encoding::encode(&ticket.command()).ok()?.len());
            postcard::to_extend(substitute, &mut bytes).ok()?;
        }
        Some(bytes)
    }

    /// Takes over the long command that another client has cancelled, after [`resume`](Self::resume).
    pub fn adopt(&mut self, command: Vec<u8>) {
        self.transfer.upload = Some(Upload::new(command));
        self.expose();
    }

    /// Notes that its long command may take effect, since it was sent in another way.
    pub fn expose(&mut self) {
        self.transfer.upload.iter_mut().for_each(Upload::expose);
    }

    /// The bytes of the cancelled command, if it is long.
    pub fn long_command(&self) -> Option<&[u8]> {
        self.client.ticket().and(self.transfer.upload.as_ref()).map(Upload::bytes)
    }

    /// The long request that was offered under this number. It may take effect from now on.
    pub fn hand_over(&mut self, number: u64) -> Option<&[u8]> {
        let upload = self.transfer.upload.as_mut().filter(|it| it.is_offered_by(number));
        upload.map(Upload::hand_over)
    }

    /// Makes the leader hold the command until that other one is in its log.
    pub fn order_after(&mut self, after: Option<CommandId>) {
        self.transfer.after = after;
    }

    /// Pads the query only for an answer of [`BRIEF_BYTES`]. A longer one fails.
    pub fn expect_brief_answer(&mut self) {
        self.transfer.is_brief = true;
    }

    /// Why the last operation was refused for its length, if it was.
    pub fn refusal(&self) -> Option<TooLong> {
        self.transfer.refusal
    }

    /// The bytes done and the total, if a transfer has advanced since the last call.
    pub fn take_progress(&mut self) -> Option<(usize, usize)> {
        self.transfer.progress.take()
    }

    pub fn cancel(&mut self) -> Fate {
        let fate = self.client.cancel();
        self.transfer.download = None;
        self.transfer.upload.iter_mut().for_each(Upload::pause);
        self.transfer.settle(fate)
    }

    pub fn tick(&mut self, elapsed: Ticks) {
        let transfer = &mut *self.transfer;
        if transfer.deadline().is_none() {
            self.client.tick(elapsed);
        }
        transfer.now = transfer.now.plus(elapsed);
        let now = transfer.now;
        transfer.upload.iter_mut().for_each(|upload| upload.pause_if_stalled(now));
    }

    pub fn next_timeout(&self) -> Option<Ticks> {
        let (transfer, core) = (&self.transfer, self.client.next_timeout());
        if transfer.release.is_some() || core == Some(Ticks(0)) {
            return Some(Ticks(0));
        }
        transfer.deadline().map(|deadline| deadline.since(transfer.now)).or(core)
    }

    pub fn poll<'b>(&'b mut self, buffer: &'b mut [u8]) -> Option<ClientEvent<'b, SocketAddr>> {
        let transfer = &mut *self.transfer;
        if let Some((to, serial)) = transfer.release.take() {
            let (header, _) = transfer.latest?;
            let datagram = Step::Release { serial }.write(&header, &[], buffer)?;
            return Some(ClientEvent::Send { to, datagram });
        }
        match self.client.poll(buffer) {
            Some(ClientEvent::Send { to, datagram }) => {
                Some(ClientEvent::Send { to, datagram: transfer.rewrite(datagram)? })
            }
            Some(ClientEvent::Finished { from, epoch, outcome }) => {
                Some(ClientEvent::Finished { from, epoch, outcome: transfer.finish(outcome) })
            }
            None => transfer.poll(),
        }
    }

    pub fn receive(&mut self, from: SocketAddr, datagram: &[u8]) -> Result<(), ClientDropped> {
        self.receive_after(Ticks(0), from, datagram)
    }

    /// Handles a datagram that arrived `waited` after the last tick; the next tick must include that
    /// time. Ticking first could time the request out, and ignoring the wait would stall a transfer.
    pub fn receive_after(
        &mut self,
        waited: Ticks,
        from: SocketAddr,
        datagram: &[u8],
    ) -> Result<(), ClientDropped> {
        let transfer = &mut *self.transfer;
        let now = transfer.now.plus(waited);
        let is_ours = |(echo, _): &(Echo, _)| echo.route.client == self.client.id();
        let Some((echo, answer)) = Echo::read(datagram).filter(is_ours) else {
            return self.client.step(from, datagram);
        };
        let is_current = echo.number >= transfer.first && !self.client.is_idle();
        let is_offer = transfer.upload.as_ref().is_some_and(|it| it.is_offered_by(echo.number));
        let answer = match (TransferReply::read(&answer), answer) {
            (Some((TransferReply::Piece { serial, index, bytes }, piece)), _) => {
                let place = (index as usize, bytes as usize);
                return self.on_piece((from, echo.number), serial, place, piece, is_current, now);
            }
            (Some(_), _) if !is_current => return Err(ClientDropped::Stale),
            (Some((TransferReply::Refused { limit, by }, _)), _) => {
                transfer.refuse(limit as usize, by)
            }
            (Some((report, bitmap)), _) => {
                transfer.on_report(from, echo.number, report, bitmap, now);
                return Ok(());
            }
            (None, Answer::Opened(_)) if is_offer && is_current => {
                transfer.refuse(SHORT_BYTES, Some(echo.from))
            }
            // The core's client would give up, but a full request gets a long reply.
            (None, Answer::Refused(Refusal::AnswerLongerThanRequest(bytes)))
                if bytes as usize > FULL_BYTES && echo.number < transfer.full_from =>
            {
                Answer::Refused(Refusal::AnswerLongerThanRequest(saturate(FULL_BYTES)))
            }
            (None, _) => return self.client.step(from, datagram),
        };
        self.pass_on(from, echo, answer)
    }

    /// Gives the core's client another answer in place of the one that arrived.
    fn pass_on(
        &mut self,
        from: SocketAddr,
        echo: Echo,
        answer: Answer<'_>,
    ) -> Result<(), ClientDropped> {
        let datagram = echo.write(answer, &mut self.transfer.buffer);
        self.client.step(from, datagram.ok_or(ClientDropped::Unexpected)?)
    }

    /// `place` is the piece's index, and the length of the whole reply.
    fn on_piece(
        &mut self,
        (from, request): (SocketAddr, u64),
        serial: u32,
        (index, total): (usize, usize),
        piece: &[u8],
        is_current: bool,
        now: Ticks,
    ) -> Result<(), ClientDropped> {
        let transfer = &mut *self.transfer;
        let is_wanted = is_current && transfer.payload.is_none();
        // Starting again would never end if stalls are frequent. A member without the reply says `Gone`.
        if let Some(download) = transfer.download.as_mut().filter(|it| it.from == from) {
            download.resume_if_stalled(now);
        }
        let is_free = transfer.download.as_ref().is_none_or(|it| it.is_stalled(now));
        if let Some((latest, at)) = transfer.latest.filter(|_| index == 0 && is_wanted && is_free) {
            // The reply to an earlier request says only that the server is slow.
            let round_trip = if request == latest.number { now.since(at) } else { MAX_GUESS };
            transfer.download = Download::new(from, serial, total, transfer.path, round_trip, now);
            transfer.upload.iter_mut().for_each(Upload::pause);
        }
        let Some(download) = transfer.download.as_mut().filter(|it| it.serial == serial) else {
            // A retry was answered too.
            if index == 0 && transfer.latest.is_some() {
                transfer.release = Some((from, serial));
            }
            return Err(ClientDropped::Stale);
        };
        download.add(index, piece, now);
        transfer.path = download.flight.path;
        if download.flight.count() > transfer.most_fetched {
            transfer.most_fetched = download.flight.count();
            transfer.progress = Some(download.progress());
        }
        let Some(download) = transfer.download.take_if(|it| it.flight.is_complete()) else {
            return Ok(());
        };
        transfer.release = Some((from, serial));
        let (echo, answer) = Echo::read(download.bytes()).ok_or(ClientDropped::Unexpected)?;
        let (answer, payload) = match answer {
            Answer::Applied { entry, response } => {
                (Answer::Applied { entry, response: &[] }, response)
            }
            Answer::Answered { index, answer } => (Answer::Answered { index, answer: &[] }, answer),
            _ => return Err(ClientDropped::Unexpected),
        };
        self.pass_on(from, echo, answer)?;
        self.transfer.payload = Some(payload.to_vec());
        Ok(())
    }
}

impl Transfer {
    const fn new(now: Ticks) -> Self {
        Self {
            now,
            path: Path::NEW,
            first: u64::MAX,
            latest: None,
            full_from: u64::MAX,
            after: None,
            is_brief: false,
            upload: None,
            download: None,
            most_fetched: 0,
            payload: None,
            release: None,
            refusal: None,
            progress: None,
            buffer: [0; DATAGRAM_BYTES as usize],
        }
    }

    /// When to poll the transfer, if one is running.
    fn deadline(&self) -> Option<Ticks> {
        let download = self.download.as_ref().filter(|it| !it.is_stalled(self.now));
        download
            .map(|it| it.flight.deadline(self.now))
            .or_else(|| self.upload.as_ref()?.deadline(self.now))
    }

    /// Turns the request for a long operation into an offer, and adds hints to others.
    fn rewrite<'b>(&'b mut self, datagram: &'b [u8]) -> Option<&'b [u8]> {
        let Ok((header, Message::Request(request))) = wire::decode(datagram, &FastChecksum) else {
            return Some(datagram);
        };
        let command = match request.want {
            Want::Command { session, sequence, .. } => Some((session, sequence)),
            Want::Query { .. } => None,
            Want::Open => return Some(datagram),
            Want::Status if wire::concerns_session(&request) => return Some(datagram),
            Want::Status | Want::Peers { .. } | Want::Admin(_) => {
                // It belongs to a command that was cancelled.
                self.upload = None;
                return Some(datagram);
            }
        };
        (self.first, self.latest) = (self.first.min(header.number), Some((header, self.now)));
        let is_full = datagram.len() >= FULL_BYTES || self.upload.is_some();
        if is_full {
            self.full_from = self.full_from.min(header.number);
        }
        match &mut self.upload {
            Some(upload) => {
                let offer = upload.offer(header.number, command, self.after, self.now);
                Step::Offer(offer).write(&header, &[], &mut self.buffer)
            }
            None if self.is_brief => {
                let spare = datagram.len().saturating_sub(BRIEF_REPLY_BYTES);
                let padding = &request.padding[spare.min(request.padding.len())..];
                encode(&header, &Message::Request(Request { padding, ..request }), &mut self.buffer)
            }
            None if is_full || self.after.is_some() => {
                with_hints(&header, &request, self.after, &mut self.buffer).or(Some(datagram))
            }
            None => Some(datagram),
        }
    }

    fn poll(&mut self) -> Option<ClientEvent<'_, SocketAddr>> {
        let (header, _) = self.latest?;
        let (to, step, bytes) = match &mut self.download {
            Some(download) if !download.is_stalled(self.now) => download.poll(self.now)?,
            Some(_) | None => self.upload.as_mut()?.poll(self.now)?,
        };
        Some(ClientEvent::Send { to, datagram: step.write(&header, bytes, &mut self.buffer)? })
    }

    fn on_report(
        &mut self,
        from: SocketAddr,
        echo: u64,
        report: TransferReply,
        bitmap: &[u8],
        now: Ticks,
    ) {
        if let TransferReply::Gone { serial } = report {
            self.download.take_if(|download| download.serial == serial);
        }
        let Some(upload) = &mut self.upload else { return };
        if upload.on_report(from, echo, report, bitmap, self.path, now) {
            self.progress = Some(upload.progress());
        }
        self.path = upload.path().unwrap_or(self.path);
    }

    fn refuse(&mut self, limit: usize, by: Option<NodeId>) -> Answer<'static> {
        let bytes = self.upload.as_ref().map_or(0, |upload| upload.bytes().len());
        self.refusal = Some(TooLong { bytes, limit, by });
        Answer::Refused(Refusal::TooLarge(saturate(limit)))
    }

    /// A request cannot take effect before each of its parts has been sent.
    fn settle(&self, fate: Fate) -> Fate {
        let is_withheld = self.upload.as_ref().is_some_and(|upload| !upload.is_exposed());
        if is_withheld { Fate::NothingHappened } else { fate }
    }

    fn finish<'b>(&'b mut self, outcome: Outcome<'b>) -> Outcome<'b> {
        let outcome = match outcome {
            Outcome::Refused { refusal, fate } => {
                Outcome::Refused { refusal, fate: self.settle(fate) }
            }
            outcome => outcome,
        };
        if !matches!(outcome, Outcome::Refused { fate: Fate::NothingHappened, .. }) {
            self.refusal = None;
        }
        (self.upload, self.download, self.first) = (None, None, u64::MAX);
        match (outcome, &self.payload) {
            (Outcome::Applied { entry, .. }, Some(response)) => {
                Outcome::Applied { entry, response }
            }
            (Outcome::Answered { index, .. }, Some(answer)) => Outcome::Answered { index, answer },
            (outcome, _) => outcome,
        }
    }
}

/// For retries, servers and counters.
impl Deref for LongClient {
    type Target = HostClient;

    fn deref(&self) -> &HostClient {
        &self.client
    }
}

impl DerefMut for LongClient {
    fn deref_mut(&mut self) -> &mut HostClient {
        &mut self.client
    }
}

impl From<TooLong> for Why {
    fn from(refusal: TooLong) -> Self {
        Reason::TooLong.because(refusal)
    }
}

impl fmt::Display for TooLong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bytes, limit, by } = self;
        write!(f, "the request has {bytes} bytes, and the limit is {limit}")?;
        match by {
            Some(id) => write!(f, " while node {id} is a board or is down"),
            None => f.write_str(" (the leader's --command-bytes or `Server::command_bytes`)"),
        }
    }
}

const fn check_length(bytes: &[u8]) -> Result<usize, StartError> {
    match bytes.len() {
        length @ ..=MAX_COMMAND_BYTES => Ok(length),
        _ => Err(StartError::TooLarge { limit: MAX_COMMAND_BYTES }),
    }
}

fn saturate(value: usize) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// No entry holds a longer command. One of this length fits a datagram together with its hints.
pub const MAX_SINGLE_COMMAND: usize = 1055;
const BRIEF_BYTES: usize = 16;
/// With the header, route and seal, the longest numbers, and a byte by which the padding's length
/// may shrink.
const BRIEF_REPLY_BYTES: usize = 45 + 24 + BRIEF_BYTES + 1;
/// An upper bound on a ticket's size without its command.
const TICKET_OVERHEAD: usize = 80;
