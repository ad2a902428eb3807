//! Dropping the logs on request.

use coracle_server::End;

use super::*;

/// A version of `Jobs` without the command `Push`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Draining {
    queue: Vec<Value>,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum OnlyTake {
    Take,
}

impl Service for Draining {
    const NAME: &str = "jobs";
    type Command = OnlyTake;
    type Response = Option<Value>;

    fn apply(&mut self, _: OnlyTake) -> Option<Value> {
        self.queue.pop()
    }
}

#[test]
fn a_command_can_leave_the_code_once_all_members_have_compacted() {
    let (site, [port]) = (Site::new::<3>(), ports());
    let nodes = site.start::<Jobs, 3>();
    (1..=3).for_each(|job| _ = nodes[0].command(push(job)).wait().unwrap());
    nodes[1].compact().wait().unwrap();

    let fourth = Server::service(Draining::default()).id(4).listen(loopback(port).to_string());
    let fourth = fourth.memory().join(site.list(), false).patience(PATIENCE).start().unwrap();
    assert_eq!(fourth.read(|it| it.queue.len()).wait(), Ok(3));
    nodes[0].remove_member(4).wait().unwrap();
    assert_eq!(fourth.wait().unwrap(), End::Removed);

    nodes.into_iter().for_each(|node| _ = node.stop().unwrap());
    let nodes = site.start::<Draining, 3>();
    for (node, job) in nodes.iter().zip([3, 2, 1]) {
        assert_eq!(node.command(OnlyTake::Take).wait(), Ok(Some(json!(job))));
    }
}

#[test]
fn a_compaction_names_the_member_that_is_down() {
    let site = Site::new::<3>();
    let member = |id| site.member::<Jobs>(id).patience(Duration::from_secs(10)).start().unwrap();
    let [first, second, third] = [1, 2, 3].map(member);
    until("it has joined", || first.command(push(1)).wait().is_ok());
    first.stop().unwrap();
    let applied = third.status().wait().unwrap().applied;
    let why = third.compact().wait().unwrap_err().to_string();
    assert!(why.contains("node 1 has not dropped its log: it does not answer"), "{why}");
    assert!([second, third].iter().all(|node| node.status().wait().unwrap().base.index >= applied));
}

#[test]
fn a_plain_handle_compacts_and_changes_the_members() {
    let (site, [port]) = (Site::new::<1>(), ports());
    let first = site.place(Server::new(Sum::default()), 1).start().unwrap();
    first.command(&7).unwrap();
    let applied = first.status().unwrap().applied;
    first.compact().wait().unwrap();
    assert!(first.status().unwrap().base.index >= applied);

    let address = loopback(port).to_string();
    let second = Server::new(Sum::default()).id(2).listen(&address).wait_to_be_added();
    let second = second.data_dir(site.path().join("2")).patience(PATIENCE).start().unwrap();
    first.add_member(&address, false).wait().unwrap();
    assert_eq!(second.query(&()), Ok(7));
    first.set_voter(2, true).wait().unwrap();
    until("it leads", || first.transfer(Some(2)).wait() == Ok(2));
    second.remove_member(1).wait().unwrap();
    assert_eq!(first.wait().unwrap(), End::Removed);
}
