//! A client's side of a long request.

use std::net::SocketAddr;

use coracle::Ticks;

use super::saturate;
use crate::transfer::flight::{Flight, Path};
use crate::transfer::{CommandId, Offer, PART_BYTES, Step, TransferReply, WINDOW, part_range};

pub struct Upload {
    bytes: Vec<u8>,
    /// The number and time of the first offer.
    offered: Option<(u64, Ticks)>,
    /// The time from that offer to the first report.
    round_trip: Option<Ticks>,
    grant: Option<Grant>,
    grants: u32,
    /// Whether every part has been sent, so that the request may take effect.
    is_exposed: bool,
    /// The most parts that were confirmed under any grant.
    most_confirmed: usize,
    moved: Option<u64>,
}

struct Grant {
    to: SocketAddr,
    serial: u32,
    /// The request that it answered. Only the answer to a later one replaces it.
    echo: u64,
    flight: Flight,
    is_sending: bool,
}

impl Upload {
    pub const fn new(bytes: Vec<u8>) -> Self {
        Self {
            bytes,
            offered: None,
            round_trip: None,
            grant: None,
            grants: 0,
            is_exposed: false,
            most_confirmed: 0,
            moved: None,
        }
    }

    /// Notes that another client or a stream may have completed it.
    pub const fn expose(&mut self) {
        self.is_exposed = true;
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub const fn is_exposed(&self) -> bool {
        self.is_exposed
    }

    /// What it has learned about the path.
    pub fn path(&self) -> Option<Path> {
        self.grant.as_ref().map(|grant| grant.flight.path)
    }

    /// Whether the request with this number belongs to the upload.
    pub fn is_offered_by(&self, number: u64) -> bool {
        self.offered.is_some_and(|(first, _)| first <= number)
    }

    pub fn progress(&self) -> (usize, usize) {
        (part_range(self.most_confirmed, self.bytes.len()).start, self.bytes.len())
    }

    /// Sending stops until the offer is granted, since the leader may have changed.
    pub fn offer(
        &mut self,
        number: u64,
        command: Option<CommandId>,
        after: Option<CommandId>,
        now: Ticks,
    ) -> Offer {
        self.pause();
        let (id, _) = *self.offered.get_or_insert((number, now));
        Offer { id, bytes: saturate(self.bytes.len()), command, after }
    }

    pub const fn pause(&mut self) {
        if let Some(grant) = &mut self.grant {
            grant.is_sending = false;
        }
    }

    pub fn pause_if_stalled(&mut self, now: Ticks) {
        if self.grant.as_ref().is_some_and(|grant| grant.flight.stalls_at() <= now) {
            self.pause();
        }
    }

    /// When to poll next, while parts are being sent.
    pub fn deadline(&self, now: Ticks) -> Option<Ticks> {
        self.grant.as_ref().filter(|grant| grant.is_sending).map(|it| it.flight.deadline(now))
    }

    pub fn poll(&mut self, now: Ticks) -> Option<(SocketAddr, Step, &[u8])> {
        let grant = self.grant.as_mut().filter(|grant| grant.is_sending)?;
        let index = grant.flight.poll(now)?;
        self.is_exposed |= grant.flight.has_sent_all();
        let step = Step::Part { serial: grant.serial, index: saturate(index) };
        Some((grant.to, step, &self.bytes[part_range(index, self.bytes.len())]))
    }

    /// Gives a leader in the same process all bytes at once, in place of the parts that it has granted.
    pub fn hand_over(&mut self) -> &[u8] {
        self.is_exposed = true;
        self.grants += 1;
        &self.bytes
    }

    /// Returns whether the request has advanced, or the queue in which it waits.
    pub fn on_report(
        &mut self,
        from: SocketAddr,
        echo: u64,
        report: TransferReply,
        bitmap: &[u8],
        path: Path,
        now: Ticks,
    ) -> bool {
        let Some((_, offered_at)) = self.offered else { return false };
        let round_trip = *self.round_trip.get_or_insert(now.since(offered_at).min(MAX_GUESS));
        let parts = self.bytes.len().div_ceil(PART_BYTES);
        let confirmed = match report {
            TransferReply::Granted { serial, window, upto } => {
                if self.grant.as_ref().is_none_or(|it| it.serial != serial && it.echo < echo) {
                    let flight = Flight::new(parts, path, round_trip, now);
                    self.grant = Some(Grant { to: from, serial, echo, flight, is_sending: false });
                    self.grants += 1;
                }
                let grant = self.grant.as_mut().filter(|grant| grant.serial == serial);
                let Some(Grant { to, flight, is_sending, .. }) = grant else { return false };
                let upto = parts.min(upto as usize);
                let is_set = |bit: &usize| bitmap[bit / 8] >> (bit % 8) & 1 == 1;
                let beyond = (0..bitmap.len() * 8).filter(is_set).map(|bit| upto + bit);
                flight.confirm((flight.upto()..upto).chain(beyond), now);
                flight.window = usize::from(window).clamp(1, WINDOW);
                if !*is_sending {
                    flight.resume(now);
                }
                (*to, *is_sending) = (from, !flight.is_complete());
                flight.count()
            }
            TransferReply::Queued { moved } => return self.has_moved(moved),
            TransferReply::Complete { moved } => {
                self.pause();
                let was_incomplete = std::mem::replace(&mut self.most_confirmed, parts) < parts;
                return self.has_moved(moved) || was_incomplete;
            }
            TransferReply::Gone { serial }
                if self.grant.as_ref().is_some_and(|it| it.serial == serial) =>
            {
                self.pause();
                0
            }
            TransferReply::Gone { .. }
            | TransferReply::Bundle { .. }
            | TransferReply::Refused { .. }
            | TransferReply::Piece { .. } => 0,
        };
        let is_further = confirmed > self.most_confirmed;
        self.most_confirmed = self.most_confirmed.max(confirmed);
        is_further
    }

    /// A request that is refused as busy after each upload must time out, however busy the leader
    /// is.
    fn has_moved(&mut self, moved: u64) -> bool {
        self.moved.replace(moved).is_some_and(|before| before != moved) && self.grants <= 3
    }
}

/// The first report may have waited for an election, so it only bounds the round trip.
pub const MAX_GUESS: Ticks = Ticks(250_000);
