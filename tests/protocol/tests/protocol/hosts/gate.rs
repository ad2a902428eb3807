//! A leader takes long commands only once all members apply them.

use coracle::internal::{LongReadiness, NodeInternals};
use coracle::{LongLimits, NodeId};

use super::notes::NOTE;
use super::setup::{
    BOARD, Cluster, Drive, HOST, LIMITS, Program, Said, TIMEOUT, command, formed, ready,
};
use crate::support::cluster::HEARTBEAT;

const STEP: u64 = HEARTBEAT / 8;
const BLOCKED: LongReadiness = LongReadiness::Blocked(NodeId(3));

fn downgrade(cluster: &mut Cluster, place: usize) {
    cluster.node(place).allow_long_commands(LongLimits::default());
}

#[test]
fn members_are_asked_eight_times_per_timeout_and_at_least_with_each_heartbeat() {
    for (election_min, interval) in [(TIMEOUT, 3), (16 * HEARTBEAT, 8)] {
        let [host, board] = [HOST, BOARD].map(|it| Program { election_min, ..it });
        let mut cluster = formed([host, host, board]);
        for step in 0..20 {
            let questions =
                cluster.sends(0, |node| assert_eq!(node.long_readiness(), LongReadiness::Asking));
            assert_eq!(questions, if step == 0 { 2 } else { u64::from(step % interval == 0) });
            cluster.pass(STEP);
        }
    }
}

#[test]
fn a_client_retries_while_members_are_asked() {
    let mut cluster = formed([HOST; 3]);
    let (session, bytes) = (cluster.session(1), NOTE.padded(2000));
    assert_eq!(cluster.ask(1, command(session, 1, &bytes)), Said::Busy);
    assert_eq!(cluster.ask(1, command(session, 1, &bytes)), Said::Applied);
}

#[test]
fn a_member_blocks_after_four_timeouts_and_is_asked_again_after_a_pause() {
    let mut cluster = formed([HOST, HOST, BOARD]);
    assert_eq!(cluster.inquire(), (BLOCKED, 4 * TIMEOUT + STEP));
    cluster.pass(3 * TIMEOUT);
    assert_eq!(cluster.inquire(), (BLOCKED, 0));
    cluster.pass(4 * TIMEOUT);
    assert_eq!(cluster.inquire(), (BLOCKED, 0));
    cluster.pass(5 * TIMEOUT);
    assert_eq!(cluster.inquire(), (BLOCKED, 4 * TIMEOUT + STEP));
    cluster.node(2).allow_long_commands(LIMITS);
    cluster.pass(TIMEOUT);
    cluster.inquire();
    cluster.pass(STEP);
    assert_eq!(cluster.inquire(), (LongReadiness::Ready, 0));
}

#[test]
fn a_member_that_is_down_blocks_unless_its_incarnation_is_marked() {
    for (program, verdict) in [(HOST, LongReadiness::Ready), (BOARD, BLOCKED)] {
        let mut cluster = formed([HOST, HOST, program]);
        cluster.stop(2);
        let (readiness, after) = cluster.inquire();
        assert_eq!(readiness, verdict);
        assert!((TIMEOUT..5 * TIMEOUT).contains(&after), "{after}");
    }
}

#[test]
fn an_unmarked_member_that_is_down_does_not_block_once_it_has_seen_a_long_command() {
    for is_used in [false, true] {
        let mut cluster = formed([HOST, HOST, BOARD]);
        cluster.node(2).allow_long_commands(LIMITS);
        assert_eq!(cluster.inquire().0, LongReadiness::Ready);
        let (session, bytes) = (cluster.session(1), NOTE.padded(if is_used { 2000 } else { 1 }));
        assert_eq!(cluster.ask(1, command(session, 1, &bytes)), Said::Applied);
        cluster.stop(2);
        cluster.elect(1);
        cluster.elect(0);
        assert_eq!(cluster.inquire().0, if is_used { LongReadiness::Ready } else { BLOCKED });
    }
}

#[test]
fn a_confirmation_counts_only_in_its_term() {
    let (mut cluster, _) = ready([HOST; 3]);
    downgrade(&mut cluster, 2);
    assert_eq!(cluster.inquire(), (LongReadiness::Ready, 0));
    cluster.elect(1);
    cluster.elect(0);
    assert_eq!(cluster.inquire(), (BLOCKED, 16 * TIMEOUT + STEP));
}

#[test]
fn an_unmarked_member_is_named_before_a_marked_one() {
    let mut cluster = formed([HOST, HOST, BOARD]);
    downgrade(&mut cluster, 1);
    assert_eq!(cluster.inquire(), (BLOCKED, 4 * TIMEOUT + STEP));
}

#[test]
fn the_inquiry_restarts_while_a_marked_member_is_out_of_touch() {
    let mut cluster = formed([HOST; 3]);
    downgrade(&mut cluster, 2);
    for (is_cut, span) in [(false, 8 * TIMEOUT), (true, TIMEOUT + HEARTBEAT / 2)] {
        cluster.is_cut[2] = is_cut;
        for _ in 0..span / STEP {
            assert_eq!(cluster.node(0).long_readiness(), LongReadiness::Asking);
            cluster.pass(STEP);
        }
    }
    cluster.is_cut[2] = false;
    let (readiness, after) = cluster.inquire();
    assert_eq!(readiness, BLOCKED);
    assert!(after > 15 * TIMEOUT, "{after}");
}

#[test]
fn a_client_that_retries_slowly_still_gets_a_verdict() {
    let mut cluster = formed([HOST, HOST, BOARD]);
    let verdicts = [(); 7].map(|()| {
        let readiness = cluster.node(0).long_readiness();
        (0..5 * TIMEOUT / STEP).for_each(|_| cluster.pass(STEP));
        readiness
    });
    assert_eq!(verdicts[..5], [LongReadiness::Asking; 5]);
    // By then the board may have been replaced.
    assert_eq!(verdicts[5..], [BLOCKED, LongReadiness::Asking]);
}
