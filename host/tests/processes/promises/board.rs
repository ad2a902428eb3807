//! `coracle board` with the firmware's library behind a pseudo-terminal. A board refuses loopback
//! addresses, so all of it runs in a network namespace.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread;
use std::time::{Duration, Instant};

use chacha20::ChaCha12Rng;
use coracle::Ticks;
use coracle_board::{Board, Chip, Link, Network, Rating};
use coracle_kit::flash::nor::Nor;
use rand_core::SeedableRng;
use rustix::io::ioctl_fionread;

use super::kept;
use crate::examples::{run, steps};
use crate::kit::Folder;
use crate::kit::namespace::Namespace;
use crate::kit::terminal::Pty;

#[test]
#[ignore = "needs root: run tests/run board-commands"]
fn board_commands_of_the_manual_do_and_print_the_same() {
    for page in kept("board-commands", ".md") {
        let namespace = Namespace::new("board");
        for last in 1..=4 {
            namespace.inside("ip", &["address", "add", &format!("10.0.0.{last}/24"), "dev", "lo"]);
        }
        thread::scope(|scope| {
            scope.spawn(|| {
                namespace.enter();
                play(&page);
            });
        });
    }
}

fn play(page: &Path) {
    let folder = Folder::new("promise-board");
    let mut text = fs::read_to_string(page).unwrap().replace("/var/lib/coracle", folder.path());
    thread::scope(|scope| {
        let mut power: Vec<Sender<()>> = Vec::new();
        for (device, last, has_wifi) in [("/dev/ttyACM0", 3, true), ("/dev/ttyACM1", 4, false)] {
            let (pty, (switch, is_on)) = (Pty::open(), channel());
            text = text.replace(device, &pty.name);
            power.push(switch);
            scope.spawn(move || serve(&pty, Ipv4Addr::new(10, 0, 0, last), has_wifi, &is_on));
        }
        let steps = steps(&text);
        assert!(steps.len() > 10, "{steps:#?}");
        run(&steps);
    });
}

/// Runs a board until the sender of `power` is dropped.
fn serve(pty: &Pty, ip: Ipv4Addr, has_wifi: bool, power: &Receiver<()>) {
    let socket = UdpSocket::bind((ip, 9000)).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(2))).unwrap();
    let send = &mut |to: SocketAddrV4, datagram: &[u8]| _ = socket.send_to(datagram, to).unwrap();
    let (flash, started) = (RefCell::new(Nor::<1, 8, 1024>::new(8)), Instant::now());
    let chip = Chip { flash: &flash, before_erase: &|| () };
    let random = ChaCha12Rng::seed_from_u64(ip.to_bits().into());
    let mut board = Board::new(chip, 0..8 << 10, random, has_wifi, Ticks(0));
    board.tell_rating(Rating { erases: 100_000, erase_milliseconds: 40 });
    board.tell_network(Network { link: Link::Up, ip: Some(ip), mac: [2, 0, 0, 0, 0, 1] });
    let (mut port, mut datagram): (&File, _) = (&pty.controller, [0; 1500]);
    while power.try_recv() == Err(TryRecvError::Empty) {
        let received = socket.recv_from(&mut datagram);
        board.tell_time(Ticks(started.elapsed().as_millis().try_into().unwrap()));
        if let Ok((length, SocketAddr::V4(from))) = received {
            board.receive(from, &mut datagram[..length], send);
        }
        let mut typed = vec![0; ioctl_fionread(port).unwrap().try_into().unwrap()];
        port.read_exact(&mut typed).unwrap();
        let mut answer = String::new();
        typed.into_iter().for_each(|byte| board.input(byte, &mut answer).unwrap());
        port.write_all(answer.as_bytes()).unwrap();
        board.flush(send);
    }
}
