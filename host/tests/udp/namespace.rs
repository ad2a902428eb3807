//! Tests in a network namespace, where the kernel drops datagrams.

use std::fs::File;
use std::os::fd::AsFd;
use std::process::{Command, Stdio};
use std::thread;

use coracle_udp::Faults;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::book::{Book, Until};
use crate::kit::PATIENCE;
use crate::kit::relayed::{NODES, Relayed};

/// A network namespace with a loopback interface, removed on drop.
pub struct Namespace {
    name: String,
}

impl Namespace {
    pub fn new(name: &str) -> Self {
        let name = format!("coracle-{}-{name}", std::process::id());
        run("ip", &["netns", "add", &name]);
        let namespace = Self { name };
        namespace.inside("ip", &["link", "set", "lo", "up"]);
        namespace
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Moves this thread into the namespace, with the threads, processes and sockets that it
    /// creates later.
    fn enter(&self) {
        let file = File::open(format!("/run/netns/{}", self.name)).unwrap();
        move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
    }

    /// Makes the kernel drop this many incoming datagrams per thousand.
    fn lose(&self, of_thousand: u32) {
        let rule = format!("numgen random mod 1000 < {of_thousand} counter drop");
        self.inside("nft", &["add table inet faults"]);
        let hook = "{ type filter hook input priority 0; }";
        self.inside("nft", &[&format!("add chain inet faults input {hook}")]);
        self.inside("nft", &[&format!("add rule inet faults input meta l4proto udp {rule}")]);
    }

    /// How many it has dropped.
    fn lost(&self) -> u64 {
        let rules = self.inside("nft", &["list table inet faults"]);
        let (_, counted) = rules.split_once("counter packets ").unwrap();
        counted.split_whitespace().next().unwrap().parse().unwrap()
    }

    fn heal(&self) {
        self.inside("nft", &["flush table inet faults"]);
    }

    pub fn inside(&self, program: &str, arguments: &[&str]) -> String {
        run("ip", &[&["netns", "exec", &self.name, program], arguments].concat())
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let mut command = Command::new("ip");
        let status = command.args(["netns", "del", &self.name]).status();
        assert!(thread::panicking() || status.is_ok_and(|status| status.success()));
    }
}

pub fn run(program: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(program);
    let output = command.args(arguments).stdin(Stdio::null()).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {arguments:?}: {errors}");
    String::from_utf8(output.stdout).unwrap()
}

fn works_while_the_kernel_loses(of_thousand: u32, rounds: usize) {
    let namespace = Namespace::new(&of_thousand.to_string());
    thread::scope(|scope| {
        let inside = scope.spawn(|| {
            namespace.enter();
            namespace.lose(of_thousand);
            let trio = Relayed::start(1, 3, CLIENTS, Faults::default());
            // Forming a cluster may take longer than a client waits for one command.
            trio.client_of(NODES[0]).integer(PATIENCE).unwrap();
            let book = Book::default();
            book.keep(&trio, CLIENTS, Until::Rounds(rounds), || {});
            let lost = namespace.lost();
            namespace.heal();
            book.check(&trio, &NODES);
            assert!(lost > 30, "hardly anything was lost: {lost}");
            let (acknowledged, asked) = (book.additions(), CLIENTS * rounds);
            assert!(acknowledged * 10 >= asked * 9, "{acknowledged} of {asked} additions");
        });
        inside.join().unwrap();
    });
}

#[test]
#[ignore = "needs root, ip and nft: run tests/run loss"]
fn in_a_namespace_that_loses_10_percent_every_acknowledged_command_is_applied_once() {
    works_while_the_kernel_loses(100, 30);
}

#[test]
#[ignore = "needs root, ip and nft: run tests/run loss"]
fn in_a_namespace_that_loses_30_percent_every_acknowledged_command_is_applied_once() {
    works_while_the_kernel_loses(300, 8);
}

const CLIENTS: usize = 3;
