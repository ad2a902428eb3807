//! Requests that the leader holds before it proposes them: long ones that are arriving or waiting for
//! their turn, commands that have overtaken their predecessor, and those that a service's gate delays.
//!
//! None of this is replicated. After a change of leader the clients send their requests again.

use coracle::internal::message::{Request, Want};
use coracle::internal::wire::ClientRoute;
use coracle::internal::{LongReadiness, NodeInternals};
use coracle::{ClientId, ClientRequest, StateMachine, Ticks};

use super::commands::Commands;
use super::opener::has_ended;
use crate::datagram::Endpoint;
use crate::limits::{MAX_UPLOADS, SHORT_BYTES, TRANSFER_BYTES};
use crate::member::log_dropped;
use crate::platform::HostNode;
use crate::stream::Fragment;
use crate::transfer::{CommandId, Offer, PART_BYTES, SPAN, TransferReply, WINDOW, part_range};

pub struct Uploads {
    /// In order of arrival, at most one per client.
    all: Vec<Upload>,
    /// The longest request.
    limit: usize,
    /// The serial number of the last grant.
    serial: u32,
}

struct Upload {
    sender: Sender,
    offer: Offer,
    /// How long the reply may be.
    reply_bytes: usize,
    state: State,
    heard_at: Ticks,
    owes_report: bool,
    /// Whether the node was busy when it got this request. The client's next offer delivers it again.
    is_deferred: bool,
    gate_id: Option<u64>,
}

/// The latest request of a client.
#[derive(Clone, Copy)]
pub struct Sender {
    pub at: Endpoint,
    pub route: ClientRoute,
    pub number: u64,
}

enum State {
    Queued,
    Granted {
        serial: u32,
        bytes: Vec<u8>,
        has: Vec<bool>,
        upto: usize,
    },
    /// From a stream, with a bitmap of the fragments that have not arrived.
    Fragments {
        bytes: Vec<u8>,
        missing: u64,
    },
    Whole(Vec<u8>),
}

/// Receives each report, with its bitmap.
pub type Reports<'a> = &'a mut dyn FnMut(Sender, TransferReply, &[u8]);

/// Tells whether the gate delays a command.
pub type Delays<'a, M> = &'a mut dyn FnMut(&HostNode<M>, Held<'_>) -> bool;

/// A command that the gate may delay.
pub struct Held<'a> {
    pub bytes: &'a [u8],
    /// Whether its predecessor has been proposed.
    pub is_next: bool,
    /// Caches the gate's id for it.
    pub id: &'a mut Option<u64>,
}

impl Uploads {
    /// `serial` must differ between processes, so that no client confuses their grants.
    pub const fn new(limit: usize, serial: u32) -> Self {
        Self { all: Vec::new(), limit, serial }
    }

    pub const fn is_idle(&self) -> bool {
        self.all.is_empty()
    }

    pub fn clear(&mut self) {
        self.all.clear();
    }

    /// Drops what a client has sent before this request.
    pub fn forget(&mut self, client: ClientId, number: u64) {
        self.all.retain(|it| it.sender.route.client != client || it.sender.number > number);
    }

    /// Holds a command that came in one datagram. Returns false if too many requests are held.
    pub fn hold(
        &mut self,
        at: Endpoint,
        request: &ClientRequest<'_>,
        after: Option<CommandId>,
        is_next: bool,
        now: Ticks,
    ) -> bool {
        let Want::Command { session, sequence, command } = request.request.want else {
            return false;
        };
        let sender = Sender { at, route: request.route, number: request.number };
        // No offer has the id zero, and no report is sent for it.
        let offer = Offer { id: 0, bytes: 0, command: Some((session, sequence)), after };
        let (state, reply_bytes) = (State::Whole(command.to_vec()), request.length);
        self.insert(
            Upload { state, reply_bytes, owes_report: false, ..Upload::new(sender, offer, now) },
            is_next,
        )
    }

    /// Queues an upload, or notes that its client still waits. Returns false if too many are held.
    pub fn on_offer(&mut self, sender: Sender, offer: Offer, is_next: bool, now: Ticks) -> bool {
        match self.find(sender.route.client) {
            Some(upload) if upload.sender.number > sender.number => true,
            Some(upload) if upload.offer == Offer { after: upload.offer.after, ..offer } => {
                upload.is_deferred &= upload.sender.number == sender.number;
                (upload.sender, upload.offer) = (sender, offer);
                (upload.heard_at, upload.owes_report) = (now, true);
                true
            }
            _ => self.insert(Upload::new(sender, offer, now), is_next),
        }
    }

    /// Stores a part. Returns false if there is no such upload.
    pub fn on_part(
        &mut self,
        sender: Sender,
        (serial, index): (u32, usize),
        part: &[u8],
        now: Ticks,
    ) -> bool {
        let Some(upload) = self.find(sender.route.client) else { return false };
        match &mut upload.state {
            State::Granted { serial: granted, bytes, has, upto } if *granted == serial => {
                let range = part_range(index, bytes.len());
                if let (Some(part), Some(has_it)) = (part.get(..range.len()), has.get_mut(index)) {
                    bytes[range].copy_from_slice(part);
                    *has_it = true;
                }
                *upto += has[*upto..].iter().take_while(|has_it| **has_it).count();
                if *upto == has.len() {
                    upload.state = State::Whole(std::mem::take(bytes));
                }
            }
            State::Whole(_) if upload.offer.id != 0 => {}
            _ => return false,
        }
        (upload.heard_at, upload.owes_report) = (now, true);
        true
    }

    /// Stores the fragment of a command that a request holds. Returns false if there is no room, or if
    /// it only asks for a command that is not whole.
    pub fn on_fragment(
        &mut self,
        at: Endpoint,
        request: &ClientRequest<'_>,
        (fragment, after): (Fragment, Option<CommandId>),
        is_next: bool,
        now: Ticks,
    ) -> bool {
        let Want::Command { session, sequence, command } = request.request.want else {
            return false;
        };
        let sender = Sender { at, route: request.route, number: request.number };
        let offer =
            Offer { id: 0, bytes: fragment.total, command: Some((session, sequence)), after };
        let is_same = |it: &&mut Upload| it.offer == Offer { after: it.offer.after, ..offer };
        if self.find(sender.route.client).filter(is_same).is_none() && !command.is_empty() {
            // As in the table, commands that wait for their predecessors leave room for those.
            let total = fragment.total as usize;
            if self.used() + total > if is_next { self.budget() } else { self.budget() / 2 } {
                return false;
            }
            let state = State::Fragments { bytes: vec![0; total], missing: Fragment::all(total) };
            let upload = Upload { state, owes_report: false, ..Upload::new(sender, offer, now) };
            self.insert(upload, is_next);
        }
        let Some(upload) = self.find(sender.route.client).filter(is_same) else { return false };
        if sender.number >= upload.sender.number {
            (upload.sender, upload.offer, upload.reply_bytes) = (sender, offer, request.length);
        }
        upload.heard_at = now;
        let State::Fragments { bytes, missing } = &mut upload.state else {
            upload.owes_report |= command.is_empty();
            return true;
        };
        if command.is_empty() {
            return false;
        }
        bytes[fragment.range()].copy_from_slice(command);
        *missing &= !(1 << fragment.index);
        if *missing == 0 {
            upload.state = State::Whole(std::mem::take(bytes));
        }
        true
    }

    fn budget(&self) -> usize {
        TRANSFER_BYTES.max(2 * self.limit)
    }

    /// The memory that long requests take.
    fn used(&self) -> usize {
        let is_granted = |upload: &&Upload| !matches!(upload.state, State::Queued);
        self.all.iter().filter(is_granted).map(|it| it.offer.bytes as usize).sum()
    }

    fn find(&mut self, client: ClientId) -> Option<&mut Upload> {
        self.all.iter_mut().find(|upload| upload.sender.route.client == client)
    }

    /// A client's newer request keeps the place of its older one. Commands that wait for their
    /// predecessors leave room for those.
    fn insert(&mut self, upload: Upload, is_next: bool) -> bool {
        let has_space = self.all.len() < if is_next { MAX_UPLOADS } else { MAX_UPLOADS / 4 * 3 };
        match self.find(upload.sender.route.client) {
            Some(known) if known.sender.number > upload.sender.number => {}
            Some(known) => *known = upload,
            None if has_space => self.all.push(upload),
            None => return false,
        }
        true
    }

    /// Hands requests to the node, grants memory to queued ones, and reports to their clients. Returns
    /// whether the node has new work.
    pub fn poll<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        own: &mut Commands,
        now: Ticks,
        delays: Delays<'_, M>,
        report: Reports<'_>,
    ) -> bool {
        self.all.retain(|upload| now.since(upload.heard_at) < SILENCE);
        let mut has_delivered = false;
        loop {
            while self.deliver(node, delays, report) {
                has_delivered = true;
            }
            if !self.grant(node, own, report) {
                break;
            }
        }
        let granted =
            self.all.iter().filter(|it| matches!(it.state, State::Granted { .. })).count();
        // Together the clients must not overflow the socket's buffer.
        let window = u16::try_from((IN_FLIGHT / granted.max(1)).clamp(1, WINDOW)).unwrap_or(1);
        for upload in self.all.iter_mut().filter(|upload| upload.owes_report) {
            upload.owes_report = false;
            upload.report(window, node.parts_proposed(), report);
        }
        has_delivered
    }

    /// One pass over the complete requests. Returns whether any was handed over.
    fn deliver<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        delays: Delays<'_, M>,
        report: Reports<'_>,
    ) -> bool {
        let (mut has_delivered, mut is_waiting) = (false, false);
        self.all.retain_mut(|upload| {
            let Upload { sender, offer, state, gate_id, is_deferred, .. } = upload;
            let (State::Whole(bytes), false) = (state, *is_deferred) else { return true };
            let is_long = offer.command.is_some() && bytes.len() > node.short_command_limit();
            let is_next = !(is_long && is_waiting) && is_next(offer.command, offer.after, node);
            let held = Held { bytes, is_next, id: gate_id };
            if offer.command.is_some() && delays(node, held) || !is_next {
                return true;
            }
            if is_long {
                is_waiting =
                    matches!(node.long_readiness(), LongReadiness::Busy | LongReadiness::Asking);
                if is_waiting {
                    return true;
                }
            }
            let want = match offer.command {
                Some((session, sequence)) => Want::Command { session, sequence, command: bytes },
                None => Want::Query { query: bytes },
            };
            if let Err(error) =
                node.receive_request(sender.at, &sender.request(want, upload.reply_bytes))
            {
                log_dropped(sender.at, error);
            }
            node.propose_parts();
            has_delivered = true;
            if offer.id != 0 {
                report(*sender, TransferReply::Complete { moved: node.parts_proposed() }, &[]);
                *is_deferred = node.has_deferred(sender.route.client);
            }
            *is_deferred
        });
        has_delivered
    }

    /// Grants memory in order of arrival. Commands get little before their predecessors are proposed,
    /// or the two could wait for each other. The member's own commands need no transfer: returns whether
    /// any of those became whole.
    fn grant<M: StateMachine>(
        &mut self,
        node: &mut HostNode<M>,
        own: &mut Commands,
        report: Reports<'_>,
    ) -> bool {
        let mut used = self.used();
        let mut free = self.budget().saturating_sub(used);
        let (mut readiness, mut has_whole) = (None, false);
        self.all.retain_mut(|upload| {
            let (State::Queued, total) = (&upload.state, upload.offer.bytes as usize) else {
                return true;
            };
            let readiness = match upload.offer.command {
                Some(_) if total <= self.limit => {
                    *readiness.get_or_insert_with(|| node.long_readiness())
                }
                Some(_) | None => LongReadiness::Ready,
            };
            let (limit, by) = match readiness {
                LongReadiness::Asking => return true,
                LongReadiness::Blocked(id) => (SHORT_BYTES, Some(id)),
                LongReadiness::Ready | LongReadiness::Busy => (self.limit, None),
            };
            if total > limit || total == 0 {
                let limit = u32::try_from(limit.max(SHORT_BYTES)).unwrap_or(u32::MAX);
                report(upload.sender, TransferReply::Refused { limit, by }, &[]);
                return false;
            }
            if used + total <= EARLY_BYTES
                || free > 0 && is_next(upload.offer.command, upload.offer.after, node)
            {
                if total <= free {
                    used += total;
                    let Sender { route, number, .. } = upload.sender;
                    upload.state = if let Some(bytes) = own.hand_over(route.client, number) {
                        has_whole = true;
                        State::Whole(bytes.to_vec())
                    } else {
                        self.serial = self.serial.wrapping_add(1);
                        let has = vec![false; total.div_ceil(PART_BYTES)];
                        State::Granted { serial: self.serial, bytes: vec![0; total], has, upto: 0 }
                    };
                    upload.owes_report = true;
                }
                // Shorter ones do not pass it.
                free = free.saturating_sub(total);
            }
            true
        });
        has_whole
    }
}

impl Upload {
    const fn new(sender: Sender, offer: Offer, now: Ticks) -> Self {
        Self {
            sender,
            offer,
            reply_bytes: usize::MAX,
            state: State::Queued,
            heard_at: now,
            owes_report: true,
            is_deferred: false,
            gate_id: None,
        }
    }

    fn report(&self, window: u16, moved: u64, report: Reports<'_>) {
        match &self.state {
            State::Fragments { .. } => {}
            State::Queued => report(self.sender, TransferReply::Queued { moved }, &[]),
            State::Whole(_) => report(self.sender, TransferReply::Complete { moved }, &[]),
            State::Granted { serial, has, upto, .. } => {
                let mut bitmap = [0; SPAN / 8];
                for (bit, has_it) in has[*upto..].iter().take(SPAN).enumerate() {
                    bitmap[bit / 8] |= u8::from(*has_it) << (bit % 8);
                }
                let used = bitmap.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
                let upto = u32::try_from(*upto).unwrap_or(u32::MAX);
                report(
                    self.sender,
                    TransferReply::Granted { serial: *serial, window, upto },
                    &bitmap[..used],
                );
            }
        }
    }
}

impl Sender {
    /// The request that this client would have sent, if a datagram could hold it.
    pub const fn request(self, want: Want<'_>, reply_bytes: usize) -> ClientRequest<'_> {
        let Self { route, number, .. } = self;
        ClientRequest {
            route,
            number,
            request: Request { want, padding: &[] },
            length: reply_bytes,
        }
    }
}

/// Whether a command may be proposed: its predecessor is in the log, or it will only be told that its
/// own session has ended.
pub fn is_next<M: StateMachine>(
    command: Option<CommandId>,
    after: Option<CommandId>,
    node: &HostNode<M>,
) -> bool {
    let epoch = node.raft().hard_state().epoch;
    after.is_none_or(|(session, sequence)| node.has_proposed(session, sequence))
        || command.is_some_and(|(session, _)| has_ended(node, epoch, session))
}

/// The parts that all clients together may have in flight, unless there are more clients.
const IN_FLIGHT: usize = 96;
/// While no more than this is granted, a command need not wait for its predecessor before it is sent.
const EARLY_BYTES: usize = 64 << 10;
/// How long a transfer is kept for a silent client.
pub const SILENCE: Ticks = Ticks(3_000_000);

#[cfg(test)]
mod tests {
    use coracle::{Epoch, SessionId};

    use super::*;
    use crate::addressing::loopback;
    use crate::platform::CLUSTER;

    #[test]
    fn commands_that_wait_for_their_predecessors_leave_room_for_those() {
        let (mut uploads, mut clients) = (Uploads::new(1 << 20, 0), 1..);
        let mut offer = |is_next| {
            let client = clients.next().unwrap();
            let route = ClientRoute { cluster: CLUSTER, epoch: Epoch(1), client: ClientId(client) };
            let sender = Sender { at: loopback(1).into(), route, number: 1 };
            let offer =
                Offer { id: 1, bytes: 2000, command: Some((SessionId(1), client)), after: None };
            uploads.on_offer(sender, offer, is_next, Ticks(0))
        };
        let admitted = [false, true].map(|is_next| (0..2000).filter(|_| offer(is_next)).count());
        assert_eq!(admitted, [768, 256]);
    }
}
