//! How the last survivor of a cluster continues alone, on its operator's request.

use coracle::internal::message::Want;
use coracle::{
    Admin, EntryId, Epoch, FoundAloneError, HardState, NodeId, Part, RoleName, Term, Ticks,
};

use crate::harness::cluster::{Cluster, Told, command};
use crate::harness::{ELECTION_MAX, HEARTBEAT};

/// A new incarnation in a new epoch lists only itself, in an entry after its whole log, and serves
/// at once.
pub fn a_survivor_goes_on_alone_with_all_that_it_holds() {
    let mut cluster = survived(Cluster::new());
    let before = hard(&cluster, SURVIVOR);
    let last = cluster.nodes[SURVIVOR].raft().last();
    let (epoch, first) = found(&mut cluster);
    let now = hard(&cluster, SURVIVOR);
    assert_ne!(now.incarnation, before.incarnation);
    assert_ne!(now.epoch, before.epoch);
    assert_eq!(now.epoch, epoch);
    assert_eq!(now.term, before.term.next());
    assert_eq!(first.term, now.term);
    assert!((1 << 40..1 << 48).contains(&first.index.since(last.index)), "it skips lost indexes");
    let raft = cluster.nodes[SURVIVOR].raft();
    assert_eq!((raft.role(), raft.leader()), (RoleName::Leader, Some(NodeId(3))));
    assert_eq!((raft.commit(), raft.applied(), raft.last()), (first.index, first.index, first));
    let members = &raft.configuration().members;
    assert_eq!(members.len(), 1);
    assert_eq!((members[0].member, members[0].part), (raft.member(), Part::Voter));
    assert_eq!(cluster.sum(SURVIVOR), 5);
    cluster.epoch = epoch;
    let session = cluster.open(8);
    assert!(matches!(cluster.commands(8, session, 1, 2), Some(Told::Applied(_, 7))));
}

/// The commit index is unknown, so all entries count as committed.
pub fn what_was_never_acknowledged_takes_effect_too() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    allow(&mut cluster);
    let session = cluster.open(7);
    let leader = cluster.leader().expect("somebody leads");
    for place in (0..3).filter(|place| *place != leader) {
        cluster.is_down[place] = true;
    }
    cluster.ask(leader, 7, command(session, 1, &[10]));
    assert_eq!(cluster.told(), None, "nobody else has it");
    assert_eq!(cluster.sum(leader), 0);
    cluster.pass(Ticks(5 * ELECTION_MAX.0));
    cluster.mail.clear();
    wish(&mut cluster, leader);
    assert!(matches!(cluster.told(), Some(Told::Founded(..))));
    assert_eq!(cluster.sum(leader), 5);
}

/// A cluster with a leader needs no recovery.
pub fn a_node_that_has_a_leader_gives_nothing_up() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    allow(&mut cluster);
    let leader = cluster.leader().expect("somebody leads");
    let id = cluster.nodes[leader].raft().member().id;
    let before = [0, 1, 2].map(|place| hard(&cluster, place));
    for place in 0..3 {
        wish(&mut cluster, place);
        assert_eq!(cluster.told(), Some(Told::NotFounded(FoundAloneError::HasLeader(Some(id)))));
    }
    assert_eq!([0, 1, 2].map(|place| hard(&cluster, place)), before);
}

/// Nor does one in which a majority answers, even before it has elected a leader.
pub fn a_node_that_a_majority_answers_gives_nothing_up() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    allow(&mut cluster);
    let session = cluster.open(7);
    let leader = cluster.leader().expect("somebody leads");
    // One node falls behind, so that the other never votes for it. Then the leader stops.
    let behind = (leader + 1) % 3;
    cluster.is_cut[behind] = true;
    assert!(matches!(cluster.commands(7, session, 1, 5), Some(Told::Applied(_, 5))));
    cluster.pass(Ticks(2 * ELECTION_MAX.0));
    cluster.is_down[leader] = true;
    cluster.is_cut[behind] = false;
    // It asks again, and is refused.
    cluster.pass(HEARTBEAT);
    let mut told = 0;
    for _tick in 0..5 * ELECTION_MAX.0 {
        cluster.pass(Ticks(1));
        if cluster.leader().is_some() {
            break;
        }
        wish(&mut cluster, behind);
        match cluster.told() {
            Some(Told::NotFounded(FoundAloneError::HasQuorum)) => told += 1,
            Some(Told::NotFounded(FoundAloneError::TooEarly | FoundAloneError::HasLeader(_))) => {}
            other => panic!("{other:?}"),
        }
    }
    assert!(told > 0, "it has asked the other one");
    assert!(cluster.leader().is_some(), "the other one is elected");
}

/// A node must give the others time to answer before it can know that they are gone.
pub fn a_node_that_has_just_asked_for_votes_gives_nothing_up() {
    let mut cluster = with_value(Cluster::new());
    (0..3).filter(|place| *place != SURVIVOR).for_each(|place| cluster.is_down[place] = true);
    let mut early = [0; 2];
    for _tick in 0..5 * ELECTION_MAX.0 {
        cluster.pass(Ticks(1));
        let role = cluster.nodes[SURVIVOR].raft().role();
        wish(&mut cluster, SURVIVOR);
        match cluster.told() {
            Some(Told::NotFounded(FoundAloneError::TooEarly)) if role == RoleName::Follower => {
                early[0] += 1;
            }
            Some(Told::NotFounded(FoundAloneError::TooEarly)) => early[1] += 1,
            Some(Told::NotFounded(FoundAloneError::HasLeader(_))) => {}
            Some(Told::Founded(..)) => break,
            other => panic!("{other:?}"),
        }
    }
    assert!(early[1] >= HEARTBEAT.0 - 1, "{early:?}");
    assert_eq!(cluster.nodes[SURVIVOR].raft().role(), RoleName::Leader);
}

/// The request names the epoch to abandon, so a late copy has no effect.
pub fn a_wish_that_comes_twice_is_done_once() {
    let mut cluster = survived(Cluster::new());
    let given_up = hard(&cluster, SURVIVOR).epoch;
    let (epoch, _) = found(&mut cluster);
    let now = hard(&cluster, SURVIVOR);
    for _copy in 0..3 {
        cluster.ask(SURVIVOR, 9, Want::Admin(Admin::FoundAlone(given_up)));
        assert_eq!(cluster.told(), Some(Told::NotFounded(FoundAloneError::OtherEpoch(epoch))));
    }
    assert_eq!(hard(&cluster, SURVIVOR), now);
}

/// The request may name the term too. A delayed copy then has no effect, even if the others elect a
/// leader and are cut off later.
pub fn a_wish_of_an_earlier_term_is_not_done() {
    let mut cluster = survived(Cluster::new());
    let HardState { epoch, term, .. } = hard(&cluster, SURVIVOR);
    let wish = Admin::FoundAlone(epoch);
    cluster.wish_in_term(SURVIVOR, 9, wish, Term(term.0 - 1));
    assert_eq!(cluster.told(), Some(Told::NotFounded(FoundAloneError::OtherTerm(term))));
    assert_eq!(hard(&cluster, SURVIVOR).epoch, epoch);
    // It may have begun a campaign just now.
    for _tick in 0..2 * HEARTBEAT.0 {
        cluster.wish_in_term(SURVIVOR, 9, wish, term);
        match cluster.told() {
            Some(Told::NotFounded(FoundAloneError::TooEarly)) => cluster.pass(Ticks(1)),
            told => return assert!(matches!(told, Some(Told::Founded(..))), "{told:?}"),
        }
    }
    panic!("it is always too early");
}

/// The node must hold data to continue from.
pub fn who_holds_nothing_founds_nothing() {
    let mut cluster = survived(Cluster::new());
    cluster.start_blank(0, 200);
    cluster.nodes[0].allow_founding();
    cluster.pass(ELECTION_MAX);
    for epoch in [Epoch(0), hard(&cluster, SURVIVOR).epoch] {
        cluster.ask(0, 9, Want::Admin(Admin::FoundAlone(epoch)));
        assert_eq!(cluster.told(), Some(Told::NotFounded(FoundAloneError::Blank)));
    }
    assert_eq!(cluster.nodes[0].found_alone(), Err(FoundAloneError::Blank));
    assert_eq!(cluster.nodes[0].raft().role(), RoleName::Blank);
}

/// The embedder must allow recovery.
pub fn a_node_whose_embedder_does_not_allow_it_gives_nothing_up() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    [0, 1].into_iter().for_each(|place| cluster.is_down[place] = true);
    cluster.pass(Ticks(5 * ELECTION_MAX.0));
    let before = hard(&cluster, SURVIVOR);
    wish(&mut cluster, SURVIVOR);
    assert_eq!(cluster.told(), Some(Told::NotFounded(FoundAloneError::NotAllowed)));
    assert_eq!(hard(&cluster, SURVIVOR), before);
}

/// Without storage, nodes started with the same ids return blank, receive a snapshot of the new
/// epoch, and vote.
pub fn blank_lives_come_back_to_a_cluster_that_one_of_them_founded_alone() {
    let mut cluster = come_back(Cluster::new());
    let session = cluster.open(8);
    assert!(matches!(cluster.commands(8, session, 1, 2), Some(Told::Applied(_, 7))));
    cluster.pass(Ticks(2 * HEARTBEAT.0));
    assert_eq!([0, 1, 2].map(|place| cluster.sum(place)), [7; 3]);
    // They then continue without the survivor.
    cluster.is_down[SURVIVOR] = true;
    cluster.pass(Ticks(5 * ELECTION_MAX.0));
    assert!(matches!(cluster.commands(8, session, 2, 1), Some(Told::Applied(_, 8))));
}

/// The next leader adds the nodes that are still missing.
pub fn a_later_leader_takes_them_back_too() {
    let mut cluster = survived(Cluster::new());
    let (epoch, _) = found(&mut cluster);
    cluster.epoch = epoch;
    cluster.start_blank(0, 300);
    cluster.nodes[0].allow_founding();
    cluster.pass(Ticks(10 * ELECTION_MAX.0));
    assert_eq!(cluster.nodes[SURVIVOR].raft().configuration().voters(), 2);
    cluster.ask(SURVIVOR, 9, Want::Admin(Admin::Transfer(Some(NodeId(1)))));
    assert_eq!(cluster.told(), Some(Told::Transferring(NodeId(1))));
    cluster.pass(Ticks(2 * HEARTBEAT.0));
    assert_eq!(cluster.leader(), Some(0));
    cluster.start_blank(1, 301);
    cluster.pass(Ticks(10 * ELECTION_MAX.0));
    assert_eq!(cluster.nodes[0].raft().configuration().voters(), 3);
    assert_eq!(cluster.sum(1), 5);
}

/// The old and the new cluster ignore each other.
pub fn who_is_still_in_the_epoch_that_was_given_up_is_not_heard() {
    let mut cluster = with_value(Cluster::new());
    [0, 1].into_iter().for_each(|place| cluster.is_cut[place] = true);
    cluster.pass(Ticks(5 * ELECTION_MAX.0));
    let (epoch, first) = found(&mut cluster);
    let before = [0, 1].map(|place| hard(&cluster, place));
    [0, 1].into_iter().for_each(|place| cluster.is_cut[place] = false);
    // Now there are two clusters, which an operator must prevent.
    cluster.pass(Ticks(5 * ELECTION_MAX.0));
    let raft = cluster.nodes[SURVIVOR].raft();
    assert_eq!(
        (raft.role(), raft.hard_state().epoch, raft.last()),
        (RoleName::Leader, epoch, first)
    );
    assert_eq!(raft.configuration().members.len(), 1);
    for (place, before) in [0, 1].into_iter().zip(before) {
        assert_eq!(hard(&cluster, place).epoch, before.epoch);
        assert_eq!(cluster.nodes[place].raft().configuration().members.len(), 3);
    }
}

/// The outcome of a session's last command is unknown in the new epoch.
pub fn a_session_of_the_epoch_that_was_given_up_has_ended() {
    let mut cluster = survived(Cluster::new());
    let (epoch, _) = found(&mut cluster);
    let session = coracle::SessionId(2);
    assert_ne!(cluster.epoch, epoch);
    assert_eq!(cluster.commands(7, session, 1, 5), Some(Told::Expired));
    assert_eq!(cluster.sum(SURVIVOR), 5);
}

/// Founding: an epoch is founded once.
pub fn a_member_that_founds_a_cluster_alone_does_so_again_as_another_life() {
    let mut cluster = survived(Cluster::new());
    let (epoch, first) = found(&mut cluster);
    let again = cluster.nodes[SURVIVOR].found_alone().expect("it holds something");
    assert_eq!(again.term, first.term.next());
    assert!(again.index.since(first.index) >= 1 << 40);
    assert_ne!(hard(&cluster, SURVIVOR).epoch, epoch);
    assert_eq!(cluster.sum(SURVIVOR), 5);
    assert_eq!(cluster.nodes[SURVIVOR].raft().base(), again);
}

/// The node that outlives the others.
const SURVIVOR: usize = 2;

fn hard<const N: usize>(cluster: &Cluster<N>, place: usize) -> HardState {
    cluster.nodes[place].raft().hard_state()
}

fn allow(cluster: &mut Cluster<3>) {
    cluster.nodes.iter_mut().for_each(coracle::Node::allow_founding);
}

/// An operator asks a node to abandon its epoch.
fn wish(cluster: &mut Cluster<3>, place: usize) {
    let epoch = hard(cluster, place).epoch;
    cluster.ask(place, 9, Want::Admin(Admin::FoundAlone(epoch)));
}

/// Members that all hold the sum 5.
#[inline(never)]
fn with_value(mut cluster: Cluster<3>) -> Cluster<3> {
    cluster.form();
    allow(&mut cluster);
    let session = cluster.open(7);
    assert!(matches!(cluster.commands(7, session, 1, 5), Some(Told::Applied(_, 5))));
    cluster.pass(HEARTBEAT);
    assert_eq!(cluster.sum(SURVIVOR), 5);
    cluster
}

/// Likewise, but only one is left, and its election has failed.
#[inline(never)]
fn survived(cluster: Cluster<3>) -> Cluster<3> {
    let mut cluster = with_value(cluster);
    (0..3).filter(|place| *place != SURVIVOR).for_each(|place| cluster.is_down[place] = true);
    cluster.pass(Ticks(5 * ELECTION_MAX.0));
    assert_ne!(cluster.nodes[SURVIVOR].raft().role(), RoleName::Leader);
    cluster
}

/// The survivor gives the cluster up.
fn found(cluster: &mut Cluster<3>) -> (Epoch, EntryId) {
    // It may have begun a campaign just now.
    for _tick in 0..2 * HEARTBEAT.0 {
        wish(cluster, SURVIVOR);
        match cluster.told() {
            Some(Told::Founded(epoch, first)) => return (epoch, first),
            Some(Told::NotFounded(FoundAloneError::TooEarly)) => cluster.pass(Ticks(1)),
            other => panic!("{other:?}"),
        }
    }
    panic!("it is always too early");
}

/// The survivor has founded a cluster, and the others have rejoined it blank.
#[inline(never)]
fn come_back(cluster: Cluster<3>) -> Cluster<3> {
    let mut cluster = survived(cluster);
    let (epoch, _) = found(&mut cluster);
    cluster.epoch = epoch;
    for (place, seed) in [(0, 300), (1, 301)] {
        cluster.start_blank(place, seed);
        cluster.nodes[place].allow_founding();
    }
    cluster.pass(Ticks(20 * ELECTION_MAX.0));
    for place in 0..3 {
        assert_eq!(hard(&cluster, place).epoch, epoch);
        let configuration = cluster.nodes[place].raft().configuration();
        assert_eq!((configuration.voters(), configuration.members.len()), (3, 3));
    }
    assert_eq!([0, 1, 2].map(|place| cluster.sum(place)), [5; 3]);
    cluster
}
