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
pub fn answers_on_ipv6_only(ipv4: &[SocketAddr], ipv6: &[SocketAddr]) -> bool {
    let (mut ipv4, mut ipv6) = (Probes::new(ipv4), Probes::new(ipv6));
    let mut deadline = Instant::now() + PROBE_LIMIT;
    let mut next = Instant::now();
    loop {
        let now = Instant::now();
        if now >= next {
            ipv4.send_all();
            ipv6.send_all();
            next = now + RESEND_INTERVAL;
        }
        match (ipv4.receive(), ipv6.receive()) {
            (ProbeResult::Answer, _) | (_, ProbeResult::Refusal) => return false,
            (ProbeResult::Refusal, ProbeResult::Answer) => return true,
            (ProbeResult::Nothing, ProbeResult::Answer) => {
                deadline = deadline.min(now + IPV4_GRACE);
            }
            (ProbeResult::Nothing | ProbeResult::Refusal, ProbeResult::Nothing) => {}
        }
        if now >= deadline {
            return ipv6.has_answered;
        }
        thread::sleep(PAUSE);
    }
}

/// Status probes to the servers of one family.
struct Probes {
    /// The probes that may still be answered.
    sockets: Vec<(UdpSocket, Vec<u8>)>,
    has_answered: bool,
}

enum ProbeResult {
    Answer,
    Nothing,
    /// The port is closed.
    Refusal,
}

impl Probes {
    fn new(servers: &[SocketAddr]) -> Self {
        let sockets =
            servers.iter().filter_map(|to| Some((connect(*to).ok()?, status_request(*to)?)));
        Self { sockets: sockets.collect(), has_answered: false }
    }

    fn send_all(&self) {
        for (socket, request) in &self.sockets {
            // The next receive reports a failure.
            let _sent = socket.send(request);
        }
    }

    fn receive(&mut self) -> ProbeResult {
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
            (true, _) => ProbeResult::Answer,
            (false, false) => ProbeResult::Nothing,
            (false, true) => ProbeResult::Refusal,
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
fn status_request(address: SocketAddr) -> Option<Vec<u8>> {
    let mut client = platform::client(&[Server { address, id: None }]).ok()?;
    client.status(Some(0)).ok()?;
    match client.poll(&mut [0; DATAGRAM_BYTES as usize])? {
        ClientEvent::Send { datagram, .. } => Some(datagram.to_vec()),
        ClientEvent::Finished { .. } => None,
    }
}

const PROBE_LIMIT: Duration = Duration::from_millis(500);
/// How long to wait for an IPv4 answer after an IPv6 one.
const IPV4_GRACE: Duration = Duration::from_millis(50);
const RESEND_INTERVAL: Duration = Duration::from_millis(100);
const PAUSE: Duration = Duration::from_micros(100);
