//! A `Remote` with many commands in flight.

use std::sync::mpsc::{Sender, channel};

use coracle_server::internal::limits::RESPONSE_BYTES;

use super::*;

fn numbers(node: &ServiceHandle<Jobs>) -> Vec<Value> {
    node.read(|jobs| jobs.queue.clone()).wait().unwrap()
}

/// Blocks a member's thread until the result is dropped.
fn hold_up<S: Service>(node: &ServiceHandle<S>) -> Sender<()> {
    let ((release, released), (begin, begun)) = (channel(), channel());
    let _never_awaited =
        node.read_local(move |_| begin.send(()).is_ok() && released.recv().is_ok());
    begun.recv().unwrap();
    release
}

#[test]
fn commands_keep_their_order_through_any_one_member_and_changes_of_leader() {
    let site = Site::new::<3>();
    let nodes = site.start::<Jobs, 3>();
    lead(&nodes[0], 1);
    for (round, port) in site.ports.iter().enumerate() {
        let remote = Remote::<Jobs>::with_session(members::session(&[*port])).unwrap();
        let pushes: Vec<_> = (0..1500).map(|it| remote.command(push(round * 1500 + it))).collect();
        for (place, pushed) in pushes.into_iter().enumerate() {
            assert_eq!(pushed.wait(), Ok(None));
            if place == 100 {
                lead(&nodes[0], [2, 1, 2][round]);
            }
        }
    }
    assert!(numbers(&nodes[0]).into_iter().eq((0..4500).map(Value::from)));
    // One is for each member, and one for the last remote and for any whose notice was not forwarded.
    assert!(nodes[0].status().wait().unwrap().limits.sessions.used <= 6);
}

#[test]
fn a_command_that_has_timed_out_is_retried_without_a_second_effect() {
    let site = Site::new::<2>();
    let [one, two] = site.start::<Jobs, 2>();
    let steady = Remote::<Jobs>::with_session(site.session()).unwrap();
    steady.command(push(0)).wait().unwrap();
    lead(&one, 1);
    let mut session = members::session(&site.ports);
    session.limit(Duration::from_secs(1));
    let hasty = Remote::<Jobs>::with_session(session).unwrap();

    let failure = loop {
        until("it has a session", || hasty.command(Command::Take).wait().is_ok());
        let releases = [&one, &two].map(hold_up);
        let failure = hasty.command(push("once")).wait().unwrap_err();
        drop(releases);
        // After a stall, the remote checks its session first, and then sends nothing.
        if failure.can_retry() {
            break failure;
        }
    };
    assert!(matches!(failure, Failure::Unknown(_)));
    assert_eq!(steady.retry(&failure).wait(), Ok(None));
    assert_eq!(two.retry(&failure).wait(), Ok(None));
    assert_eq!(numbers(&one), [json!("once")]);
}

#[test]
fn a_retry_learns_that_its_command_was_refused() {
    /// Like `Long`, but it also has commands that are no numbers.
    #[derive(Clone, Serialize, Deserialize)]
    struct Loose;

    impl Service for Loose {
        const NAME: &str = Long::NAME;
        type Command = Value;
        type Response = String;

        fn apply(&mut self, _: Value) -> String {
            String::new()
        }
    }

    let site = Site::new::<1>();
    let [node] = site.start::<Long, 1>();
    let mut session = members::session(&site.ports);
    session.limit(Duration::from_secs(1));
    let hasty = Remote::<Loose>::with_session(session).unwrap();
    let failure = loop {
        until("it has a session", || hasty.command(json!(0)).wait().is_ok());
        let _release = hold_up(&node);
        let failure = hasty.command(json!("text")).wait().unwrap_err();
        if failure.can_retry() {
            break failure;
        }
    };
    let steady = Remote::<Loose>::with_session(site.session()).unwrap();
    assert_eq!(refusal(steady.retry(&failure).wait()), refusal(node.retry(&failure).wait()));
}

#[test]
fn more_long_responses_than_sessions_keep_all_arrive() {
    let site = Site::new::<1>();
    let [node] = site.start::<Long, 1>();
    let remote = Remote::<Long>::with_session(site.session()).unwrap();
    // Short responses open the window, so that all the long ones come at once.
    let short: Vec<_> = (0..1000).map(|_| remote.command(0)).collect();
    short.into_iter().for_each(|it| _ = it.wait().unwrap());
    let count = RESPONSE_BYTES / 500_000 * 3 / 2;
    let all: Vec<_> = (0..count).map(|_| remote.command(500_000)).collect();
    assert!(all.into_iter().all(|it| it.wait().unwrap().len() == 500_000));
    assert_eq!(node.read(|long| long.0).wait(), Ok(1000 + count));
}

#[test]
fn responses_of_all_lengths_reach_their_own_commands() {
    let site = Site::new::<3>();
    let nodes = site.start::<Long, 3>();
    lead(&nodes[0], 1);
    let remote = Remote::<Long>::with_session(site.session()).unwrap();
    let senders: [&dyn Fn(usize) -> _; 3] =
        [&|it| nodes[0].command(it), &|it| nodes[1].command(it), &|it| remote.command(it)];
    let lengths = || (0..1200).flat_map(|it| [it, 0, it % 7 * 1000]);
    for send in senders {
        let all: Vec<_> = lengths().map(send).collect();
        assert!(all.into_iter().map(|it| it.wait().unwrap().len()).eq(lengths()));
    }
    assert_eq!(nodes[2].read(|long| long.0).wait(), Ok(3 * lengths().count()));
}

#[test]
fn sixty_busy_remotes_share_a_leader() {
    let site = Site::new::<1>();
    let [node] = site.start::<Long, 1>();
    let remotes = [(); 60].map(|()| Remote::<Long>::with_session(site.session()).unwrap());
    let all: Vec<_> = (0..300).flat_map(|_| &remotes).map(|remote| remote.command(1)).collect();
    all.into_iter().for_each(|it| assert_eq!(it.wait().as_deref(), Ok("x")));
    assert_eq!(node.read(|long| long.0).wait(), Ok(18_000));
}

#[test]
fn many_long_commands_pass_through_a_follower() {
    let site = Site::new::<3>();
    let nodes = site.start::<Jobs, 3>();
    lead(&nodes[0], 1);
    let remote = Remote::<Jobs>::with_session(members::session(&site.ports[1..2])).unwrap();
    let pushes: Vec<_> = (0..300).map(|_| remote.command(push("x".repeat(5000)))).collect();
    pushes.into_iter().for_each(|pushed| assert_eq!(pushed.wait(), Ok(None)));
}

/// Counts its commands, and responds with a text of the length that each names.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Long(usize);

impl Service for Long {
    const NAME: &str = "long";
    type Command = usize;
    type Response = String;

    fn apply(&mut self, length: usize) -> String {
        self.0 += 1;
        "x".repeat(length)
    }
}
