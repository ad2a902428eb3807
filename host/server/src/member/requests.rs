//! Routes clients' requests to the node, the leader or a transfer, and replies back to the clients.

pub mod commands;
pub mod downloads;
pub mod forward;
pub mod loopback;
pub mod opener;
mod pace;
pub mod reads;
pub mod uploads;
pub mod waiting;

use std::net::SocketAddr;

use coracle::internal::NodeInternals;
use coracle::internal::message::{Answer, Message, Want};
use coracle::internal::wire::{ClientRoute, Header, Route, client_of, decode};
use coracle::{ClientId, ClientRequest, RoleName};

use super::maintenance::other_cluster::is_foreign;
use super::{Member, log_dropped};
use crate::datagram::Endpoint;
use crate::datagram::seal::FastChecksum;
use crate::environment::Outbox;
use crate::keys::sealing::Addressee;
use crate::limits::DATAGRAM_BYTES;
use crate::platform::{CLUSTER, ThreadMachine};
use crate::stream::{Fragment, Item, Replies, Requests};
use crate::transfer::{CommandId, Echo, Extension, FULL_BYTES, Step, TransferReply};
use uploads::{Held, Sender};

impl<M: ThreadMachine> Member<M> {
    /// Handles a request or a reply. Returns false for other datagrams, which the node drops and counts.
    #[inline(never)]
    pub(super) fn on_client_datagram(
        &mut self,
        from: Endpoint,
        datagram: &[u8],
        out: &mut dyn Outbox,
    ) -> bool {
        let Ok((Header { number, route: Route::Client(route) }, message)) =
            decode(datagram, &FastChecksum)
        else {
            return self.is_starting();
        };
        match message {
            // Another cluster has the leader's address. A session there would take our commands.
            Message::Reply(_) if is_foreign(self.node.raft().hard_state().epoch, route.epoch) => {
                self.on_inquiry_reply(route.client, from.remote, datagram)
            }
            Message::Reply(reply) => {
                let echo = Echo { route, number: reply.echo, from: reply.from };
                Replies::read(echo, &reply.answer)
                    .is_some_and(|it| self.commands.receive_bundle(route.client, from.remote, it))
                    || self.on_reply(route.client, reply.echo, from.remote, datagram, out)
            }
            Message::Request(request) if self.maintenance.succession.is_starting() => {
                let request = ClientRequest { route, number, request, length: datagram.len() };
                self.answer_probe(from, &request, out);
                true
            }
            _ if self.is_starting() => true,
            Message::Request(request) => {
                let request = ClientRequest { route, number, request, length: datagram.len() };
                self.on_client_request(from, datagram, &request, out);
                true
            }
            _ => false,
        }
    }

    /// Delivers a reply to one of this member's own requests, or to one that it forwarded. Returns
    /// whether it was either.
    fn on_reply(
        &mut self,
        client: ClientId,
        echo: u64,
        from: SocketAddr,
        datagram: &[u8],
        out: &mut dyn Outbox,
    ) -> bool {
        if self.on_own_reply(client, from, datagram) {
            return true;
        }
        let asker = self.forwarder.asker(client, echo);
        if let Some(at) = asker {
            self.port.send(Addressee { id: None, at }, datagram, self.now, out);
        }
        asker.is_some()
    }

    fn on_own_reply(&mut self, client: ClientId, from: SocketAddr, datagram: &[u8]) -> bool {
        self.commands.receive(client, from, datagram)
            || self.opener.receive(client, from, datagram)
            || self.on_inquiry_reply(client, from, datagram)
    }

    fn on_inquiry_reply(&mut self, client: ClientId, from: SocketAddr, datagram: &[u8]) -> bool {
        let is_inquiry = self.inquiries.receive(client, from, datagram);
        if is_inquiry {
            self.run_maintenance_now();
        }
        is_inquiry
    }

    fn on_client_request(
        &mut self,
        from: Endpoint,
        datagram: &[u8],
        request: &ClientRequest<'_>,
        out: &mut dyn Outbox,
    ) {
        if self.intercepts(from, request, out) {
            return;
        }
        self.refresh_status();
        self.membership.on_request(&self.node, &request.request);
        if let Extension::Step(step, bytes) = Extension::read(&request.request)
            && self.on_step(from, datagram, request, (step, bytes), out)
        {
            return;
        }
        let query = waiting::read_query::<M>(request);
        let is_renewal = query.as_ref().is_some_and(M::is_renewal);
        if let Some(leader) = self.remote_leader()
            && self.forwarder.takes(from, request, is_renewal, self.now)
        {
            return self.port.send(leader, datagram, self.now, out);
        }
        if let Some(query) = query.filter(|_| !is_renewal)
            && self.keeps(from, datagram, request, &query)
        {
            return;
        }
        self.deliver(from, *request, out);
    }

    /// Gives the node a request that came in one datagram, unless the leader must hold it first.
    #[inline]
    pub(super) fn deliver(
        &mut self,
        from: Endpoint,
        mut request: ClientRequest<'_>,
        out: &mut dyn Outbox,
    ) {
        let mut after = None;
        if let Extension::Hints { after: hinted } = Extension::read(&request.request) {
            after = hinted;
            if request.length >= FULL_BYTES {
                request.length = usize::MAX;
            }
        }
        self.deliver_after(from, request, after, out);
    }

    /// Like `deliver`, for a command that must not precede `after` in the log.
    #[inline]
    pub(super) fn deliver_after(
        &mut self,
        from: Endpoint,
        request: ClientRequest<'_>,
        after: Option<CommandId>,
        out: &mut dyn Outbox,
    ) {
        if let Want::Command { command, .. } = request.request.want
            && (after.is_some()
                || command.len() > self.node.short_command_limit()
                || self.guards.gate.is_some())
            && self.holds(from, &request, after, out)
        {
            return;
        }
        if !self.uploads.is_idle() {
            self.uploads.forget(request.route.client, request.number);
        }
        if let Err(error) = self.node.receive_request(from, &request) {
            log_dropped(from, error);
        }
    }

    /// Holds a command whose predecessor is missing, that needs several entries, or that the gate delays.
    #[inline(never)]
    fn holds(
        &mut self,
        from: Endpoint,
        request: &ClientRequest<'_>,
        after: Option<CommandId>,
        out: &mut dyn Outbox,
    ) -> bool {
        let Want::Command { session, sequence, command } = request.request.want else {
            return false;
        };
        let is_next = uploads::is_next(Some((session, sequence)), after, &self.node);
        if !self.is_leading(request) {
            return false;
        }
        let held = Held { bytes: command, is_next, id: &mut None };
        if self.guards.gate.as_ref().is_some_and(|gate| gate.delays(&self.node, held)) {
            self.run_maintenance_now();
        } else if is_next && command.len() <= self.node.short_command_limit() {
            return false;
        }
        if !self.node.repeat_command(from, request)
            && !self.uploads.hold(from, request, after, is_next, self.now)
        {
            let sender = Sender { at: from, route: request.route, number: request.number };
            self.send_busy(from, self.echo(sender), out);
        }
        true
    }

    fn is_leading(&self, request: &ClientRequest<'_>) -> bool {
        self.node.raft().role() == RoleName::Leader && request.route.cluster == CLUSTER
    }

    /// Handles a step of a transfer. Returns false if it must be redirected like any request.
    #[inline(never)]
    fn on_step(
        &mut self,
        from: Endpoint,
        datagram: &[u8],
        request: &ClientRequest<'_>,
        (step, bytes): (Step, &[u8]),
        out: &mut dyn Outbox,
    ) -> bool {
        let sender = Sender { at: from, route: request.route, number: request.number };
        let (client, now) = (request.route.client, self.now);
        let leader = self.remote_leader().filter(|_| self.forwarder.takes_step(from, request, now));
        let report = match step {
            Step::Release { serial } if self.downloads.release(client, serial) => None,
            Step::Release { .. } if leader.is_none() => None,
            Step::Fetch { .. } | Step::Offer(_) | Step::Part { .. }
                if request.length < FULL_BYTES =>
            {
                None
            }
            Step::Fetch { serial, index } if self.send_piece(sender, (serial, index), out) => None,
            _ if leader.is_some() => {
                leader.into_iter().for_each(|leader| self.port.send(leader, datagram, now, out));
                None
            }
            Step::Fetch { serial, .. } | Step::Release { serial } => {
                Some(TransferReply::Gone { serial })
            }
            Step::Offer(_) | Step::Part { .. } | Step::Bundle { .. }
                if !self.is_leading(request) =>
            {
                return false;
            }
            Step::Bundle { session, count } => {
                self.on_bundle(sender, Requests::new(request, session, count, bytes), out);
                None
            }
            Step::Part { serial, index } => {
                let is_known = self.uploads.on_part(sender, (serial, index as usize), bytes, now);
                (!is_known).then_some(TransferReply::Gone { serial })
            }
            Step::Offer(offer) => {
                let is_known = offer.command.is_some_and(|(session, sequence)| {
                    let want = Want::Command { session, sequence, command: &[] };
                    self.node.repeat_command(from, &sender.request(want, usize::MAX))
                });
                let is_next = uploads::is_next(offer.command, offer.after, &self.node);
                if !is_known && !self.uploads.on_offer(sender, offer, is_next, now) {
                    self.send_busy(from, self.echo(sender), out);
                }
                is_known.then(|| TransferReply::Complete { moved: self.node.parts_proposed() })
            }
        };
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        if let Some(reply) = report.and_then(|it| it.write(self.echo(sender), &[], &mut buffer)) {
            self.send_reply(from, reply, out);
        }
        true
    }

    fn on_bundle(&mut self, sender: Sender, requests: Requests<'_>, out: &mut dyn Outbox) {
        let route = ClientRoute { epoch: self.node.raft().hard_state().epoch, ..sender.route };
        let (echo, now) = (self.echo(Sender { route, ..sender }), self.now);
        let send =
            &mut |at, reply: &[u8]| self.port.send(Addressee { id: None, at }, reply, now, out);
        let mut requests = requests.peekable();
        // The size of the commands covers the receipt, so there is no amplification.
        if requests.peek().is_some() && self.streams.on_bundle(sender.at, echo, now, send) {
            for (request, Item { after, fragment, .. }) in requests {
                self.streams.expect(request.route.client);
                match fragment {
                    Some(it) => self.on_fragment(sender.at, &request, (it, after), out),
                    None => self.deliver_after(sender.at, request, after, out),
                }
            }
        }
    }

    fn on_fragment(
        &mut self,
        from: Endpoint,
        request: &ClientRequest<'_>,
        (fragment, after): (Fragment, Option<CommandId>),
        out: &mut dyn Outbox,
    ) {
        let Want::Command { session, sequence, command } = request.request.want else { return };
        let sender = Sender { at: from, route: request.route, number: request.number };
        let retry =
            sender.request(Want::Command { session, sequence, command: &[] }, request.length);
        if self.node.repeat_command(from, &retry) {
            return;
        }
        let is_next = uploads::is_next(Some((session, sequence)), after, &self.node);
        if !self.uploads.on_fragment(from, request, (fragment, after), is_next, self.now) {
            let answer = if command.is_empty() { Answer::Unknown } else { Answer::Busy };
            self.send_answer(from, self.echo(sender), answer, out);
        }
    }

    /// Sends the streams their receipts and replies.
    #[inline(never)]
    pub(super) fn flush_streams(&mut self, out: &mut dyn Outbox) {
        let now = self.now;
        let send =
            &mut |at, reply: &[u8]| self.port.send(Addressee { id: None, at }, reply, now, out);
        self.streams.flush(now, send);
    }

    /// Advances the transfers. Returns whether the node or the program's own clients have new work.
    pub(super) fn poll_transfers(&mut self, out: &mut dyn Outbox) -> bool {
        self.downloads.expire(self.now);
        if self.node.raft().role() != RoleName::Leader {
            self.uploads.clear();
        }
        if self.uploads.is_idle() {
            return false;
        }
        let mut reports = Vec::new();
        let keep =
            &mut |sender, report, bitmap: &[u8]| reports.push((sender, report, bitmap.to_vec()));
        let (gate, mut has_delayed) = (self.guards.gate.as_ref(), false);
        let delays = &mut |node: &_, held: Held<'_>| {
            let is_delayed = gate.is_some_and(|gate| gate.delays(node, held));
            has_delayed |= is_delayed;
            is_delayed
        };
        let has_delivered =
            self.uploads.poll(&mut self.node, &mut self.commands, self.now, delays, keep);
        if has_delayed {
            self.run_maintenance_now();
        }
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        for (sender, report, bitmap) in &reports {
            if let Some(reply) = report.write(self.echo(*sender), bitmap, &mut buffer) {
                self.send_reply(sender.at, reply, out);
            }
        }
        has_delivered || !reports.is_empty()
    }

    /// Sends the first piece of a long reply, or tells its client to retry.
    #[cold]
    pub(super) fn start_download(&mut self, at: Endpoint, reply: &[u8], out: &mut dyn Outbox) {
        let Some((echo, answer)) = Echo::read(reply) else { return };
        let sender = Sender { at, route: echo.route, number: echo.number };
        match self.downloads.add(echo.route.client, reply, self.now) {
            Some(serial) => _ = self.send_piece(sender, (serial, 0), out),
            None => {
                if matches!(answer, Answer::Applied { .. }) {
                    self.node.keep_responses();
                }
                self.send_busy(at, echo, out);
            }
        }
    }

    /// `piece` is a serial number and an index. Returns false if that reply is not here.
    fn send_piece(&mut self, to: Sender, piece: (u32, u32), out: &mut dyn Outbox) -> bool {
        let (echo, mut buffer) = (self.echo(to), [0; DATAGRAM_BYTES as usize]);
        let piece = self.downloads.piece(to.route.client, piece, self.now);
        let reply = piece.and_then(|(report, bytes)| report.write(echo, bytes, &mut buffer));
        reply.map(|reply| self.send_reply(to.at, reply, out)).is_some()
    }

    fn send_busy(&mut self, to: Endpoint, echo: Echo, out: &mut dyn Outbox) {
        self.send_answer(to, echo, Answer::Busy, out);
    }

    fn send_answer(&mut self, to: Endpoint, echo: Echo, answer: Answer<'_>, out: &mut dyn Outbox) {
        if let Some(reply) = echo.write(answer, &mut [0; DATAGRAM_BYTES as usize]) {
            self.send_reply(to, reply, out);
        }
    }

    const fn echo(&self, sender: Sender) -> Echo {
        Echo { route: sender.route, number: sender.number, from: self.roster.id }
    }

    /// Replies to the member's own clients bypass the socket.
    #[inline]
    pub(super) fn send_reply(&mut self, at: Endpoint, reply: &[u8], out: &mut dyn Outbox) {
        if at.remote != self.roster.listen {
            let now = self.now;
            let send =
                &mut |at, reply: &[u8]| self.port.send(Addressee { id: None, at }, reply, now, out);
            if self.streams.is_empty() || !self.streams.collect(at, reply, send) {
                send(at, reply);
            }
        } else if let Some(client) = client_of(reply) {
            self.on_own_reply(client, at.remote, reply);
        }
    }
}
