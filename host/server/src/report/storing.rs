//! What members say of themselves in their status: who leads, whether they store their state, and with which
//! key they seal what they send.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use coracle::{NodeId, Status};

use crate::address::{place, server};
use crate::session::{MemberList, Session};

/// How members are. Those that do not answer are not in here.
pub type Told = BTreeMap<NodeId, Status>;

/// Asks all members on a list, as [`status_of_all`].
pub fn ask(session: &Session, list: &MemberList, limit: Duration) -> Told {
    let members = list.members.iter();
    let places = members.filter_map(|it| Some((it.member.id, place(&it.address)?)));
    status_of_all(session, places, limit)
}

/// Asks all of these members at the same time, with the keys of this session, and waits for their answers no
/// longer than `limit`.
pub fn status_of_all(
    session: &Session,
    places: impl Iterator<Item = (NodeId, SocketAddr)>,
    limit: Duration,
) -> Told {
    status_at_all(session, places.map(|(id, address)| (Some(id), address)), limit)
}

/// The same for addresses at which any node is accepted unless an id is given.
pub fn status_at_all(
    session: &Session,
    places: impl Iterator<Item = (Option<NodeId>, SocketAddr)>,
    limit: Duration,
) -> Told {
    thread::scope(|scope| {
        let asked: Vec<_> = places
            .filter_map(|(id, address)| {
                let session = session.with_servers(&[server(address)]).ok()?;
                let ask = move || status_of(id, session, limit).map(|it| (it.member.id, it));
                thread::Builder::new().spawn_scoped(scope, ask).ok()
            })
            .collect();
        asked.into_iter().filter_map(|thread| thread.join().ok().flatten()).collect()
    })
}

fn status_of(id: Option<NodeId>, mut session: Session, limit: Duration) -> Option<Status> {
    session.limit(limit);
    session.limit_refusals(Duration::ZERO);
    // Another node may listen there by now.
    session.status(0).ok().filter(|status| id.is_none_or(|id| status.member.id == id))
}

/// The members as this one of them knows them.
pub fn list_of(
    id: NodeId,
    session: &Session,
    list: &MemberList,
    limit: Duration,
) -> Option<MemberList> {
    let member = list.members.iter().find(|member| member.member.id == id)?;
    let mut session = session.with_servers(&[server(place(&member.address)?)]).ok()?;
    session.limit(limit);
    let list = session.members_at(0).ok()?;
    (session.answered_by() == Some(id)).then_some(list)
}
