//! openraft's transport: persistent TCP connections, on which appends are streamed.
//!
//! The leader sends appends without waiting for replies, straight from its replication task. Both
//! ends put all messages that are ready into one write. Heartbeats have their own connection.
//! Nothing times out, because no member of a turn fails.

use std::task::{Context, Poll, ready};
use std::{io, net};

use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpStream};

use super::frames::Connection;
use super::machine::Raft;
use super::types::{Node, Snapshot, SnapshotMeta, Types, Vote};
use crate::Result;
use crate::table::Table;

pub struct Network;

/// A client of one other member.
pub struct Client {
    address: String,
    /// A connection for appends on which every request has been answered.
    idle: Option<Connection>,
}

/// The first message of a connection. Votes and snapshots are rare, and have one each.
#[derive(Serialize, Deserialize)]
enum Opening {
    Appends,
    Vote(VoteRequest<Types>),
    Snapshot(Vote, SnapshotMeta, Table),
}

type Reply<T> = std::result::Result<T, RPCError<Types>>;

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, _: u32, node: &Node) -> Client {
        Client { address: node.address.clone(), idle: None }
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = Table;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Reply<AppendResult<Types>> {
        let replies = self.stream_append(stream::iter([request]), option).await?;
        let reply = replies.collect::<Vec<_>>().await.pop();
        reply.unwrap_or_else(|| Err(unreachable(io::ErrorKind::UnexpectedEof.into()).into()))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Reply<BoxStream<'s, Reply<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let mut connection = Some(match self.idle.take() {
                Some(connection) => connection,
                None => self.open(&Opening::Appends).await.map_err(unreachable)?,
            });
            let mut pipeline = Pipeline { requests: requests.fuse(), unanswered: 0 };
            let replies = stream::poll_fn(move |context| {
                let Some(open) = &mut connection else { return Poll::Ready(None) };
                let reply = ready!(pipeline.poll(open, context));
                match reply {
                    Ok(Some(Ok(_))) => {}
                    Ok(None) => self.idle = connection.take(),
                    // The follower ends its stream after a rejection.
                    Ok(Some(Err(_))) | Err(_) => connection = None,
                }
                Poll::Ready(reply.map_err(|error| unreachable(error).into()).transpose())
            });
            Ok(Box::pin(replies) as BoxStream<'s, _>)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Reply<VoteResponse<Types>> {
        Ok(self.call(&Opening::Vote(request)).await.map_err(unreachable)?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        Snapshot { meta, snapshot }: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> std::result::Result<SnapshotResponse<Types>, StreamingError<Types>> {
        eprintln!("openraft sends a snapshot to a follower that lags");
        Ok(self.call(&Opening::Snapshot(vote, meta, snapshot)).await.map_err(unreachable)?)
    }
}

impl Client {
    async fn call<T: DeserializeOwned>(&self, request: &Opening) -> io::Result<T> {
        self.open(request).await?.reader.receive().await
    }

    async fn open(&self, opening: &Opening) -> io::Result<Connection> {
        let mut connection = Connection::new(TcpStream::connect(&self.address).await?)?;
        connection.writer.queue(opening)?;
        connection.writer.flush().await?;
        Ok(connection)
    }
}

fn unreachable(error: io::Error) -> Unreachable<Types> {
    Unreachable::new(&error)
}

/// The leader's end of a stream of appends.
struct Pipeline<S> {
    requests: stream::Fuse<S>,
    unanswered: usize,
}

impl<S: Stream<Item = AppendEntriesRequest<Types>> + Unpin> Pipeline<S> {
    /// Sends what is ready, and yields the next reply, or `None` after the last one.
    fn poll(
        &mut self,
        Connection { reader, writer }: &mut Connection,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<AppendResult<Types>>>> {
        loop {
            while !writer.is_full()
                && let Poll::Ready(Some(request)) = self.requests.poll_next_unpin(context)
            {
                writer.queue(&request)?;
                self.unanswered += 1;
            }
            let has_more = writer.is_full();
            if writer.poll_flush(context)?.is_pending() || !has_more {
                break;
            }
        }
        if self.unanswered == 0 {
            return if self.requests.is_done() { Poll::Ready(Ok(None)) } else { Poll::Pending };
        }
        let reply: StreamAppendResult<Types> = ready!(reader.poll_receive(context))?;
        self.unanswered -= 1;
        Poll::Ready(Ok(Some(reply.map_err(Into::into))))
    }
}

/// Answers the other members.
pub async fn serve(listener: net::TcpListener, member: Raft) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = TcpListener::from_std(listener)?;
    loop {
        let (socket, _) = listener.accept().await?;
        tokio::spawn(answer(Connection::new(socket)?, member.clone()));
    }
}

async fn answer(Connection { mut reader, mut writer }: Connection, member: Raft) -> Result<()> {
    match reader.receive().await? {
        Opening::Vote(request) => writer.queue(&member.vote(request).await?)?,
        Opening::Snapshot(vote, meta, snapshot) => {
            writer
                .queue(&member.install_full_snapshot(vote, Snapshot { meta, snapshot }).await?)?;
        }
        Opening::Appends => {
            let requests =
                stream::poll_fn(move |context| reader.poll_receive(context).map(io::Result::ok));
            let mut groups = Box::pin(member.stream_append(requests).ready_chunks(GROUP_REPLIES));
            while let Some(group) = groups.next().await {
                for reply in group {
                    let reply: StreamAppendResult<Types> = reply?.map_err(Into::into);
                    writer.queue(&reply)?;
                }
                writer.flush().await?;
            }
        }
    }
    Ok(writer.flush().await?)
}

/// As many as openraft's follower has in progress.
const GROUP_REPLIES: usize = 64;
