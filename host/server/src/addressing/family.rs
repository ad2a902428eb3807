//! Chooses a client's address family where names resolve to both.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use coracle::{ClientEvent, Server};

use crate::limits::DATAGRAM_BYTES;
use crate::platform;

/// Whether nodes answer over IPv6 only. All addresses are probed at once. The system reports closed
/// ports, so a local node is found without waiting.
pub fn is_newer_only(older: &[SocketAddr], newer: &[SocketAddr]) -> bool {
    let (mut older, mut newer) = (Asked::new(older), Asked::new(newer));
    let mut deadline = Instant::now() + PROBE_LIMIT;
    let mut next = Instant::now();
    loop {
        let now = Instant::now();
        if now >= next {
            older.ask();
            newer.ask();
            next = now + REPEAT;
        }
        match (older.hear(), newer.hear()) {
            (Said::Answer, _) | (_, Said::Refusal) => return false,
            (Said::Refusal, Said::Answer) => return true,
            (Said::Nothing, Said::Answer) => deadline = deadline.min(now + LEAD),
            (Said::Nothing | Said::Refusal, Said::Nothing) => {}
        }
        if now >= deadline {
            return newer.has_answered;
        }
        thread::sleep(PAUSE);
    }
}

/// Status probes to the servers of one family.
struct Asked {
    /// The probes that may still be answered.
    sockets: Vec<(UdpSocket, Vec<u8>)>,
    has_answered: bool,
}

enum Said {
    Answer,
    Nothing,
    /// The port is closed.
    Refusal,
}

impl Asked {
    fn new(servers: &[SocketAddr]) -> Self {
        let sockets = servers.iter().filter_map(|to| Some((connect(*to).ok()?, question(*to)?)));
        Self { sockets: sockets.collect(), has_answered: false }
    }

    fn ask(&self) {
        for (socket, question) in &self.sockets {
            // The next receive reports a failure.
            let _sent = socket.send(question);
        }
    }

    fn hear(&mut self) -> Said {
        let mut has_answered = self.has_answered;
        let mut buffer = [0; DATAGRAM_BYTES as usize];
        self.sockets.retain(|(socket, _)| match socket.recv(&mut buffer) {
            Ok(_) => {
                has_answered = true;
                true
            }
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        });
        self.has_answered = has_answered;
        match (has_answered, self.sockets.is_empty()) {
            (true, _) => Said::Answer,
            (false, false) => Said::Nothing,
            (false, true) => Said::Refusal,
        }
    }
}

/// Opens a connected socket, which is told if the remote port is closed.
fn connect(to: SocketAddr) -> io::Result<UdpSocket> {
    let from: SocketAddr = match to {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(from)?;
    socket.connect(to)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Encodes a status request.
fn question(address: SocketAddr) -> Option<Vec<u8>> {
    let mut client = platform::client(&[Server { address, id: None }]).ok()?;
    client.status(Some(0)).ok()?;
    match client.poll(&mut [0; DATAGRAM_BYTES as usize])? {
        ClientEvent::Send { datagram, .. } => Some(datagram.to_vec()),
        ClientEvent::Finished { .. } => None,
    }
}

const PROBE_LIMIT: Duration = Duration::from_millis(500);
/// How long to wait for an IPv4 answer after an IPv6 one.
const LEAD: Duration = Duration::from_millis(50);
const REPEAT: Duration = Duration::from_millis(100);
const PAUSE: Duration = Duration::from_micros(100);
