//! The members of a cluster, for people and for programs.

use std::fmt;
use std::time::Duration;

use coracle::{Health, Member, NodeId, Term};
use serde::{Serialize, Serializer};

use super::storing::{self, Told};
use crate::address::place;
use crate::failure::Failure;
use crate::session::{MemberList, Session};

/// The members as `coracle member list` shows them: [`Display`](fmt::Display) has one a line, and serde the form that
/// `--json` prints.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Listing {
    /// The members as one of them knows them.
    pub list: MemberList,
    /// Whether the present leader knows them so. If not, the list may be old: a node that was removed while it
    /// was cut off does not know it.
    pub is_current: bool,
    /// What they say of themselves.
    told: Told,
    /// Whether they were asked.
    is_asked: bool,
}

impl Listing {
    /// Of the list alone.
    #[must_use]
    pub const fn new(list: MemberList) -> Self {
        Self { list, is_current: false, told: Told::new(), is_asked: false }
    }
}

impl Session {
    /// Asks for the members, and then each of them who leads, whether it stores its state, and with which key it
    /// seals what it sends. For that they have half a second, or `limit` if that is shorter. The list is that of the
    /// leader, if any of them knows one: a leader that no majority answers steps down.
    ///
    /// # Errors
    /// When no node answers.
    pub fn listing(&mut self, limit: Duration) -> Result<Listing, Failure> {
        self.latest_listing(limit.min(STORING_LIMIT))
    }

    /// The same, where each of them has all of this time.
    pub(crate) fn latest_listing(&mut self, limit: Duration) -> Result<Listing, Failure> {
        let mut listing = Listing::new(self.members()?);
        let mut from = self.answered_by();
        for _ in 0..MOST_LISTS {
            (listing.told, listing.is_asked) = (storing::ask(self, &listing.list, limit), true);
            let Some((_, leader, follower)) = listing.leader() else { break };
            // A leader that is not on the list is on that of its follower.
            let knows = if listing.names(leader) { leader } else { follower };
            if from != Some(knows) {
                let Some(list) = storing::list_of(knows, self, &listing.list, limit) else { break };
                let is_new = std::mem::replace(&mut listing.list, list) != listing.list;
                from = Some(knows);
                if is_new {
                    continue;
                }
            }
            listing.is_current = knows == leader;
            break;
        }
        Ok(listing)
    }
}

/// As it is written for programs.
#[derive(Serialize)]
struct Form {
    version: u64,
    committed: bool,
    /// Whether the present leader knows them so.
    current: bool,
    members: Vec<MemberForm>,
}

#[derive(Serialize)]
struct MemberForm {
    id: u32,
    /// None of a member that was absent from the first start, until it is taken in.
    incarnation: Option<String>,
    part: String,
    datagram: u16,
    log_bytes: usize,
    log_entries: usize,
    address: Option<String>,
    /// Whether it votes without data; then the sizes of its log mean nothing.
    witness: bool,
    /// Whether it stores its state, if it says so.
    stored: Option<bool>,
    /// With which key it seals what it sends, if it says so; 0 for none.
    key: Option<u8>,
    /// Whether it answered just now. `None` if it was not asked.
    answers: Option<bool>,
}

impl Listing {
    /// The latest leader that members know, with its term, and one of them that does.
    fn leader(&self) -> Option<(Term, NodeId, NodeId)> {
        let known =
            self.told.values().filter_map(|status| Some((status.term, status.leader?, status)));
        let latest = known.max_by_key(|(term, ..)| *term);
        latest.map(|(term, leader, status)| (term, leader, status.member.id))
    }

    fn names(&self, id: NodeId) -> bool {
        self.list.members.iter().any(|member| member.member.id == id)
    }

    fn health_of(&self, id: NodeId) -> Option<Health> {
        self.told.get(&id)?.health
    }

    fn form(&self) -> Form {
        let MemberList { version, is_committed: committed, .. } = self.list;
        let members = self.list.members.iter().map(|member| self.form_of(member)).collect();
        Form { version: version.0, committed, current: self.is_current, members }
    }

    fn form_of(&self, member: &Member) -> MemberForm {
        let told = self.health_of(member.member.id);
        MemberForm {
            id: member.member.id.0,
            incarnation: (member.member.has_incarnation())
                .then(|| member.member.incarnation.to_string()),
            part: member.part.to_string(),
            datagram: member.sizes.datagram,
            log_bytes: member.sizes.log.bytes(),
            log_entries: member.sizes.log.slots(),
            address: place(&member.address).map(|address| address.to_string()),
            witness: member.is_witness(),
            stored: told.map(|health| health.is_durable),
            key: told.map(|health| health.key),
            answers: (self.is_asked && place(&member.address).is_some()).then(|| {
                self.told.get(&member.member.id).is_some_and(|it| it.member == member.member)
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
        // In a cluster that stores nothing at all this is as it should be.
        let mut told = self.told.values().filter_map(|status| status.health);
        let is_durable = told.clone().any(|health| health.is_durable);
        let is_sealed = told.any(|health| health.key != 0);
        for MemberForm { id, incarnation, part, address, witness, stored, key, answers, .. } in
            members
        {
            let address = address.map_or_else(String::new, |address| format!(" {address}"));
            let absent = if incarnation.is_none() { ", absent from the first start" } else { "" };
            let forgets = if is_durable && stored == Some(false) { ", stores nothing" } else { "" };
            let sealed = match key.filter(|_| is_sealed) {
                Some(0) => ", sealed with no key".to_owned(),
                Some(key) => format!(", key {key}"),
                None => String::new(),
            };
            let witness = if witness { ", a witness" } else { "" };
            let silent = if answers == Some(false) { ", does not answer" } else { "" };
            write!(f, "\n{id} {part}{address}{witness}{absent}{forgets}{sealed}{silent}")?;
        }
        Ok(())
    }
}

/// A list that names the leader is found by the third one at the latest, unless members change meanwhile.
const MOST_LISTS: usize = 4;
/// How long the members may take to say how they are.
const STORING_LIMIT: Duration = Duration::from_millis(500);
