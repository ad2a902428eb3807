//! An unread standard error: a full pipe, as with a stuck pager or log collector.

use std::io::{ErrorKind, PipeReader, PipeWriter, Read, Write, pipe};
use std::thread;

use rustix::io::ioctl_fionbio;

use crate::kit::{Process, Signal, base_port, client, eventually, free_ports};

/// A pipe with room for nothing, and how many bytes it holds.
pub fn full_pipe() -> (PipeReader, PipeWriter, usize) {
    let (reader, mut writer) = pipe().unwrap();
    ioctl_fionbio(&writer, true).unwrap();
    let mut held = 0;
    loop {
        match writer.write(b"\n") {
            Ok(length) => held += length,
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::WouldBlock);
                break;
            }
        }
    }
    ioctl_fionbio(&writer, false).unwrap();
    (reader, writer, held)
}

fn node(errors: PipeWriter) -> (Process, String) {
    let [port] = free_ports();
    let server = format!("127.0.0.1:{port}");
    let arguments = ["node", "--id", "1", "--listen", &server, "--no-console", "--log", "info"];
    (Process::start_with_errors(&arguments, errors), server)
}

fn add_one(server: &str) {
    let ended = client(server, &["add", "1"]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

#[test]
fn a_node_whose_log_nobody_reads_serves_and_ends_at_a_signal() {
    let (_reader, writer, _) = full_pipe();
    let (mut node, server) = node(writer);
    add_one(&server);
    node.signal(Signal::TERM);
    assert_eq!(node.status().code(), Some(0));
}

#[test]
fn what_was_logged_comes_out_when_somebody_reads_again_also_at_the_end() {
    let (mut reader, writer, held) = full_pipe();
    let (mut node, server) = node(writer);
    add_one(&server);
    let read = thread::spawn(move || {
        let mut all = String::new();
        reader.read_to_string(&mut all).unwrap();
        all
    });
    node.signal(Signal::TERM);
    assert_eq!(node.status().code(), Some(0));
    let log = read.join().unwrap();
    let lines: Vec<&str> = log[held..].lines().collect();
    let has = |part: &str| lines.iter().any(|line| line.contains(part));
    assert!(lines[0].contains("Node 1 started on port") && has(": add 1"), "{lines:?}");
    assert!(lines.last().unwrap().ends_with("Node 1 ends: a signal asks for it"), "{lines:?}");
}

#[test]
fn a_node_that_cannot_go_on_ends_though_nobody_reads_why() {
    let (_reader, writer, _) = full_pipe();
    let [port] = free_ports();
    let server = format!("127.0.0.1:{port}");
    let words = ["node", "--id", "1", "--listen", &server, "--data-dir", "/dev/null"];
    let mut node = Process::start_with_errors(&words, writer);
    assert_eq!(node.status().code(), Some(1));
}

#[test]
fn a_cluster_whose_log_nobody_reads_answers_and_ends() {
    let (_reader, writer, _) = full_pipe();
    let base = base_port();
    let arguments = ["cluster", "--base-port", &base, "--log", "info"];
    let mut cluster = Process::start_with_errors(&arguments, writer);
    assert!(eventually(|| cluster.line().starts_with("ready: ")));
    cluster.send("add 5");
    assert!(cluster.line().starts_with("committed: add 5 "));
    // Its answer goes to the unread pipe.
    cluster.send("frobnicate");
    cluster.send("get");
    cluster.expect("5");
    cluster.send("quit");
    assert_eq!(cluster.status().code(), Some(2), "its lines were invalid");
}
