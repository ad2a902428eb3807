use coracle::{
    Condition, Counters, EntryId, Epoch, Incarnation, Index, Limits, LogSize, MemberId, NodeId,
    PeerStatus, ProgressStatus, Sizes, Term, Ticks, Upgrade, Version,
};
use coracle_server::internal::address::{encode, loopback};

use super::*;

const TODAY: u64 = 1_800_000_000;

fn name(id: u16) -> MemberId {
    MemberId { id: NodeId(id.into()), incarnation: Incarnation(id.into()) }
}

fn status(id: u16) -> Status {
    let mut upgrade = Upgrade::default();
    upgrade.known = 3;
    Status {
        member: name(id),
        epoch: Epoch(7),
        role: if id == 1 { RoleName::Leader } else { RoleName::Follower },
        condition: Condition::Ready,
        term: Term(2),
        leader: Some(NodeId(1)),
        commit: Index(9),
        applied: Index(9),
        base: EntryId::default(),
        last: EntryId::default(),
        durable: Index(9),
        log_bytes: 0,
        log_capacity: 4096,
        limits: Limits::default(),
        members: 3,
        expected: 3,
        answered: 2,
        counters: Counters::default(),
        is_durable: true,
        date: Some(TODAY),
        upgrade: Some(upgrade),
        ..Status::default()
    }
}

/// Judges a cluster that node 1 leads, after `fault`. Returns the verdict, the number of failures
/// survived and the kinds of problems.
fn judged(count: u16, fault: impl FnOnce(&mut Observed)) -> String {
    let sizes = Sizes { datagram: 1200, log: LogSize::new(4096, 128) };
    let member = |id| coracle::Member {
        address: encode(loopback(id)),
        ..coracle::Member::voter(name(id), sizes)
    };
    let members = (1..=count).map(member).collect();
    let statuses = (1..=count).map(status).collect();
    let mut observed = Observed { members, statuses, answers: Vec::new(), peers: Vec::new() };
    fault(&mut observed);
    let health = observed.judge().with_verdict();
    let kinds: Vec<_> = health.problems.iter().map(|problem| problem.kind).collect();
    format!("{} {} {}", health.verdict, health.survives, kinds.join(" ")).trim_end().to_owned()
}

#[test]
fn each_dead_voter_lowers_the_number_of_failures_survived() {
    let running = |count, up| judged(count, |it| it.statuses.truncate(up));
    assert_eq!(running(5, 5), "OK 2");
    assert_eq!(running(5, 4), "WARNING 1 member_down");
    assert_eq!(running(4, 3), "WARNING 0 member_down");
    assert_eq!(running(2, 2), "WARNING 0 no_redundancy");
    let lost = "CRITICAL 0 no_leader member_down member_down";
    assert_eq!(running(3, 1), lost, "although the leader has not noticed yet");
}

#[test]
fn followers_of_a_leader_that_has_stepped_down_have_no_leader() {
    let verdict = judged(3, |it| {
        assert!(!it.is_electing());
        (it.statuses[0].role, it.statuses[0].leader) = (RoleName::Follower, None);
        assert!(it.is_electing());
    });
    assert_eq!(verdict, "CRITICAL 0 no_leader");
    let without_majority = judged(3, |it| {
        it.statuses = vec![Status { leader: None, ..status(2) }];
        assert!(!it.is_electing());
    });
    assert_eq!(without_majority, "CRITICAL 0 no_leader member_down member_down");
}

#[test]
fn recovery_is_not_the_first_advice_if_members_were_started_without_their_directories() {
    let remedy = |has_directory| {
        let mut remedy = "";
        judged(3, |observed| {
            for place in 1..3 {
                let stored = Incarnation(0xd15c << 48 | 1);
                assert!(stored.is_stored());
                observed.members[place].member.incarnation = stored;
                observed.statuses[place].is_durable = has_directory;
                let status = &mut observed.statuses[place];
                (status.role, status.condition) = (RoleName::Blank, Condition::Blank);
            }
            (observed.statuses[0].role, observed.statuses[0].condition) =
                (RoleName::Follower, Condition::Halted);
            observed.statuses.iter_mut().for_each(|status| status.leader = None);
            remedy = observed.judge().problems[0].remedy;
        });
        remedy
    };
    assert!(remedy(true).starts_with("start a new cluster"), "{}", remedy(true));
    assert!(remedy(false).starts_with("start the members with their"), "{}", remedy(false));
}

#[test]
fn a_member_that_only_the_leader_reaches_is_up() {
    let peer = |id, silent_for| {
        let (matched, next, silent_for) = (Index(9), Index(10), Ticks(silent_for));
        let progress = ProgressStatus {
            matched,
            next,
            in_flight: 0,
            in_flight_bytes: 0,
            round_trip: None,
            silent_for,
        };
        PeerStatus { member: name(id), has_answered: true, progress: Some(progress) }
    };
    let hidden = |silent_for| {
        judged(3, |it| {
            it.statuses.pop();
            it.peers = vec![peer(2, 40_000), peer(3, silent_for)];
        })
    };
    assert_eq!(hidden(45_000), "WARNING 1 member_unreachable");
    assert_eq!(hidden(900_000), "WARNING 0 member_down");
}

#[test]
fn a_voter_that_cannot_acknowledge_counts_as_failed() {
    assert_eq!(judged(3, |it| it.statuses[1].is_full = true), "WARNING 0 disk_full");
    assert_eq!(judged(3, |it| it.statuses[0].is_full = true), "CRITICAL 0 disk_full");
    assert_eq!(judged(3, |it| it.statuses[2].leader = None), "WARNING 0 member_cut_off");
    let lagging = judged(3, |it| it.statuses[2].condition = Condition::CatchingUp);
    assert_eq!(lagging, "WARNING 0 catching_up");
    let restarted = judged(3, |it| it.statuses[2].member.incarnation = Incarnation(99));
    assert_eq!(restarted, "WARNING 0 member_lost_data");
}

#[test]
fn two_servers_that_need_two_copies_survive_no_failure() {
    let pair = |copies| {
        judged(3, |it| {
            it.members[2].sizes = Sizes::witness(1200);
            it.statuses[1].least_copies = copies;
        })
    };
    assert_eq!([pair(1), pair(2)], ["OK 1", "WARNING 0 no_redundancy"]);
}

#[test]
fn differences_between_members_are_warnings() {
    assert_eq!(judged(3, |it| it.statuses[1].key = 53), "WARNING 1 mixed_keys");
    assert_eq!(judged(3, |it| it.statuses[1].upgrade = None), "WARNING 1 mixed_versions");
    assert_eq!(judged(3, |it| it.statuses[1].is_durable = false), "WARNING 1 not_stored");
}

#[test]
fn a_version_before_the_previous_release_is_a_warning() {
    let with = |numbers| {
        judged(3, |it| {
            it.statuses[1].limits.members.bound = 9;
            it.statuses[1].version = Version::new(numbers);
        })
    };
    assert_eq!(with([0, 1, 0]), "WARNING 1 unsafe_version");
    assert_eq!(with([0, 1, 2]), "WARNING 1 unsafe_version");
    assert_eq!(with([0, 1, 3]), "OK 1");
    assert_eq!(judged(3, |it| it.statuses[1].upgrade.as_mut().unwrap().known = 4), "OK 1");
}

#[test]
fn a_certificate_is_a_warning_from_14_days_and_critical_from_2() {
    let expiring = |at| judged(3, |it| it.statuses[1].stale.certificate_expires = Some(at));
    assert_eq!(expiring(TODAY + 14 * 86_400), "OK 1");
    assert_eq!(expiring(TODAY + 14 * 86_400 - 1), "WARNING 1 certificate");
    assert_eq!(expiring(TODAY + 2 * 86_400 - 1), "CRITICAL 1 certificate");
    assert_eq!(expiring(TODAY - 1), "CRITICAL 1 certificate");
}

#[test]
fn names_of_locks_and_holders_stay_text() {
    let (name, holder) = ("a\nOK".to_owned(), Some("\u{1b}[2J".to_owned()));
    let lock = Lock { name, holder, token: Some(7), waiting: Vec::new() };
    assert_eq!(lock.to_string(), r"lock a\nOK: held by \u{1b}[2J (token 7); no standby");
}
