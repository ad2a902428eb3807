//! Admin requests as datagrams. Each is sent once, so a core must receive it at most once.

use std::collections::BTreeSet;

use coracle::internal::message::{Message, Request, Want};
use coracle::internal::wire::{ClientRoute, Header, Route, client_of, decode, encode};
use coracle::{Admin, Change, Checksum, ClientId, ClusterId, Epoch, NodeId};

use crate::chance::Chance;
use crate::invariants::{Verdict, ensure};
use crate::network::Address;
use crate::plan::Plan;

/// The admin requests of a run's operator.
#[derive(Debug)]
pub struct Wishes {
    /// The operator's address.
    pub from: Address,
    cluster: ClusterId,
    chance: Chance,
    /// The number of the last request.
    last: u64,
    /// The requests that have reached a core.
    given: BTreeSet<u64>,
}

impl Wishes {
    /// Creates an operator that has sent nothing.
    #[must_use]
    pub fn new(plan: &Plan) -> Self {
        Self {
            from: Address::Client(plan.clients.count),
            cluster: plan.cluster,
            chance: Chance::new(plan.seed, WISHES),
            last: 0,
            given: BTreeSet::new(),
        }
    }

    /// How many reached a core.
    #[must_use]
    pub fn given(&self) -> u64 {
        self.given.len() as u64
    }

    /// Draws a transfer, or a request that must be refused. Even a refused one is dangerous if
    /// replayed.
    pub fn draw(&mut self, ids: &[NodeId], epoch: Epoch) -> Box<[u8]> {
        let admin = match self.chance.below(5) {
            0 => Admin::FoundAlone(epoch),
            1 => Admin::Change(Change::Remove(NodeId(0))),
            2 => Admin::Transfer(None),
            _ => Admin::Transfer(Some(self.chance.pick(ids))),
        };
        self.last += 1;
        let route = ClientRoute { cluster: self.cluster, epoch, client: OPERATOR };
        let header = Header { number: self.last, route: Route::Client(route) };
        // The padding bounds the length of the answer.
        let request = Message::Request(Request { want: Want::Admin(admin), padding: &[0; 64] });
        let mut buffer = [0; 256];
        let length = encode(&header, &request, &Checksum, &mut buffer).unwrap_or(0);
        buffer[..length].into()
    }

    /// Records that a core received this datagram.
    ///
    /// # Errors
    /// Invariant 18: a core has received this request before.
    pub fn give(&mut self, datagram: &[u8]) -> Verdict {
        if client_of(datagram) != Some(OPERATOR) {
            return Ok(());
        }
        let Ok((header, Message::Request(request))) = decode(datagram, &Checksum) else {
            return Ok(());
        };
        ensure(18, self.given.insert(header.number), || {
            format!("an operator's wish is done again: {:?}", request.want)
        })
    }
}

const OPERATOR: ClientId = ClientId(u64::MAX);
const WISHES: u64 = 0x7769_7368;
