//! Secrets, derived keys and their permissions.

use chacha20::{R20, hchacha};
use heapless::Vec;
#[cfg(feature = "zeroize")]
use zeroize::Zeroize;

use crate::status::SpareKeys;

/// A secret with its permissions, or the absence of encryption.
///
/// A secret is 32 random bytes, never a password.
#[derive(Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Key {
    /// Allows unsealed datagrams, which anyone can send and read. A node with this among its keys
    /// is unprotected.
    Plain,
    /// Permits everything.
    Member([u8; 32]),
    /// Permits membership changes, leadership transfers and recovery, plus client operations.
    Operator([u8; 32]),
    /// Permits commands, queries, and reading the status and the member list.
    Client([u8; 32]),
}

/// The reason a set of keys is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum KeyError {
    /// The set is empty.
    NoKey,
    /// There are more than [`MAX_KEYS`] secrets.
    TooMany,
    /// Two secrets are equal, or have the same [name](Key::name).
    SameName,
    /// A member was given a key with fewer permissions.
    NotForMembers,
}

impl core::fmt::Display for KeyError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::NoKey => f.write_str("there is no key"),
            Self::TooMany => write!(f, "there are more than {MAX_KEYS} keys"),
            Self::SameName => f.write_str(
                "two keys are the same, or have the same name by chance: make another one",
            ),
            Self::NotForMembers => {
                f.write_str("a member needs a key of members, not of operators or clients")
            }
        }
    }
}

impl core::error::Error for KeyError {}

/// The maximum number of secrets per process: the current one and those being rotated.
pub const MAX_KEYS: usize = 3;

impl Key {
    /// Derives the operator key. Returns `None` if this key has fewer permissions.
    #[must_use]
    pub fn operator(&self) -> Option<Self> {
        match self {
            Self::Member(secret) => Some(Self::Operator(derive(secret, b"coracle operator"))),
            Self::Operator(_) => Some(*self),
            Self::Client(_) | Self::Plain => None,
        }
    }

    /// Derives the client key.
    #[must_use]
    pub fn client(&self) -> Option<Self> {
        match self.operator() {
            Some(Self::Operator(secret)) => {
                Some(Self::Client(derive(&secret, b"coracle a client")))
            }
            Some(_) | None => matches!(self, Self::Client(_)).then_some(*self),
        }
    }

    /// Checks that a member, or a client, can use these keys together.
    ///
    /// # Errors
    /// The [`KeyError`] that [`Envelope::new`](crate::Envelope::new) would return.
    pub fn check_all(keys: &[Self], is_member: bool) -> Result<(), KeyError> {
        Keys::new(keys, is_member).map(drop)
    }

    /// The key's public identifier, from 1 to 63, which derived keys share. Zero means unsealed.
    #[must_use]
    pub fn name(&self) -> u8 {
        match self.client() {
            Some(Self::Client(secret)) => {
                let [first, ..] = derive(&secret, b"coracle key's id");
                1 + first % 63
            }
            Some(_) | None => 0,
        }
    }

    /// Like the [name](Self::name), but long enough to tell any two keys apart.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        match self.client() {
            Some(Self::Client(secret)) => {
                let derived = derive(&secret, b"coracle key's id");
                derived.last_chunk().copied().map_or(0, u64::from_le_bytes)
            }
            Some(_) | None => 0,
        }
    }

    const fn scope(&self) -> Option<Scope> {
        match self {
            Self::Plain => None,
            Self::Member(_) => Some(Scope::Member),
            Self::Operator(_) => Some(Scope::Operator),
            Self::Client(_) => Some(Scope::Client),
        }
    }

    /// The secret that seals datagrams at this key's own scope.
    fn sealing(&self) -> [u8; 32] {
        match self {
            Self::Plain => [0; 32],
            Self::Member(secret) | Self::Operator(secret) | Self::Client(secret) => {
                derive(secret, b"coracle datagram")
            }
        }
    }
}

/// A key is `Copy`, so its owner wipes it: wrap it in `Zeroizing`.
#[cfg(feature = "zeroize")]
impl Zeroize for Key {
    fn zeroize(&mut self) {
        match self {
            Self::Plain => {}
            Self::Member(secret) | Self::Operator(secret) | Self::Client(secret) => {
                secret.zeroize();
            }
        }
    }
}

/// Hides the secret.
impl core::fmt::Debug for Key {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self.scope() {
            None => f.write_str("Plain"),
            Some(scope) => write!(f, "{scope:?}({})", self.name()),
        }
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Key {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Key({})", self.name());
    }
}

fn derive(secret: &[u8; 32], label: &[u8; 16]) -> [u8; 32] {
    hchacha::<R20>(&(*secret).into(), &(*label).into()).into()
}

/// The audience that a datagram is sealed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    Member,
    Operator,
    Client,
}

/// The header byte that identifies a datagram's key and scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeyName {
    pub(super) name: u8,
    pub(super) scope: Scope,
}

impl KeyName {
    pub(super) const fn from_byte(byte: u8) -> Option<Self> {
        let scope = match byte >> 6 {
            0 => Scope::Member,
            1 => Scope::Operator,
            2 => Scope::Client,
            _ => return None,
        };
        Some(Self { name: byte & 63, scope })
    }

    pub(super) const fn byte(self) -> u8 {
        self.name
            | match self.scope {
                Scope::Member => 0,
                Scope::Operator => 1 << 6,
                Scope::Client => 2 << 6,
            }
    }
}

/// The keys of one process.
#[derive(Clone, Debug)]
pub(super) struct Keys {
    secrets: Vec<Secret, MAX_KEYS>,
    /// Whether unsealed datagrams are accepted, and whether ours are sent unsealed.
    pub(super) takes_plain: bool,
    is_plain: bool,
}

/// The sealing keys of a secret, for each scope that its holder may use.
#[derive(Clone)]
struct Secret {
    name: u8,
    scope: Scope,
    member: [u8; 32],
    operator: [u8; 32],
    client: [u8; 32],
}

impl Secret {
    fn new(key: &Key) -> Option<Self> {
        let sealing = |key: Option<Key>| key.map_or([0; 32], |key| key.sealing());
        Some(Self {
            name: key.name(),
            scope: key.scope()?,
            member: key.sealing(),
            operator: sealing(key.operator()),
            client: sealing(key.client()),
        })
    }
}

#[cfg(feature = "zeroize")]
impl Drop for Secret {
    fn drop(&mut self) {
        [&mut self.member, &mut self.operator, &mut self.client]
            .into_iter()
            .for_each(Zeroize::zeroize);
    }
}

impl core::fmt::Debug for Secret {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{:?}({})", self.scope, self.name)
    }
}

impl Keys {
    pub(super) fn new(keys: &[Key], is_member: bool) -> Result<Self, KeyError> {
        let mut secrets = Vec::<Secret, MAX_KEYS>::new();
        for secret in keys.iter().filter_map(Secret::new) {
            if is_member && secret.scope != Scope::Member {
                return Err(KeyError::NotForMembers);
            }
            if secrets.iter().any(|other| other.name == secret.name) {
                return Err(KeyError::SameName);
            }
            secrets.push(secret).map_err(|_| KeyError::TooMany)?;
        }
        let is_plain = matches!(keys.first().ok_or(KeyError::NoKey)?, Key::Plain);
        let takes_plain = keys.contains(&Key::Plain);
        Ok(Self { secrets, takes_plain, is_plain })
    }

    /// The key for messages that this process initiates; `None` while those are unsealed.
    pub(super) fn own(&self, is_member: bool) -> Option<KeyName> {
        let secret = self.secrets.first().filter(|_| !self.is_plain)?;
        // Holding a member key does not make a client a member.
        let scope = if is_member { secret.scope } else { secret.scope.max(Scope::Operator) };
        Some(KeyName { name: secret.name, scope })
    }

    pub(super) fn spare(&self) -> SpareKeys {
        let secrets = self.secrets.iter().skip(usize::from(!self.is_plain));
        let plain = (self.takes_plain && !self.is_plain).then_some(0);
        let mut slots = [0; MAX_KEYS];
        for (slot, name) in slots.iter_mut().zip(secrets.map(|secret| secret.name).chain(plain)) {
            *slot = name.saturating_add(1);
        }
        SpareKeys(slots)
    }

    pub(super) fn find(&self, key: KeyName) -> Option<&[u8; 32]> {
        let secret = self.secrets.iter().find(|secret| secret.name == key.name)?;
        if key.scope < secret.scope {
            return None;
        }
        Some(match key.scope {
            Scope::Member => &secret.member,
            Scope::Operator => &secret.operator,
            Scope::Client => &secret.client,
        })
    }
}
