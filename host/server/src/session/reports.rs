//! Fetches the status and the member list that an operator sees.

use std::time::Duration;

use coracle::{Epoch, Member, NodeId};

use super::Session;
use crate::failure::Failure;
use crate::guards::probe::{Probe, Probed};
use crate::inquiry::Listed;
use crate::report::{Listing, Report};

impl Session {
    /// Fetches the status and the peers of the first server that answers.
    ///
    /// # Errors
    /// When none answers.
    pub fn report(&mut self) -> Result<Report, Failure> {
        let status = self.status_of_any()?;
        let mut report = Report::new(status, self.peers()?);
        let place = self.place_answered();
        let list = if status.members > 0 {
            Some(self.members_of(place, self.limits.write)?)
        } else if status.leader.is_some() && status.is_witness {
            // It passes a repeated request on to its leader. Its report does not depend on that.
            let mut lists = (0..2).map_while(|_| self.members_of(place, self.limits.status).ok());
            lists.find(|list| !list.members.is_empty())
        } else {
            None
        };
        if let Some(list) = list {
            let witnesses = list.members.iter().filter(|member| member.is_witness());
            report.witnesses = witnesses.map(|member| member.member.id).collect();
            report.has_small_member = list.members.iter().any(Member::may_be_small);
            if status.members == 0 {
                report.status.members = u8::try_from(list.members.len()).unwrap_or(u8::MAX);
                report.status.limits.members.used = report.status.members.into();
            }
        }
        // A service has one level. This spares the store's nodes a request.
        if status.members > 1 && status.upgrade.is_some_and(|it| it.known == 1) {
            report.other_builds = place.map_or_else(Vec::new, |it| self.other_builds(it));
        }
        Ok(report)
    }

    /// Asks any of the servers which epochs its cluster descends from. That needs no leader. Returns
    /// `None` if none answers.
    pub(crate) fn ancestors(&self, limit: Duration) -> Option<Vec<Epoch>> {
        let servers: Vec<_> = self.servers().iter().map(|server| server.address).collect();
        let answer = self.inquire_aside(limit, async |inquiries, limit| {
            inquiries.probe(&servers, Probe::Ancestors, limit).await
        });
        if let Some(Probed::Answer(epochs)) = answer { Some(epochs) } else { None }
    }

    /// Asks one server.
    fn other_builds(&self, place: usize) -> Vec<NodeId> {
        let at = Vec::from_iter(self.servers().get(place).map(|server| server.address));
        let answer = self.inquire_aside(STORING_LIMIT, async |it, limit| {
            it.probe(&at, Probe::Builds, limit).await
        });
        if let Some(Probed::Answer(others)) = answer { others } else { Vec::new() }
    }

    /// Fetches the member list and each member's status, waiting half a second for those, or
    /// `limit` if that is shorter. If any member knows a leader, the list is the leader's.
    ///
    /// # Errors
    /// When no node answers.
    pub fn listing(&mut self, limit: Duration) -> Result<Listing, Failure> {
        self.latest_listing(limit.min(STORING_LIMIT))
    }

    /// Like [`listing`](Self::listing), but waits for all of `limit`.
    pub(crate) fn latest_listing(&mut self, limit: Duration) -> Result<Listing, Failure> {
        let list = self.members()?;
        let (first, given) = (Listing::new(list.clone()), self.given_servers());
        let latest = self.answered_by().and_then(|source| {
            let listed = Listed { source, epoch: self.heard_in, list };
            self.inquire_aside(limit, async |it, limit| {
                Listing::follow(listed, given, given, it, limit).await
            })
        });
        Ok(latest.unwrap_or(first))
    }
}

/// The time limit for the members' statuses.
const STORING_LIMIT: Duration = Duration::from_millis(500);
