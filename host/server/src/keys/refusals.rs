//! The TLS certificates of clients that a node has refused.

use std::fmt;
use std::time::Duration;

use coracle::Status;
use serde::Serialize;

use crate::text::duration;

/// Why a client's certificate is refused, with its number in a status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateFault {
    /// None of those below.
    Other = 0,
    /// It has expired.
    Expired = 1,
    /// Its validity has not begun.
    NotValidYet = 2,
    /// No listed authority has signed it.
    UnknownAuthority = 3,
    /// Its authority or an intermediate is not valid now.
    InvalidAuthority = 4,
    /// Its extended key usage excludes clients, or an intermediate's does.
    NotForClients = 5,
    /// It has X.509 version 1.
    Version1 = 6,
    /// Its key or signature is of an unsupported kind.
    Algorithm = 7,
    /// It is marked as an authority's.
    IsAuthority = 8,
}

impl CertificateFault {
    /// The reason in words.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::Other => "it is invalid",
            Self::Expired => "it has expired",
            Self::NotValidYet => "it is not valid yet",
            Self::UnknownAuthority => "its authority is not in the file of --http-client-ca",
            Self::InvalidAuthority => {
                "its authority or an intermediate has expired, or is not valid yet"
            }
            Self::NotForClients => "its extended key usage, or an intermediate's, lacks clientAuth",
            Self::Version1 => "it has X.509 version 1, and version 3 is needed",
            Self::Algorithm => "its key or signature algorithm is not supported",
            Self::IsAuthority => "it is marked as an authority (CA:TRUE)",
        }
    }

    fn from_number(number: u8) -> Self {
        let all = [
            Self::Expired,
            Self::NotValidYet,
            Self::UnknownAuthority,
            Self::InvalidAuthority,
            Self::NotForClients,
            Self::Version1,
            Self::Algorithm,
            Self::IsAuthority,
        ];
        all.into_iter().find(|it| *it as u8 == number).unwrap_or(Self::Other)
    }
}

/// The client certificates that a node has refused. Anyone who reaches its port can cause these, so
/// they are not a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Refusals {
    /// How many, since the node started.
    pub count: u64,
    /// The age of the last one, by the node's clock.
    pub seconds_ago: u64,
    /// Why the last one was refused.
    pub reason: &'static str,
}

impl Refusals {
    /// The refusals in a status, if there were any.
    #[must_use]
    pub fn of(status: &Status) -> Option<Self> {
        let refused = status.outsiders.refused_certificates?;
        Some(Self {
            count: refused.count,
            seconds_ago: status.date?.saturating_sub(refused.date),
            reason: CertificateFault::from_number(refused.reason).text(),
        })
    }
}

impl fmt::Display for Refusals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, seconds_ago, reason } = *self;
        match count {
            1 => f.write_str("a client certificate")?,
            _ => write!(f, "client certificates {count} times, the last")?,
        }
        write!(f, " {} ago: {reason}", duration::format(Duration::from_secs(seconds_ago.max(1))))
    }
}
