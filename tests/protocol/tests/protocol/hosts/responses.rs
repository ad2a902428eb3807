//! The long responses that sessions retain, in memory and in snapshots.

use coracle::internal::NodeInternals;
use coracle::{BadSnapshot, LongLimits, SessionId, Source, Ticks};

use super::notes::{NOTE, Note};
use super::setup::{BOARD, Cluster, Drive, HOST, Program, Said, command, formed};
use crate::support::cluster::HEARTBEAT;

/// A client and its session.
type Caller = (u64, SessionId);

/// Runs a command whose response takes this many bytes, between 130 and 16,000.
fn respond(cluster: &mut Cluster, (client, session): Caller, sequence: u64, bytes: usize) -> Said {
    let note = Note { letters: bytes - 2, ..NOTE };
    cluster.ask(client, command(session, sequence, &note.encode()))
}

/// A cluster with four sessions, and a budget for responses.
fn sessions(response_bytes: usize) -> (Cluster, [Caller; 4]) {
    let limits = Some(LongLimits::new(30_000, response_bytes));
    let mut cluster = formed([Program { limits, ..HOST }; 3]);
    cluster.inquire();
    let sessions = [1, 2, 3, 4].map(|client| (client, cluster.session(client)));
    (cluster, sessions)
}

/// The number of entries that a command adds to the log.
fn entries(cluster: &mut Cluster, session: Caller, sequence: u64, bytes: usize) -> u64 {
    let last = cluster.node(0).raft().last().index;
    respond(cluster, session, sequence, bytes);
    cluster.node(0).raft().last().index.0 - last.0
}

#[test]
fn a_trim_is_proposed_once_long_responses_exceed_a_quarter_of_the_budget() {
    let (mut cluster, [session, ..]) = sessions(4 * 2050);
    let sizes = [1024, 1025, 1024, 1025, 1025, 2050, 200, 1025, 2051];
    let added = (1..).zip(sizes).map(|(at, bytes)| entries(&mut cluster, session, at, bytes));
    assert_eq!(added.collect::<Vec<_>>(), [1, 1, 1, 1, 2, 1, 1, 2, 2]);
}

#[test]
fn no_trim_is_proposed_unless_all_members_apply_it() {
    for programs in [[HOST, HOST, BOARD], [BOARD, HOST, HOST]] {
        let mut cluster = formed(programs);
        cluster.inquire();
        let session = (1, cluster.session(1));
        assert_eq!(entries(&mut cluster, session, 1, 9000), 1);
    }
}

#[test]
fn responses_that_arrive_before_a_trim_is_applied_share_it() {
    let (mut cluster, [first, second, ..]) = sessions(4000);
    let (last, bytes) = (cluster.node(0).raft().last().index, Note { letters: 1100, ..NOTE });
    for (client, session) in [first, second] {
        cluster.deliver(client, command(session, 1, &bytes.encode()));
        cluster.settle();
        cluster.pass(50);
    }
    cluster.pass(HEARTBEAT);
    assert_eq!(cluster.node(0).raft().last().index.0, last.0 + 3);
}

#[test]
fn a_trim_keeps_short_responses_and_the_newest_that_fit_the_budget() {
    for (budget, is_kept) in [(2050, [true, false, true, true]), (2049, [true, false, false, true])]
    {
        let (mut cluster, sessions) = sessions(budget);
        for (session, bytes) in sessions.into_iter().zip([1024, 1025, 1025, 1025]) {
            assert_eq!(respond(&mut cluster, session, 1, bytes), Said::Applied);
        }
        let said = sessions.map(|session| respond(&mut cluster, session, 1, 200));
        assert_eq!(
            said,
            is_kept.map(|is_kept| if is_kept { Said::Applied } else { Said::Expired })
        );
        cluster.expect(&[0; 4]);
    }
}

#[test]
fn a_burst_of_responses_is_kept_only_for_a_while() {
    let mut limits = LongLimits::new(30_000, 1025);
    limits.grace = Ticks(4 * HEARTBEAT);
    let mut cluster = formed([Program { limits: Some(limits), ..HOST }; 3]);
    cluster.inquire();
    let sessions = [1, 2, 3].map(|client| (client, cluster.session(client)));
    let ask = |cluster: &mut Cluster| sessions.map(|session| respond(cluster, session, 1, 1025));
    for _ in 0..2 {
        assert_eq!(ask(&mut cluster), [Said::Applied, Said::Applied, Said::Applied]);
    }
    cluster.elect(1);
    cluster.elect(0);
    (0..16).for_each(|_| cluster.pass(HEARTBEAT));
    assert_eq!(ask(&mut cluster), [Said::Expired, Said::Expired, Said::Applied]);
}

#[test]
fn a_burst_is_kept_for_as_long_as_clients_wait_for_it() {
    let mut limits = LongLimits::new(30_000, 1025);
    limits.grace = Ticks(4 * HEARTBEAT);
    let mut cluster = formed([Program { limits: Some(limits), ..HOST }; 3]);
    cluster.inquire();
    let sessions = [1, 2, 3].map(|client| (client, cluster.session(client)));
    let ask = |cluster: &mut Cluster| sessions.map(|session| respond(cluster, session, 1, 1025));
    ask(&mut cluster);
    for _ in 0..32 {
        cluster.node(0).keep_responses();
        cluster.pass(HEARTBEAT);
    }
    cluster.elect(1);
    cluster.pass(HEARTBEAT);
    cluster.elect(0);
    assert_eq!(ask(&mut cluster), [Said::Applied, Said::Applied, Said::Applied]);
    (0..16).for_each(|_| cluster.pass(HEARTBEAT));
    assert_eq!(ask(&mut cluster), [Said::Expired, Said::Expired, Said::Applied]);
}

#[test]
fn a_burst_that_came_with_a_snapshot_gets_its_time_and_is_then_trimmed() {
    let mut limits = LongLimits::new(30_000, 1025);
    limits.grace = Ticks(200 * HEARTBEAT);
    let mut cluster = formed([Program { limits: Some(limits), ..HOST }; 3]);
    cluster.inquire();
    let sessions = [1, 2, 3].map(|client| (client, cluster.session(client)));
    cluster.is_cut[2] = true;
    for session in sessions {
        assert_eq!(respond(&mut cluster, session, 1, 1025), Said::Applied);
    }
    let text = &"n".repeat(1000);
    while cluster.node(0).raft().base().index <= cluster.node(2).raft().last().index {
        let _full = cluster.node(0).propose(&Note { text, ..NOTE });
        cluster.pass(HEARTBEAT);
    }
    cluster.is_cut[2] = false;
    cluster.pass(10 * HEARTBEAT);
    assert_eq!(cluster.node(2).raft().counters().snapshots_installed, 1);

    let whole = cluster.state(2).len();
    cluster.elect(2);
    let mut dropped_after = |heartbeats| {
        (0..heartbeats).for_each(|_| cluster.pass(HEARTBEAT));
        (whole + 500 - cluster.state(2).len()) / 1025
    };
    assert_eq!([dropped_after(10), dropped_after(600)], [0, 2]);
}

#[test]
fn a_session_whose_response_was_dropped_takes_only_later_commands() {
    let (mut cluster, [first, second, ..]) = sessions(1000);
    respond(&mut cluster, first, 5, 2000);
    respond(&mut cluster, second, 9, 2000);
    for (session, sequence) in [(first, 4), (first, 5), (second, 9)] {
        assert_eq!(respond(&mut cluster, session, sequence, 200), Said::Expired);
    }
    assert_eq!(respond(&mut cluster, first, 6, 200), Said::Applied);
    assert_eq!(respond(&mut cluster, second, 9, 200), Said::Expired);
    cluster.expect(&[0; 3]);
}

/// A source that does not know its length.
struct Stream<'a>(&'a [u8]);

impl Source for Stream<'_> {
    fn read(&mut self, into: &mut [u8]) -> Result<(), BadSnapshot> {
        self.0.read(into)
    }
}

#[test]
fn a_response_of_any_length_is_restored_from_any_source() {
    let (mut cluster, [.., session]) = sessions(8000);
    for (sequence, bytes) in (1..).zip([257, 258, 259, 1000, 5000]) {
        respond(&mut cluster, session, sequence, bytes);
        let state = cluster.state(0);
        cluster.node(0).restore(&mut &state[..]).unwrap();
        assert_eq!(cluster.state(0), state);
        cluster.node(0).restore(&mut Stream(&state)).unwrap();
        assert_eq!(cluster.state(0), state);
    }
}

#[test]
fn a_snapshot_that_overstates_the_length_of_a_response_is_refused() {
    let (mut cluster, [.., session]) = sessions(8000);
    respond(&mut cluster, session, 1, 1000);
    let state = cluster.state(0);
    let (before, response) = state.split_at(state.len() - 1000);
    for length in [999_u64, 1 << 62] {
        let length = postcard::to_vec(&length).unwrap();
        let state = [before, &length, &response[2..]].concat();
        assert_eq!(cluster.node(0).restore(&mut &state[..]), Err(BadSnapshot));
        assert_eq!(cluster.node(0).restore(&mut Stream(&state)), Err(BadSnapshot));
    }
}
