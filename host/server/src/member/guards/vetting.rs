//! Keeps nodes that run another state machine out of a named machine's cluster.
//!
//! A node that is not a member yet is asked for its machine's name, and ignored until it has given ours.
//! Witnesses run no machine, and are not asked.

use std::net::SocketAddr;

use coracle::internal::message::Message;
use coracle::internal::wire::{self, Header, Route};
use coracle::{MemberId, RoleName, StateMachine, Ticks};
use log::warn;

use crate::datagram::seal::FastChecksum;
use crate::guards::name::{MachineName, Name};
use crate::guards::probe::{Identity, Probe, Probed};
use crate::inquiry::{Inquiries, SHORT_TIMEOUT, Task};
use crate::limits::MAX_NODES;
use crate::platform::HostNode;

pub struct Vetting {
    name: Name,
    inquiries: Inquiries,
    /// The oldest first.
    strangers: Vec<Stranger>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vetted {
    Accepted,
    Asked,
    Refused,
}

struct Stranger {
    member: MemberId,
    address: SocketAddr,
    standing: Vetted,
    /// When to ask it again, unless it is accepted.
    ask_at: Ticks,
    name: Task<Option<Option<String>>>,
}

impl Vetting {
    pub const fn new(name: Name, inquiries: Inquiries) -> Self {
        Self { name, inquiries, strangers: Vec::new() }
    }

    /// Judges a datagram between members. Only those that can let a node in need a known sender.
    pub fn of_sender<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        from: SocketAddr,
        datagram: &[u8],
        now: Ticks,
    ) -> Vetted {
        let is_blank = node.raft().role() == RoleName::Blank;
        let Ok((Header { route: Route::Full(introduction), .. }, message)) =
            wire::decode(datagram, &FastChecksum)
        else {
            return Vetted::Accepted;
        };
        let is_witness = match message {
            Message::Hello(hello) => hello.sizes.is_witness(),
            Message::HelloReply(reply) => reply.sizes.is_witness(),
            _ if is_blank => false,
            _ => return Vetted::Accepted,
        };
        if is_witness {
            self.stranger(introduction.from, from).standing = Vetted::Accepted;
        }
        self.of_member(node, introduction.from, from, now)
    }

    pub fn of_member<M: StateMachine>(
        &mut self,
        node: &HostNode<M>,
        member: MemberId,
        address: SocketAddr,
        now: Ticks,
    ) -> Vetted {
        if node.raft().configuration().find(member).is_some() {
            return Vetted::Accepted;
        }
        let inquiries = self.inquiries.clone();
        let stranger = self.stranger(member, address);
        let is_due = now >= stranger.ask_at && !stranger.name.is_running();
        if stranger.standing != Vetted::Accepted && is_due {
            stranger.address = address;
            stranger.name = Task::new(async move {
                inquiries.probe(&[address], Probe::Name, SHORT_TIMEOUT).await.name()
            });
        }
        stranger.standing
    }

    fn stranger(&mut self, member: MemberId, address: SocketAddr) -> &mut Stranger {
        let place = self.strangers.iter().position(|it| it.member == member).unwrap_or_else(|| {
            if self.strangers.len() == 2 * MAX_NODES {
                self.strangers.remove(0);
            }
            let (standing, ask_at, name) = (Vetted::Asked, Ticks(0), Task::NONE);
            self.strangers.push(Stranger { member, address, standing, ask_at, name });
            self.strangers.len() - 1
        });
        &mut self.strangers[place]
    }

    /// Collects the answers.
    pub fn update(&mut self, now: Ticks) {
        let ours = Some(self.name.as_str());
        for stranger in &mut self.strangers {
            let Some(Some(theirs)) = stranger.name.poll() else { continue };
            if stranger.standing == Vetted::Accepted || theirs.as_deref() == ours {
                stranger.standing = Vetted::Accepted;
                continue;
            }
            stranger.ask_at = now.plus(RETRY_INTERVAL);
            if std::mem::replace(&mut stranger.standing, Vetted::Refused) != Vetted::Refused {
                warn!(
                    "node {} at {} is ignored: it runs {}, and this one {}",
                    stranger.member.id,
                    stranger.address,
                    MachineName(theirs.as_deref()),
                    MachineName(ours)
                );
            }
        }
    }
}

/// Refuses to join the cluster of these servers if it runs another state machine.
pub async fn check_cluster(
    inquiries: &Inquiries,
    servers: &[SocketAddr],
    ours: Option<&Name>,
    is_store: bool,
) -> Result<(), String> {
    let ours = ours.map(Name::as_str);
    if let Probed::Answer(theirs) =
        inquiries.probe::<Identity>(servers, Probe::Name, SHORT_TIMEOUT).await
        && theirs.name.as_deref() == ours
    {
        let why = "only one of that cluster and this node runs coracle's store; nothing happened";
        return (theirs.is_store == is_store).ok_or_else(|| why.to_owned());
    }
    match inquiries.probe(servers, Probe::Name, SHORT_TIMEOUT).await.name() {
        Some(theirs) if theirs.as_deref() != ours => Err(format!(
            "that cluster runs {}, and this node {}; nothing happened",
            MachineName(theirs.as_deref()),
            MachineName(ours)
        )),
        // Whichever side has a name checks again.
        Some(_) | None => Ok(()),
    }
}

const RETRY_INTERVAL: Ticks = Ticks(2_000_000);
