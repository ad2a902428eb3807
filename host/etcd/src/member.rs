//! Commands and reads through the member of this process.

use std::sync::Arc;
use std::time::Duration;

use coracle::Epoch;
use coracle_machines::store::Response;
use coracle_server::internal::{Admission, HandleInternals, Submission, Submitted};
use coracle_server::{Handle, HostNode, View};
use coracle_store::internal::mvcc::{Command, Keyspace as _};
use coracle_store::{Refusal, Store};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Code;

use crate::error::{self, Error, Result};
use crate::feed::{Feeds, position};
use crate::messages::ResponseHeader;
use crate::quota::NodeStreams;
use crate::turns::Turns;
use crate::{COMMAND_BYTES, Options};

/// The state that all connections share.
pub struct EtcdApi {
    pub handle: Handle<Store>,
    pub options: Options,
    /// `None` until the member's loop runs.
    view: watch::Receiver<Option<View>>,
    /// Whether no leader has been known for three election timeouts.
    pub is_leaderless: watch::Sender<bool>,
    pub feeds: Feeds,
    pub admission: Arc<Admission>,
    pub streams: NodeStreams,
    /// `None` in simulations, which must replay exactly.
    pub turns: Option<Turns>,
}

impl EtcdApi {
    pub fn new(handle: Handle<Store>, options: Options) -> Self {
        let (views, view) = watch::channel(None);
        handle.watch(move |view| drop(views.send_replace(Some(view.clone()))));
        let is_leaderless = watch::Sender::new(false);
        let (feeds, admission) = (Feeds::new(handle.clone()), handle.admission());
        let (streams, turns) = (NodeStreams::new(), Some(Turns::new()));
        Self { handle, options, view, is_leaderless, feeds, admission, streams, turns }
    }

    /// Keeps `is_leaderless` current until the member stops.
    pub async fn track_leader(self: Arc<Self>) {
        let (mut view, grace) = (self.view.clone(), 3 * self.options.election_timeout);
        while view.wait_for(|view| !has_leader(view.as_ref())).await.is_ok() {
            if timeout(grace, view.wait_for(|view| has_leader(view.as_ref()))).await.is_err() {
                self.is_leaderless.send_replace(true);
            }
            if view.wait_for(|view| has_leader(view.as_ref())).await.is_err() {
                break;
            }
            self.is_leaderless.send_replace(false);
        }
        self.is_leaderless.send_replace(true);
    }

    pub fn has_leader(&self) -> bool {
        has_leader(self.view.borrow().as_ref())
    }

    pub fn header(&self, epoch: Epoch, revision: u64) -> ResponseHeader {
        let view = self.view.borrow();
        let (member_id, raft_term) =
            view.as_ref().map_or((0, 0), |view| (member_id(view.member.id), view.term.0));
        ResponseHeader { cluster_id: epoch.0, member_id, revision, raft_term }
    }

    /// Calls a function with the node as it is, without asking the cluster.
    pub async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&HostNode<Store>) -> T + Send + 'static,
    ) -> Result<(T, ResponseHeader)> {
        let pending = self.handle.begin_look(|node| (look(node), position(node)));
        let (result, (epoch, revision)) = pending.await.map_err(|_| error::STOPPED)?;
        Ok((result, self.header(epoch, revision)))
    }

    /// A linearizable read. A watch can start at the revision in its header, as Patroni's do.
    pub async fn read<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Store) -> T + Clone + Send + 'static,
    ) -> Result<(T, ResponseHeader)> {
        for _ in 0..3 {
            let look = look.clone();
            let pending = self.handle.begin_read_node_within(TIMEOUT, |node| {
                node.machine().has_revisions().then(|| (look(node.machine()), position(node)))
            });
            if let Some((result, (epoch, revision))) = pending.await? {
                return Ok((result, self.header(epoch, revision)));
            }
            self.commit(Command::Run { tag: 0, steps: Vec::new() }.encode()).await?;
        }
        Err(error::NO_LEADER)
    }

    /// Raises the cluster to level 4, unless this member knows that it is there.
    pub async fn raise(&self) -> Result<()> {
        if self.look(|node| node.machine().has_level_4()).await?.0 {
            return Ok(());
        }
        match self.handle.submit(Submission::new(Command::Raise.encode()).within(TIMEOUT)).await? {
            Submitted::Applied { response: Response::Done, .. } => Ok(()),
            Submitted::Applied { response: Response::Refused(Refusal::Malformed), .. }
            | Submitted::NotUnderstood => Err(Error::new(Code::FailedPrecondition, NO_LEVEL_4)),
            Submitted::Unknown { failure, .. } => Err(failure.into()),
            _ => Err(error::TIMED_OUT),
        }
    }

    /// Commits an encoded command. A refusal by the store is an error.
    pub async fn commit(&self, command: Vec<u8>) -> Result<(Response, ResponseHeader)> {
        let bytes = command.len();
        match self.handle.submit(Submission::new(command).within(TIMEOUT)).await? {
            Submitted::Applied { response: Response::Refused(refusal), .. } => Err(refusal.into()),
            Submitted::Applied { epoch, entry, response } => {
                Ok((response, self.header(epoch, entry.index.0)))
            }
            Submitted::TooLong { .. } if bytes > COMMAND_BYTES => Err(error::TOO_LARGE),
            Submitted::TooLong { limit } => Err(Error::invalid(format!(
                "coracle: the request has {bytes} bytes, and the cluster takes {limit}: see \
                 --etcd-large and `coracle status`"
            ))),
            Submitted::NotUnderstood => Err(Error::new(Code::FailedPrecondition, NOT_CAPABLE)),
            Submitted::Unknown { failure, .. } => Err(failure.into()),
            _ => Err(error::TIMED_OUT),
        }
    }
}

/// To etcd's clients, zero means no member.
pub fn member_id(id: coracle::NodeId) -> u64 {
    if id.0 == 0 { 1 << 32 } else { id.0.into() }
}

pub fn random() -> Result<u64> {
    getrandom::u64().map_err(|error| Error::new(Code::Internal, format!("coracle: {error}")))
}

fn has_leader(view: Option<&View>) -> bool {
    view.is_some_and(|view| view.leader.is_some())
}

/// How long a request waits for the cluster.
pub const TIMEOUT: Duration = Duration::from_secs(5);

const NOT_CAPABLE: &str = "coracle: etcd's API needs this version on all servers (`coracle status` \
    names one that lacks it), no board as a full member, and a store of at least 4,096 keys or 1 MiB";
const NO_LEVEL_4: &str = "coracle: keys above 512 bytes, values above 1 MiB and negative lease ids \
    need level 4, and a server has not confirmed it: see `coracle status`";
