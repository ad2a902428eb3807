//! Commands that take long to apply.

use super::*;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Slow {
    done: u32,
}

impl Service for Slow {
    const NAME: &str = "slow";
    type Command = ();
    type Response = u32;

    fn apply(&mut self, (): ()) -> u32 {
        thread::sleep(Duration::from_millis(30));
        self.done += 1;
        self.done
    }
}

#[test]
fn a_burst_of_slow_commands_causes_no_election() {
    let site = Site::new::<3>();
    // A third of the burst, and longer than a busy machine stalls.
    let election = Duration::from_secs(2)..=Duration::from_millis(2200);
    let start = |id| {
        site.member::<Slow>(id).with(|server| server.election(election.clone())).start().unwrap()
    };
    let nodes = [1, 2, 3].map(start);
    assert_eq!(nodes[0].command(()).wait(), Ok(1));
    let term = || nodes.iter().map(|node| node.handle().view().unwrap().term).max();
    let before = term();

    let burst: Vec<_> = (0..200).map(|_| nodes[0].command(())).collect();
    for command in burst {
        let done = command.wait().unwrap();
        if done % 50 == 0 {
            // Another member may have a backlog, which its reads must wait for.
            assert!(nodes[1].read(|slow| slow.done).wait().unwrap() >= done);
        }
    }
    assert_eq!(nodes[2].read(|slow| slow.done).wait(), Ok(201));
    assert_eq!(term(), before);
}
