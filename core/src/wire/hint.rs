//! Extensions in the first bytes of a request's padding, which older versions ignore.

use crate::types::Term;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PaddingHint {
    None,
    /// The reply may include fields that older clients do not understand.
    More,
    /// The request is valid only in this term.
    InTerm(Term),
    /// The session is for commands that need no copies, so opening it needs none either.
    WithoutCopies,
}

impl PaddingHint {
    pub(crate) fn bytes(self) -> [u8; 9] {
        let (first, term) = match self {
            Self::None => (0, 0),
            Self::More => (1, 0),
            Self::InTerm(term) => (2, term.0),
            Self::WithoutCopies => (3, 0),
        };
        let [a, b, c, d, e, f, g, h] = term.to_le_bytes();
        [first, a, b, c, d, e, f, g, h]
    }

    pub(crate) fn read(padding: &[u8]) -> Self {
        match padding {
            [1, ..] => Self::More,
            [2, a, b, c, d, e, f, g, h, ..] => {
                Self::InTerm(Term(u64::from_le_bytes([*a, *b, *c, *d, *e, *f, *g, *h])))
            }
            [3, ..] => Self::WithoutCopies,
            _ => Self::None,
        }
    }
}
