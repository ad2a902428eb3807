//! `coracle status` after garbage on a real socket.

use std::net::UdpSocket;

use serde_json::Value;

use crate::kit::{Cluster, eventually, run, status_of};

#[test]
fn garbage_is_dropped_counted_and_shown() {
    let mut trio = Cluster::steady(&[]);
    let port = trio.ports[1];
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let before = status_of(port)["counters"]["undecodable"].clone();
    assert_eq!(before, 0);
    let mut like_a_reply = vec![0; 100];
    like_a_reply[..2].copy_from_slice(&[1, 0x8e]);
    let large = vec![0xff; 60_000];
    for garbage in [&b""[..], b"GET / HTTP/1.1\r\n\r\n", &[0; 17], &like_a_reply, &large] {
        socket.send_to(garbage, ("127.0.0.1", port)).unwrap();
    }
    let mut seen = Value::Null;
    let counted = eventually(|| {
        seen = status_of(port);
        seen["counters"]["undecodable"] == 5
    });
    assert!(counted, "{seen}");
    trio.done(&["add", "1"]);
    assert!(trio[1].is_running());
    let shown = run(&["status", "--server", &format!("127.0.0.1:{port}")]);
    assert!(shown.output.contains("\n  undecodable                 5\n"), "{shown:?}");
    assert!(shown.output.starts_with(&format!("node          {port}, incarnation ")), "{shown:?}");
}
