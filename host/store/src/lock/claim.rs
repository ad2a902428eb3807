//! Locks whose holder sends its own renewals, possibly through another process each time.

use std::fmt;
use std::str::FromStr;

use coracle::Epoch;
use coracle_machines::store::{Command, Life};

use super::keys;
use crate::client::operations;
use crate::client::transport::{CommandError, Request, Transport};
use crate::encoding::encode;
use crate::{StoreError, Until};

/// The proof that lets a holder renew and release its lock from any client, as 32 hexadecimal digits.
///
/// Unlike the fencing token it is not listed, so nobody releases another holder's lock by mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    epoch: Epoch,
    /// The random part of the place's key.
    number: u64,
}

/// A text is not a [`Claim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ParseClaimError;

impl Claim {
    /// Renews the lock with this name, and returns until when it is held. `None` if it is lost.
    ///
    /// # Errors
    /// When no leader answers: retry.
    pub async fn renew(
        self,
        transport: &mut impl Transport,
        name: &str,
    ) -> Result<Option<Until>, StoreError> {
        let Some(key) = self.key(name) else { return Ok(None) };
        let read = transport.fetch(move |reader| Ok((reader.get(&key, 0)?, reader.epoch())));
        let (place, epoch) = read.await?;
        // A recovery may keep the place, but its token is no longer the holder's.
        let life = place.filter(|_| epoch == self.epoch).map(|place| place.life);
        let Some(Life::Lease(lease)) = life else { return Ok(None) };
        Ok(operations::renew(transport, lease).await?.map(|(until, _)| until))
    }

    /// Releases the lock with this name, and returns whether the claim still had its place.
    ///
    /// # Errors
    /// As for a change. Repeating it is safe.
    pub async fn release(
        self,
        transport: &mut impl Transport,
        name: &str,
    ) -> Result<bool, CommandError> {
        let Some(key) = self.key(name) else { return Ok(false) };
        let bytes = encode(&Command::Delete { key: &key });
        let request = Request::Command { bytes, epoch: None, needs_copies: false };
        Ok(transport.submit(request).await?.applied()?.was_set == Some(true))
    }

    /// The claim to the place with this key.
    pub(super) fn of(key: &[u8], epoch: Epoch) -> Option<Self> {
        Some(Self { epoch, number: keys::number_of(key)? })
    }

    fn key(self, name: &str) -> Option<Vec<u8>> {
        Some(keys::place(&keys::line(name)?, self.number))
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.number, self.epoch.0)
    }
}

impl FromStr for Claim {
    type Err = ParseClaimError;

    fn from_str(text: &str) -> Result<Self, ParseClaimError> {
        if text.len() != 32 || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(ParseClaimError);
        }
        let (number, epoch) = text.split_at(16);
        let parse = |digits| u64::from_str_radix(digits, 16).or(Err(ParseClaimError));
        Ok(Self { number: parse(number)?, epoch: Epoch(parse(epoch)?) })
    }
}

impl fmt::Display for ParseClaimError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a claim has 32 hexadecimal digits")
    }
}

impl std::error::Error for ParseClaimError {}
