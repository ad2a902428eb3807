//! The fields of a certificate that rustls does not expose. TLS may accept a certificate that this
//! stricter parser does not.

use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::Decode as _;

pub type Certificate = CertificateInner<Raw>;

/// When a certificate is valid, in seconds since 1970. Both ends are included.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    pub start: u64,
    pub end: u64,
}

impl Validity {
    pub fn of(der: &CertificateDer<'_>) -> Option<Self> {
        parse(der).as_ref().map(Self::of_parsed)
    }

    fn of_parsed(certificate: &Certificate) -> Self {
        let validity = certificate.tbs_certificate().validity();
        let [start, end] =
            [validity.not_before, validity.not_after].map(|it| it.to_unix_duration().as_secs());
        Self { start, end }
    }

    pub fn contains(self, time: UnixTime) -> bool {
        (self.start..=self.end).contains(&time.as_secs())
    }
}

pub fn parse(der: &CertificateDer<'_>) -> Option<Certificate> {
    Certificate::from_der(der).ok()
}

/// When `new` becomes valid, if it has the name and key of `old` and ends later.
pub fn renewal_start(new: &Certificate, old: &Certificate) -> Option<u64> {
    let [next, last] = [new, old].map(Validity::of_parsed);
    let [new, old] = [new, old].map(Certificate::tbs_certificate);
    let is_same = new.subject() == old.subject()
        && new.subject_public_key_info() == old.subject_public_key_info();
    (is_same && next.end > last.end).then_some(next.start)
}

/// The subject for a log line, truncated since it is untrusted.
pub fn subject(der: &CertificateDer<'_>) -> String {
    let subject = parse(der).map(|it| it.tbs_certificate().subject().to_string());
    subject.unwrap_or_default().chars().take(MAX_SUBJECT_CHARS).collect()
}

const MAX_SUBJECT_CHARS: usize = 200;
