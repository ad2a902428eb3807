//! A durable `Service` in three processes, which are killed while they write entries and snapshots.
//!
//! It needs nothing of Unix, so `tests/run wine` runs it too.

use std::io::{BufRead, BufReader, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::{env, fs, process, thread};

use coracle_server::{Server, Service};
use coracle_udp::ports::free_port;
use coracle_udp::waiting::{PATIENCE, until};
use serde::{Deserialize, Serialize};

#[test]
fn no_acknowledged_command_is_lost() {
    if let Ok(id) = env::var("MEMBER_ID") {
        return serve(id.parse().unwrap());
    }
    let folder = tempfile::tempdir().unwrap();
    let network = Network::start();
    let start = |id| Member::start(id, &network, folder.path());
    let mut members = Vec::from([1, 2, 3].map(start));
    members.iter_mut().for_each(|member| while member.next_count() == 0 {});
    for id in [1, 2, 3] {
        // The others replace their snapshots several times, so it needs one of theirs.
        let acknowledged = members.remove(0).kill();
        let snapshot = folder.path().join(members[0].id.to_string()).join("snapshot");
        for _ in 0..3 {
            let old = fs::read(&snapshot).ok();
            until("a new snapshot", || fs::read(&snapshot).is_ok_and(|new| Some(new) != old));
        }
        members.push(start(id));
        assert!(members[2].next_count() >= acknowledged);

        let acknowledged: Vec<_> =
            members.drain(..).map(|member| (member.id, member.kill())).collect();
        members.extend(acknowledged.iter().map(|(id, _)| start(*id)));
        for (member, (id, count)) in members.iter_mut().zip(acknowledged) {
            assert!(member.next_count() >= count, "member {id} has lost some of {count} commands");
        }
    }
}

/// The number of commands of each member, so that those of the others cannot hide a loss.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Counter([u64; 4]);

impl Service for Counter {
    const NAME: &str = "counter";
    type Command = usize;
    type Response = u64;

    fn apply(&mut self, id: usize) -> u64 {
        self.0[id] += 1;
        self.0[id]
    }
}

/// Prints its own count, and then counts on until the test stops reading.
fn serve(id: u32) {
    let server = Server::service(Counter::default()).id(id).log(1 << 20, 256);
    let server = server.members(env::var("MEMBER_LIST").unwrap());
    let server = server.listen(env::var("MEMBER_LISTEN").unwrap());
    let server = server.advertise(env::var("MEMBER_ADVERTISE").unwrap());
    let member = server.data_dir(env::var_os("MEMBER_DATA").unwrap()).start().unwrap();
    let mut count = None;
    until("a read succeeds", || {
        count = member.read(move |counter| counter.0[id as usize]).wait().ok();
        count.is_some()
    });
    loop {
        match count {
            Some(count) => println!("{COUNT}{count}"),
            None if member.view().wait().is_err() => {
                eprintln!("member {id} has ended: {:?}", member.wait().map(drop));
                process::exit(1);
            }
            None => println!("no answer"),
        }
        count = member.command(id as usize).wait().ok();
    }
}

/// This program in the role of a member. It is killed when dropped.
struct Member {
    id: u32,
    child: Child,
    counts: Receiver<u64>,
    last: u64,
}

impl Member {
    fn start(id: u32, network: &Network, folder: &Path) -> Self {
        let [a, b, c] = [1, 2, 3].map(|id| network.address(id));
        let mut child = Command::new(env::current_exe().unwrap())
            .arg("--nocapture")
            .env("MEMBER_ID", id.to_string())
            .env("MEMBER_LIST", format!("1={a},2={b},3={c}"))
            .env("MEMBER_LISTEN", network.new_listen_address(id).to_string())
            .env("MEMBER_ADVERTISE", network.address(id).to_string())
            .env("MEMBER_DATA", folder.join(id.to_string()))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
        let mut parsed = lines.filter_map(|line| line.split_once(COUNT)?.1.parse().ok());
        let (sender, counts) = channel();
        thread::spawn(move || parsed.try_for_each(|count| sender.send(count)));
        Self { id, child, counts, last: 0 }
    }

    fn next_count(&mut self) -> u64 {
        self.last = self.counts.recv_timeout(PATIENCE).expect("a count");
        self.last
    }

    /// Returns the highest count that it has printed.
    fn kill(mut self) -> u64 {
        assert_eq!(self.child.try_wait().unwrap(), None, "member {} has ended", self.id);
        self.child.kill().unwrap();
        self.counts.iter().fold(self.last, u64::max)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let _ended = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Gives each member a fixed address, and forwards its datagrams to the port of its current process.
///
/// A member cannot reuse its port, because Wine 8 sometimes never closes the socket of a killed process.
struct Network {
    sockets: [UdpSocket; 3],
    listen_addresses: Mutex<[Option<SocketAddr>; 3]>,
}

impl Network {
    fn start() -> Arc<Self> {
        let sockets = [(); 3].map(|()| UdpSocket::bind(("127.0.0.1", free_port())).unwrap());
        let network = Arc::new(Self { sockets, listen_addresses: Mutex::default() });
        for to in 0..3 {
            let network = Arc::clone(&network);
            thread::spawn(move || network.forward(to));
        }
        network
    }

    fn address(&self, id: u32) -> SocketAddr {
        self.sockets[id as usize - 1].local_addr().unwrap()
    }

    fn new_listen_address(&self, id: u32) -> SocketAddr {
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
        self.listen_addresses.lock().unwrap()[id as usize - 1] = Some(address);
        address
    }

    fn forward(&self, to: usize) {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let (length, source) = match self.sockets[to].recv_from(&mut buffer) {
                // Windows reports here that an earlier datagram went to a closed port.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => continue,
                received => received.unwrap(),
            };
            let addresses = *self.listen_addresses.lock().unwrap();
            let from = addresses.iter().position(|address| *address == Some(source));
            if let (Some(from), Some(destination)) = (from, addresses[to]) {
                self.sockets[from].send_to(&buffer[..length], destination).unwrap();
            }
        }
    }
}

const COUNT: &str = "count ";
