//! A board beside two servers, in virtual time.

use std::mem::MaybeUninit;
use std::net::{Ipv4Addr, SocketAddrV4};

use coracle::{
    Array, BadSnapshot, Checksum, ClusterId, Destination, Event, Full, Node, NodeId, Options,
    Platform, RoleName, Sink, Source, StateMachine, Ticks, Timing,
};
use coracle_board::{Link, Network};
use coracle_flash::{Flash, Layout};
use rand_core::SeedableRng;

use crate::script::Chance;
use crate::{Board, MINIMAL, Nor, SECRET, accept, boot, field, new_flash, send};

#[test]
fn the_board_votes_in_place_of_a_server_and_remembers_it() {
    let mut cluster = Cluster::formed();
    cluster.elect_another();
    let life = |board: &mut Board| ["state", "incarnation", "term"].map(|it| field(board, it));
    assert_eq!(life(&mut boot(&cluster.flash)), life(&mut cluster.board));
}

#[test]
fn a_member_keeps_its_id_until_it_is_erased() {
    let Cluster { mut board, .. } = Cluster::formed();
    let incarnation = field(&mut board, "incarnation");
    assert!(send(&mut board, "id 4\nsave\n").contains("erase it first"));
    accept(&mut board, "discard\nport 9001\nsave\n");
    assert_eq!(field(&mut board, "incarnation"), incarnation);
    accept(&mut board, &format!("erase\n{MINIMAL}id 4\nsave\n"));
    assert_ne!(field(&mut board, "incarnation"), incarnation);
}

#[test]
fn new_keys_apply_without_a_restart() {
    let mut cluster = Cluster::formed();
    accept(&mut cluster.board, &format!("keys plain member {SECRET}\nsave\n"));
    assert_ne!(field(&mut cluster.board, "leader"), "none");
    accept(&mut cluster.board, &format!("keys member {SECRET}\nsave\n"));
    cluster.run_until(|it| field(&mut it.board, "leader") == "none");
}

#[test]
fn a_shorter_heartbeat_applies_only_after_the_old_promise() {
    let mut cluster = Cluster::formed();
    accept(&mut cluster.board, "timing 10 30 60\nsave\n");
    let saved_at = cluster.now;
    cluster.run_until(|it| field(&mut it.board, "state") == "member");
    assert_eq!(cluster.now - saved_at, 150);
}

#[test]
fn a_board_that_was_added_speaks_up_when_it_hears_no_leader() {
    let mut cluster = Cluster::formed();
    accept(&mut cluster.board, "join yes\nsave\n");
    let mut receivers = Vec::new();
    cluster.board.tell_time(Ticks(cluster.now + 1000));
    cluster.board.flush(&mut |to, _| receivers.push(to));
    assert_eq!(receivers, [address(1), address(2)]);
}

#[test]
fn the_led_shows_a_leader_its_absence_and_a_missing_network() {
    let mut cluster = Cluster::formed();
    let changes = |cluster: &mut Cluster| {
        let states: Vec<bool> = (0..=2000).map(|_| cluster.step().board.is_lit()).collect();
        states.windows(2).filter(|pair| pair[0] != pair[1]).count()
    };
    let online = Network { link: Link::Up, ip: Some(*address(3).ip()), mac: [2; 6] };
    cluster.board.tell_network(online);
    assert_eq!((changes(&mut cluster), cluster.board.is_lit()), (0, true));
    cluster.servers.clear();
    cluster.run_until(|it| field(&mut it.board, "leader") == "none");
    assert_eq!(changes(&mut cluster), 2);
    cluster.board.tell_network(Network { link: Link::WrongPassword, ..online });
    assert_eq!(changes(&mut cluster), 20);
    assert_eq!(field(&mut cluster.board, "link"), "Wi-Fi password rejected");
}

pub struct Cluster {
    pub board: Board,
    pub flash: Nor,
    servers: Vec<(u8, &'static mut Server)>,
    now: u64,
}

impl Cluster {
    pub fn formed() -> Self {
        let flash = new_flash();
        let mut board = boot(&flash);
        accept(&mut board, &format!("{MINIMAL}save\n"));
        let mut cluster = Self { board, flash, servers: vec![server(1), server(2)], now: 0 };
        cluster.run_until(|it| it.now > 1000 && field(&mut it.board, "leader") != "none");
        cluster
    }

    /// Kills the leader, and waits until the other server is elected.
    pub fn elect_another(&mut self) {
        self.servers.retain(|(_, server)| server.raft().role() != RoleName::Leader);
        assert_eq!(self.servers.len(), 1);
        self.run_until(|it| field(&mut it.board, "leader") == it.servers[0].0.to_string());
    }

    fn run_until(&mut self, is_done: impl Fn(&mut Self) -> bool) {
        assert!((0..5000).any(|_| is_done(self.step())), "{}", send(&mut self.board, "status\n"));
    }

    fn step(&mut self) -> &mut Self {
        self.now += 1;
        let mut sent = Vec::new();
        self.board.tell_time(Ticks(self.now));
        self.board.flush(&mut |to, datagram| sent.push((address(3), to, datagram.to_vec())));
        for (id, server) in &mut self.servers {
            server.tell_time(Ticks(self.now));
            while let Some(event) = server.poll(&mut [0; 1200]).unwrap() {
                if let Event::Send { to: Destination::Peer(to, _), datagram } = event {
                    sent.push((address(*id), address(to.0.try_into().unwrap()), datagram.to_vec()));
                }
            }
        }
        for (from, to, mut datagram) in sent {
            if to == address(3) {
                self.board.receive(from, &mut datagram, &mut |_, _| panic!("nobody greets"));
            } else if let Some((_, server)) = self.servers.iter_mut().find(|it| address(it.0) == to)
            {
                let _dropped = server.receive(from, &datagram);
            }
        }
        self
    }
}

fn address(id: u8) -> SocketAddrV4 {
    SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, id), 9000)
}

type Server = Node<Nothing, 4, 4, 4>;

fn server(id: u8) -> (u8, &'static mut Server) {
    let cluster = ClusterId(u64::from_le_bytes(*b"coracle\0"));
    let options = Options::new(cluster, NodeId(id.into()), Timing::from_heartbeat(Ticks(50)));
    let others = [NodeId((3 - id).into()), NodeId(3)];
    let flash = (Nor::new(32), Layout::new(0..32 << 10, 2048));
    let parts = (Array::zeroed(), Chance::seed_from_u64(u64::MAX - u64::from(id)), Checksum);
    let place = Box::leak(Box::new(MaybeUninit::uninit()));
    let started =
        Flash::start_node(place, flash, (&options, &others), parts, || Nothing, &mut [0; 1200]);
    (id, started.unwrap())
}

/// A server's parts, and its empty state machine.
pub struct Nothing;

impl Platform for Nothing {
    type Memory = Array<2048, 64>;
    type Random = Chance;
    type Seal = Checksum;
    type Storage = Flash<Nor>;
    type Machine = Self;
    type Address = SocketAddrV4;
}

impl StateMachine for Nothing {
    type Command<'a> = ();
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, (): ()) {}

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, _: &mut K) -> Result<(), Full> {
        Ok(())
    }

    fn restore<K: Source>(&mut self, _: &mut K) -> Result<(), BadSnapshot> {
        Ok(())
    }
}
