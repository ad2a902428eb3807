//! Local reads, waiting for a state, joining, stopping, and the reasons of failures.

use std::net::SocketAddr;

use coracle::Ticks;
use coracle_server::internal::{Filter, ServerInternals, Way};
use coracle_server::service::recover;

use super::*;

#[test]
fn a_wait_ends_when_the_state_satisfies_it_or_the_member_ends() {
    let site = Site::new::<2>();
    let [one, two] = site.start::<Jobs, 2>();
    let second = two.wait_until(|jobs| jobs.queue.get(1).cloned());
    let never = two.wait_until(|jobs| jobs.queue.get(2).cloned());
    let panics = two.wait_until(|jobs| jobs.queue.first().map(|_| panic!("oops")));
    (1..=2).for_each(|job| _ = one.command(push(job)).wait().unwrap());
    assert_eq!(second.wait(), Ok(json!(2)));
    assert_eq!(refusal::<()>(panics.wait()), "the read has panicked: oops");
    assert_eq!(two.wait_until(|jobs| Some(jobs.queue.len())).wait(), Ok(2));
    two.stop().unwrap();
    assert_eq!(never.wait().unwrap_err().reason(), Reason::Ended);
}

#[test]
fn a_wait_on_a_restarted_member_sees_no_state_from_before_the_call() {
    let site = Site::new::<3>();
    let [one, two, three] = site.start::<Jobs, 3>();
    one.command(push(1)).wait().unwrap();
    one.compact().wait().unwrap();
    three.stop().unwrap();
    one.command(push(2)).wait().unwrap();
    [one, two].into_iter().for_each(|node| _ = node.stop().unwrap());

    let three = site.member::<Jobs>(3).patience(Duration::from_millis(100)).start().unwrap();
    let length = three.wait_until(|jobs| Some(jobs.queue.len()).filter(|length| *length > 0));
    // The wait outlasts the time limit of other operations.
    assert_eq!(three.read(|_| ()).wait().unwrap_err().reason(), Reason::Timeout);
    assert_eq!(three.read_local(|jobs| jobs.queue.len()).wait(), Ok(1));
    let _others = [1, 2].map(|id| site.member::<Jobs>(id).start().unwrap());
    assert_eq!(length.wait(), Ok(2));
}

#[test]
fn a_local_read_needs_no_majority() {
    let site = Site::new::<2>();
    let one = site.member::<Jobs>(1).patience(Duration::from_millis(100)).start().unwrap();
    assert_eq!(one.read(|_| ()).wait().unwrap_err().reason(), Reason::Timeout);
    assert_eq!(one.command(push(1)).wait().unwrap_err().reason(), Reason::Timeout);
    assert_eq!(
        refusal::<()>(one.read_local(|_| panic!("oops")).wait()),
        "the read has panicked: oops"
    );
    assert_eq!(one.read_local(|jobs| jobs.queue.len()).wait(), Ok(0));
}

#[test]
fn any_member_tells_which_are_down_even_without_a_majority() {
    let site = Site::new::<3>();
    let one = site.member::<Jobs>(1).start().unwrap();
    assert_eq!(refusal(one.members_down().wait()), "this member has not joined a cluster yet");
    let start = |id| site.member::<Jobs>(id).start().unwrap();
    let (two, three) = (start(2), start(3));
    for node in [&one, &two, &three] {
        node.read(|_| ()).wait().unwrap();
        until("all answer", || node.members_down().wait() == Ok(vec![]));
    }
    lead(&one, 1);
    three.handle().kill();
    three.wait().unwrap();
    // A busy machine may keep a member from answering in time.
    let reports = |node: &ServiceHandle<Jobs>, expected: &[u32]| {
        until("only these are down", || {
            let down = node.members_down().wait().unwrap();
            assert!(expected.iter().all(|id| down.contains(id)), "{down:?}");
            down == expected
        });
    };
    reports(&one, &[3]);
    reports(&two, &[3]);
    one.stop().unwrap();
    reports(&two, &[1, 3]);
    let _three = start(3);
    reports(&two, &[1]);
}

#[test]
fn a_member_that_answers_only_the_leader_is_not_down() {
    /// Drops what does not come from these ports, as a NAT does.
    struct Only(Vec<u16>);
    impl Filter for Only {
        fn admits(&mut self, way: Way, other: SocketAddr, _: &[u8], _: Ticks) -> bool {
            way == Way::Out || self.0.contains(&other.port())
        }
        fn next_due(&mut self, _: Way, _: Ticks) -> Option<(SocketAddr, Vec<u8>)> {
            None
        }
        fn deadline(&self) -> Option<Ticks> {
            None
        }
    }
    let site = Site::new::<3>();
    let nodes = site.start::<Jobs, 2>();
    let hidden = site.member::<Jobs>(3).never_lead();
    let hidden = hidden.with(|server| server.filter(Only(site.ports.clone()))).start().unwrap();
    hidden.read(|_| ()).wait().unwrap();
    for node in &nodes {
        until("the leader has heard it", || node.members_down().wait() == Ok(vec![]));
    }
}

#[test]
fn failures_have_their_reason() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Echo;
    impl Service for Echo {
        const NAME: &str = "echo";
        type Command = (usize, String);
        type Response = String;
        fn apply(&mut self, (length, _): Self::Command) -> String {
            "x".repeat(length)
        }
    }
    let site = Site::new::<1>();
    let remote = |limit| {
        let mut session = site.session();
        session.limit(limit);
        Remote::<Jobs>::with_session(session).unwrap().command(push(1)).wait().unwrap_err().reason()
    };
    assert_eq!(remote(Duration::from_millis(100)), Reason::Timeout);
    let [node] = site.start::<Echo, 1>();
    let reason = |command| node.command(command).wait().unwrap_err().reason();
    assert_eq!(reason((0, "x".repeat(2 << 20))), Reason::TooLong);
    assert_eq!(reason((2 << 20, String::new())), Reason::BadResponse);
    assert_eq!(remote(PATIENCE), Reason::OtherService);
    node.clone().stop().unwrap();
    assert_eq!(reason((0, String::new())), Reason::Ended);
}

#[test]
fn a_stopped_member_has_released_its_port_and_its_directory() {
    let site = Site::new::<1>();
    for round in 1..=5 {
        let [node] = site.start::<Jobs, 1>();
        node.command(push(1)).wait().unwrap();
        assert_eq!(node.read(|jobs| jobs.queue.len()).wait(), Ok(round));
        node.stop().unwrap();
        std::net::UdpSocket::bind(loopback(site.ports[0])).unwrap();
        recover(site.path().join("1"), Jobs::default()).unwrap();
    }
}

#[test]
fn a_member_joins_with_the_list_that_founders_take() {
    let site = Site::new::<3>();
    let entries: Vec<_> =
        (1..).zip(&site.ports).map(|(id, port)| format!("{id}={}", loopback(*port))).collect();
    let member = |id: u32| {
        let member = Server::service(Jobs::default()).id(id).patience(PATIENCE);
        member.data_dir(site.path().join(id.to_string()))
    };
    let one = member(1).members(&entries[0]).start().unwrap();
    one.command(push(1)).wait().unwrap();
    let two = member(2).listen(loopback(site.ports[1]).to_string()).join(&entries[0], true);
    let two = two.start().unwrap();
    assert_eq!(two.read(|jobs| jobs.queue.len()).wait(), Ok(1));
    let three = member(3).join(entries.join(","), false).start().unwrap();
    assert_eq!(three.read(|jobs| jobs.queue.len()).wait(), Ok(1));
    let error = |list| member(4).join(list, true).start().unwrap_err().to_string();
    assert!(error("1=a:1,b:2").ends_with("entry 2 must have the form ID=HOST:PORT"));
    assert!(error("4=a:1").ends_with("have no node to join"));
}
