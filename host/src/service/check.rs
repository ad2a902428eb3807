//! Runs a health check.

use std::io::{self, Error, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use coracle_server::internal::duration;
use coracle_service::{Check, Probe};

use super::shell;

/// Blocks until the check has passed, failed or timed out.
pub fn run(service: &str, check: &Check) -> Result<(), String> {
    let (probe, timeout) = (&check.probe, check.timeout);
    let Some(endpoint) = probe.endpoint() else {
        return shell::run(&probe.to_string(), &[("CORACLE_SERVICE", service.into())], timeout);
    };
    let deadline = Instant::now() + timeout;
    let checked = connect(&endpoint, deadline).and_then(|stream| match probe {
        Probe::Http { authority, path } => get(stream, authority, path, deadline),
        Probe::Tcp(_) | Probe::Command(_) => Ok(()),
    });
    // The path may hold a secret, and this text is published.
    checked.map_err(|error| match error.kind() {
        ErrorKind::TimedOut | ErrorKind::WouldBlock => {
            format!("{endpoint}: no answer within {}", duration::format(timeout))
        }
        _ => format!("{endpoint}: {error}"),
    })
}

fn connect(endpoint: &str, deadline: Instant) -> io::Result<TcpStream> {
    let mut last = Error::other("the name has no address");
    for address in endpoint.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, time_left(deadline)?) {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn get(mut stream: TcpStream, authority: &str, path: &str, deadline: Instant) -> io::Result<()> {
    stream.set_write_timeout(Some(time_left(deadline)?))?;
    let headers = "User-Agent: coracle\r\nConnection: close";
    stream.write_all(
        format!("GET {path} HTTP/1.1\r\nHost: {authority}\r\n{headers}\r\n\r\n").as_bytes(),
    )?;
    let (mut answer, mut buffer) = (Vec::new(), [0; 4096]);
    while answer.len() < STATUS_END {
        stream.set_read_timeout(Some(time_left(deadline)?))?;
        match stream.read(&mut buffer)? {
            0 => break,
            length => answer.extend(&buffer[..length]),
        }
    }
    let status =
        answer.strip_prefix(b"HTTP/1.").and_then(|_| answer.get(STATUS_END - 3..STATUS_END));
    match status.and_then(|digits| str::from_utf8(digits).ok()?.parse::<u16>().ok()) {
        Some(200..400) => Ok(()),
        Some(status) => Err(Error::other(format!("status {status}"))),
        None => Err(Error::other("the answer is not HTTP")),
    }
}

fn time_left(deadline: Instant) -> io::Result<Duration> {
    let time_left = deadline.saturating_duration_since(Instant::now());
    if time_left.is_zero() { Err(ErrorKind::TimedOut.into()) } else { Ok(time_left) }
}

const STATUS_END: usize = "HTTP/1.1 200".len();
