//! The certificate of a connected client.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use log::warn;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

use super::authorities::{Authorities, Refusal};
use super::x509::{self, Validity};
use crate::expiry::Expiry;

/// A chain that passed a handshake.
pub struct ClientCertificate {
    pub from: SocketAddr,
    end_entity: CertificateDer<'static>,
    intermediates: Vec<CertificateDer<'static>>,
    /// The authorities of the last check, and the last second for which its result holds.
    checked: (Arc<Authorities>, u64),
}

/// Marks a request whose client has shown a valid certificate.
#[derive(Clone, Copy)]
pub struct Certified;

/// When the certificates of the connected and the recent clients expire.
#[derive(Default)]
pub struct Expiries(Mutex<Dates>);

#[derive(Default)]
struct Dates {
    connections: BTreeMap<Expiry, usize>,
    /// By subject: an imminent expiry, and when its client last connected. Some connect only briefly.
    recent: BTreeMap<String, (Expiry, u64)>,
    /// When each was last logged, within the past day.
    logged: BTreeMap<(String, Expiry), u64>,
}

/// Counts a connection in [`Expiries`] until it is dropped.
pub struct Listed<'a>(&'a Expiries, Expiry);

impl ClientCertificate {
    /// Keeps a chain that these authorities have admitted at `since` or later.
    pub fn new(
        from: SocketAddr,
        chain: &[CertificateDer<'static>],
        authorities: Arc<Authorities>,
        since: UnixTime,
    ) -> Option<Self> {
        let (end_entity, intermediates) = chain.split_first()?;
        let end = next_expiry(chain.iter(), &authorities, since);
        let (end_entity, intermediates) = (end_entity.clone(), intermediates.to_vec());
        Some(Self { from, end_entity, intermediates, checked: (authorities, end) })
    }

    /// Verifies the chain again if the authorities have changed, or any certificate has expired.
    /// Returns whether it did.
    ///
    /// # Errors
    /// If it is no longer admitted.
    pub fn check(
        &mut self,
        authorities: &Arc<Authorities>,
        now: UnixTime,
    ) -> Result<bool, Refusal> {
        let is_due = !Arc::ptr_eq(authorities, &self.checked.0) || now.as_secs() > self.checked.1;
        if is_due {
            authorities.verify(&self.end_entity, &self.intermediates, now)?;
            let end =
                next_expiry(self.intermediates.iter().chain([&self.end_entity]), authorities, now);
            self.checked = (Arc::clone(authorities), end);
        }
        Ok(is_due)
    }

    /// Lists the first expiry in its chain. Short-lived certificates do not count: they are always
    /// about to expire, and a program renews them.
    pub fn list_in<'a>(&self, expiries: &'a Expiries, now: UnixTime) -> Option<Listed<'a>> {
        let long_lived = |der| {
            let Validity { start, end } = Validity::of(der)?;
            (end.saturating_sub(start) >= LONG_LIFE_SECONDS).then_some((end, der))
        };
        // A client may send intermediates that it does not need.
        let is_needed = |(end, _): &(u64, &CertificateDer<'_>)| {
            let mut later = self.intermediates.clone();
            later.retain(|der| Validity::of(der).is_none_or(|it| it.end > *end));
            self.checked.0.verify(&self.end_entity, &later, now).is_err()
        };
        let end_entity = long_lived(&self.end_entity);
        let intermediates =
            self.intermediates.iter().take(MAX_INTERMEDIATES).filter_map(long_lived);
        let earlier = intermediates
            .filter(|(end, _)| end_entity.is_none_or(|(end_entity, _)| *end < end_entity));
        let (end, der) = earlier.filter(is_needed).chain(end_entity).min_by_key(|(end, _)| *end)?;
        let intermediate = (*der != self.end_entity).then(|| x509::subject(der));
        Some(expiries.add(Expiry(end), x509::subject(&self.end_entity), intermediate))
    }
}

/// The first expiry from `now` on. A certificate whose dates cannot be read may expire at any time.
fn next_expiry<'a>(
    chain: impl Iterator<Item = &'a CertificateDer<'static>>,
    authorities: &Authorities,
    now: UnixTime,
) -> u64 {
    let now = now.as_secs();
    let ends = chain.map(|der| Validity::of(der).map_or(now, |it| it.end));
    ends.chain(authorities.expiries()).filter(|end| *end >= now).min().unwrap_or(now)
}

impl Expiries {
    pub fn first(&self) -> Option<Expiry> {
        let (now, mut dates) = (UnixTime::now().as_secs(), self.lock());
        dates.recent.retain(|_, (end, at)| now <= end.0 && now.abs_diff(*at) < DAY_SECONDS);
        let recent = dates.recent.values().map(|(expiry, _)| expiry);
        recent.chain(dates.connections.keys().next()).min().copied()
    }

    fn add(&self, expiry: Expiry, client: String, intermediate: Option<String>) -> Listed<'_> {
        let now = UnixTime::now().as_secs();
        let (days, mut dates) = (expiry.0.saturating_sub(now) / DAY_SECONDS, self.lock());
        if days < WARNING_DAYS {
            dates.logged.retain(|_, at| now.abs_diff(*at) < DAY_SECONDS);
            if let Entry::Vacant(entry) = dates.logged.entry((client.clone(), expiry)) {
                entry.insert(now);
                let what =
                    intermediate.map_or("certificate".into(), |it| format!("intermediate {it:?}"));
                warn!("the {what} of the client {client:?} expires in {days} days: renew it");
            }
            dates.recent.insert(client, (expiry, now));
        } else {
            dates.recent.remove(&client);
        }
        *dates.connections.entry(expiry).or_default() += 1;
        Listed(self, expiry)
    }

    fn lock(&self) -> MutexGuard<'_, Dates> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        let counts = &mut self.0.lock().connections;
        if *counts.entry(self.1).and_modify(|count| *count -= 1).or_default() == 0 {
            counts.remove(&self.1);
        }
    }
}

/// The longest chain that rustls follows.
const MAX_INTERMEDIATES: usize = 6;
const WARNING_DAYS: u64 = 14;
const DAY_SECONDS: u64 = 24 * 3600;
const LONG_LIFE_SECONDS: u64 = 30 * DAY_SECONDS;
