//! Three members without I/O, in a simulator of the user's own.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::mpsc::channel;
use std::task::Waker;
use std::time::{SystemTime, UNIX_EPOCH};

use coracle::{RoleName, Ticks};
use coracle_disk::{Ballot, DiskError, Identity, Recovered};
use coracle_server::service::Replica;
use coracle_server::{
    End, Endpoint, Environment, HostStorage, Inbox, Member, Network, Outbox, Server,
};
use rand_chacha::ChaCha8Rng;

use crate::jobs::Jobs;

struct Machine;

impl Network for Machine {
    fn resolve_own(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        Ok(vec![name.parse().map_err(io::Error::other)?])
    }

    fn resolve_others(&self, names: &[&str]) -> Vec<io::Result<Vec<SocketAddr>>> {
        names.iter().map(|name| self.resolve_own(name)).collect()
    }

    fn has_address(&self, ip: IpAddr) -> bool {
        ip.is_loopback()
    }

    fn route(&self, bound: IpAddr, _to: SocketAddr) -> Option<IpAddr> {
        Some(bound)
    }
}

impl Environment for Machine {
    fn network(&self) -> &dyn Network {
        self
    }

    fn start_lookup(&mut self, _name: &str) {}

    fn date(&self) -> SystemTime {
        UNIX_EPOCH
    }

    fn open_memory(&mut self, snapshot_bytes: usize) -> HostStorage {
        HostStorage::memory(snapshot_bytes)
    }

    fn open_disk(
        &mut self,
        _path: &Path,
        _identity: Identity,
        _random: &mut ChaCha8Rng,
    ) -> io::Result<(HostStorage, Recovered)> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn open_witness(
        &mut self,
        _path: Option<&Path>,
        _identity: Identity,
    ) -> io::Result<(HostStorage, Option<Ballot>)> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_aside(&mut self, path: &Path) -> Result<PathBuf, DiskError> {
        Ok(path.to_owned())
    }
}

#[derive(Default)]
struct Sent(Vec<(SocketAddr, Vec<u8>)>);

impl Outbox for Sent {
    fn send(&mut self, to: Endpoint, datagram: &[u8]) {
        self.0.push((to.remote, datagram.to_vec()));
    }
}

struct Host {
    member: Member<Replica<Jobs>>,
    inbox: Inbox<Replica<Jobs>>,
    sent: Sent,
    end: Option<End>,
}

fn host(id: u8) -> Host {
    let members = "1=127.0.0.1:1,2=127.0.0.1:2,3=127.0.0.1:3";
    let builder = Server::service(Jobs::default()).id(id.into()).members(members).log(64 << 10, 64);
    let server = builder.into_server().snapshot_bytes(64 << 10);
    let member = server.member(Box::new(Machine), [id; 32]).unwrap();
    Host { member, inbox: Inbox::new(Waker::noop().clone()), sent: Sent::default(), end: None }
}

fn run(hosts: &mut [Host; 3], mut is_done: impl FnMut(&[Host; 3]) -> bool) {
    for _ in 0..10_000 {
        let now = Ticks(hosts.iter().map(|it| it.member.now().0).max().unwrap() + 1000);
        let mut network = Vec::new();
        for Host { member, inbox, sent, end } in hosts.iter_mut().filter(|it| it.end.is_none()) {
            member.tick(now).unwrap();
            inbox.deliver(member, || now);
            *end = member.poll(sent).unwrap();
            assert!(member.deadline().is_some());
            let from = Endpoint::from(member.roster().listen);
            network.extend(sent.0.drain(..).map(|(to, datagram)| (from, to, datagram)));
        }
        for (from, to, mut datagram) in network {
            let Host { member, sent, .. } = &mut hosts[usize::from(to.port()) - 1];
            member.receive(now, from, &mut datagram, sent);
        }
        if is_done(hosts) {
            return;
        }
    }
    panic!("nothing happens");
}

fn leader(hosts: &[Host; 3]) -> Option<usize> {
    hosts.iter().position(|it| it.member.node().raft().role() == RoleName::Leader)
}

#[test]
fn members_without_io_elect_a_leader_serve_a_read_and_hand_over() {
    let mut hosts = [1, 2, 3].map(host);
    run(&mut hosts, |hosts| leader(hosts).is_some());
    let first = leader(&hosts).unwrap();

    let handle = hosts[(first + 1) % 3].inbox.handle();
    let (sender, answers) = channel();
    let read = handle.begin_read(|replica| replica.state().clone());
    read.then(move |jobs| sender.send(jobs).unwrap());
    run(&mut hosts, |_| answers.try_recv().is_ok_and(|jobs| jobs == Ok(Jobs::default())));

    hosts[first].member.leave("the test asks for it");
    run(&mut hosts, |hosts| hosts[first].end == Some(End::Left));
    run(&mut hosts, |hosts| leader(hosts).is_some_and(|it| it != first));
}
