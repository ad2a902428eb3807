//! Emulates a host that reassembles long commands: every other command grows as it arrives.

use coracle::internal::message::{Message, Want};
use coracle::internal::wire::{self, Header, Route};
use coracle::{Checksum, ClientRequest, Dropped, Node};

use super::{MEMBERS, Sim};
use crate::machine::{Command, encode_command, long_padding};
use crate::network::Address;

pub fn receive<const SESSIONS: usize, const PENDING: usize>(
    node: &mut Node<Sim, MEMBERS, SESSIONS, PENDING>,
    from: Address,
    datagram: &[u8],
) -> Result<(), Dropped> {
    if let Ok((Header { number, route: Route::Client(route) }, Message::Request(mut request))) =
        wire::decode(datagram, &Checksum)
        && let Want::Command { session, sequence, command } = request.want
        && let Ok(Command { operation, key, change, .. }) = postcard::from_bytes(command)
        && operation.0 % 2 == 1
    {
        let padding = long_padding(operation, node.machine().long_bytes());
        let command = &encode_command(operation, key, change, &padding);
        request.want = Want::Command { session, sequence, command };
        let request = ClientRequest { route, number, request, length: datagram.len() };
        return node.receive_request(from, &request);
    }
    node.step(from, datagram)
}
