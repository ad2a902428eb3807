//! A whole member in one file: the `no_std` core, and a mio loop around it.
//!
//! Run these in three terminals, and type `add 5`, `mul 3` or `get` in any of them:
//!
//! ```text
//! cargo run -p coracle --example member -- 7001 7002 7003 --loss 30
//! cargo run -p coracle --example member -- 7002 7001 7003 --loss 30
//! cargo run -p coracle --example member -- 7003 7001 7002 --loss 30
//! ```
//!
//! The first port is the member's own, and also serves as its id. `--loss` drops that percentage of
//! its datagrams. Stop the leader, and the others go on. Start it again, and it catches up.
//!
//! These members store nothing. So a new cluster needs all three, and if two restart at once, it
//! stops until the third restarts too and the value is lost. `docs/embed/rust.md` lists this
//! file's dependencies, and the ways to store its data.

use std::error::Error;
use std::io::{self, BufRead, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use coracle::{Config, Destination, Event, Replica, ReplicaEvent, State, VolatileSnapshots};
use mio::net::UdpSocket;
use mio::{Events, Interest, Poll, Token, Waker};
use serde::{Deserialize, Serialize};

/// The replicated state. Every member applies the same commands in the same order.
#[derive(Default, Serialize, Deserialize)]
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

impl State for Number {
    type Command = Command;
    type Response = i64;

    fn apply(&mut self, command: Command) -> i64 {
        // A panic would stop every member, so no command may cause one.
        self.0 = match command {
            Command::Add(term) => self.0.wrapping_add(term),
            Command::Multiply(factor) => self.0.wrapping_mul(factor),
        };
        self.0
    }
}

/// It has no disk, so a restarted member starts empty. Its snapshots get 2 KiB of memory.
type Member = Replica<Number, VolatileSnapshots<[u8; 2048]>>;

/// How long a request may take.
const TIMEOUT: Duration = Duration::from_secs(60);

fn main() -> ExitCode {
    let Some((ports, loss)) = parse_arguments() else {
        eprintln!("usage: member OWN_PORT [OTHER_PORT]... [--loss PERCENT]");
        return ExitCode::from(2);
    };
    let Err(error) = run(&ports, loss);
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

/// Prints the number, and returns whether it could. After a start, the member must first catch up.
fn show(what: &str, member: &Member) -> bool {
    member.state().inspect(|Number(number)| println!("{what}: {number}")).is_some()
}

fn run(ports: &[u16], loss: u32) -> Result<std::convert::Infallible, Box<dyn Error>> {
    let ids: Vec<u32> = ports.iter().copied().map(u32::from).collect();
    let own = address(ids[0])?;
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(2);
    let mut socket = UdpSocket::bind(own).map_err(|error| format!("{own}: {error}"))?;
    poll.registry().register(&mut socket, Token(0), Interest::READABLE)?;
    let waker = Arc::new(Waker::new(poll.registry(), Token(1))?);
    let requests = read_requests(Arc::clone(&waker));

    let mut member = Member::start(Config::new(ids[0], &ids, getrandom::u64()?), (), Number(0))?;
    // On Windows, a datagram that exceeds the buffer is an error.
    let mut buffer = vec![0; 1 << 16];
    let (started, mut is_shown) = (Instant::now(), true);
    loop {
        // 1. Pass in the time, the datagrams that have arrived, and a request.
        member.tick(started.elapsed());
        loop {
            match socket.recv_from(&mut buffer) {
                // The member counts a datagram that it refuses.
                Ok((length, from)) => _ = member.step(from, &buffer[..length]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) if is_undelivered(&error) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if member.is_idle()
            && let Ok(request) = requests.try_recv()
        {
            match request {
                Request::Change(command) => member.command(&command, TIMEOUT)?,
                Request::Read => member.read(TIMEOUT)?,
            }
        }
        let was_busy = !member.is_idle();

        // 2. Do what the member asks for.
        while let Some(event) = member.poll(&mut buffer)? {
            match event {
                ReplicaEvent::Send { .. } if getrandom::u32()? % 100 < loss => {}
                ReplicaEvent::Send { to, datagram } => {
                    let to = match to {
                        Destination::Peer(id, _) => address(id.0)?,
                        Destination::Client(client) => client,
                    };
                    // A datagram that cannot be sent is lost like any other, and Raft repeats it.
                    let _lost = socket.send_to(datagram, to);
                }
                ReplicaEvent::Read => _ = show("read", &member),
                ReplicaEvent::NothingHappened(why) => eprintln!("nothing happened: {why:?}"),
                ReplicaEvent::Unknown(why) => eprintln!("the outcome is unknown: {why:?}"),
                ReplicaEvent::Done(_) | ReplicaEvent::Node(Event::Reads(_)) => {}
                ReplicaEvent::Node(_) => is_shown = show("value", &member),
            }
        }
        is_shown = is_shown || show("value", &member);
        if let Some(news) = member.node_mut().news() {
            let leader = news.leader.map_or_else(|| "none".to_owned(), |id| id.to_string());
            println!("leader: {leader} (term {}, {}, {})", news.term, news.role, news.condition);
        }
        if was_busy && member.is_idle() {
            continue; // with the next request
        }

        // 3. Sleep until a datagram or a request arrives, or a timer is due.
        match poll.poll(&mut events, Some(member.next_timeout())) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error.into()),
            _ => {}
        }
    }
}

/// Windows fails a receive if an earlier datagram has reached a closed port, or run out of hops.
fn is_undelivered(error: &io::Error) -> bool {
    const WSAENETRESET: i32 = 10052;
    error.kind() == ErrorKind::ConnectionReset || error.raw_os_error() == Some(WSAENETRESET)
}

fn address(id: u32) -> Result<SocketAddr, Box<dyn Error>> {
    Ok((Ipv4Addr::LOCALHOST, id.try_into()?).into())
}

/// Reads standard input on a thread, since it may be a file, which cannot be polled.
fn read_requests(waker: Arc<Waker>) -> mpsc::Receiver<Request> {
    let (sender, requests) = mpsc::sync_channel(64);
    std::thread::spawn(move || {
        for line in io::stdin().lock().split(b'\n') {
            let line = line.expect("standard input can be read");
            match parse_request(&String::from_utf8_lossy(&line)) {
                Some(request) => sender.send(request).expect("the loop runs"),
                None => eprintln!("type `add NUMBER`, `mul NUMBER` or `get`"),
            }
            waker.wake().expect("the loop runs");
        }
    });
    requests
}

fn parse_request(line: &str) -> Option<Request> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["add", number] => Some(Request::Change(Command::Add(number.parse().ok()?))),
        ["mul", number] => Some(Request::Change(Command::Multiply(number.parse().ok()?))),
        ["get"] => Some(Request::Read),
        _ => None,
    }
}

/// The ports, with our own first, and the percentage of datagrams to drop.
fn parse_arguments() -> Option<(Vec<u16>, u32)> {
    let arguments: Vec<String> =
        std::env::args_os().skip(1).map(|word| word.into_string().ok()).collect::<Option<_>>()?;
    let (ports, loss) = match &arguments[..] {
        [ports @ .., option, loss] if option == "--loss" => {
            (ports, loss.trim_end_matches('%').parse().ok()?)
        }
        ports => (ports, 0),
    };
    let ports: Vec<u16> = ports.iter().map(|port| port.parse().ok()).collect::<Option<_>>()?;
    (!ports.is_empty() && loss <= 100).then_some((ports, loss))
}
