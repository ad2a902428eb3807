//! Extensions in the first bytes of a request's padding.

use crate::types::{Epoch, Index, Term};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PaddingHint {
    None,
    /// Asks for all fields of the status.
    More,
    /// The request is valid only in this term.
    InTerm(Term),
    /// The session is for commands that need no copies, so opening it needs none either.
    WithoutCopies,
    /// A membership change is valid only for the configuration with this tag. Zero asks for the
    /// tag.
    InConfiguration(u64),
}

impl PaddingHint {
    /// Epochs are random, so the tags of two clusters differ even at the same version.
    pub(crate) const fn in_configuration(epoch: Epoch, version: Index) -> Self {
        Self::InConfiguration(epoch.0 ^ version.0)
    }

    pub(crate) fn bytes(self) -> [u8; 9] {
        let (first, value) = match self {
            Self::None => (0, 0),
            Self::More => (1, 0),
            Self::InTerm(term) => (2, term.0),
            Self::WithoutCopies => (3, 0),
            Self::InConfiguration(tag) => (4, tag),
        };
        let [a, b, c, d, e, f, g, h] = value.to_le_bytes();
        [first, a, b, c, d, e, f, g, h]
    }

    pub(crate) fn read(padding: &[u8]) -> Self {
        match padding {
            [1, ..] => Self::More,
            [2, a, b, c, d, e, f, g, h, ..] => {
                Self::InTerm(Term(u64::from_le_bytes([*a, *b, *c, *d, *e, *f, *g, *h])))
            }
            [3, ..] => Self::WithoutCopies,
            [4, a, b, c, d, e, f, g, h, ..] => {
                Self::InConfiguration(u64::from_le_bytes([*a, *b, *c, *d, *e, *f, *g, *h]))
            }
            _ => Self::None,
        }
    }
}
