//! The versions that a cluster's members run.

use std::collections::BTreeMap;
use std::fmt;

use coracle::{NodeId, Status, Version};

/// The versions of some members. `Display` groups them, the newest first:
/// `0.2.0 on nodes 1 and 2; 0.1.3 on node 3`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions(BTreeMap<NodeId, Version>);

impl Versions {
    /// Creates an empty set.
    #[must_use]
    pub const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// The versions that these statuses report.
    pub fn of<'a>(statuses: impl IntoIterator<Item = &'a Status>) -> Self {
        Self(statuses.into_iter().map(|status| (status.member.id, status.version)).collect())
    }

    /// Whether no version is known.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The members and their versions, by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, Version)> + '_ {
        self.0.iter().map(|(id, version)| (*id, *version))
    }

    /// Adds a node's own version, unless there is none to compare it with.
    pub(super) fn beside(&self, own: &Status) -> Self {
        let own = (!self.is_empty()).then_some((own.member.id, own.version));
        Self(self.iter().chain(own).collect())
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut groups = BTreeMap::<Version, Vec<String>>::new();
        for (id, version) in self.iter() {
            groups.entry(version).or_default().push(id.to_string());
        }
        let mut separator = "";
        for (version, ids) in groups.iter().rev() {
            match ids.as_slice() {
                [first @ .., last] if !first.is_empty() => {
                    write!(f, "{separator}{version} on nodes {} and {last}", first.join(", "))?;
                }
                only => write!(f, "{separator}{version} on node {}", only.concat())?,
            }
            separator = "; ";
        }
        Ok(())
    }
}
