//! Makes all members replace their logs by snapshots.

use std::net::SocketAddr;
use std::time::Duration;

use coracle::{Index, Member};

use super::Session;
use crate::addressing::place;
use crate::failure::Failure;
use crate::guards::probe::{Compacted, Probe, Probed};

impl Session {
    /// A member that is alone may list no address, but has just answered.
    pub(crate) fn address_of(&self, member: &Member) -> Option<SocketAddr> {
        let has_answered = self.answered_by == Some(member.member.id);
        place(&member.address).or(self.answered_at.filter(|_| has_answered))
    }

    /// Returns once no member keeps an entry up to this index.
    pub(crate) fn compact(&mut self, index: Index) -> Result<(), Failure> {
        let list = self.members()?;
        let mut open: Vec<_> = list.members.iter().filter(|it| !it.is_witness()).collect();
        let mut deadline = self.now() + self.limits.write;
        loop {
            let (mut reasons, mut is_advancing, mut is_hopeless) = (Vec::new(), false, false);
            for member in std::mem::take(&mut open) {
                let id = member.member.id;
                let at = self.address_of(member);
                let answer = at.map(|at| {
                    self.inquire_aside(LIMIT, async |it, limit| {
                        it.probe(&[at], Probe::Compact { member: id, index }, limit).await
                    })
                    .unwrap_or(Probed::Silent)
                });
                // There is no time limit while a snapshot is written, since the state may be large.
                is_advancing |=
                    matches!(answer, Some(Probed::Answer(Compacted::Done | Compacted::Saving)));
                is_hopeless |= matches!(answer, None | Some(Probed::Unsupported));
                let why = match &answer {
                    Some(Probed::Answer(Compacted::Done)) => continue,
                    Some(Probed::Answer(Compacted::Saving)) => "it is still writing its snapshot",
                    Some(Probed::Answer(Compacted::Held(why))) => why,
                    Some(Probed::Unsupported) => "it is a board, or its coracle needs an upgrade",
                    Some(Probed::Silent) => "it does not answer; start it, or remove it",
                    None => "its address is not known",
                };
                reasons.push(format!("node {id} has not dropped its log: {why}"));
                open.push(member);
            }
            if open.is_empty() {
                return Ok(());
            }
            if is_advancing {
                deadline = self.now() + self.limits.write;
            }
            if is_hopeless || self.now() >= deadline {
                return Err(Failure::unknown(reasons.join(", and ")));
            }
            self.sleep(PAUSE);
        }
    }
}

const LIMIT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(20);
