//! A node of another cluster takes over the address of a member.

use coracle::{Change, NodeId, Part, RoleName};
use coracle_product::{Entry, Exit, Sim, Spec};
use coracle_store::Client;

use crate::{
    SECOND, get, hand_to, join, role, set, slow_elections, status, trio, until_logged, until_voters,
};

/// Returns a client that was given node 3, now removed, and has followed the list to leader 1.
/// Then leader 5 of another cluster, with learner 6, takes that address. Nodes 2 and 4 remain.
fn takeover(sim: &Sim) -> Client {
    trio(sim);
    join(sim, 1, true);
    until_voters(sim, &[1, 2, 3, 4]);
    hand_to(sim, 1);
    let mut client = sim.client(&[3]);
    client.session().members().unwrap();
    sim.client(&[1]).session().change_members(Change::Remove(NodeId(3))).unwrap();
    sim.until("node 3 has left", || !sim.runs(3));
    set(sim, "key", "ours");
    client.value("key").unwrap();

    sim.kill(1);
    let entry = Entry::Forms { peers: vec![5], is_first_start: false };
    sim.reassign_address(1, sim.install(Spec { entry, ..Spec::default() }));
    sim.start(5);
    until_logged(sim, join(sim, 5, false), "Node 6 has caught up");
    sim.sleep(5 * SECOND);
    client
}

#[test]
fn a_client_stays_with_its_own_cluster() {
    Sim::test(|sim| {
        let mut client = takeover(sim);
        client.change(&coracle_store::Change::new().set("new", "ours")).unwrap();
        assert_eq!(client.value("key").unwrap().unwrap(), b"ours");
        assert_eq!([2, 5].map(|id| get(sim, id, "new")), [Some("ours".to_owned()), None]);
    });
}

#[test]
fn an_operator_changes_only_its_own_cluster() {
    Sim::test(|sim| {
        let mut client = takeover(sim);
        client.session().change_members(Change::Promote(NodeId(6))).unwrap_err();
        sim.sleep(5 * SECOND);
        let parts: Vec<_> = sim.members_at(5).iter().map(|member| member.part).collect();
        assert_eq!(parts, [Part::Voter, Part::Learner]);
        client.session().change_members(Change::Remove(NodeId(1))).unwrap();
    });
}

#[test]
fn a_timeout_names_the_other_cluster() {
    for (down, cause) in [(&[2][..], "2 of 3 voters missing"), (&[2, 4], "no server answered")] {
        Sim::test(move |sim| {
            let mut client = takeover(sim);
            down.iter().for_each(|id| sim.kill(*id));
            let other = format!("the node at {} belongs to another cluster", sim.address(5));
            for _ in 0..2 {
                let error = client.value("key").unwrap_err().to_string();
                assert!(error.contains(cause) && error.contains(&other), "{error}");
            }
        });
    }
}

/// Restarts node 1 with an empty directory as a cluster of its own, in a higher term than ours.
fn stray(sim: &Sim) {
    sim.kill(1);
    sim.wipe(1);
    sim.configure(1, |spec| spec.entry = Entry::Forms { peers: vec![1], is_first_start: false });
    // It would not form a cluster while it hears the old one.
    sim.cut(1);
    for _ in 0..10 {
        sim.start(1);
        sim.until("it leads", || role(sim, 1) == RoleName::Leader);
        sim.sleep(SECOND);
    }
    sim.heal();
}

#[test]
fn the_member_list_is_not_taken_from_a_stray_node_with_a_members_id() {
    Sim::test(|sim| {
        trio(sim);
        stray(sim);
        let list = |ids: &[u32]| {
            let listing = sim.client(ids).session().listing(SECOND).unwrap();
            (listing.list.members.len(), listing.is_current)
        };
        assert_eq!([list(&[2]), list(&[2, 1])], [(3, true); 2]);
        assert_eq!(sim.client(&[2]).session().statuses(SECOND).unwrap().len(), 2);
        sim.kill(3);
        sim.sleep(5 * SECOND);
        assert_eq!(list(&[2]), (3, false));
        assert_eq!(list(&[2, 1]), (1, true), "as after a recovery of a given server");
    });
}

#[test]
fn a_removed_node_ends_although_a_stray_node_answers_first() {
    Sim::test(|sim| {
        trio(sim);
        until_logged(sim, join(sim, 2, false), "Node 4 has caught up");
        sim.kill(4);
        sim.client(&[2]).session().change_members(Change::Remove(NodeId(4))).unwrap();
        stray(sim);
        sim.sleep(120 * SECOND);
        sim.start(4);
        sim.until("node 4 ends", || sim.exit(4) == Some(Exit::Removed));
    });
}

/// Moves a member, and starts the leader of another cluster with its id at its old address.
fn displace(sim: &Sim, id: u32) -> u32 {
    let foreign = sim.install(Spec { entry: Entry::Foreign { id }, ..Spec::default() });
    sim.start(foreign);
    sim.sleep(5 * SECOND);
    [id, foreign].into_iter().for_each(|id| sim.kill(id));
    sim.reassign_address(id, foreign);
    sim.start(foreign);
    sim.until("it leads", || role(sim, foreign) == RoleName::Leader);
    foreign
}

#[test]
fn a_moved_member_is_found_although_its_id_answers_at_the_old_address() {
    Sim::test(|sim| {
        trio(sim);
        hand_to(sim, 1);
        displace(sim, 3);
        sim.start(3);
        sim.until("node 3 follows", || status(sim, 3).leader.is_some());
        assert!(!sim.log(1).contains("sends from two addresses"));
    });
}

#[test]
fn a_forwarded_write_is_not_applied_by_the_cluster_at_the_leaders_address() {
    Sim::test(|sim| {
        sim.cluster(3, &slow_elections());
        hand_to(sim, 1);
        let foreign = displace(sim, 1);
        let mut client = sim.client(&[2]);
        client.session().limit(30 * SECOND);
        client.change(&coracle_store::Change::new().set("key", "ours")).unwrap();
        assert_eq!([foreign, 2].map(|id| get(sim, id, "key")), [None, Some("ours".to_owned())]);
    });
}
