//! A member whose version is too old for this one.

use std::net::UdpSocket;
use std::time::Duration;

use coracle::internal::StatusInternals;
use coracle::internal::message::{Answer, Message, Reply, Want};
use coracle::internal::wire::{decode, encode};
use coracle::{Checksum, MemberId, NodeId, Status, Version};

use crate::kit::{Folder, Process, free_ports};

#[test]
fn a_node_says_that_a_member_is_older_than_the_previous_release() {
    let (folder, old) = (Folder::new("versions"), UdpSocket::bind("127.0.0.1:0").unwrap());
    let [first, second] = free_ports();
    let ports = [first, second, old.local_addr().unwrap().port()];
    let start = |id: usize| {
        let others = (1..=3).filter(|other| *other != id);
        let mut words = ["node", "--no-console", "--first-start"].map(String::from).to_vec();
        words.extend([format!("--id={id}"), format!("--listen=127.0.0.1:{}", ports[id - 1])]);
        words.push(format!("--data-dir={}", folder.join(&id.to_string())));
        words.extend(others.map(|other| format!("--peer={other}=127.0.0.1:{}", ports[other - 1])));
        Process::start(&words)
    };
    let nodes = [1, 2].map(start);

    old.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let mut unanswered = vec![first, second];
    while !unanswered.is_empty() {
        let answered = tell_version(&old, Version::new([0, 1, 2]));
        unanswered.retain(|port| Some(*port) != answered);
    }
    for node in nodes {
        node.expect_error("Node 3 runs coracle 0.1.2, and ");
    }
}

/// Answers the next datagram as node 3, if it asks for a status. Returns the port of the asker.
fn tell_version(socket: &UdpSocket, version: Version) -> Option<u16> {
    let (mut asked, mut payload, mut answer) = ([0; 1200], [0; 1200], [0; 1200]);
    let (length, asker) = socket.recv_from(&mut asked).unwrap();
    let (header, Message::Request(request)) = decode(&asked[..length], &Checksum).ok()? else {
        return None;
    };
    (request.want == Want::Status).then_some(())?;
    let from = NodeId(3);
    let status = Status {
        member: MemberId { id: from, ..MemberId::default() },
        version,
        ..Status::default()
    };
    let payload = postcard::to_slice(&status.payload(true), &mut payload).unwrap();
    let reply = Reply { echo: header.number, from, answer: Answer::Status(payload) };
    let length = encode(&header, &Message::Reply(reply), &Checksum, &mut answer).unwrap();
    socket.send_to(&answer[..length], asker).unwrap();
    Some(asker.port())
}
