//! The running hash by which members notice that their commands have had different effects.

use coracle::Index;
use serde::{Deserialize, Serialize};

use crate::guards::hash::mix;
use crate::guards::probe::Digest;

/// A hash of the effects of all commands since a member last changed its build.
///
/// Builds may hash one effect differently. So all members begin again at the first command after
/// such a change, and only those that have run one build since then are compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trail {
    /// The members' builds at the last command, and the build that has executed it.
    builds: u64,
    build: u64,
    /// Where the hash begins, and which builds have continued it.
    origin: u64,
    hash: u64,
    /// How the contents differed from the other members' when they were last compared.
    pub flaw: u64,
    /// Whether it differed from the leader's at the last comparison. A new build does not repair the
    /// data, so the hash then becomes a flaw when it begins again.
    pub is_suspect: bool,
}

impl Trail {
    pub const fn add(&mut self, index: Index, builds: u64, build: u64, effect: u64) {
        if builds != self.builds {
            if self.is_suspect && self.flaw == 0 {
                // Equal effects at another index must not make the same flaw.
                self.flaw = mix(self.origin, self.hash) | 1;
            }
            (self.origin, self.hash) = (mix(index.0, build), 0);
        } else if build != self.build {
            self.origin = mix(self.origin, mix(index.0, build));
        }
        (self.builds, self.build, self.hash) = (builds, build, mix(self.hash, effect));
    }

    pub fn digest(self) -> Digest {
        let kind = mix(self.origin, self.build);
        Digest { value: self.hash ^ self.flaw, build: kind, shape: kind, ..Digest::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the members' builds, the member's own, and the effect of each command.
    fn digest(commands: &[[u64; 3]]) -> Digest {
        let mut trail = Trail::default();
        for (index, [builds, build, effect]) in (1..).zip(commands) {
            trail.add(Index(index), *builds, *build, *effect);
        }
        trail.digest()
    }

    #[test]
    fn only_members_that_have_run_one_build_since_the_last_change_are_compared() {
        let ours = digest(&[[1, 1, 10], [2, 1, 11], [3, 2, 12], [3, 2, 13]]);
        let differs = |commands| ours.differs_from(digest(commands));
        assert_eq!(differs(&[[1, 1, 10], [2, 2, 99], [3, 2, 12], [3, 2, 13]]), Some(false));
        assert_eq!(differs(&[[1, 1, 10], [2, 1, 11], [3, 2, 99], [3, 2, 13]]), Some(true));
        assert_eq!(differs(&[[1, 1, 10], [2, 1, 11], [3, 1, 99], [3, 2, 13]]), None);
    }

    #[test]
    fn suspects_keep_apart_even_if_one_has_had_the_others_effect_earlier() {
        let (mut wrong, mut right) = (Trail::default(), Trail::default());
        for (trail, first) in [(&mut wrong, 11), (&mut right, 10)] {
            trail.add(Index(1), 1, 1, first);
            trail.is_suspect = first == 11;
            trail.add(Index(2), 2, 1, 11);
            trail.is_suspect = true;
            trail.add(Index(3), 3, 2, 12);
        }
        assert_eq!(wrong.digest().differs_from(right.digest()), Some(true));
    }
}
