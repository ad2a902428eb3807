//! Queries that a member answers itself, at once and without a leader.
//!
//! They start with bytes that no state machine's query does, so earlier versions refuse them as malformed.

use coracle::{Epoch, Index};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Probe<'a> {
    /// Asks for the state machine's name, an `Option<String>`.
    Name,
    /// Asks for the digest of the state at an index, a [`Progress`]. The leader adds its own once it has it.
    Digest { epoch: Epoch, index: Index, leader: Option<Digest> },
    /// Carries part of a command, and asks whether the member can decode it: a [`Sampled`].
    Sample {
        checksum: u32,
        length: usize,
        offset: usize,
        #[serde(borrow, with = "serde_bytes")]
        part: &'a [u8],
    },
}

/// The digest of a state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    pub value: u64,
    /// Identify the program and the structure of its state. A new version may have other fields, so
    /// digests are compared only if one of the two is equal.
    pub build: u64,
    pub shape: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    Pending,
    /// The member was past the index already, or takes no digests.
    Missed,
    Done(Digest),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sampled {
    Incomplete,
    Decodes,
    Fails(String),
}

/// The outcome of a probe.
pub enum Probed<T> {
    Answer(T),
    /// The node has an earlier version.
    Unsupported,
    Silent,
}

impl<'a> Probe<'a> {
    pub fn encode(&self) -> Vec<u8> {
        append(MAGIC.to_vec(), self)
    }

    pub fn decode(query: &'a [u8]) -> Option<Self> {
        postcard::from_bytes(query.strip_prefix(MAGIC)?).ok()
    }
}

impl Digest {
    /// Whether the states differ, or `None` if the digests cannot tell.
    pub fn differs_from(self, other: Self) -> Option<bool> {
        (self.build == other.build || self.shape == other.shape)
            .then_some(self.value != other.value)
    }
}

impl Probed<Option<String>> {
    /// The name of the node's machine, if it has answered. Earlier versions have none.
    pub fn name(self) -> Option<Option<String>> {
        match self {
            Self::Answer(name) => Some(name),
            Self::Unsupported => Some(None),
            Self::Silent => None,
        }
    }
}

pub fn is_probe(query: &[u8]) -> bool {
    query.starts_with(MAGIC)
}

/// Appends the postcard encoding of one of our own types.
pub fn append(bytes: Vec<u8>, value: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(value, bytes).expect("a vector grows, and our types have known lengths")
}

/// It starts with an overlong varint.
const MAGIC: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xffcoracle";
