//! A board beside two servers, in virtual time.

use std::net::{Ipv4Addr, SocketAddrV4};

use coracle::{ClusterId, NodeId, RoleName, Ticks};
use coracle_board::{Link, Network};

use crate::kit;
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
    let saved_at = cluster.now();
    cluster.run_until(|it| field(&mut it.board, "state") == "member");
    assert_eq!(cluster.now() - saved_at, 150);
}

#[test]
fn a_board_that_was_added_speaks_up_when_it_hears_no_leader() {
    let mut cluster = Cluster::formed();
    accept(&mut cluster.board, "join yes\nsave\n");
    let mut receivers = Vec::new();
    cluster.board.tell_time(Ticks(cluster.now() + 1000));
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
    (0..2).for_each(|place| cluster.servers.stop(place));
    cluster.run_until(|it| field(&mut it.board, "leader") == "none");
    assert_eq!(changes(&mut cluster), 2);
    cluster.board.tell_network(Network { link: Link::WrongPassword, ..online });
    assert_eq!(changes(&mut cluster), 20);
    assert_eq!(field(&mut cluster.board, "link"), "Wi-Fi password rejected");
}

/// The board's place in the cluster.
const BOARD: usize = 2;

pub struct Cluster {
    pub board: Board,
    pub flash: Nor,
    servers: kit::cluster::Cluster,
    /// How long an erase blocks the board, and until when it is blocked, in milliseconds.
    pub erase_time: u64,
    blocked_until: u64,
    /// The datagrams that it sends once it is unblocked.
    outgoing: Vec<(SocketAddrV4, Vec<u8>)>,
}

impl Cluster {
    pub fn formed() -> Self {
        let flash = new_flash();
        let mut board = boot(&flash);
        accept(&mut board, &format!("{MINIMAL}save\n"));
        let mut servers = kit::cluster::Cluster::new(1);
        servers.id = ClusterId(u64::from_le_bytes(*b"coracle\0"));
        servers.attach(BOARD);
        (0..2).for_each(|place| servers.start(place, true));
        let mut cluster =
            Self { board, flash, servers, erase_time: 0, blocked_until: 0, outgoing: Vec::new() };
        cluster.run_until(|it| it.now() > 1000 && field(&mut it.board, "leader") != "none");
        cluster
    }

    /// Kills the leader, and waits until the other server is elected. Returns the dead one's place.
    pub fn elect_another(&mut self) -> usize {
        let leaders = self.servers.running().filter(|it| it.raft().role() == RoleName::Leader);
        assert_eq!(leaders.count(), 1);
        let leader = self.servers.leader();
        self.servers.stop(leader);
        self.run_until(|it| field(&mut it.board, "leader") == ["2", "1"][leader]);
        leader
    }

    pub fn start(&mut self, place: usize) {
        self.servers.start(place, true);
    }

    pub fn reset_board(&mut self) {
        self.board = boot(&self.flash);
    }

    /// Waits until a leader takes a command, and until that is committed.
    pub fn commit(&mut self) {
        let propose = |it: &mut Self| {
            it.servers.nodes.iter_mut().flatten().find_map(|node| node.propose(&1).ok())
        };
        let entry = (0..10_000).find_map(|_| propose(self.step())).expect("a leader");
        self.run_until(|it| it.servers.running().any(|node| node.raft().commit() >= entry.index));
    }

    pub fn pass(&mut self, milliseconds: u64) {
        (0..milliseconds).for_each(|_| _ = self.step());
    }

    pub fn erases(&self) -> u64 {
        self.flash.erases().iter().sum()
    }

    /// The time on the board's clock, in milliseconds.
    pub fn now(&self) -> u64 {
        self.servers.now / 1000
    }

    pub fn run_until(&mut self, is_done: impl Fn(&mut Self) -> bool) {
        assert!((0..10_000).any(|_| is_done(self.step())), "{}", send(&mut self.board, "status\n"));
    }

    pub fn step(&mut self) -> &mut Self {
        self.servers.pass(1000);
        if self.now() < self.blocked_until {
            return self;
        }
        self.send();
        self.board.tell_time(Ticks(self.now()));
        let erases = self.erases();
        while let Some(mut packet) = self.servers.receive(BOARD) {
            let from = address(u8::try_from(packet.from + 1).unwrap());
            self.board.receive(from, &mut packet.datagram, &mut |_, _| panic!("nobody greets"));
        }
        self.board.flush(&mut |to, datagram| self.outgoing.push((to, datagram.to_vec())));
        self.blocked_until = self.now() + (self.erases() - erases) * self.erase_time;
        if self.now() == self.blocked_until {
            self.send();
        }
        self
    }

    fn send(&mut self) {
        for (to, datagram) in self.outgoing.drain(..) {
            let id = (1..=2).find(|id| address(*id) == to).expect("a server's address");
            self.servers.send(BOARD, NodeId(id.into()), &datagram);
        }
    }
}

fn address(id: u8) -> SocketAddrV4 {
    SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, id), 9000)
}
