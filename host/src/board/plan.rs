//! Decides a board's place in a running cluster, before anything is changed.

use std::net::SocketAddr;

use coracle::{Incarnation, Member, MemberId, NodeId, Part};
use coracle_server::MemberList;
use coracle_server::internal::address::place;

use super::port::Status;

/// A board's place in the cluster.
pub struct Plan {
    pub id: NodeId,
    /// Whether the member list has this board already.
    pub is_listed: bool,
    /// The witness to remove.
    pub replaces: Option<NodeId>,
    /// The servers whose addresses the board stores.
    pub servers: Vec<(NodeId, SocketAddr)>,
}

/// What the operator has asked for.
#[derive(Clone, Copy)]
pub struct Intent {
    pub id: Option<NodeId>,
    pub replaces: Option<NodeId>,
}

/// The board's id and incarnation, once it is set up.
pub fn identity(board: &Status) -> Option<MemberId> {
    let id = NodeId(board.get("id")?.parse().ok()?);
    Some(MemberId { id, incarnation: Incarnation(board.get("incarnation")?.parse().ok()?) })
}

pub fn make(list: &MemberList, board: &Status, intent: Intent) -> Result<Plan, String> {
    let own = identity(board);
    let listed = own.filter(|own| list.find(*own).is_some());
    let others: Vec<&Member> = list.members.iter().filter(|it| Some(it.member) != own).collect();
    let find = |id: NodeId| others.iter().find(|other| other.member.id == id);
    if board.has_joined() && listed.is_none() {
        return Err(
            "the board belongs to another cluster, or was removed from this one: clear it \
                    with `coracle board erase --force`"
                .to_owned(),
        );
    }
    let replaces = match intent.replaces.map(|old| (old, find(old))) {
        Some((old, Some(member))) if member.is_witness() => Some(old),
        Some((old, Some(_))) => return Err(format!("node {old} is a server, not a witness")),
        Some((old, None)) if listed.is_none() => return Err(format!("no member has the id {old}")),
        // An earlier run has finished the replacement.
        Some((_, None)) | None => None,
    };
    let is_server = |member: &&&Member| !member.is_witness() && member.part != Part::Learner;
    let servers: Vec<&Member> = others.iter().filter(is_server).copied().collect();
    let id = if let Some(MemberId { id, .. }) = listed {
        if intent.id.is_some_and(|requested| requested != id) {
            return Err(format!("the board is node {id} of this cluster: leave out --id"));
        }
        id
    } else {
        let staying = others.iter().filter(|it| it.is_witness() && Some(it.member.id) != replaces);
        check_minority(&staying.map(|it| it.member.id).collect::<Vec<_>>(), servers.len())?;
        if let Some(id) = intent.id.filter(|id| find(*id).is_some()) {
            return Err(format!("node {id} is a member already: leave out --id to get a free one"));
        }
        let kept = own.map(|own| own.id).filter(|id| find(*id).is_none());
        let highest = others.iter().map(|other| other.member.id.0).max().unwrap_or(0);
        let next = highest.checked_add(1).map(NodeId);
        intent.id.or(kept).or(next).ok_or("choose an id with --id")?
    };
    let servers = servers.into_iter().take(MAX_SERVERS).map(address_of);
    Ok(Plan {
        id,
        is_listed: listed.is_some(),
        replaces,
        servers: servers.collect::<Result<_, _>>()?,
    })
}

/// A further witness gets no vote unless witnesses remain a minority.
fn check_minority(witnesses: &[NodeId], servers: usize) -> Result<(), String> {
    match witnesses.first() {
        _ if witnesses.len() + 1 < servers => Ok(()),
        Some(old) => Err(format!(
            "the cluster has a witness already: to put this board in its place, pass --replace {old}"
        )),
        None => Err("a witness needs two servers: add the second one first".to_owned()),
    }
}

fn address_of(server: &Member) -> Result<(NodeId, SocketAddr), String> {
    let id = server.member.id;
    match place(&server.address) {
        Some(address) if address.is_ipv4() && !address.ip().is_loopback() => Ok((id, address)),
        Some(address) => Err(format!(
            "a board cannot reach node {id} at {address}: the servers need IPv4 addresses on the \
             network"
        )),
        None => Err(format!("the member list has no address for node {id}: start that node first")),
    }
}

/// A board stores this many addresses, and learns the others when it hears from them.
const MAX_SERVERS: usize = 4;
