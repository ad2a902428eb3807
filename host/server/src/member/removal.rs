//! Finds out whether this member was removed while it was cut off: the others do not know it any more, and tell it
//! nothing.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use coracle::{RoleName, StateMachine, Ticks};
use log::warn;
use mio::Waker;

use super::contacts::Contacts;
use super::inquiry::Inquiry;
use crate::address::{look_up_servers, server};
use crate::keyring::Keyring;
use crate::limits::MAX_NODES;
use crate::platform::HostNode;
use crate::report::Known;
use crate::session::Session;
use crate::settings::{Joining, Settings};

/// What a member without a leader does about it.
pub struct Removal {
    keys: Option<Keyring>,
    /// The members that it was told to join: it may have been killed before it had stored any others.
    joined: Option<String>,
    /// How long it waits for a leader, and then before it asks again.
    patience: Ticks,
    ask_at: Option<Ticks>,
    /// Whether the others have removed it.
    answer: Inquiry<bool>,
}

impl Removal {
    /// For a member that was told this, and the waker of its loop.
    pub fn new(settings: &Settings, waker: Arc<Waker>) -> Self {
        let joined = match &settings.joining {
            Joining::Asks { members, .. } => Some(members.clone()),
            Joining::Forms | Joining::Waits => None,
        };
        Self {
            keys: settings.keys.clone(),
            joined,
            patience: settings.timing.election_max.times(PATIENCE),
            ask_at: None,
            answer: Inquiry::new(waker),
        }
    }

    /// Looks at the node, and says whether it is a member no longer. One that `is_asking` to join may be taken in yet.
    pub fn update<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        contacts: &Contacts,
        is_asking: bool,
        now: Ticks,
    ) -> bool {
        let raft = node.raft();
        if raft.leader().is_some() || raft.role() == RoleName::Blank || is_asking {
            self.ask_at = None;
            self.answer.forget();
            return false;
        }
        if self.answer.take() == Some(true) {
            warn!(
                "Node {} was removed from its cluster while it heard no leader; to let it join again, start it \
                 with an empty directory",
                raft.member().id
            );
            return true;
        }
        let ask_at = *self.ask_at.get_or_insert_with(|| now.plus(self.patience));
        if now >= ask_at {
            self.ask_at = Some(now.plus(self.patience));
            self.ask(node, contacts);
        }
        false
    }

    fn ask<M: StateMachine>(&mut self, node: &HostNode<M>, contacts: &Contacts) {
        let raft = node.raft();
        let member = raft.member();
        // What is applied is committed. After a restart a node may not know that of anything.
        let committed = raft.applied_configuration();
        let was_member = committed.find(member).is_some();
        let others = others(node, contacts);
        let joined = self.joined.clone().filter(|_| others.is_empty());
        if others.is_empty() && joined.is_none() {
            return;
        }
        let (epoch, version) = (raft.hard_state().epoch, committed.index);
        let known = Known { member, epoch, version, was_member };
        let keys = self.keys.clone();
        self.answer.begin(move || {
            let others = match joined {
                Some(names) => look_up_servers("the members to join", &names)?,
                None => others.into_iter().map(server).collect(),
            };
            let mut session = Session::open(&others, keys.as_ref())?;
            session.limit(ANSWER_LIMIT);
            let listing = session.latest_listing(ANSWER_LIMIT);
            Ok(listing.is_ok_and(|listing| listing.has_removed(known)))
        });
    }
}

/// Where others may be: those that it has heard or was told of, and the members that its log names.
fn others<M: StateMachine>(node: &HostNode<M>, contacts: &Contacts) -> Vec<SocketAddr> {
    let raft = node.raft();
    let members = raft.configuration().members.iter();
    let named = members.filter(|it| it.member.id != raft.member().id);
    let named = named.filter_map(|it| contacts.locate(it.member.id, &it.address));
    let all = contacts.addresses().chain(named.map(|at| at.remote));
    all.collect::<BTreeSet<_>>().into_iter().take(MAX_NODES).collect()
}

/// For how many of the longest election timeouts there is no leader before the others are asked.
const PATIENCE: u64 = 10;
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
