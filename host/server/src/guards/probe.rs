//! Queries that a member answers itself, at once and without a leader.
//!
//! They start with bytes that no state machine's query does, so a board refuses them as malformed.

use coracle::{Epoch, Index, NodeId};
use serde::{Deserialize, Serialize};

use super::hash::mix;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Probe<'a> {
    /// Asks for the state machine's name, an `Option<String>`, or for its [`Identity`].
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
    /// Asks for the version of the member's guards, which is [`FORMAT`]. Only 0.1.3 asks.
    Format,
    /// Asks a member to replace its log up to an index by a snapshot: a [`Compacted`].
    Compact { member: NodeId, index: Index },
    /// Asks which other members run another build of its service, a `Vec<NodeId>`.
    Builds,
    /// Asks for the epochs that its cluster was restored or recovered from, a `Vec<Epoch>`.
    Ancestors,
    /// Asks for its [`Standing`](super::standing::Standing), if it has one. The asker adds its epoch.
    Standing { asker: Epoch },
    /// Asks a member for the hash of its database at a marker: [`Contents`]. The asker adds the most
    /// common hash once it knows that.
    Contents { member: NodeId, index: Index, common: Option<u64> },
}

/// The digest of a state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    pub value: u64,
    /// Identify the program and the structure of its state. A new version may have other fields, so
    /// digests are compared only if one of the two is equal, or the outlines agree.
    pub build: u64,
    pub shape: u64,
    /// Only a service has these two.
    pub outline: Option<Outline>,
    pub restored: Option<Restored>,
    /// If a service computes `value` itself, a hash of all that its state serializes. Another build
    /// may compute it differently.
    pub content: Option<u64>,
}

/// The digest that a state has after a restart, which may turn a value into an equal one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restored {
    /// It is costly, so a member takes it only once it has seen another digest than its own.
    NotTaken,
    Taken(u64),
}

/// What a state shows of its types, as a hash for each group of places in it.
///
/// Zero means that nothing is known there, as inside a `None` or an empty collection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline([[u16; 32]; 2]);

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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Compacted {
    Done,
    Saving,
    /// Why it takes no snapshot now.
    Held(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Contents {
    Pending,
    Hashed {
        build: [u8; 4],
        hash: u64,
    },
    Failed(String),
    /// It has passed the marker without a view of it.
    Missed,
}

/// The whole answer to [`Probe::Name`]. It does not decode if the `bool` is missing.
#[derive(Serialize, Deserialize)]
pub struct Identity {
    pub name: Option<String>,
    pub is_store: bool,
}

/// The outcome of a probe.
pub enum Probed<T> {
    Answer(T),
    /// The node does not know the probe, as a board does not.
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
        let agree = self.outline.zip(other.outline).is_some_and(|(ours, theirs)| ours.fits(theirs));
        let is_comparable = self.build == other.build || self.shape == other.shape || agree;
        let has_same_content = self.content.is_some() && self.content == other.content;
        let is_equal = self.values().any(|ours| other.values().any(|theirs| ours == theirs))
            || self.build != other.build && has_same_content;
        let is_final = ![self.restored, other.restored].contains(&Some(Restored::NotTaken));
        (is_comparable && (is_equal || is_final)).then_some(!is_equal)
    }

    /// Whether the comparison has no result only because this state's [`Restored`] digest is
    /// missing.
    pub fn is_in_doubt(self, other: Self) -> bool {
        let [ours, theirs] = [self, other].map(|it| Self { restored: None, ..it });
        self.restored == Some(Restored::NotTaken)
            && self.differs_from(other).is_none()
            && ours.differs_from(theirs).is_some()
    }

    fn values(self) -> impl Iterator<Item = u64> {
        let restored = if let Some(Restored::Taken(it)) = self.restored { Some(it) } else { None };
        restored.into_iter().chain([self.value])
    }
}

impl Outline {
    /// Takes hashes of places, each with a hash of something that was found there, in a fixed order.
    pub fn of(traits: impl IntoIterator<Item = (u64, u64)>) -> Self {
        let mut outline = Self::default();
        for (place, found) in traits {
            let group = &mut outline.0.as_flattened_mut()[usize::from(place.to_le_bytes()[0] % 64)];
            let [low, high, ..] = mix(mix(place, found), (*group).into()).to_le_bytes();
            *group = u16::from_le_bytes([low, high]).max(1);
        }
        outline
    }

    /// Whether nothing suggests that the two states have different types.
    fn fits(self, other: Self) -> bool {
        let mut groups = self.0.as_flattened().iter().zip(other.0.as_flattened());
        groups.all(|(&ours, &theirs)| ours == theirs || ours == 0 || theirs == 0)
    }
}

impl Probed<Option<String>> {
    /// The name of the node's machine, if it has answered. A board has none.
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
pub fn append(mut bytes: Vec<u8>, value: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(value, &mut bytes).expect("our types have known lengths");
    bytes
}

pub const FORMAT: u8 = 3;
/// It starts with an overlong varint.
const MAGIC: &[u8] = b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xffcoracle";
