//! "On a server" in `docs/embed/rust.md`, with the state machine of the example `generals`.

use std::error::Error;
use std::time::Duration;

use coracle::{BadSnapshot, Full, RoleName, Sink, Source, StateMachine};
use coracle_server::address::{any_address, server};
use coracle_server::{Handle, Server, Session, snapshot};
use coracle_udp::waiting::until;

use crate::{free_address, free_members};

#[derive(Default)]
struct Plan {
    time: String,
}

impl StateMachine for Plan {
    type Command<'a> = &'a str;
    type Response = ();
    type Query = ();
    type Answer<'a> = String;

    fn level_of(_: &&str) -> Option<u8> {
        Some(1)
    }

    fn apply(&mut self, time: &str) {
        self.time = time.to_owned();
    }

    fn query(&self, (): &()) -> String {
        self.time.clone()
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        snapshot::write_later(self.time.clone(), sink)
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        self.time = snapshot::read(source)?;
        Ok(())
    }
}

#[test]
fn two_generals_agree_without_the_third() -> Result<(), Box<dyn Error>> {
    let (folder, addresses) = (tempfile::tempdir()?, [(); 3].map(|()| free_address()));
    let start = |id: u32| {
        let mut server = Server::new(Plan::default())
            .id(id)
            .heartbeat(Duration::from_millis(100))
            .patience(Duration::from_secs(30))
            .data_dir(folder.path().join(id.to_string()))
            .first_start();
        for (other, address) in (1..).zip(&addresses) {
            server = if other == id { server.listen(address) } else { server.peer(other, address) };
        }
        server.start()
    };
    let generals: [Handle<Plan>; 2] = [start(1)?, start(2)?];
    generals[0].command(&"dawn")?;
    let agreed: String = generals[1].clone().query(&())?;
    assert_eq!(agreed, "dawn");
    until("one leads, and the other follows", || {
        let views = generals.each_ref().map(|general| general.view().unwrap());
        views[0].leads() != views[1].leads() && views.iter().any(|view| follows(view.role))
    });
    Ok(())
}

fn follows(role: RoleName) -> bool {
    match role {
        RoleName::Blank | RoleName::Follower => true,
        RoleName::PreCandidate | RoleName::Candidate | RoleName::Leader => false,
    }
}

#[test]
fn a_guarded_machine_runs_beside_a_witness_and_is_recovered() -> Result<(), Box<dyn Error>> {
    let (folder, members) = (tempfile::tempdir()?, free_members(3));
    let data = |id: u32| folder.path().join(id.to_string());
    let interval = Duration::from_secs(5);
    let guarded = |id| {
        let server = Server::new(Plan::default()).name("plan").constructor(Plan::default);
        server.id(id).data_dir(data(id)).members(&members)
    };
    let first = guarded(1).compare_snapshots(interval).start()?;
    let second = guarded(2).compare_snapshots(interval).start()?;
    let witness = Server::witness().id(3).members(&members).data_dir(data(3)).start()?;
    first.command(&"dawn")?;
    until("it has switched", || first.upgrade().wait().is_ok());
    until("all have a snapshot", || first.compact().wait().is_ok());
    until("node 1 leads", || {
        first.view().unwrap().leads() || first.transfer(Some(1)).wait().is_ok()
    });
    assert!(first.set_voter(9, true).wait().is_err() && first.remove_member(9).wait().is_err());
    assert!(first.add_member("no address", true).wait().is_err());
    let address = any_address(&members[2..members.find(',').unwrap()])?;
    drop(Session::new(&[server(address)])?.named("plan"));
    first.stop()?;
    second.stop()?;
    witness.stop()?;

    coracle_server::recover(data(1), Plan::default())?;
    let survivor = guarded(1).compare_digests(interval, |plan| plan.time.len() as u64).start()?;
    assert_eq!(survivor.query::<String>(&())?, "dawn");
    Ok(())
}
