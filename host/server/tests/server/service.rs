//! Services, and the guards that they share with other state machines.

mod callbacks;
mod causes;
mod compaction;
mod database;
mod divergence;
mod earlier;
mod handles;
mod initial;
mod leadership;
mod mixed;
mod names;
mod remotes;
mod slow;
mod snapshots;
mod upgrades;

use std::path::Path;
use std::time::Duration;
use std::{array, thread};

use coracle::{BadSnapshot, Full, Key, Sink, Source, StateMachine, Status};
use coracle_server::internal::address::loopback;
use coracle_server::service::Builder;
use coracle_server::{
    Failure, Keyring, Reason, Remote, Report, Server, Service, ServiceHandle, Session, snapshot,
};
use coracle_udp::members;
use coracle_udp::waiting::until;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::members::ports;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Jobs {
    queue: Vec<Value>,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Command {
    Push { job: Value },
    Take,
}

impl Service for Jobs {
    const NAME: &str = "jobs";
    type Command = Command;
    type Response = Option<Value>;

    fn apply(&mut self, command: Command) -> Option<Value> {
        match command {
            Command::Push { job } => {
                self.queue.push(job);
                None
            }
            Command::Take => (!self.queue.is_empty()).then(|| self.queue.remove(0)),
        }
    }
}

fn push(job: impl Into<Value>) -> Command {
    Command::Push { job: job.into() }
}

/// A plain state machine that adds its commands and its own step, which should be zero.
#[derive(Default)]
struct Sum {
    sum: u64,
    step: u64,
}

impl StateMachine for Sum {
    type Command<'a> = u64;
    type Response = u64;
    type Query = ();
    type Answer<'a> = u64;

    fn apply(&mut self, number: u64) -> u64 {
        self.sum += number + self.step;
        self.sum
    }

    fn query(&self, (): &()) -> u64 {
        self.sum
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        snapshot::write_later(self.sum, sink)
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        self.sum = snapshot::read(source)?;
        Ok(())
    }
}

/// The addresses and directories of a cluster.
struct Site {
    ports: Vec<u16>,
    folder: tempfile::TempDir,
}

impl Site {
    fn new<const N: usize>() -> Self {
        Self { ports: ports::<N>().to_vec(), folder: tempfile::tempdir().unwrap() }
    }

    fn list(&self) -> String {
        self.ports.iter().map(|port| loopback(*port).to_string()).collect::<Vec<_>>().join(",")
    }

    fn path(&self) -> &Path {
        self.folder.path()
    }

    fn place<M: coracle_server::ThreadMachine>(&self, server: Server<M>, id: u32) -> Server<M> {
        let server = server.id(id).members(self.list()).patience(PATIENCE);
        server.data_dir(self.path().join(id.to_string()))
    }

    fn member<S: Service + Default>(&self, id: u32) -> Builder<S> {
        Server::service(S::default()).with(|server| self.place(server, id))
    }

    fn start<S: Service + Default, const N: usize>(&self) -> [ServiceHandle<S>; N] {
        let mut ids = 1..;
        array::from_fn(|_| self.member(ids.next().unwrap()).start().unwrap())
    }

    fn session(&self) -> Session {
        members::session(&self.ports)
    }
}

#[track_caller]
fn refusal<T>(outcome: Result<T, Failure>) -> String {
    match outcome {
        Err(Failure::Refused(why)) => why.to_string(),
        Err(unknown) => panic!("{unknown}"),
        Ok(_) => panic!("it was not refused"),
    }
}

fn lead<S: Service>(node: &ServiceHandle<S>, id: u32) {
    let leads = || node.view().wait().unwrap().leader.is_some_and(|it| it.0 == id);
    until("it leads", || leads() || node.transfer(Some(id)).wait().is_ok() && leads());
}

/// Sends commands until a snapshot has replaced this member's present log.
fn compact<S: Service>(node: &ServiceHandle<S>, idle: impl Fn() -> S::Command) {
    node.command(idle()).wait().unwrap();
    node.read(|_| ()).wait().unwrap();
    let last = node.status().wait().unwrap().last.index;
    until("a snapshot covers it", || {
        (0..10).for_each(|_| _ = node.command(idle()).wait().unwrap());
        node.status().wait().unwrap().base.index > last
    });
}

fn warnings(status: Status) -> Vec<&'static str> {
    Report::new(status, Vec::new()).warnings().iter().map(|warning| warning.kind).collect()
}

#[tokio::test]
async fn members_and_remotes_take_any_serde_type() {
    let site = Site::new::<3>();
    let nodes = site.start::<Jobs, 3>();
    let job = json!({"to": ["a", "b"], "retries": 3, "weight": 0.5, "after": null});
    for node in &nodes {
        assert_eq!(node.command(push(job.clone())).await, Ok(None));
    }
    assert_eq!(nodes[0].read(|jobs| jobs.queue.len()).await, Ok(3));
    let remote = Remote::<Jobs>::with_session(site.session()).unwrap();
    assert_eq!(remote.command(Command::Take).await, Ok(Some(job)));
    assert_eq!(nodes[2].read(|jobs| jobs.queue.len()).await, Ok(2));
}

#[test]
fn long_and_short_commands_take_effect_in_call_order() {
    let site = Site::new::<3>();
    // Each election would restart the uploads.
    let steady = |id| site.member::<Jobs>(id).with(|it| it.election(PATIENCE..=2 * PATIENCE));
    let nodes = [1, 2, 3].map(|id| steady(id).start().unwrap());
    let job = |number: u32| match number % 50 {
        7 => json!({ "number": number, "text": "x".repeat(1 << 20) }),
        8..20 => json!([number, null]),
        _ => json!(number),
    };
    let remote = Remote::<Jobs>::with_session(site.session()).unwrap();
    for node in &nodes[..2] {
        let pushes: Vec<_> = (0..100).map(|number| node.command(push(job(number)))).collect();
        pushes.into_iter().for_each(|pushed| assert_eq!(pushed.wait(), Ok(None)));
        let takes: Vec<_> = (0..50).map(|_| node.command(Command::Take)).collect();
        assert!(takes.into_iter().map(|it| it.wait().unwrap().unwrap()).eq((0..50).map(job)));
        let takes: Vec<_> = (0..50).map(|_| remote.command(Command::Take)).collect();
        assert!(takes.into_iter().map(|it| it.wait().unwrap().unwrap()).eq((50..100).map(job)));
    }
    assert_eq!(remote.command(push(job(7))).wait(), Ok(None));
    let why = refusal(remote.command(push("x".repeat(2 << 20))).wait());
    assert!(why.contains("and the limit is"), "{why}");
}

#[test]
fn a_service_works_with_keys() {
    let (site, keys) = (Site::new::<2>(), Keyring::new(&[Key::Member([7; 32])]));
    let nodes = [1, 2].map(|id| site.member::<Jobs>(id).keys(keys.clone()).start().unwrap());
    nodes[1].command(push(1)).wait().unwrap();
    let remote = Remote::<Jobs>::sealed(site.list(), &keys).unwrap();
    assert_eq!(remote.command(Command::Take).wait(), Ok(Some(json!(1))));
}

#[test]
fn a_command_that_would_arrive_changed_is_refused_with_the_cause() {
    #[derive(Serialize, Deserialize)]
    struct Unread {
        #[serde(skip_deserializing)]
        count: u8,
    }
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Idle;
    impl Service for Idle {
        const NAME: &str = "idle";
        type Command = Unread;
        type Response = ();
        fn apply(&mut self, _: Unread) {}
    }
    let site = Site::new::<1>();
    let [node] = site.start::<Idle, 1>();
    let failure = node.command(Unread { count: 1 }).wait().unwrap_err();
    assert_eq!(failure.reason(), Reason::Unencodable);
    let why = refusal::<()>(Err(failure));
    assert!(why.contains("reads back as another value: look for `skip_deserializing`"), "{why}");
    assert_eq!(node.command(Unread { count: 0 }).wait(), Ok(()));
}

#[test]
fn a_null_reaches_the_caller_as_it_is() {
    let site = Site::new::<1>();
    let [node] = site.start::<Jobs, 1>();
    node.command(push(Value::Null)).wait().unwrap();
    assert_eq!(node.command(Command::Take).wait(), Ok(Some(Value::Null)));
    assert_eq!(node.command(Command::Take).wait(), Ok(None));
}

#[test]
fn a_member_must_be_in_its_list() {
    let error = Server::service(Jobs::default()).id(3).members("a:1,b:1").start().unwrap_err();
    assert_eq!(error.to_string(), "the members \"a:1,b:1\" do not include node 3");
}

const PATIENCE: Duration = Duration::from_secs(60);
