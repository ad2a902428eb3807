//! The encoding of an invitation as one word.

use std::net::SocketAddr;
use std::{fmt, io};

use coracle::Epoch;
use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Serialize};

/// What a machine needs to join. It is as secret as the key, so it has no `Debug`.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    pub secret: [u8; 32],
    pub servers: Vec<SocketAddr>,
    /// The options in [`SHARED`] that are set, and their values.
    pub options: Vec<(String, String)>,
    /// The epochs that the cluster descends from. They follow the rest, in 8 bytes each.
    #[serde(skip)]
    pub ancestors: Vec<Epoch>,
}

impl Invitation {
    pub fn encode(&self) -> io::Result<String> {
        let mut bytes = postcard::to_vec(self).map_err(io::Error::other)?;
        bytes.extend(self.ancestors.iter().flat_map(|epoch| epoch.0.to_le_bytes()));
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        Ok(format!("{PREFIX}{}", BASE64URL_NOPAD.encode(&bytes)))
    }

    /// Finds an invitation in pasted text, even if it is quoted or wrapped. Errors never repeat the
    /// text.
    pub fn decode(text: &str) -> Result<Self, DecodeError> {
        let Some((_, rest)) = text.rsplit_once(PREFIX) else {
            let mut versions = text.split("coracle").skip(1).filter_map(|it| it.split_once('-'));
            let is_later = versions.any(|(version, _)| version.parse::<u8>().is_ok());
            return Err(if is_later { DecodeError::Later } else { DecodeError::Missing });
        };
        let is_digit = |it: char| it.is_ascii_alphanumeric() || "-_".contains(it);
        let mut digits = String::new();
        for piece in rest.split(|it| !is_digit(it)).filter(|piece| !piece.is_empty()) {
            digits.push_str(piece);
            if let Some(invitation) = Self::from_digits(&digits) {
                return Ok(invitation);
            }
        }
        Err(DecodeError::Damaged)
    }

    fn from_digits(digits: &str) -> Option<Self> {
        let bytes = BASE64URL_NOPAD.decode(digits.as_bytes()).ok()?;
        let (bytes, checksum) = bytes.split_last_chunk()?;
        let (mut invitation, rest): (Self, _) = postcard::take_from_bytes(bytes).ok()?;
        invitation.ancestors =
            rest.as_chunks().0.iter().map(|it| Epoch(u64::from_le_bytes(*it))).collect();
        let is_valid = crc32fast::hash(bytes).to_le_bytes() == *checksum
            && !invitation.servers.is_empty()
            && invitation.options.iter().all(|(key, _)| SHARED.contains(&key.as_str()));
        is_valid.then_some(invitation)
    }
}

/// Why a text gives no invitation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    Missing,
    /// It has a later version of the format.
    Later,
    Damaged,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => {
                "that is not an invitation, which starts with coracle1-: `coracle invite` prints \
                 one on any member"
            }
            Self::Later => {
                "the invitation is from a later version of coracle: upgrade this machine"
            }
            Self::Damaged => "the invitation is incomplete or mistyped: copy all of it again",
        })
    }
}

impl std::error::Error for DecodeError {}

/// The options that must be the same on all machines.
pub const SHARED: [&str; 3] = ["profile", "heartbeat", "election"];
/// The digit is the version of the format.
const PREFIX: &str = "coracle1-";

#[cfg(test)]
mod tests {
    use super::*;

    /// An invitation without ancestors, as users have stored it. Never edit it.
    const FROZEN: &str = "coracle1-BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcCAAoAAAGoRgH9AAAAAAAAAAAAAAAAAAACqEYBB3Byb2ZpbGUDd2Fu8xE3TA";

    fn sample() -> Invitation {
        let servers = ["10.0.0.1:9000", "[fd00::2]:9000"].map(|it| it.parse().unwrap()).into();
        Invitation {
            secret: [7; 32],
            servers,
            options: vec![("profile".into(), "wan".into())],
            ancestors: Vec::new(),
        }
    }

    #[test]
    fn an_invitation_is_found_however_it_was_pasted() {
        assert_eq!(sample().encode().unwrap(), FROZEN);
        let (start, end) = FROZEN.split_at(40);
        for text in [
            FROZEN.to_owned(),
            format!("  \"{FROZEN}\"\r\n"),
            format!("\u{201c}{FROZEN}\u{201d}."),
            format!("Run `coracle join`. Keep it secret:\n{FROZEN}\nroot@a:~# "),
            format!("> {start}\r\n> {end}\r\nRegards"),
        ] {
            assert!(Invitation::decode(&text) == Ok(sample()), "{text}");
        }
    }

    #[test]
    fn ancestors_follow_what_the_first_version_reads() {
        let invitation = Invitation { ancestors: vec![Epoch(5), Epoch(u64::MAX)], ..sample() };
        let text = invitation.encode().unwrap();
        assert!(Invitation::decode(&text) == Ok(invitation));
        let bytes = BASE64URL_NOPAD.decode(&text.as_bytes()[PREFIX.len()..]).unwrap();
        assert!(postcard::from_bytes(&bytes[..bytes.len() - 4]) == Ok(sample()));
    }

    #[test]
    fn a_cut_or_mistyped_invitation_is_refused() {
        for at in PREFIX.len()..FROZEN.len() {
            let (start, end) = FROZEN.split_at(at);
            assert_eq!(Invitation::decode(start).err(), Some(DecodeError::Damaged), "{at}");
            let other = if end.starts_with('x') { 'y' } else { 'x' };
            let mistyped = format!("{start}{other}{}", &end[1..]);
            assert_eq!(Invitation::decode(&mistyped).err(), Some(DecodeError::Damaged), "{at}");
        }
        assert_eq!(Invitation::decode("member 0f0f").err(), Some(DecodeError::Missing));
        assert_eq!(Invitation::decode("coracle2-AAAA").err(), Some(DecodeError::Later));
    }

    #[test]
    fn an_invitation_sets_only_the_timing() {
        let options = vec![("http-token-file".into(), "/etc/shadow".into())];
        let text = Invitation { options, ..sample() }.encode().unwrap();
        assert_eq!(Invitation::decode(&text).err(), Some(DecodeError::Damaged));
    }
}
