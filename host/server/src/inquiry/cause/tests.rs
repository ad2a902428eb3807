use coracle::{
    Address, Condition, EntryId, Incarnation, Index, LogSize, MemberId, Sizes, Term, Ticks,
};

use super::*;
use crate::addressing::{encode, loopback};

/// Two servers and the witness 3. All have ten entries, and none knows a leader.
struct Trio {
    members: Vec<Member>,
    statuses: Vec<Status>,
}

impl Trio {
    fn new() -> Self {
        let mut trio = Self { members: Vec::new(), statuses: Vec::new() };
        for id in 1..=3_u16 {
            let member = MemberId { id: NodeId(id.into()), incarnation: Incarnation(id.into()) };
            let sizes = match id {
                3 => Sizes::witness(1200),
                _ => Sizes { datagram: 1200, log: LogSize::new(4096, 128) },
            };
            let address = encode(loopback(id));
            trio.members.push(Member { address, ..Member::voter(member, sizes) });
            trio.statuses.push(Status {
                member,
                role: RoleName::Follower,
                leader: None,
                base: entry(5),
                last: entry(10),
                is_durable: true,
                is_witness: id == 3,
                ..crate::report::tests::status()
            });
        }
        trio
    }

    fn node(&mut self, id: u32) -> &mut Status {
        self.statuses.iter_mut().find(|status| status.member.id.0 == id).unwrap()
    }

    fn stop(&mut self, id: u32) {
        self.statuses.retain(|status| status.member.id.0 != id);
    }

    fn wipe(&mut self, id: u32) {
        let node = self.node(id);
        node.member.incarnation = Incarnation(99);
        node.condition = Condition::Blank;
        node.last = EntryId::default();
    }

    fn cause(&self) -> Option<Cause> {
        Cause::of(&self.members, &self.statuses)
    }

    fn other_faults(&self) -> String {
        self.cause().unwrap().other_faults(&self.members, &self.statuses)
    }
}

fn entry(index: u64) -> EntryId {
    EntryId { term: Term(1), index: Index(index) }
}

#[test]
fn a_hopeless_server_proves_a_loss_only_if_it_is_not_behind_a_witness() {
    let mut trio = Trio::new();
    trio.stop(2);
    trio.node(1).condition = Condition::Hopeless;
    assert_eq!(trio.cause(), Some(Cause::Halted));
    trio.node(1).last = entry(9);
    assert_eq!(trio.cause(), Some(Cause::OutOfDate { waits_for: vec![NodeId(2)] }));
}

#[test]
fn never_lead_is_the_cause_only_while_a_majority_answers_and_no_other_server_can_get_the_log() {
    let mut trio = Trio::new();
    trio.node(1).never_leads = true;
    trio.node(2).last = entry(5);
    assert_eq!(trio.cause(), Some(Cause::NoLeader), "node 2 can borrow the rest");
    trio.node(2).last = entry(4);
    assert_eq!(trio.cause(), Some(Cause::NeverLeads { node: NodeId(1), is_durable: true }));
    trio.stop(2);
    trio.stop(3);
    let silent = vec![NodeId(2), NodeId(3)];
    assert_eq!(trio.cause(), Some(Cause::NoMajority { silent, voters: 3 }));
}

#[test]
fn a_server_that_knows_of_no_majority_cannot_borrow_the_log_of_one_that_never_leads() {
    let mut trio = Trio::new();
    trio.node(1).never_leads = true;
    trio.node(2).last = entry(5);
    trio.node(2).condition = Condition::Hopeless;
    assert_eq!(trio.cause(), Some(Cause::NoLeader), "with a loan it gets the witness's vote");
    trio.stop(3);
    assert_eq!(trio.cause(), Some(Cause::NeverLeads { node: NodeId(1), is_durable: true }));
    trio.node(1).condition = Condition::Hopeless;
    assert_eq!(trio.cause(), Some(Cause::Halted));
}

#[test]
fn a_member_without_an_address_is_missing_if_it_answers_without_its_data() {
    let mut trio = Trio::new();
    trio.members[0].address = Address::EMPTY;
    trio.wipe(1);
    trio.node(2).last = entry(9);
    assert_eq!(trio.cause(), Some(Cause::OutOfDate { waits_for: vec![NodeId(1)] }));
}

#[test]
fn another_node_with_the_same_id_does_not_hide_that_a_member_is_current() {
    let mut trio = Trio::new();
    let member = *trio.node(1);
    trio.wipe(1);
    trio.statuses.push(member);
    trio.stop(2);
    assert_eq!(trio.cause(), Some(Cause::NoLeader));
}

#[test]
fn never_lead_is_named_beside_a_hung_disk_only_if_lifting_it_helps() {
    let mut trio = Trio::new();
    trio.node(1).never_leads = true;
    trio.node(2).unwritten_for = Ticks(20_000_000);
    assert_eq!(trio.cause(), Some(Cause::Disk { node: NodeId(2), is_full: false }));
    let advice = ", and node 1 could lead, but it runs with --never-lead: restart it without";
    assert!(trio.other_faults().starts_with(advice), "{}", trio.other_faults());
    trio.node(1).leader = Some(NodeId(2));
    assert!(trio.other_faults().starts_with(advice), "the hung server may still lead");
    trio.node(1).last = entry(9);
    assert_eq!(trio.other_faults(), "", "the witness would refuse its vote");
    trio.node(1).last = entry(10);
    trio.node(3).unwritten_for = Ticks(20_000_000);
    assert_eq!(trio.other_faults(), "", "the witness could not store its vote");
}
