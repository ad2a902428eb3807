//! How a client handles replies.

use rand_core::Rng;

use super::request::NextRequest;
use super::{Active, Client, ClientDropped, Due, Ending, Fate, Finish, Kind, Phase, Session};
use crate::bytes::copy;
use crate::configuration::Members;
use crate::message::{Admin, AdminAnswer, Answer, Message, Refusal, Reply};
use crate::seal::Seal;
use crate::status::{PeerPage, Status, count};
use crate::types::{ClientId, Epoch, Index, NodeId, SessionId, Ticks};
use crate::wire::{self, PaddingHint, Route};

/// The effect of a reply on the operation.
#[allow(clippy::large_enum_variant, reason = "it lives no longer than a call")]
#[derive(Clone, Copy)]
enum Verdict<'a> {
    /// The session, and whether it is wide.
    Opened(SessionId, bool),
    /// Whether the session is to be kept.
    Checked(bool),
    Ended(Ending, &'a [u8]),
    Redirected(Option<NodeId>),
    Busy,
    Deferred,
    LongerRequest(usize),
    /// The leader wants the change repeated with this hint.
    Confirm(PaddingHint),
}

impl<A: Copy + PartialEq, S: Seal, R: Rng, const SERVERS: usize, const BYTES: usize>
    Client<A, S, R, SERVERS, BYTES>
{
    /// Handles a datagram. A reply to any copy of the current operation's request is accepted.
    ///
    /// # Errors
    /// [`ClientDropped`] says why the datagram was dropped. It was counted, and any leader that it
    /// names is asked next; nothing else has changed.
    pub fn step(&mut self, from: A, datagram: &[u8]) -> Result<(), ClientDropped> {
        self.step_for::<true>(from, datagram)
    }

    /// Like [`step`](Self::step). Without `OPERATOR`, it links only the code for commands and
    /// queries, and no other operation may be started.
    pub(crate) fn step_for<const OPERATOR: bool>(
        &mut self,
        from: A,
        datagram: &[u8],
    ) -> Result<(), ClientDropped> {
        let taken = self.take::<OPERATOR>(from, datagram);
        match taken {
            Ok(()) => {}
            Err(ClientDropped::Undecodable(_)) => count(&mut self.counters.undecodable),
            Err(ClientDropped::Misdirected) => count(&mut self.counters.misdirected),
            Err(ClientDropped::Stale) => count(&mut self.counters.stale),
            Err(ClientDropped::Unexpected) => count(&mut self.counters.unexpected),
        }
        taken
    }

    fn take<const OPERATOR: bool>(
        &mut self,
        from: A,
        datagram: &[u8],
    ) -> Result<(), ClientDropped> {
        let (header, reply) = if OPERATOR {
            match wire::decode(datagram, &self.seal).map_err(ClientDropped::Undecodable)? {
                (header, Message::Reply(reply)) => (header, reply),
                _ => return Err(ClientDropped::Misdirected),
            }
        } else {
            wire::decode_session_reply(datagram, &self.seal).map_err(ClientDropped::Undecodable)?
        };
        let Route::Client(route) = header.route else { return Err(ClientDropped::Misdirected) };
        if route.cluster != self.options.cluster || route.client != self.id {
            return Err(ClientDropped::Misdirected);
        }
        let Phase::Active(active) = &self.phase else { return Err(ClientDropped::Stale) };
        let active = *active;
        if reply.echo < active.first || reply.echo > self.number {
            return Err(ClientDropped::Stale);
        }
        let verdict = self.interpret::<OPERATOR>(&active, route.epoch, &reply);
        if let (Err(ClientDropped::Stale), Answer::NotLeader(hint)) = (&verdict, reply.answer) {
            self.leader_hint = self.position_of(hint).or(self.leader_hint);
        }
        let verdict = verdict?;
        if reply.echo == self.number {
            self.round_trip.add_sample(self.now.since(self.asked_at));
        }
        let place = self.learn(from, reply.from);
        self.apply_verdict(active, verdict, place, reply.from, route.epoch);
        Ok(())
    }

    /// Interprets a reply. One that ends the operation counts whichever copy it answers. Most
    /// others are advice about the latest copy, and are followed once. A command can only have been
    /// applied in its session's epoch.
    fn interpret<'a, const OPERATOR: bool>(
        &self,
        active: &Active,
        epoch: Epoch,
        reply: &Reply<'a>,
    ) -> Result<Verdict<'a>, ClientDropped> {
        let is_awaited = matches!(active.due, Due::Answer(_)) && reply.echo == self.number;
        let advice = |verdict| if is_awaited { Ok(verdict) } else { Err(ClientDropped::Stale) };
        let request = self.next_request(active.kind);
        if let Some(verdict) = interpret_session(active.kind, request, epoch, &reply.answer) {
            return Ok(verdict);
        }
        match (request, reply.answer) {
            (NextRequest::Command(session), Answer::Applied { entry, response })
                if session.epoch == epoch =>
            {
                Ok(Verdict::Ended(Ending::Applied(entry), response))
            }
            (NextRequest::Query, Answer::Answered { .. } | Answer::SessionExpired)
            | (NextRequest::Command(_), Answer::SessionExpired)
                if self.is_of_ended_epoch(epoch) =>
            {
                Ok(Verdict::Ended(Ending::EpochEnded, &[]))
            }
            (NextRequest::Query, Answer::Answered { index, answer }) => {
                Ok(Verdict::Ended(Ending::Answered(index), answer))
            }
            (NextRequest::Status, Answer::Status(status))
                if OPERATOR && Status::decode(status).is_some() =>
            {
                Ok(Verdict::Ended(Ending::Status, status))
            }
            (NextRequest::Peers(asked), Answer::Peers { first, total, peers })
                if OPERATOR && first == asked && PeerPage::parse(peers).is_some() =>
            {
                Ok(Verdict::Ended(Ending::Peers { first, total }, peers))
            }
            (
                NextRequest::Admin(Admin::Change(_)),
                Answer::Admin(AdminAnswer::Members { version, .. }),
            ) if OPERATOR => {
                let hint = PaddingHint::in_configuration(epoch, version);
                // A reply to any copy counts: on a slow link, each follows a retransmission.
                let is_known = matches!(active.kind, Kind::Admin(_, _, bound) if bound == hint);
                if is_known { Err(ClientDropped::Stale) } else { Ok(Verdict::Confirm(hint)) }
            }
            (NextRequest::Admin(_), Answer::Admin(answer)) if OPERATOR => interpret_admin(answer),
            (
                NextRequest::Open
                | NextRequest::Check(_)
                | NextRequest::Command(_)
                | NextRequest::Query
                | NextRequest::Admin(_),
                Answer::NotLeader(hint),
            ) => advice(Verdict::Redirected(hint)),
            (_, Answer::Busy) => advice(Verdict::Busy),
            (_, Answer::Unknown) => advice(Verdict::Deferred),
            (NextRequest::Command(_) | NextRequest::Query, Answer::SessionExpired)
                if self.session.is_some() =>
            {
                Ok(Verdict::Ended(Ending::SessionExpired, &[]))
            }
            (_, Answer::Refused(Refusal::AnswerLongerThanRequest(bytes))) => {
                let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
                let verdict = Verdict::LongerRequest(bytes);
                // No copy of the request has been that long yet.
                if bytes > active.sent_bytes { Ok(verdict) } else { advice(verdict) }
            }
            (request, Answer::Refused(refusal @ (Refusal::Malformed | Refusal::TooLarge(_)))) => {
                let fate = self.fate_of_refused(active, &request, refusal);
                Ok(Verdict::Ended(Ending::Refused { refusal, fate }, &[]))
            }
            (
                _,
                Answer::Opened(_)
                | Answer::OpenedWide(_)
                | Answer::Applied { .. }
                | Answer::Answered { .. }
                | Answer::Status(_)
                | Answer::Peers { .. }
                | Answer::Admin(_)
                | Answer::NotLeader(_)
                | Answer::SessionExpired,
            ) => Err(ClientDropped::Unexpected),
        }
    }

    /// Whether the reply comes from another epoch than the session's. Only one of two epochs
    /// commits anything, so the session's epoch has ended.
    fn is_of_ended_epoch(&self, answered: Epoch) -> bool {
        let is_other = |session: Session| session.epoch != answered && answered.0 != 0;
        self.session.is_some_and(is_other)
    }

    /// The size limit changes with the members, so a delayed copy of an oversized command may still
    /// reach a leader that accepts it.
    const fn fate_of_refused(
        &self,
        active: &Active,
        request: &NextRequest,
        refusal: Refusal,
    ) -> Fate {
        let may_come = self.number > active.first || matches!(refusal, Refusal::TooLarge(_));
        match request {
            NextRequest::Command(_) if may_come => Fate::Unknown,
            NextRequest::Command(_)
            | NextRequest::Open
            | NextRequest::Check(_)
            | NextRequest::Query
            | NextRequest::Status
            | NextRequest::Peers(_)
            | NextRequest::Admin(_) => Fate::NothingHappened,
        }
    }

    /// The index of the server with this id, if known.
    fn position_of(&self, id: Option<NodeId>) -> Option<usize> {
        self.servers.iter().position(|server| id.is_some() && server.id == id)
    }

    /// Records the id of the node at this address, and returns the server's index.
    fn learn(&mut self, from: A, id: NodeId) -> Option<usize> {
        let place = self.servers.iter().position(|server| server.address == from)?;
        for (at, server) in self.servers.iter_mut().enumerate() {
            if at == place {
                server.id = Some(id);
            } else if server.id == Some(id) {
                server.id = None;
            }
        }
        Some(place)
    }

    fn apply_verdict(
        &mut self,
        active: Active,
        verdict: Verdict<'_>,
        place: Option<usize>,
        from: NodeId,
        epoch: Epoch,
    ) {
        match verdict {
            #[cfg_attr(not(feature = "alloc"), expect(unused_variables, reason = "none is"))]
            Verdict::Opened(id, is_wide) => {
                self.session = Some(Session {
                    #[cfg(feature = "alloc")]
                    is_wide,
                    ..Session::new(id, epoch, 1, Ticks::NEVER)
                });
                self.go_on(active.kind, place, from, epoch);
            }
            Verdict::Checked(is_kept) => {
                match &mut self.session {
                    Some(session) if is_kept => {
                        (session.used_at, session.is_doubted) = (Ticks::NEVER, false);
                    }
                    Some(_) | None => self.drop_session(),
                }
                self.go_on(active.kind, place, from, epoch);
            }
            Verdict::Ended(ending, content) => {
                let ending = self.store_reply(ending, content);
                self.end(active.kind, ending);
                if matches!(active.kind, Kind::Command | Kind::Query) {
                    self.prefer_server(place);
                }
                self.phase = Phase::Finished(Finish { kind: active.kind, from, epoch, ending });
            }
            Verdict::Redirected(hint) => self.redirect(active, hint),
            Verdict::Busy => {
                count(&mut self.counters.busy);
                count(&mut self.counters.deferrals);
                self.pause(active);
            }
            Verdict::Deferred => {
                count(&mut self.counters.deferrals);
                self.pause(active);
            }
            Verdict::LongerRequest(bytes) => self.retry_with_padding(active, bytes, from, epoch),
            Verdict::Confirm(hint) => self.confirm(active, hint, place),
        }
    }

    /// Continues an operation after a session was opened, confirmed or given up.
    fn go_on(&mut self, kind: Kind, place: Option<usize>, from: NodeId, epoch: Epoch) {
        self.prefer_server(place);
        self.phase = match self.session.filter(|_| kind.opens().is_some()) {
            Some(session) => {
                self.length = 0;
                let ending = Ending::Answered(Index(session.id.0));
                Phase::Finished(Finish { kind, from, epoch, ending })
            }
            None => Phase::Active(Active::new(kind, self.number.saturating_add(1))),
        };
    }

    /// Starts the next operation at the server that answered this one.
    const fn prefer_server(&mut self, place: Option<usize>) {
        if let Some(place) = place {
            self.target = place;
            self.round_robin = place;
        }
    }

    /// Stores the reply's bytes over the request's, which are no longer needed.
    fn store_reply(&mut self, ending: Ending, content: &[u8]) -> Ending {
        let Some(room) = self.bytes.get_mut(..content.len()) else {
            return Ending::AnswerTooLong(content.len());
        };
        copy(room, content);
        self.length = content.len();
        ending
    }

    /// A finished command uses up its sequence number even if it was refused, so that a delayed
    /// copy cannot be mistaken for the next command.
    fn end(&mut self, kind: Kind, ending: Ending) {
        if matches!(ending, Ending::SessionExpired | Ending::EpochEnded) {
            self.drop_session();
        } else if let (Kind::Command, Some(session)) = (kind, &mut self.session) {
            session.sequence = session.sequence.saturating_add(1);
            if matches!(ending, Ending::Applied(_)) {
                session.used_at = self.now;
            }
        }
    }

    /// Under the same id the cluster could reopen the session, and answer a new command with the
    /// response to a delayed copy of the old one.
    pub(crate) fn drop_session(&mut self) {
        self.session = None;
        self.id = ClientId(self.random.next_u64().max(1));
    }

    /// Immediately tries the named leader, or else the next server. Waits first if the redirects go
    /// in a circle, or there is no other server.
    fn redirect(&mut self, mut active: Active, hint: Option<NodeId>) {
        count(&mut self.counters.redirects);
        let asked = self.target;
        let named = self.position_of(hint).filter(|place| *place != asked);
        if active.redirects >= self.servers.len() {
            self.try_next_server();
            return self.pause(active);
        }
        match named {
            Some(place) => self.target = place,
            None => self.try_next_server(),
        }
        if self.target == asked {
            return self.pause(active);
        }
        active.redirects = active.redirects.saturating_add(1);
        active.due = Due::Send;
        self.phase = Phase::Active(active);
    }

    /// Repeats a change at once, at the server that has named its configuration.
    fn confirm(&mut self, mut active: Active, hint: PaddingHint, place: Option<usize>) {
        if let Kind::Admin(_, _, bound) = &mut active.kind {
            *bound = hint;
        }
        self.target = place.unwrap_or(self.target);
        active.due = Due::Send;
        self.phase = Phase::Active(active);
    }

    fn pause(&mut self, mut active: Active) {
        let delay = self.delay(active.attempt, self.options.retry_min);
        active.attempt = active.attempt.saturating_add(1);
        active.due = Due::Pause(self.now.plus(delay));
        self.phase = Phase::Active(active);
    }

    /// Retries with more padding and remembers the length, unless it exceeds a datagram or is no
    /// longer than the last request.
    fn retry_with_padding(&mut self, mut active: Active, bytes: usize, from: NodeId, epoch: Epoch) {
        if bytes > usize::from(self.options.datagram) || bytes <= active.sent_bytes {
            let ending = Ending::AnswerTooLong(bytes);
            self.end(active.kind, ending);
            self.phase = Phase::Finished(Finish { kind: active.kind, from, epoch, ending });
            return;
        }
        match self.next_request(active.kind) {
            NextRequest::Open | NextRequest::Check(_) | NextRequest::Command(_) => {
                self.command_room = bytes;
            }
            NextRequest::Query
            | NextRequest::Status
            | NextRequest::Peers(_)
            | NextRequest::Admin(_) => {
                self.query_room = bytes;
            }
        }
        if active.redirects >= self.servers.len() {
            return self.pause(active);
        }
        active.redirects = active.redirects.saturating_add(1);
        active.due = Due::Send;
        self.phase = Phase::Active(active);
    }
}

/// Interprets a reply that settles which session to use.
fn interpret_session(
    kind: Kind,
    request: NextRequest,
    epoch: Epoch,
    answer: &Answer<'_>,
) -> Option<Verdict<'static>> {
    let is_valid = |session: &SessionId| session.0 != 0 && epoch.0 != 0;
    Some(match (request, answer) {
        (NextRequest::Open, Answer::Opened(id)) if is_valid(id) => Verdict::Opened(*id, false),
        (NextRequest::Open, Answer::OpenedWide(id)) if is_valid(id) && kind.opens().is_some() => {
            Verdict::Opened(*id, true)
        }
        // A command must still find out that its epoch has ended, and report that.
        (
            NextRequest::Check(session),
            Answer::Opened(_) | Answer::OpenedWide(_) | Answer::SessionExpired,
        ) if session.epoch != epoch => Verdict::Checked(kind == Kind::Command),
        (NextRequest::Check(_), Answer::SessionExpired) => Verdict::Checked(false),
        // A node that does not know the check refuses it.
        (NextRequest::Check(session), Answer::Refused(_)) => {
            Verdict::Checked(session.epoch == epoch || kind == Kind::Command)
        }
        (NextRequest::Check(_), Answer::Opened(_) | Answer::OpenedWide(_)) => {
            Verdict::Checked(true)
        }
        _ => return None,
    })
}

/// Interprets the reply to an operator's request. Only a member list has bytes to store.
fn interpret_admin(answer: AdminAnswer<'_>) -> Result<Verdict<'_>, ClientDropped> {
    let told = match answer {
        AdminAnswer::Members { version, is_committed, members } => {
            let is_list = members.is_empty() || Members::parse(members).is_some();
            let ended = Verdict::Ended(Ending::Members { version, is_committed }, members);
            return is_list.then_some(ended).ok_or(ClientDropped::Unexpected);
        }
        AdminAnswer::Changed(version) => AdminAnswer::Changed(version),
        AdminAnswer::NotChanged(error) => AdminAnswer::NotChanged(error),
        AdminAnswer::Transferring(to) => AdminAnswer::Transferring(to),
        AdminAnswer::NotTransferred(error) => AdminAnswer::NotTransferred(error),
        AdminAnswer::Founded { epoch, last } => AdminAnswer::Founded { epoch, last },
        AdminAnswer::NotFounded(error) => AdminAnswer::NotFounded(error),
    };
    Ok(Verdict::Ended(Ending::Admin(told), &[]))
}
