//! Members that cannot apply their log, that went back in time, or that a lease must not count on.

use std::fs;
use std::marker::PhantomData;
use std::path::Path;
use std::time::Duration;

use coracle::{BadSnapshot, Condition, Full, Lease, Sink, Source, StateMachine};
use coracle_server::{Handle, Server, ThreadMachine, snapshot};
use coracle_udp::members;
use coracle_udp::waiting::{PATIENCE, until};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::members::ports;

#[derive(Serialize, Deserialize)]
enum Old {
    Push,
}

#[derive(Serialize, Deserialize)]
enum New {
    Push,
    PushAgain,
}

/// Counts its commands.
struct Jobs<C>(u64, PhantomData<C>);

impl<C: Serialize + DeserializeOwned + 'static> StateMachine for Jobs<C> {
    type Command<'a> = C;
    type Response = u64;
    type Query = ();
    type Answer<'a> = u64;

    fn apply(&mut self, _: C) -> u64 {
        self.0 += 1;
        self.0
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        snapshot::write(&self.0, sink)
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        self.0 = snapshot::read(source)?;
        Ok(())
    }
}

fn jobs<C: Serialize + DeserializeOwned + Send + 'static>() -> Server<Jobs<C>> {
    Server::new(Jobs(0, PhantomData))
}

/// One of three members, with a directory in this folder.
fn placed<M: ThreadMachine>(
    server: Server<M>,
    ports: [u16; 3],
    id: u32,
    folder: &Path,
) -> Server<M> {
    let server = server.data_dir(folder.join(id.to_string())).patience(PATIENCE);
    members::placed(server, &ports, id as usize - 1)
}

#[test]
fn a_member_stops_at_a_command_of_a_later_version_and_continues_once_upgraded() {
    let (ports, folder) = (ports(), tempfile::tempdir().unwrap());
    let new = |id| placed(jobs::<New>(), ports, id, folder.path()).start().unwrap();
    let upgraded = [new(1), new(2)];
    let old = placed(jobs::<Old>(), ports, 3, folder.path()).never_lead().start().unwrap();
    assert_eq!(old.command(&Old::Push).unwrap(), 1);
    assert_eq!(upgraded[0].command(&New::PushAgain).unwrap(), 2);
    let why = old.wait().unwrap_err().to_string();
    assert!(
        why.contains("stops before index") && why.contains("cannot decode: upgrade it"),
        "{why}"
    );
    assert_eq!(upgraded[1].command(&New::Push).unwrap(), 3);
    assert_eq!(new(3).read(|jobs| jobs.0).unwrap(), 3);
}

#[test]
fn a_restored_member_without_a_constructor_ends_and_joins_at_its_next_start() {
    let (ports, folder) = (ports(), tempfile::tempdir().unwrap());
    let member = |id| placed(jobs::<Old>(), ports, id, folder.path());
    let (data, image) = (folder.path().join("3"), folder.path().join("image"));
    let _leader = member(1).start().unwrap();
    let _other = member(2).never_lead().start().unwrap();
    let run_once = || {
        let third = member(3).never_lead().start().unwrap();
        third.command(&Old::Push).unwrap();
        until("it has acknowledged it", || {
            let mut session = members::session(&ports[..1]);
            let (ours, theirs) = (session.status(0).unwrap(), third.status().unwrap());
            let mut peers = session.peers().unwrap();
            peers.retain(|peer| peer.member == theirs.member);
            peers.iter().any(|peer| peer.progress.is_some_and(|it| it.matched == ours.last.index))
        });
        third.stop().unwrap();
    };
    run_once();
    fs::create_dir(&image).unwrap();
    for file in fs::read_dir(&data).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), image.join(file.file_name())).unwrap();
    }
    run_once();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&image, &data).unwrap();

    let why = member(3).never_lead().start().unwrap().wait().unwrap_err().to_string();
    assert!(why.contains("went back in time") && why.contains("Start it again"), "{why}");
    let third = member(3).never_lead().start().unwrap();
    until("it is a member", || third.view().unwrap().condition == Condition::Ready);
    assert_eq!(third.read(|jobs| jobs.0).unwrap(), 2);
}

#[test]
fn a_lease_counts_on_a_witness_unless_its_heartbeat_is_shorter() {
    let (slow, quick) = (Duration::from_millis(100), Duration::from_millis(99));
    for heartbeat in [slow, quick] {
        let (ports, folder) = (ports(), tempfile::tempdir().unwrap());
        let member = |id| placed(jobs::<Old>(), ports, id, folder.path()).heartbeat(slow);
        let leader = member(1).lease(Lease::new(10)).start().unwrap();
        let witness = placed(Server::witness(), ports, 3, folder.path()).heartbeat(heartbeat);
        let _witness = witness.start().unwrap();
        let other = member(2).never_lead().start().unwrap();
        leader.command(&Old::Push).unwrap();
        other.stop().unwrap();
        // By then the other server's last promise has run out.
        until("it misses the server", || leader.status().unwrap().copies == Some(1));
        let beats = heartbeats(&leader);
        until("more heartbeats", || heartbeats(&leader) > beats + 3);

        let leased = || leader.status().unwrap().counters.lease_reads;
        let (before, beats) = (leased(), heartbeats(&leader));
        until("it has read for long enough", || {
            assert_eq!(leader.query(&()).unwrap(), 1);
            if heartbeat == slow { leased() > before } else { heartbeats(&leader) > beats + 5 }
        });
        assert_eq!(leased() > before, heartbeat == slow);
    }
}

fn heartbeats(member: &Handle<Jobs<Old>>) -> u32 {
    member.status().unwrap().counters.heartbeats
}
