//! Finds the leader's member list.

use std::net::SocketAddr;

use coracle::{Epoch, Ticks};

use super::{Inquiries, Listed};
use crate::report::{Listing, Statuses};

impl Listing {
    /// Follows a node's list to the leader's own, and asks its members for their status.
    ///
    /// Nodes of another epoch count only at the `given` addresses, and only if the list's epoch has
    /// no leader, as after a recovery. Members without an address are looked for at `known`.
    pub(crate) async fn follow(
        listed: Listed,
        given: &[SocketAddr],
        known: &[SocketAddr],
        inquiries: &Inquiries,
        limit: Ticks,
    ) -> Self {
        let Listed { mut source, mut epoch, list } = listed;
        let mut listing = Self::new(list);
        for _ in 0..MAX_LISTS {
            let mut located = inquiries.locate(&listing.list.places_or(known), limit).await;
            if located.is_empty() {
                // The members' own addresses may be out of reach, as behind published ports.
                located = inquiries.statuses(given, limit).await;
                located.retain(|(_, it)| it.epoch == epoch && listing.names(it.member.id));
            }
            let places: Vec<_> = located.iter().map(|(at, it)| (it.member.id, *at)).collect();
            let mut statuses: Statuses =
                located.iter().map(|(_, it)| (it.member.id, *it)).collect();
            let is_led = statuses.values().any(|it| it.epoch == epoch && it.leader.is_some());
            let is_given = |id| given.iter().any(|at| places.contains(&(id, *at)));
            statuses
                .retain(|id, it| [epoch, Epoch(0)].contains(&it.epoch) || !is_led && is_given(*id));
            (listing.statuses, listing.is_asked) = (statuses, true);
            let Some((_, leader, follower)) = listing.leader() else { break };
            // A leader that is not on the list, or has moved, is on that of its follower.
            let is_named = listing.names(leader);
            let is_reached =
                is_named && (source == leader || listing.statuses.contains_key(&leader));
            let knows = if is_reached { leader } else { follower };
            if source != knows {
                let Some((_, at)) = places.iter().find(|(id, _)| *id == knows) else { break };
                let expected = listing.statuses[&follower].epoch;
                let listed = inquiries.list_at(*at, limit).await;
                // A witness passes the request on to the leader.
                let listed = listed.filter(|it| [knows, leader].contains(&it.source));
                let Some(listed) = listed.filter(|it| it.epoch == expected) else {
                    break;
                };
                if is_named && !is_reached && listed.list.version <= listing.list.version {
                    break;
                }
                (source, epoch) = (listed.source, expected);
                if std::mem::replace(&mut listing.list, listed.list) != listing.list {
                    continue;
                }
            }
            listing.is_current = knows == leader;
            break;
        }
        listing
    }
}

/// A list that names the leader is found by the third one at the latest, unless members change meanwhile.
const MAX_LISTS: usize = 4;
