//! When a cluster switches to wide sessions, and how it makes room for a board.

use coracle::internal::{ClientInternals, Lane, NodeInternals, SessionKind};
use coracle::{
    Address, Change, ChangeError, Destination, Event, LongLimits, Node, NodeId, Part, RoleName,
    Ticks,
};

use super::setup::{End, Host, Servers, blank, incarnation};
use crate::support::cluster::{HEARTBEAT, LATENCY};

#[test]
fn a_new_cluster_switches_by_itself_only_if_all_members_allow_it() {
    for allowed in [[true; 3], [true, true, false], [false, true, true]] {
        let mut servers = Servers::new(&allowed);
        servers.nodes.pass(100 * HEARTBEAT);
        assert_eq!(servers.switched(), [allowed == [true; 3]; 3]);
    }
    assert_eq!(Servers::new(&[true]).switched(), [true]);
}

/// A cluster that has opened a session before its last member was upgraded.
fn upgraded() -> Servers {
    let mut servers = Servers::new(&[true, true, false]);
    servers.open(SessionKind::Plain);
    servers.nodes.pass(200 * HEARTBEAT);
    servers.nodes.node(2).allow_wide_sessions();
    servers
}

#[test]
fn a_cluster_that_has_had_sessions_waits_for_its_operator() {
    let mut servers = upgraded();
    servers.hand_over(2);
    servers.nodes.pass(100 * HEARTBEAT);
    assert_eq!(servers.switched(), [false; 3]);
    assert_eq!((servers.upgrade(), servers.switched()), (End::Changed, vec![true; 3]));
    let last = servers.nodes.node(2).raft().last();
    assert_eq!((servers.upgrade(), servers.nodes.node(2).raft().last()), (End::Changed, last));
}

/// The switch ends the way back, and the cluster is in use by then.
#[test]
fn the_first_session_ends_the_time_in_which_a_cluster_switches_by_itself() {
    let mut servers = Servers::new(&[true, true, false]);
    servers.nodes.pass(200 * HEARTBEAT);
    servers.open(SessionKind::Plain);
    servers.nodes.node(2).allow_wide_sessions();
    servers.nodes.pass(100 * HEARTBEAT);
    assert_eq!(servers.switched(), [false; 3]);
}

#[test]
fn the_operator_is_told_which_member_does_not_confirm() {
    let refused = |id| End::NotChanged(ChangeError::Unconfirmed(NodeId(id)));
    for (allowed, id) in [([true, true, false], 3), ([false, true, true], 1)] {
        let mut servers = Servers::new(&allowed);
        servers.open(SessionKind::Plain);
        assert_eq!((servers.upgrade(), servers.switched()), (refused(id), vec![false; 3]));
    }
    let mut servers = upgraded();
    servers.nodes.is_cut[1] = true;
    assert_eq!(servers.upgrade(), refused(2));
    servers.nodes.is_cut[1] = false;
    servers.nodes.pass(100 * HEARTBEAT);
    assert_eq!(servers.switched(), [false; 3], "a refusal has no later effect");
}

#[test]
fn a_client_gets_a_plain_session_before_the_switch_and_a_wide_one_after_it() {
    let mut servers = upgraded();
    let (mut asker, _) = servers.open(SessionKind::Wide);
    let (mut plain, session) = servers.open(SessionKind::Plain);
    assert_eq!((asker.grant(), servers.command(&mut asker)), (None, End::Applied(1)));
    assert_eq!(servers.upgrade(), End::Changed);
    asker.open(SessionKind::Wide).unwrap();
    servers.finish(&mut asker);
    assert_eq!(servers.in_lane(asker.grant().unwrap(), Lane::new(0)), End::Applied(2));
    assert_eq!(servers.command(&mut plain), End::Applied(3));
    assert_eq!(plain.command_id(), Some((session, 2)));
}

/// An earlier version would store the log, get the vote, and then stop at the switch.
#[test]
fn after_the_switch_a_new_server_gets_its_vote_only_once_it_confirms() {
    let (mut servers, mut node) = (Servers::wide(), incarnation(2, 3, 1));
    node.allow_long_commands(LongLimits::new(50_000, 2500));
    node.pause_applying(true);
    let member = node.raft().member();
    servers.nodes.nodes[2] = Some(node);
    for part in [Part::Recruit, Part::Voter] {
        servers.nodes.pass(100 * HEARTBEAT);
        let members = &servers.nodes.node(0).raft().configuration().members;
        assert_eq!(members.iter().find(|it| it.member == member).unwrap().part, part);
        servers.nodes.node(2).pause_applying(false);
    }
}

/// A third member with four sessions, which the test drives itself.
struct Small(Box<Node<Host, 4, 4, 16>>);

impl Small {
    /// Adds it, and returns how often that was refused first.
    fn join(&mut self, servers: &mut Servers) -> usize {
        let refusals = self.add(servers);
        self.catch_up(servers);
        refusals
    }

    fn add(&mut self, servers: &mut Servers) -> usize {
        servers.nodes.attach(2);
        let (member, sizes) = (self.0.raft().member(), self.0.raft().sizes());
        let add = Change::Add { member, sizes, address: Address::EMPTY, is_voter: false };
        let mut refusals = 0;
        while let Err(error) = servers.nodes.node(servers.leader).change(add) {
            assert_eq!(error, ChangeError::NotReady);
            refusals += 1;
            assert!(refusals < 20, "it is never added");
            self.pass(servers, HEARTBEAT);
        }
        refusals
    }

    fn catch_up(&mut self, servers: &mut Servers) {
        self.pass(servers, 30 * HEARTBEAT);
        let leader = servers.nodes.node(servers.leader);
        assert_eq!(self.0.raft().applied(), leader.raft().last().index);
        assert_eq!(self.0.machine().0, leader.machine().0);
    }

    fn pass(&mut self, servers: &mut Servers, span: u64) {
        for _ in 0..span / LATENCY {
            servers.nodes.settle();
            servers.nodes.pass(LATENCY);
            self.0.tick(Ticks(LATENCY));
            while let Some(packet) = servers.nodes.receive(2) {
                let from = u32::try_from(packet.from).unwrap() + 1;
                let _dropped = self.0.step(from, &packet.datagram);
            }
            while let Some(event) = self.0.poll(&mut [0; 1200]).expect("the board never stops") {
                if let Event::Send { to: Destination::Peer(id, _), datagram } = event {
                    servers.nodes.send(2, id, datagram);
                }
                assert!(!self.0.has_wide_sessions());
            }
        }
    }
}

fn board() -> Small {
    Small(Box::new(blank(2, 2)))
}

#[test]
fn a_board_joins_after_wide_sessions_have_ended_and_the_table_has_shrunk() {
    let mut servers = Servers::new(&[true; 2]);
    let grant = servers.grant(Servers::member(1));
    let ticket = servers.ticket(grant, Lane::new(1), 0);
    assert_eq!(servers.resume(&ticket), End::Applied(1));
    let mut plain = [(); 9].map(|()| servers.open(SessionKind::Plain).0);
    assert!(board().join(&mut servers) > 0);
    assert_eq!(servers.switched(), [false; 2]);
    assert_eq!(servers.resume(&ticket), End::Expired);
    assert_eq!(servers.command(&mut plain[8]), End::Applied(2), "the latest sessions stay");
}

#[test]
fn a_board_joins_a_cluster_that_never_switched_and_waits_only_if_it_has_too_many_sessions() {
    for (sessions, waits) in [(4, false), (5, true)] {
        let mut servers = Servers::new(&[true, false]);
        for _ in 0..sessions {
            servers.open(SessionKind::Plain);
        }
        assert_eq!(board().join(&mut servers) > 0, waits);
    }
}

#[test]
fn a_board_meets_no_switch_in_the_log_of_a_cluster_without_sessions() {
    let mut servers = Servers::new(&[true; 2]);
    assert!(board().join(&mut servers) > 0);
}

/// Its log still has the switch, and perhaps its snapshot too.
#[test]
fn a_board_catches_up_from_a_leader_that_has_not_added_it() {
    for has_snapshot in [false, true] {
        let (mut servers, mut board) = (Servers::new(&[true; 2]), board());
        let grant = servers.grant(SessionKind::Wide);
        servers.in_lane(grant, Lane::new(0));
        if has_snapshot {
            servers.nodes.node(1).compact_now();
        }
        board.add(&mut servers);
        servers.nodes.network.isolated = Some(2);
        servers.nodes.pass(4 * HEARTBEAT);
        servers.nodes.node(0).transfer(Some(NodeId(2))).unwrap();
        servers.nodes.settle();
        let leads = |node: &Node<Host, 4, 16, 16>| node.raft().role() == RoleName::Leader;
        servers.nodes.until("node 2 leads", |it| it.nodes[1].as_ref().is_some_and(leads));
        // The board answers before the leader's first entry is committed.
        (servers.leader, servers.nodes.network.isolated, servers.nodes.is_cut[0]) = (1, None, true);
        board.pass(&mut servers, 2 * HEARTBEAT);
        servers.nodes.is_cut[0] = false;
        board.catch_up(&mut servers);
    }
}

#[test]
fn a_board_that_was_removed_is_not_sent_the_sessions_that_follow() {
    let (mut servers, mut board) = (Servers::new(&[true, false]), board());
    board.join(&mut servers);
    let removal = servers.nodes.node(0).change(Change::Remove(NodeId(3))).unwrap();
    for _ in 0..5 {
        servers.open(SessionKind::Plain);
        board.pass(&mut servers, 4 * LATENCY);
    }
    board.pass(&mut servers, 10 * HEARTBEAT);
    assert_eq!(board.0.raft().applied(), removal.index);
}

#[test]
fn a_cluster_with_a_board_does_not_switch() {
    let (mut servers, mut board) = (Servers::new(&[true; 2]), board());
    board.join(&mut servers);
    board.pass(&mut servers, 200 * HEARTBEAT);
    assert_eq!(servers.upgrade(), End::NotChanged(ChangeError::Unconfirmed(NodeId(3))));
    assert_eq!(servers.switched(), [false; 2]);
}
