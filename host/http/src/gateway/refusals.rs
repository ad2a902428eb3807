//! Logs and counts refused client certificates.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use coracle_server::internal::{CertificateFault, Staleness};
use log::warn;
use tokio_rustls::rustls::pki_types::UnixTime;

use super::authorities::Refusal;

/// The refusals of one listener.
pub struct Refusals {
    staleness: Option<Staleness>,
    /// Those that were logged within the last minute.
    logged: Mutex<Vec<(Client, Instant)>>,
}

/// An address, a subject and its fault.
type Client = (IpAddr, String, CertificateFault);

impl Refusals {
    pub fn new(staleness: Option<Staleness>) -> Self {
        Self { staleness, logged: Mutex::default() }
    }

    /// Counts a refusal, and logs it unless that would repeat a line or flood the log.
    pub fn record(&self, from: SocketAddr, refusal: &Refusal) {
        if let Some(staleness) = &self.staleness {
            staleness.count_refusal(refusal.fault, UnixTime::now().as_secs());
        }
        let (ip, subject) = (from.ip().to_canonical(), &refusal.subject);
        if self.is_new((ip, subject.clone(), refusal.fault), Instant::now()) {
            warn!("the certificate of the client {subject:?} at {ip} is refused: {refusal}");
        }
    }

    /// The limit per address keeps one client from crowding out the others' lines.
    fn is_new(&self, client: Client, now: Instant) -> bool {
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|(_, at)| now.duration_since(*at) < LOG_INTERVAL);
        let is_new = logged.len() < MAX_LINES
            && logged.iter().all(|(known, _)| *known != client)
            && logged.iter().filter(|((ip, ..), _)| *ip == client.0).count()
                < MAX_LINES_PER_ADDRESS;
        if is_new {
            logged.push((client, now));
        }
        is_new
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.fault.text())?;
        match self.fault {
            CertificateFault::Other => write!(f, " ({})", self.error),
            CertificateFault::Version1 => {
                f.write_str("; `openssl x509 -req` makes that with -extfile")
            }
            CertificateFault::IsAuthority => {
                f.write_str("; issue a certificate with CA:FALSE for the client")
            }
            CertificateFault::Algorithm => {
                f.write_str("; use P-256, P-384, Ed25519 or RSA, with SHA-256 or SHA-384")
            }
            _ => Ok(()),
        }
    }
}

const LOG_INTERVAL: Duration = Duration::from_secs(60);
const MAX_LINES: usize = 32;
const MAX_LINES_PER_ADDRESS: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_logged_in_a_few_lines_a_minute() {
        let (refusals, start) = (Refusals::new(None), Instant::now());
        let is_logged = |host: u8, name: u8, now| {
            let client = ([10, 0, 0, host].into(), name.to_string(), CertificateFault::Expired);
            refusals.is_new(client, now)
        };
        assert_eq!((0..100).filter(|_| is_logged(0, 0, start)).count(), 1);
        assert_eq!((0..100).filter(|name| is_logged(1, *name, start)).count(), 4);
        assert_eq!((2..100).filter(|host| is_logged(*host, 0, start)).count(), 32 - 5);
        assert!(is_logged(0, 0, start + LOG_INTERVAL));
    }
}
