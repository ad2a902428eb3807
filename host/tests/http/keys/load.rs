//! Many requests at once.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::thread;

use super::threads;
use crate::kit::{Cluster, STEADY};
use crate::web::{ask, get};

/// Runs `clients` threads, each of which sets a key to values of this length and reads it back.
fn write_and_read(at: SocketAddr, clients: u8, rounds: u8, bytes: usize) {
    thread::scope(|scope| {
        for client in 0..clients {
            scope.spawn(move || {
                for round in 0..rounds {
                    let value = vec![client.wrapping_add(round); bytes];
                    let set = ask(at, &format!("PUT /v1/kv/{client}"), &[], &value);
                    assert_eq!(set.status, 200, "{set:?}");
                    let read = get(at, &format!("/v1/kv/{client}"));
                    assert!(read.body == value && read.header("etag") == set.header("etag"));
                }
            });
        }
    });
}

#[test]
fn concurrent_requests_take_no_threads_on_the_leader_or_a_follower() {
    let nodes = Cluster::of(3).with(STEADY).serve();
    for (at, process) in nodes.web.iter().zip(nodes.processes()) {
        let pooled = || threads(process).iter().filter(|name| *name == "http").count();
        // A slow first election is waited for in a session.
        let before = pooled();
        write_and_read(*at, 100, 2, 16);
        write_and_read(*at, 64, 2, 8192);
        assert!(pooled() <= before, "{:?}", threads(process));
    }
}

#[test]
fn a_node_sends_itself_no_datagrams() {
    let nodes = Cluster::of(1).serve();
    // Its own socket. Every session would have another.
    let udp_sockets = || {
        let process = format!("/proc/{}", nodes[0].id());
        let table = std::fs::read_to_string(format!("{process}/net/udp")).unwrap();
        let inodes: Vec<_> = table.lines().filter_map(|it| it.split_whitespace().nth(9)).collect();
        let files = std::fs::read_dir(format!("{process}/fd")).unwrap();
        let targets = files.filter_map(|file| std::fs::read_link(file.ok()?.path()).ok());
        let is_udp =
            |it: &PathBuf| inodes.iter().any(|n| *it.as_os_str() == *format!("socket:[{n}]"));
        targets.filter(is_udp).count()
    };
    let before = udp_sockets();
    write_and_read(nodes.web[0], 16, 2, 8192);
    assert_eq!(get(nodes.web[0], "/v1/kv").status, 200);
    assert!(before > 0 && udp_sockets() <= before, "{before}");
}

#[test]
fn many_long_values_at_once_all_succeed_in_bounded_memory() {
    const CLIENTS: usize = 256;
    let nodes = Cluster::of(1).serve();
    let (at, value) = (nodes.web[0], vec![b'x'; 1 << 20]);
    // Fills the log and the history first.
    (0..20).for_each(|_| assert_eq!(ask(at, "PUT /v1/kv/a", &[], &value).status, 200));
    let before = peak(nodes[0].id());
    thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                // On a busy machine the queue may time out.
                let mut answers = (0..10).map(|_| ask(at, "PUT /v1/kv/a", &[], &value));
                assert_eq!(answers.find(|it| it.status != 503).map(|it| it.status), Some(200));
            });
        }
    });
    let growth = peak(nodes[0].id()) - before;
    assert!(growth < CLIENTS * value.len() / 2, "{growth} bytes");
}

#[test]
fn lists_that_wait_for_memory_keep_no_copy_of_their_keys() {
    const CLIENTS: usize = 200;
    let nodes = Cluster::of(1).serve();
    let at = nodes.web[0];
    let set = |key: &str, bytes| {
        assert_eq!(ask(at, &format!("PUT /v1/kv/{key}"), &[], &vec![b'x'; bytes]).status, 200);
    };
    // The long values come first, so each list waits with the rest of its page, of nearly 1 MB.
    (0..8).for_each(|number| set(&format!("a{number}"), 1 << 20));
    (0..990).for_each(|number| set(&format!("b{number:0500}"), 380));
    let before = peak(nodes[0].id());
    let mut clients: Vec<_> = (0..CLIENTS).map(|_| TcpStream::connect(at).unwrap()).collect();
    for client in &mut clients {
        client.write_all(b"GET /v1/kv HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    }
    // These are answered after the lists have read their pages.
    (0..10).for_each(|_| assert_eq!(get(at, "/v1/kv/absent").status, 404));
    let growth = peak(nodes[0].id()) - before;
    println!("the peak has grown by {} MiB", growth >> 20);
    assert!(growth < CLIENTS * (400 << 10), "{growth} bytes");
}

/// The most memory that a process has had.
fn peak(process: u32) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let kibibytes = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    kibibytes.trim_end_matches("kB").trim().parse::<usize>().unwrap() << 10
}
