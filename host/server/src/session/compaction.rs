//! Has all members replace their logs by snapshots.

use std::time::Duration;

use coracle::Index;

use super::Session;
use crate::address::place;
use crate::failure::Failure;
use crate::guards::probe::{Compacted, Probe, Probed};

impl Session {
    /// Returns once no member keeps an entry up to this index.
    pub(crate) fn compact(&mut self, index: Index) -> Result<(), Failure> {
        let list = self.members()?;
        let mut open: Vec<_> = list.members.iter().filter(|it| !it.is_witness()).collect();
        let mut deadline = self.now() + self.limits.write;
        while let Some(member) = open.first() {
            let id = member.member.id;
            let at = place(&member.address)
                .or(self.answered_at.filter(|_| self.answered_by == Some(id)));
            let unfinished =
                |why: &str| Failure::Unknown(format!("node {id} has not dropped its log: {why}"));
            let at = at.ok_or_else(|| unfinished("its address is not known"))?;
            let answer = self.inquire_aside(LIMIT, async |it, limit| {
                it.probe(&[at], Probe::Compact { member: id, index }, limit).await
            });
            let why = match answer.unwrap_or(Probed::Silent) {
                Probed::Answer(Compacted::Done) => {
                    open.remove(0);
                    deadline = self.now() + self.limits.write;
                    continue;
                }
                // A large state takes as long as it takes.
                Probed::Answer(Compacted::Saving) => {
                    deadline = self.now() + self.limits.write;
                    "it is still writing its snapshot".to_owned()
                }
                Probed::Answer(Compacted::Held(why)) => why,
                Probed::Unsupported => return Err(unfinished("upgrade its coracle first")),
                Probed::Silent => "it does not answer; start it, or remove it".to_owned(),
            };
            if self.now() >= deadline {
                return Err(unfinished(&why));
            }
            self.sleep(PAUSE);
        }
        Ok(())
    }
}

const LIMIT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(20);
