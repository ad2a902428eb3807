//! Leaders and members, through a service's handle.

use std::future::pending;
use std::sync::mpsc::{Sender, channel};

use coracle::Part;
use coracle_server::End;

use super::*;

/// Reports when a task is dropped.
struct Running(Sender<&'static str>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.send("dropped").unwrap();
    }
}

#[test]
fn a_task_runs_only_while_its_member_leads() {
    let site = Site::new::<2>();
    let nodes = site.start::<Jobs, 2>();
    let leader = nodes[0].leader_change(None).wait().unwrap().unwrap();
    let (node, other) = (nodes[leader as usize - 1].clone(), 3 - leader);
    node.command(push(1)).wait().unwrap();
    let (inner, (tell, told)) = (node.clone(), channel());
    let task = thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(inner.while_leading(|| async {
            let _running = Running(tell.clone());
            tell.send("started").unwrap();
            pending::<()>().await;
        }))
    });
    let next = || told.recv_timeout(PATIENCE).unwrap();
    assert_eq!(next(), "started");

    let (first, change) = (node.leadership().wait().unwrap(), node.leader_change(Some(leader)));
    assert!(first.is_current());
    assert_eq!(node.transfer(Some(other)).wait(), Ok(other));
    assert_eq!(next(), "dropped");
    assert_ne!(change.wait(), Ok(Some(leader)));
    assert_eq!((first.lost().wait(), first.is_current()), (Ok(()), false));

    node.command(push(2)).wait().unwrap();
    assert_eq!(node.transfer(Some(leader)).wait(), Ok(leader));
    assert_eq!(next(), "started");
    assert!(node.leadership().wait().unwrap().term() > first.term());
    node.handle().kill();
    assert_eq!(next(), "dropped");
    assert_eq!(refusal(task.join().unwrap()), "the member has ended");
}

#[test]
fn a_leadership_begins_once_the_log_is_applied() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Count(u32);
    impl Service for Count {
        const NAME: &str = "count";
        type Command = ();
        type Response = ();
        fn apply(&mut self, (): ()) {
            thread::sleep(Duration::from_millis(1));
            self.0 += 1;
        }
    }
    let site = Site::new::<2>();
    let nodes = site.start::<Count, 2>();
    let sent: Vec<_> = (0..300).map(|_| nodes[0].command(())).collect();
    sent.into_iter().for_each(|it| it.wait().unwrap());
    nodes.iter().for_each(|node| node.handle().kill());
    nodes.iter().for_each(|node| _ = node.wait().unwrap());
    let _second = site.member::<Count>(2).never_lead().start().unwrap();
    let first = site.member::<Count>(1).start().unwrap();
    first.leadership().wait().unwrap();
    assert_eq!(first.read_local(|count| count.0).wait(), Ok(300));
}

#[test]
fn a_handle_adds_promotes_and_removes_members() {
    let (site, [port]) = (Site::new::<1>(), ports());
    let [first] = site.start::<Jobs, 1>();
    first.command(push(1)).wait().unwrap();
    let address = loopback(port).to_string();
    let second = Server::service(Jobs::default()).id(2).listen(&address).wait_to_be_added();
    let second = second.data_dir(site.path().join("2")).patience(PATIENCE).start().unwrap();
    let parts =
        || first.view().wait().unwrap().members.iter().map(|it| it.part).collect::<Vec<_>>();

    first.add_member(&address, false).wait().unwrap();
    assert_eq!(second.read(|jobs| jobs.queue.len()).wait(), Ok(1));
    assert_eq!(parts(), [Part::Voter, Part::Learner]);
    assert!(refusal(first.add_member(&address, false).wait()).contains("belongs to a cluster"));
    second.set_voter(2, true).wait().unwrap();
    until("it votes", || parts() == [Part::Voter, Part::Voter]);
    second.command(push(2)).wait().unwrap();
    first.remove_member(2).wait().unwrap();
    assert_eq!(second.wait().unwrap(), End::Removed);
}
