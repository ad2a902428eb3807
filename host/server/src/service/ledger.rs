//! What a service's cluster has agreed on about its members and commands.

use std::collections::BTreeMap;

use coracle::NodeId;
use serde::{Deserialize, Serialize};

use super::build::Build;
use crate::guards::hash::{hash_bytes, mix};

/// Every member keeps it, and must arrive at the same.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Ledger {
    pub builds: BTreeMap<NodeId, Build>,
    /// The shapes that were applied. Only a database's have examples, in which members may differ.
    known: BTreeMap<u64, Option<Vec<u8>>>,
    refused_shapes: Refusals,
    /// A snapshot stores these apart.
    #[serde(skip)]
    pub refused_commands: Refusals,
}

pub type Refusals = BTreeMap<u64, String>;

/// The commands that a verdict is about.
#[derive(Clone, Copy)]
pub enum Subject {
    /// All with this shape, which no applied command has had.
    Shape(u64),
    /// Those whose bytes have this hash.
    Command(u64),
}

/// From here on these commands are refused, or no longer.
pub struct Verdict {
    pub subject: Subject,
    pub refusal: Option<String>,
}

impl Ledger {
    /// Why a command is skipped when it is applied, if it is.
    pub fn refusal_of(&self, shape: u64, bytes: &[u8]) -> Option<(Subject, &str)> {
        if let Some(why) = self.refused_shapes.get(&shape) {
            return Some((Subject::Shape(shape), why));
        }
        let id = (!self.refused_commands.is_empty()).then(|| hash_bytes(bytes))?;
        self.refused_commands.get(&id).map(|why| (Subject::Command(id), why.as_str()))
    }

    /// A hash that changes with any member's build, but not when one joins a uniform cluster.
    pub fn hash_of_builds(&self) -> u64 {
        let first = self.builds.values().next().map_or(0, |build| build.0);
        let others = self.builds.iter().filter(|(_, build)| build.0 != first);
        others.fold(mix(1, first), |hash, (id, build)| mix(hash, mix(id.0.into(), build.0)))
    }

    /// The part that belongs to the data, and so outlives the cluster.
    pub fn used_commands(&self) -> Self {
        Self { known: self.known.clone(), ..Self::default() }
    }

    pub fn is_known(&self, shape: u64) -> bool {
        self.known.contains_key(&shape)
    }

    pub fn on_applied(&mut self, shape: u64) {
        if self.known.len() < KNOWN_SHAPES {
            self.known.entry(shape).or_default();
        }
    }

    /// The place for an example of an applied shape, while it has none.
    pub fn missing_example(&mut self, shape: u64) -> Option<&mut Option<Vec<u8>>> {
        self.known.get_mut(&shape).filter(|example| example.is_none())
    }

    /// The examples of the applied shapes, and `None` for a shape without one.
    pub fn examples(&mut self) -> impl Iterator<Item = &mut Option<Vec<u8>>> {
        self.known.values_mut()
    }

    pub fn on_verdict(&mut self, subject: Subject, refusal: Option<&str>) {
        let (refusals, key, refusal) = match subject {
            Subject::Shape(shape) if self.is_known(shape) => {
                (&mut self.refused_shapes, shape, None)
            }
            Subject::Shape(shape) => (&mut self.refused_shapes, shape, refusal),
            Subject::Command(id) => (&mut self.refused_commands, id, refusal),
        };
        match refusal {
            Some(why) => refusals.insert(key, why.to_owned()),
            None => refusals.remove(&key),
        };
    }

    /// A refusal that must be lifted before there is room for this one.
    pub fn refusal_to_evict(&self, subject: Subject) -> Option<Subject> {
        let first = |refusals: &Refusals, key| {
            let is_full = refusals.len() >= REFUSALS && !refusals.contains_key(&key);
            refusals.keys().next().copied().filter(|_| is_full)
        };
        match subject {
            Subject::Shape(shape) => first(&self.refused_shapes, shape).map(Subject::Shape),
            Subject::Command(id) => first(&self.refused_commands, id).map(Subject::Command),
        }
    }
}

const KNOWN_SHAPES: usize = 1024;
/// The refusals of each kind that are kept.
const REFUSALS: usize = 256;
