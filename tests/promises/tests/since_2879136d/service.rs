//! Two members of a service, with their handles and a remote client.

use std::net::UdpSocket;
use std::time::Duration;

use coracle_server::service::{Builder, Leadership};
use coracle_server::{End, Failure, Pending, Remote, Server, ServiceHandle};

use crate::jobs::{Command, Jobs, push};

/// A member on a free port, and its address.
pub fn builder(id: u32) -> (Builder<Jobs>, String) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let builder = Server::service(Jobs::default()).id(id).listen(&address).socket(socket);
    (builder.patience(Duration::from_secs(60)), address)
}

/// Repeats an operation while it is refused, as it is during a change of the leader or the members.
fn insist<T>(mut operation: impl FnMut() -> Pending<T>) -> T {
    for _ in 0..600 {
        match operation().wait() {
            Ok(result) => return result,
            Err(Failure::Refused(_)) => std::thread::sleep(Duration::from_millis(50)),
            Err(Failure::Unknown(why)) => panic!("{why}"),
        }
    }
    panic!("it is always refused");
}

#[test]
fn a_service_takes_commands_on_any_member_and_changes_its_members() {
    let (first, first_address) = builder(1);
    let first: ServiceHandle<Jobs> = first.start().unwrap();
    let leadership: Leadership = first.leadership().wait().unwrap();
    assert!(leadership.is_current() && leadership.term() > 0);
    assert_eq!(first.leader_change(None).wait(), Ok(Some(1)));
    let pending = [Command::Take(7), push("mail"), push("print")].map(|it| first.command(it));
    assert_eq!(pending.map(|it| it.wait().unwrap()), [Err("no job".to_owned()), Ok(1), Ok(2)]);

    // A learner, so that a busy machine causes no election.
    let (second, second_address) = builder(2);
    let second = second.wait_to_be_added().start().unwrap();
    insist(|| first.add_member(&second_address, false));
    assert_eq!(insist(|| second.command(Command::Take(7))), Ok(1));
    let running = insist(|| second.read(|jobs| jobs.running.get(&7).cloned()));
    assert_eq!(running.as_deref(), Some("mail"));
    assert_eq!(first.view().wait().unwrap().members.len(), 2);
    assert_eq!(second.status().wait().unwrap().member.id.0, 2);

    let remote = Remote::<Jobs>::connect(format!("1={first_address}")).unwrap();
    assert_eq!(insist(|| remote.command(push("scan"))), Ok(2));

    insist(|| first.remove_member(2));
    assert_eq!(second.wait().unwrap(), End::Removed);
    assert_eq!(first.clone().stop().unwrap(), End::Left);
    assert!(first.command(Command::Count).wait().is_err());
}
