//! Forwards requests to the leader for clients that do not know its address.
//!
//! A redirected client asks the leader if that is among its servers. Otherwise it asks this node
//! again at once, which then forwards the request and relays the reply.

use coracle::internal::message::Want;
use coracle::internal::wire::concerns_session;
use coracle::{Admin, ClientId, ClientRequest, Ticks};

use crate::datagram::Endpoint;

/// The clients that were redirected to the leader, with their addresses.
pub struct Forwarder {
    /// At most [`CLIENTS`]. The one that was redirected longest ago is evicted first.
    clients: Vec<Redirected>,
}

#[derive(Clone, Copy, Debug)]
struct Redirected {
    client: ClientId,
    address: Endpoint,
    at: Ticks,
    /// The number of the last request that was redirected or forwarded. Each is forwarded once, so
    /// that none loops between nodes that take each other for the leader.
    number: u64,
    is_forwarded: bool,
    /// A bitmap of the 63 numbers before that which have not arrived yet. A stream has many in
    /// flight.
    overtaken: u64,
    /// The number of the request with which it last changed its address, or zero.
    first: u64,
    /// How many more replies are relayed. Two nodes can each take the other for the client, and
    /// would otherwise bounce a reply forever.
    replies_left: u16,
}

impl Redirected {
    fn after(self, earlier: &Self) -> Self {
        let first = if self.address == earlier.address { earlier.first } else { self.number };
        let step = u32::try_from(self.number - earlier.number).unwrap_or(u32::MAX);
        let overtaken = !((!earlier.overtaken).unbounded_shl(step) | 1);
        Self { first, overtaken, replies_left: earlier.replies_left, ..self }
    }

    /// Whether to forward a request that is not the newest.
    fn forwards_late(&mut self, from: Endpoint, number: u64) -> bool {
        let bit = u32::try_from(self.number - number).map_or(0, |age| 1_u64.unbounded_shl(age));
        let is_taken = self.is_forwarded && self.address == from && self.overtaken & bit != 0;
        if is_taken {
            self.overtaken &= !bit;
            self.expect_replies();
        }
        is_taken
    }

    fn expect_replies(&mut self) {
        self.replies_left = (self.replies_left + REPLIES_PER_REQUEST).min(MAX_REPLIES);
    }
}

impl Forwarder {
    /// Creates a forwarder without clients.
    pub const fn new() -> Self {
        Self { clients: Vec::new() }
    }

    /// Whether to forward this request to the leader. A client is redirected first, and its further
    /// requests are forwarded for `WINDOW`. It is then redirected again, since the direct path to
    /// the leader is shorter.
    ///
    /// Renewals go to the leader, as commands do. Any node answers other queries.
    pub fn takes(
        &mut self,
        from: Endpoint,
        request: &ClientRequest<'_>,
        is_renewal: bool,
        now: Ticks,
    ) -> bool {
        let (client, number) = (request.route.client, request.number);
        let is_for_leader = match request.request.want {
            Want::Query { .. } => is_renewal,
            Want::Status => concerns_session(&request.request),
            Want::Peers { .. } => false,
            // The operator chose this survivor. A former leader would found a cluster with its own data.
            Want::Admin(Admin::FoundAlone(_)) => false,
            Want::Open | Want::Command { .. } | Want::Admin(_) => true,
        };
        if !is_for_leader {
            return false;
        }
        let redirected = Redirected {
            client,
            address: from,
            at: now,
            number,
            is_forwarded: false,
            overtaken: 0,
            first: 0,
            replies_left: 0,
        };
        let known = self.clients.iter_mut().find(|known| known.client == client);
        match known {
            Some(known) if number <= known.number => known.forwards_late(from, number),
            Some(known) if now.since(known.at) < WINDOW => {
                *known = Redirected { at: known.at, is_forwarded: true, ..redirected.after(known) };
                known.expect_replies();
                true
            }
            Some(known) => {
                *known = redirected.after(known);
                false
            }
            None => {
                self.remember(redirected);
                false
            }
        }
    }

    /// Whether this is a further step of a transfer whose request was forwarded, and must be
    /// forwarded too. Such steps repeat the request's number.
    pub fn takes_step(&mut self, from: Endpoint, request: &ClientRequest<'_>, now: Ticks) -> bool {
        let known = self.clients.iter_mut().find(|known| {
            (known.client, known.address, known.number)
                == (request.route.client, from, request.number)
                && known.is_forwarded
                && now.since(known.at) < TRANSFER_WINDOW
        });
        known.map(Redirected::expect_replies).is_some()
    }

    /// Where to send the reply to a client's request with this number.
    ///
    /// A process that resumes a token shares its id with the one that issued it. An issuer of an earlier
    /// version shares its numbers too, and would take the other's late reply for the outcome of its own
    /// next command.
    pub fn asker(&mut self, client: ClientId, number: u64) -> Option<Endpoint> {
        let known = self.clients.iter_mut().find(|it| it.client == client && number >= it.first)?;
        known.replies_left = known.replies_left.checked_sub(1)?;
        Some(known.address)
    }

    fn remember(&mut self, redirected: Redirected) {
        if self.clients.len() < CLIENTS {
            self.clients.push(redirected);
        } else if let Some(oldest) = self.clients.iter_mut().min_by_key(|known| known.at) {
            *oldest = redirected;
        }
    }
}

/// How many clients are remembered. Each lane of a wide session counts as one.
const CLIENTS: usize = 1024;
/// A request may be answered several times, and a transfer has many steps in flight.
const REPLIES_PER_REQUEST: u16 = 8;
const MAX_REPLIES: u16 = 4096;
const WINDOW: Ticks = Ticks(1_000_000);
const TRANSFER_WINDOW: Ticks = Ticks(60_000_000);

#[cfg(test)]
mod tests {
    use coracle::internal::message::Request;
    use coracle::internal::wire::ClientRoute;
    use coracle::{ClusterId, Epoch, SessionId};

    use crate::addressing::loopback;

    use super::*;

    fn route(client: u64) -> ClientRoute {
        ClientRoute { cluster: ClusterId(1), epoch: Epoch(2), client: ClientId(client) }
    }

    fn request(client: u64, number: u64, want: Want<'_>) -> ClientRequest<'_> {
        let request = Request { want, padding: &[] };
        ClientRequest { route: route(client), number, request, length: 100 }
    }

    #[test]
    fn who_was_told_and_comes_back_is_taken_to_the_leader() {
        let mut forwarder = Forwarder::new();
        let command = Want::Command { session: SessionId(1), sequence: 1, command: &[7] };
        let [here, there] = [1, 2].map(|port| loopback(port).into());
        assert!(
            !forwarder.takes(here, &request(9, 1, Want::Open), false, Ticks(0)),
            "it is told first"
        );
        assert!(forwarder.takes(here, &request(9, 2, Want::Open), false, Ticks(1)));
        assert_eq!(forwarder.asker(ClientId(9), 2), Some(here));
        assert_eq!(
            forwarder.asker(ClientId(9), 0),
            Some(here),
            "the leader may echo an earlier copy"
        );
        assert_eq!(forwarder.asker(ClientId(8), 2), None);
        assert!(forwarder.takes(there, &request(9, 3, command), false, Ticks(999_999)));
        assert_eq!(forwarder.asker(ClientId(9), 3), Some(there), "it has moved");
        assert!(!forwarder.takes(here, &request(8, 1, command), false, Ticks(1)), "another client");
    }

    #[test]
    fn a_reply_does_not_reach_another_process_with_the_same_id() {
        let mut forwarder = Forwarder::new();
        let [resumer, issuer] = [1, 2].map(|port| loopback(port).into());
        for (from, number) in [(resumer, 5), (resumer, 6), (issuer, 6), (issuer, 7), (issuer, 8)] {
            forwarder.takes(from, &request(9, number, Want::Open), false, Ticks(0));
        }
        let askers = [6, 7, 8].map(|number| forwarder.asker(ClientId(9), number));
        assert_eq!(askers, [None, Some(issuer), Some(issuer)]);
    }

    #[test]
    fn who_leads_is_told_again_after_a_while() {
        let mut forwarder = Forwarder::new();
        let here = loopback(1).into();
        for (number, at, is_taken) in
            [(1, 0, false), (2, 999_999, true), (3, 1_000_000, false), (4, 1_999_999, true)]
        {
            let request = request(9, number, Want::Open);
            assert_eq!(forwarder.takes(here, &request, false, Ticks(at)), is_taken, "{number}");
        }
    }

    #[test]
    fn a_request_is_passed_on_once() {
        let mut forwarder = Forwarder::new();
        let here = loopback(1).into();
        assert!(!forwarder.takes(here, &request(9, 5, Want::Open), false, Ticks(0)));
        for number in [5, 4, 1] {
            assert!(
                !forwarder.takes(here, &request(9, number, Want::Open), false, Ticks(0)),
                "{number}"
            );
        }
        assert!(forwarder.takes(here, &request(9, 6, Want::Open), false, Ticks(0)));
        assert!(!forwarder.takes(here, &request(9, 6, Want::Open), false, Ticks(0)));
    }

    #[test]
    fn a_request_that_was_overtaken_is_passed_on_once_too() {
        let (mut forwarder, here) = (Forwarder::new(), loopback(1).into());
        let takes =
            |number| forwarder.takes(here, &request(9, number, Want::Open), false, Ticks(0));
        assert_eq!(
            [1, 4, 2, 2, 1, 5, 3, 4].map(takes),
            [false, true, true, false, false, true, true, false]
        );
    }

    #[test]
    fn a_reply_cannot_circle_forever() {
        let mut forwarder = Forwarder::new();
        let peer = loopback(1).into();
        forwarder.takes(peer, &request(9, 1, Want::Open), false, Ticks(0));
        assert_eq!(forwarder.asker(ClientId(9), 1), None, "nothing was forwarded");
        forwarder.takes(peer, &request(9, 2, Want::Open), false, Ticks(0));
        let passed = (0..100).filter_map(|_| forwarder.asker(ClientId(9), 2)).count();
        assert_eq!(passed, usize::from(REPLIES_PER_REQUEST));
    }

    #[test]
    fn unused_replies_add_up_to_a_limit() {
        let mut forwarder = Forwarder::new();
        let peer = loopback(1).into();
        for number in 1..=10_000 {
            forwarder.takes(peer, &request(9, number, Want::Open), false, Ticks(0));
        }
        let passed = (0..10_000).filter_map(|_| forwarder.asker(ClientId(9), 10_000)).count();
        assert_eq!(passed, usize::from(MAX_REPLIES));
        forwarder.takes(peer, &request(9, 10_001, Want::Open), false, Ticks(0));
        assert_eq!(forwarder.asker(ClientId(9), 10_001), Some(peer), "the next one is answered");
    }

    #[test]
    fn what_every_node_answers_is_not_passed_on() {
        let mut forwarder = Forwarder::new();
        let here = loopback(1).into();
        for want in [Want::Query { query: &[] }, Want::Status, Want::Peers { first: 0 }] {
            for number in 1..4 {
                assert!(!forwarder.takes(here, &request(9, number, want), false, Ticks(0)));
            }
        }
        assert_eq!(forwarder.asker(ClientId(9), 2), None);
    }

    #[test]
    fn a_query_that_keeps_something_alive_is_for_the_leader() {
        let mut forwarder = Forwarder::new();
        let (here, query) = (loopback(1).into(), Want::Query { query: &[] });
        assert!(!forwarder.takes(here, &request(9, 1, query), true, Ticks(0)), "it is told first");
        assert!(forwarder.takes(here, &request(9, 2, query), true, Ticks(1)));
        assert_eq!(forwarder.asker(ClientId(9), 2), Some(here));
    }

    #[test]
    fn who_was_told_longest_ago_makes_room() {
        let mut forwarder = Forwarder::new();
        let clients = 1..=u64::try_from(CLIENTS).unwrap() + 1;
        for client in clients.clone() {
            let request = request(client, 1, Want::Open);
            assert!(!forwarder.takes(loopback(1).into(), &request, false, Ticks(client)));
        }
        for client in clients {
            let is_known = forwarder.clients.iter().any(|known| known.client == ClientId(client));
            assert_eq!(is_known, client != 1, "{client}");
        }
    }
}
