//! A client's retries belong to one request, however long it takes. Otherwise a request slower than
//! the retry timeout would restart every time, and never finish.

use coracle::Checksum;
use coracle::internal::message::{Message, Reply, Want};
use coracle::internal::wire;

use crate::harness::HEARTBEAT;
use crate::harness::cluster::{Cluster, Mode, Told};

/// Thesis 6.3: a client has one session, and one entry is enough for that.
pub fn an_opening_that_is_sent_again_while_it_waits_is_one_entry() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    cluster.nodes[0].storage_mut().mode = Mode::Later;
    let before = cluster.nodes[0].raft().last().index;
    for _copy in 0..3 {
        cluster.ask(0, 7, Want::Open);
        assert_eq!(cluster.told(), None);
    }
    assert_eq!(cluster.nodes[0].raft().last().index, before.next());
    cluster.finish(0);
    assert!(matches!(cluster.told(), Some(Told::Opened(_))));
    assert_eq!(cluster.told(), None);
}

/// Thesis 6.3: the client may have used and lost the session that its first copies asked for, and
/// want another. The reply keeps the first copy's number, so that such a client ignores it.
pub fn an_opening_is_answered_under_its_first_number() {
    let mut cluster = Cluster::<1>::new();
    cluster.form();
    cluster.nodes[0].storage_mut().mode = Mode::Later;
    let first = cluster.ask_numbered(0, 7, Want::Open);
    assert_eq!(cluster.told(), None);
    cluster.ask(0, 7, Want::Open);
    assert_eq!(cluster.told(), None);
    cluster.finish(0);
    cluster.run();
    let mail = cluster.mail.pop_front().expect("an answer");
    let (_, message) = wire::decode(&mail.bytes, &Checksum).expect("an answer can be read");
    let Message::Reply(Reply { echo, .. }) = message else { panic!("{message:?}") };
    assert_eq!(echo, first);
}

/// Thesis 6.4: the read started before the later copies, so it is too old for a new query. The
/// reply's number tells the client which request it answers.
pub fn a_query_that_is_sent_again_while_it_waits_is_answered_under_its_first_number() {
    let mut cluster = Cluster::<3>::new();
    cluster.form();
    let leader = cluster.leader().expect("somebody leads");
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    others.iter().for_each(|place| cluster.is_cut[*place] = true);
    let first = cluster.ask_numbered(leader, 7, Want::Query { query: &[0] });
    for _copy in 0..3 {
        cluster.pass(HEARTBEAT);
        cluster.ask(leader, 7, Want::Query { query: &[0] });
    }
    assert!(cluster.mail.is_empty(), "nobody has confirmed it");
    others.iter().for_each(|place| cluster.is_cut[*place] = false);
    cluster.pass(HEARTBEAT);
    let mail = cluster.mail.pop_front().expect("an answer");
    let (_, message) = wire::decode(&mail.bytes, &Checksum).expect("an answer can be read");
    let Message::Reply(Reply { echo, .. }) = message else { panic!("{message:?}") };
    assert_eq!(echo, first);
    assert!(cluster.mail.is_empty(), "and no other one");
}
