//! Clients that share a wide session, as the tasks of one process do. The first of a team opens,
//! checks and closes the session. The others send commands in its lanes, and resume the tickets of
//! any team.

use std::collections::VecDeque;

use coracle::internal::{ClientInternals, Grant, Lane, SessionKind};
use coracle::{Outcome, Ticket};

use super::{Client, NEVER, Records, Wants};
use crate::machine::OperationId;
use crate::plan::Plan;

/// What the clients of all teams share.
#[derive(Clone, Debug, Default)]
pub struct Teams {
    sessions: [Option<Session>; 3],
    /// The abandoned commands of lanes, with their encoded tickets.
    parked: Vec<(OperationId, Vec<u8>)>,
    /// Statistics, by name.
    pub counts: crate::report::Counts,
}

#[derive(Clone, Debug)]
struct Session {
    grant: Grant,
    /// Its unused lanes, the next one first.
    free: VecDeque<Lane>,
    busy: usize,
}

/// A client's part in its team.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seat {
    team: usize,
    /// Set for the client that opens the session.
    opens: Option<SessionKind>,
    work: Work,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    /// Nothing, or an operation outside the wide session.
    Plain,
    Opening,
    Command(Grant, Lane),
    Resumed,
}

impl Seat {
    /// Three or four clients form a team. A last one that is left over stays alone.
    pub(super) fn new(plan: &Plan, place: usize) -> Option<Self> {
        let size = if plan.seed & 4 == 0 { 3 } else { 4 };
        let team = place / size;
        if plan.programs.is_empty() || team * size + 1 == plan.clients.count {
            return None;
        }
        let is_pinned = plan.seed >> team & 1 == 1;
        let kind = if is_pinned { SessionKind::Member(plan.ids[0]) } else { SessionKind::Wide };
        Some(Self { team, opens: place.is_multiple_of(size).then_some(kind), work: Work::Plain })
    }

    pub(super) fn is_opening(self) -> bool {
        self.work == Work::Opening
    }
}

impl Client {
    /// Starts to open or check the session, or resumes a ticket. Returns whether it did.
    pub(super) fn serve_team(&mut self, records: &mut Records, wants: &mut Wants) -> bool {
        let Some(seat) = self.seat else { return false };
        let work = match seat.opens {
            Some(kind) => self.open(kind, &mut records.teams, wants),
            None => self.resume(&mut records.teams),
        };
        self.seat = Some(Seat { work, ..seat });
        if work != Work::Plain {
            self.decides_at = NEVER;
        }
        work != Work::Plain
    }

    fn open(&mut self, kind: SessionKind, teams: &mut Teams, wants: &mut Wants) -> Work {
        match self.chance.below(20) {
            0 | 1 => {
                let mut buffer = [0; 2048];
                if let Some((to, length)) = self.core.close(&mut buffer) {
                    wants.datagrams.push((to, buffer[..length].into()));
                    teams.counts.add("wide: sessions closed", 1);
                }
            }
            // Its process restarts.
            2 | 3 => self.core.leave_session(),
            4..14 if self.core.grant().is_none() => return Work::Plain,
            _ => {}
        }
        if self.core.open(kind).is_ok() { Work::Opening } else { Work::Plain }
    }

    fn resume(&mut self, teams: &mut Teams) -> Work {
        if teams.parked.is_empty() || !self.chance.permille(250) {
            return Work::Plain;
        }
        // Mostly a recent one, whose lane may still hold it.
        let age = self.chance.pick(&[1, 2, 4, usize::MAX]).min(teams.parked.len());
        let (operation, bytes) = &teams.parked[teams.parked.len() - 1 - self.chance.place(age)];
        let ticket = Ticket::decode(bytes).expect("it was encoded from one");
        self.core.resume(&ticket).expect("the command has fitted a client like this one");
        self.under_way = Some(*operation);
        Work::Resumed
    }

    /// Takes a lane for the next command, if the team has a wide session.
    pub(super) fn take_lane(&mut self, teams: &mut Teams) {
        let Some(seat) = self.seat.as_mut().filter(|seat| seat.opens.is_none()) else { return };
        let Some(session) = &mut teams.sessions[seat.team] else { return };
        let Some(lane) = session.free.pop_front() else { return };
        self.core.enter_lane(session.grant, lane);
        seat.work = Work::Command(session.grant, lane);
        teams
            .counts
            .add("wide: commands beside another of their session", session.busy.min(1) as u64);
        session.busy += 1;
    }

    /// Records how an operation or an opening has ended.
    pub(super) fn tell_team(&self, outcome: &Outcome<'_>, teams: &mut Teams) {
        let Some(seat) = self.seat else { return };
        let name = match (seat.work, outcome) {
            (Work::Command(..), Outcome::Applied { .. }) => "wide: commands applied",
            (Work::Command(..), Outcome::SessionExpired) => "wide: commands expired",
            (Work::Resumed, Outcome::Applied { .. }) => "wide: tickets answered",
            (Work::Resumed, Outcome::SessionExpired) => "wide: tickets expired",
            _ => return,
        };
        teams.counts.add(name, 1);
    }

    /// Hands back what the finished or abandoned operation has held, and parks the latter.
    pub(super) fn end_teamwork(&mut self, operation: Option<OperationId>, teams: &mut Teams) {
        let Some(seat) = self.seat else { return };
        self.seat = Some(Seat { work: Work::Plain, ..seat });
        let shared = &mut teams.sessions[seat.team];
        match seat.work {
            Work::Plain => {}
            Work::Opening if self.core.grant() == shared.as_ref().map(|it| it.grant) => {}
            Work::Opening => {
                // With gaps, and in any order.
                let lanes = [2, 0, 5, 1].into_iter().take(self.chance.between(2, 4) as usize);
                let free = lanes.map(Lane::new).collect();
                *shared = self.core.grant().map(|grant| Session { grant, free, busy: 0 });
                teams.counts.add("wide: sessions opened", u64::from(shared.is_some()));
            }
            Work::Command(grant, lane) => {
                let (ticket, number) = (self.core.ticket(), self.core.last_number());
                if let Some(session) = shared.as_mut().filter(|it| it.grant == grant) {
                    session.busy -= 1;
                    match ticket {
                        Some(_) => session.free.push_back(lane.after_ticket(number)),
                        None => session.free.push_front(lane.next(number)),
                    }
                }
                if let (Some(operation), Some(ticket)) = (operation, ticket) {
                    let mut bytes = vec![0; ticket.command().len() + 64];
                    let length = ticket.encode(&mut bytes).expect("it has room");
                    bytes.truncate(length);
                    teams.parked.push((operation, bytes));
                }
                self.core.leave_session();
            }
            Work::Resumed => self.core.leave_session(),
        }
    }
}
