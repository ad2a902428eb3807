//! Nodes that answer HTTP, and the requests of tests.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::Value;

use crate::kit::{Cluster, PATIENCE, eventually};

/// An answer.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    /// Names in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Answer {
    pub fn text(&self) -> &str {
        str::from_utf8(&self.body).unwrap()
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

/// Sends one request on a connection of its own: `GET /path`, more header lines, and a body.
pub fn ask(at: SocketAddr, request: &str, headers: &[&str], body: &[u8]) -> Answer {
    let mut stream = TcpStream::connect(at).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut head = format!("{request} HTTP/1.1\r\nhost: {at}\r\nconnection: close\r\n");
    headers.iter().for_each(|line| head.extend([line, "\r\n"]));
    head += &format!("content-length: {}\r\n\r\n", body.len());
    // A server may answer and close before it has read everything.
    let _sent = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body));
    let mut answer = Vec::new();
    let _end = stream.read_to_end(&mut answer);
    parse(&answer)
}

pub fn get(at: SocketAddr, path: &str) -> Answer {
    ask(at, &format!("GET {path}"), &[], &[])
}

fn parse(answer: &[u8]) -> Answer {
    let end = answer.windows(4).position(|four| four == b"\r\n\r\n").expect("an answer");
    let head = str::from_utf8(&answer[..end]).unwrap();
    let mut lines = head.split("\r\n");
    let status = lines.next().unwrap().split(' ').nth(1).unwrap().parse().unwrap();
    let header = |line: &str| {
        let (name, value) = line.split_once(':').unwrap();
        (name.to_lowercase(), value.trim().to_owned())
    };
    let headers: Vec<_> = lines.map(header).collect();
    let is_chunked = headers.iter().any(|(name, _)| name == "transfer-encoding");
    let body = &answer[end + 4..];
    Answer { status, headers, body: if is_chunked { joined(body) } else { body.to_vec() } }
}

fn joined(mut body: &[u8]) -> Vec<u8> {
    let mut whole = Vec::new();
    while let Some(end) = body.windows(2).position(|two| two == b"\r\n") {
        let length = usize::from_str_radix(str::from_utf8(&body[..end]).unwrap(), 16).unwrap();
        if length == 0 {
            break;
        }
        whole.extend_from_slice(&body[end + 2..][..length]);
        body = &body[end + 2 + length + 2..];
    }
    whole
}

impl Cluster {
    /// Starts all nodes with HTTP, and waits until each answers.
    pub fn serve(self) -> Self {
        let mut nodes = self.no_console().http();
        nodes.start_all();
        for at in &nodes.web {
            assert!(eventually(|| is_ready(*at)), "no answer at {at}");
        }
        nodes
    }
}

fn is_ready(at: SocketAddr) -> bool {
    // Whatever the answer is: it comes from the cluster.
    TcpStream::connect(at).is_ok() && get(at, "/v1/kv/is-anybody-there").status != 503
}
