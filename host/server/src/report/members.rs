//! The member list, as text and JSON.

use std::collections::BTreeMap;
use std::fmt;

use coracle::{Epoch, Member, NodeId, Part, Status, Term};
use serde::{Serialize, Serializer};

use super::MemberList;
use super::text::NameSuffix;
use crate::addressing::place;

/// The statuses of the members that answered.
pub type Statuses = BTreeMap<NodeId, Status>;

/// The output of `coracle member list`: [`Display`](fmt::Display) gives the text, and serde the
/// JSON.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Listing {
    /// The members as one of them knows them.
    pub list: MemberList,
    /// Whether this is the current leader's list. If not, it may be old: a node that was cut off
    /// does not know of its removal.
    pub is_current: bool,
    /// The machines' names, for a caller that knows them.
    pub names: BTreeMap<NodeId, String>,
    /// The members' statuses.
    pub(crate) statuses: Statuses,
    /// Whether they were asked.
    pub(crate) is_asked: bool,
}

impl Listing {
    /// Creates a listing without the members' statuses.
    #[must_use]
    pub const fn new(list: MemberList) -> Self {
        Self {
            list,
            is_current: false,
            names: BTreeMap::new(),
            statuses: Statuses::new(),
            is_asked: false,
        }
    }

    /// Whether this is the leader's list, and a majority of its voters has just said that it follows
    /// that leader in this epoch.
    pub(crate) fn is_confirmed(&self, epoch: Epoch) -> bool {
        let Some((term, leader, _)) = self.leader() else { return false };
        let voters = || self.list.members.iter().filter(|member| member.part == Part::Voter);
        let follows = |voter: &&Member| {
            self.statuses.get(&voter.member.id).is_some_and(|status| {
                (status.member, status.epoch) == (voter.member, epoch)
                    && (status.term, status.leader) == (term, Some(leader))
            })
        };
        self.is_current && 2 * voters().filter(follows).count() > voters().count()
    }
}

/// The JSON form.
#[derive(Serialize)]
struct Form {
    version: u64,
    committed: bool,
    /// Whether this is the current leader's list.
    current: bool,
    members: Vec<MemberForm>,
}

#[derive(Serialize)]
struct MemberForm {
    id: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// `None` until a member that missed the first start has joined.
    incarnation: Option<String>,
    part: String,
    datagram: u16,
    log_bytes: usize,
    log_entries: usize,
    address: Option<String>,
    /// Whether it is a witness, whose log sizes mean nothing.
    witness: bool,
    /// Whether it stores its state, if it says so.
    stored: Option<bool>,
    /// The name of its sealing key, if it answered; 0 for none.
    key: Option<u8>,
    /// Whether it answered just now. `None` if it was not asked.
    answers: Option<bool>,
}

impl Listing {
    /// The latest term with a known leader, that leader, and a member that follows it.
    pub(crate) fn leader(&self) -> Option<(Term, NodeId, NodeId)> {
        self.statuses.values().filter_map(|it| Some((it.term, it.leader?, it.member.id))).max()
    }

    pub(crate) fn names(&self, id: NodeId) -> bool {
        self.list.members.iter().any(|member| member.member.id == id)
    }

    fn form(&self) -> Form {
        let MemberList { version, is_committed: committed, .. } = self.list;
        let members = self.list.members.iter().map(|member| self.form_of(member)).collect();
        Form { version: version.0, committed, current: self.is_current, members }
    }

    fn form_of(&self, member: &Member) -> MemberForm {
        let reported = self.statuses.get(&member.member.id);
        MemberForm {
            id: member.member.id.0,
            name: self.names.get(&member.member.id).cloned(),
            incarnation: (member.member.has_incarnation())
                .then(|| member.member.incarnation.to_string()),
            part: member.part.to_string(),
            datagram: member.sizes.datagram,
            log_bytes: member.sizes.log.bytes(),
            log_entries: member.sizes.log.slots(),
            address: place(&member.address).map(|address| address.to_string()),
            witness: member.is_witness(),
            stored: reported.map(|status| status.is_durable),
            key: reported.map(|status| status.key),
            answers: (self.is_asked && place(&member.address).is_some()).then(|| {
                self.statuses.get(&member.member.id).is_some_and(|it| it.member == member.member)
            }),
        }
    }
}

impl Serialize for Listing {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.form().serialize(serializer)
    }
}

impl fmt::Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Form { version, committed, members, .. } = self.form();
        if members.is_empty() {
            return f.write_str("no cluster yet: the node that answered does not belong to one");
        }
        let state = if committed { "committed" } else { "not committed yet" };
        write!(f, "version {version}, {state}")?;
        // Storing nothing is only remarkable if other members store their state.
        let mut statuses = self.statuses.values();
        let is_durable = statuses.clone().any(|status| status.is_durable);
        let is_sealed = statuses.any(|status| status.key != 0);
        for MemberForm { id, incarnation, part, address, witness, stored, key, answers, .. } in
            members
        {
            let address = address.map_or_else(String::new, |address| format!(" {address}"));
            let name = NameSuffix(self.names.get(&NodeId(id)));
            let absent = if incarnation.is_none() { ", absent from the first start" } else { "" };
            let forgets = if is_durable && stored == Some(false) { ", stores nothing" } else { "" };
            let sealed = match key.filter(|_| is_sealed) {
                Some(0) => ", sealed with no key".to_owned(),
                Some(key) => format!(", key {key}"),
                None => String::new(),
            };
            let witness = if witness { ", a witness" } else { "" };
            let silent = if answers == Some(false) { ", does not answer" } else { "" };
            write!(f, "\n{id} {part}{address}{name}{witness}{absent}{forgets}{sealed}{silent}")?;
        }
        Ok(())
    }
}
