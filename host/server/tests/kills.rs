//! A durable `Service` in three processes, which are killed while they write entries and snapshots.
//!
//! It needs nothing of Unix, so `tests/run wine` runs it too.

use std::io::{BufRead, BufReader};
use std::net::UdpSocket;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::{env, fs, process, thread};

use coracle_server::{Server, Service};
use coracle_udp::ports::free_ports;
use coracle_udp::waiting::{PATIENCE, until};
use serde::{Deserialize, Serialize};

#[test]
fn no_acknowledged_command_is_lost() {
    if let Ok(id) = env::var("MEMBER_ID") {
        return serve(id.parse().unwrap());
    }
    let folder = tempfile::tempdir().unwrap();
    let ports @ [a, b, c] = free_ports();
    let list = format!("1=127.0.0.1:{a},2=127.0.0.1:{b},3=127.0.0.1:{c}");
    let start = |id: u32| {
        // Wine may close the socket of a killed process some time after its end.
        until("the port is free", || {
            UdpSocket::bind(("127.0.0.1", ports[id as usize - 1])).is_ok()
        });
        Member::start(id, &list, folder.path())
    };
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
    fn start(id: u32, list: &str, folder: &Path) -> Self {
        let mut child = Command::new(env::current_exe().unwrap())
            .arg("--nocapture")
            .env("MEMBER_ID", id.to_string())
            .env("MEMBER_LIST", list)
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

const COUNT: &str = "count ";
