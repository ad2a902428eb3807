//! Extensions in the first bytes of a request's padding. A node ignores those that it does not know.

#[cfg(feature = "alloc")]
use crate::lanes::SessionKind;
use crate::types::{Epoch, Index, SessionId, Term};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PaddingHint {
    None,
    /// Asks for all fields of the status.
    More,
    /// The request is valid only in this term.
    InTerm(Term),
    Open {
        /// The session is for commands that need no copies, so opening it needs none either.
        without_copies: bool,
        /// The encoded `SessionKind`.
        kind: u64,
    },
    /// A membership change is valid only for the configuration with this tag. Zero asks for the
    /// tag.
    InConfiguration(u64),
    /// Turns a request for the status into the question whether to keep this session.
    Check {
        session: SessionId,
        wants_wide: bool,
    },
    /// Turns a request for the status into the notice that this session's client has ended.
    Close(SessionId),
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
            Self::Open { without_copies, kind } => (if without_copies { 3 } else { 0 }, kind),
            Self::InConfiguration(tag) => (4, tag),
            Self::Check { session, wants_wide } => (5 + u8::from(wants_wide), session.0),
            Self::Close(session) => (7, session.0),
        };
        let [a, b, c, d, e, f, g, h] = value.to_le_bytes();
        [first, a, b, c, d, e, f, g, h]
    }

    pub(crate) fn read(padding: &[u8]) -> Self {
        let Some((&first, rest)) = padding.split_first() else { return Self::None };
        match (first, rest.first_chunk().copied().map(u64::from_le_bytes)) {
            (0, Some(kind @ 1..)) => Self::Open { without_copies: false, kind },
            (1, _) => Self::More,
            (2, Some(term)) => Self::InTerm(Term(term)),
            (3, kind) => Self::Open { without_copies: true, kind: kind.unwrap_or(0) },
            (4, Some(tag)) => Self::InConfiguration(tag),
            (5 | 6, Some(id)) => Self::Check { session: SessionId(id), wants_wide: first == 6 },
            (7, Some(id)) => Self::Close(SessionId(id)),
            _ => Self::None,
        }
    }
}

#[cfg(feature = "alloc")]
impl PaddingHint {
    pub(crate) fn encode_kind(kind: SessionKind) -> u64 {
        match kind {
            SessionKind::Plain => 0,
            SessionKind::Wide => 1,
            SessionKind::Member(id) => 2 | u64::from(id.0) << 32,
        }
    }

    pub(crate) fn session_kind(self) -> SessionKind {
        let Self::Open { kind, .. } = self else { return SessionKind::Plain };
        match (kind & 0xff, u32::try_from(kind >> 32)) {
            (1, _) => SessionKind::Wide,
            (2, Ok(id)) => SessionKind::Member(crate::types::NodeId(id)),
            _ => SessionKind::Plain,
        }
    }
}
