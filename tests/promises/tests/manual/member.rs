//! The example `member` of `coracle`, and "Add a disk" in `docs/embed/rust.md`.

mod terminal;

use std::error::Error;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use coracle::rand_core::{Rng, UnwrapErr};
use coracle::{
    Array, BadSnapshot, Caller, Checksum, ClusterId, Destination, Event, Full, MachineEvent, Node,
    NodeId, Options, Platform, Raft, Sink, Source, StateMachine, Ticks, Timing, VolatileSnapshots,
};
use coracle_disk::{Directory, Disk};
use coracle_udp::ports::free_ports;
use getrandom::SysRng;
use mio::net::UdpSocket;
use mio::{Events, Interest, Poll, Token, Waker};
use serde::{Deserialize, Serialize};
use terminal::{Process, Terminal};

#[test]
fn three_members_in_memory_agree() {
    let ports = free_ports::<3>();
    let members = ports.map(|own| {
        Process::start(move |terminal| {
            run(
                own,
                &ports,
                terminal,
                |_| Ok(()),
                |options, others, _| {
                    let raft =
                        Raft::new(options, others, Array::zeroed(), UnwrapErr(SysRng), Checksum)?;
                    let storage = VolatileSnapshots::new([0; _], [0; _]);
                    Ok(Node::<Localhost, 8, 16, 8>::new(raft, storage, Number(0)))
                },
            )
        })
    });
    members[0].send(Request::Change(Command::Add(5)));
    members[0].send(Request::Change(Command::Multiply(3)));
    members.iter().for_each(|member| member.expect("value: 15"));
    members[2].send(Request::Read);
    members[2].expect("read: 15");
}

#[test]
fn three_members_with_disks_restart_at_once() {
    let (ports, folder) = (free_ports::<3>(), tempfile::tempdir().unwrap());
    for value in [5, 10] {
        let members = ports.map(|own| {
            let folder = folder.path().display().to_string();
            Process::start(move |terminal| {
                let begin_turn = |node: &mut Node<Durable, 8, 16, 8>| Ok(Disk::tell_node(node)?);
                run(own, &ports, terminal, begin_turn, |options, others, waker| {
                    Ok(durable::start::<Durable>(&folder, options, others, Number(0), waker)?)
                })
            })
        });
        members[0].send(Request::Change(Command::Add(5)));
        members[0].send(Request::Read);
        members[0].expect(&format!("read: {value}"));
    }
}

/// The calls of the table "Other calls of a node" exist.
#[test]
fn a_node_has_its_other_calls() {
    type Member = Node<Localhost, 8, 16, 8>;
    _ = (Member::propose, Member::fate, Member::read, Member::machine, Member::status);
    _ = (Member::listen_before_forming, Member::set_millisecond, Member::allow_founding);
    _ = (Member::found_alone, <VolatileSnapshots<[u8; 2048]> as coracle::Storage>::abandon);
    #[expect(unused_imports, reason = "the page only names them")]
    use coracle::{Client, MachineClient};
}

/// The replicated state. Every member applies the same commands in the same order.
struct Number(i64);

#[derive(Serialize, Deserialize)]
enum Command {
    Add(i64),
    Multiply(i64),
}

/// A line of standard input.
enum Request {
    Change(Command),
    Read,
}

impl StateMachine for Number {
    type Command<'a> = Command;
    type Response = i64;
    type Query = ();
    type Answer<'a> = i64;

    fn apply(&mut self, command: Command) -> i64 {
        // A panic would stop every member, so no command may cause one.
        self.0 = match command {
            Command::Add(term) => self.0.wrapping_add(term),
            Command::Multiply(factor) => self.0.wrapping_mul(factor),
        };
        self.0
    }

    fn query(&self, (): &()) -> i64 {
        self.0
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&self.0.to_le_bytes())
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let mut bytes = [0; 8];
        source.read(&mut bytes)?;
        self.0 = i64::from_le_bytes(bytes);
        Ok(())
    }
}

/// The parts of a member. All have a fixed size, so the core needs no allocator.
struct Localhost;

impl Platform for Localhost {
    type Memory = Array<8192, 256>; // the log's bytes and entries
    type Random = UnwrapErr<SysRng>;
    type Seal = Checksum;
    type Storage = VolatileSnapshots<[u8; 2048]>; // no disk: a restarted member starts empty
    type Machine = Number;
    type Address = SocketAddr;
}

struct Durable;

impl Platform for Durable {
    type Memory = Array<8192, 256>;
    type Random = UnwrapErr<SysRng>;
    type Seal = Checksum;
    type Storage = Disk<Directory>;
    type Machine = Number;
    type Address = SocketAddr;
}

mod durable {
    use std::sync::Arc;

    use coracle::rand_core::UnwrapErr;
    use coracle::{Array, Checksum, Node, NodeId, Options, Platform};
    use coracle_disk::{Directory, Disk, StartError};
    use getrandom::SysRng;
    use mio::Waker;

    pub fn start<P>(
        folder: &str,
        options: &Options,
        others: &[NodeId],
        machine: P::Machine,
        waker: Arc<Waker>,
    ) -> Result<Node<P, 8, 16, 8>, StartError>
    where
        P: Platform<Storage = Disk<Directory>, Memory = Array<8192, 256>>,
        P: Platform<Random = UnwrapErr<SysRng>, Seal = Checksum>,
    {
        let path = format!("{folder}/{}", options.id);
        let parts = (Array::zeroed(), UnwrapErr(SysRng), Checksum);
        // The disk writes on a thread of its own, and wakes the loop when a write is durable.
        let wake = move || waker.wake().expect("the loop runs");
        Disk::start_node(path, (options, others), parts, machine, wake)
    }
}

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The example's loop. The closures are the two places that a disk changes.
fn run<P: Platform<Machine = Number, Address = SocketAddr, Seal = Checksum>>(
    own: u16,
    ports: &[u16],
    terminal: &Terminal,
    begin_turn: impl Fn(&mut Node<P, 8, 16, 8>) -> Outcome,
    start: impl FnOnce(&Options, &[NodeId], Arc<Waker>) -> Outcome<Node<P, 8, 16, 8>>,
) -> Outcome {
    let id = NodeId(own.into());
    let others: Vec<_> =
        ports.iter().map(|port| NodeId((*port).into())).filter(|it| *it != id).collect();
    let own = address(id)?;
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(2);
    let mut socket = UdpSocket::bind(own)?;
    poll.registry().register(&mut socket, Token(0), Interest::READABLE)?;
    let waker = Arc::new(Waker::new(poll.registry(), Token(1))?);
    terminal.waker.set(Arc::clone(&waker)).unwrap();

    let mut random = UnwrapErr(SysRng);
    let options = Options::new(ClusterId(7), id, Timing::from_heartbeat(Ticks(50_000)));
    let mut node = start(&options, &others, waker)?;
    // The caller sends requests to the leader, and retries them. A command takes effect once.
    let mut caller: Caller<_, _, 32> = Caller::new(&node, own, Checksum, random, Ticks(20_000))?;

    // On Windows, a datagram that exceeds the buffer is an error.
    let mut buffer = vec![0; 1 << 16];
    let started = Instant::now();
    while !terminal.is_closed.load(Ordering::Relaxed) {
        begin_turn(&mut node)?;
        // 1. Pass in the time, the datagrams that have arrived, and a request.
        node.tell_time(Ticks(started.elapsed().as_micros().try_into()?));
        loop {
            match socket.recv_from(&mut buffer) {
                // The node counts a datagram that it refuses.
                Ok((length, from)) => _ = caller.step(&mut node, from, &buffer[..length]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                // Windows reports here that an earlier datagram has reached a closed port.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => {}
                Err(error) => return Err(error.into()),
            }
        }
        if caller.is_idle()
            && let Ok(request) = terminal.requests.try_recv()
        {
            match request {
                Request::Change(command) => caller.command(&command)?,
                Request::Read => caller.query(&())?,
            }
        }

        // 2. Do what the node asks for.
        while let Some(event) = caller.poll(&mut node, &mut buffer).map_err(|_| "it has failed")? {
            match event {
                Event::Send { .. } if random.next_u32() % 100 < LOSS => {}
                Event::Send { to, datagram } => {
                    let to = match to {
                        Destination::Peer(id, _) => address(id)?,
                        Destination::Client(client) => client,
                    };
                    // A datagram that cannot be sent is lost like any other, and Raft repeats it.
                    let _lost = socket.send_to(datagram, to);
                }
                Event::Applied { .. } | Event::Restored { .. } | Event::LeftEpoch { .. } => {
                    terminal.print(format!("value: {}", node.machine().0));
                }
                Event::Reads(_) => {}
            }
        }
        if let Some(news) = node.news() {
            let leader = news.leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
            terminal.print(format!(
                "leader: {leader} (term {}, {}, {})",
                news.term, news.role, news.condition
            ));
        }
        if let Some(outcome) = caller.finished(&mut buffer) {
            match outcome {
                MachineEvent::Answered { answer, .. } => {
                    terminal.print(format!(
                        "read: {}",
                        answer.read::<i64>().ok_or("the answer is not a number")?
                    ));
                }
                MachineEvent::Ended(why) => {
                    terminal.print(format!("the request was not confirmed: {why:?}"));
                }
                MachineEvent::Applied { .. } | MachineEvent::Send { .. } => {}
            }
            continue; // with the next request
        }

        // 3. Sleep until a datagram or a request arrives, or a timer is due.
        let timeout = caller.next_timeout(&node).map(|ticks| Duration::from_micros(ticks.0));
        match poll.poll(&mut events, timeout) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error.into()),
            _ => {}
        }
    }
    Ok(())
}

fn address(id: NodeId) -> Result<SocketAddr, Box<dyn Error>> {
    Ok((Ipv4Addr::LOCALHOST, id.0.try_into()?).into())
}

/// The percentage of datagrams that are dropped.
const LOSS: u32 = 10;
