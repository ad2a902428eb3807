//! `coracle zeromq-node`: a member started by chistributed, whose datagrams pass through its
//! broker.

mod founding;
mod relay;
mod requests;

use std::io;
use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::mpsc::{Receiver, channel};
use zeromq::{
    DealerSendHalf, DealerSocket, Socket, SocketRecv, SocketSend, SubSocket, ZmqMessage, ZmqResult,
};

use crate::system::platform::parent_id;
use crate::system::signals;
use relay::Relay;
use requests::Node;

/// The options that chistributed passes to each node.
#[derive(Args)]
pub struct BrokerArguments {
    /// Name of this node, such as node-1
    #[arg(long, value_name = "NAME")]
    node_name: String,
    /// The broker's publishing endpoint, such as tcp://127.0.0.1:23310
    #[arg(long, value_name = "ENDPOINT")]
    pub_endpoint: String,
    /// The broker's receiving endpoint, such as tcp://127.0.0.1:23311
    #[arg(long, value_name = "ENDPOINT")]
    router_endpoint: String,
    /// Name of another node; repeat for each
    #[arg(long = "peer", alias = "peer-names", value_name = "NAME", value_delimiter = ',')]
    peers: Vec<String>,
    /// Same as --log debug
    #[arg(long)]
    pub debug: bool,
}

/// Runs the node until its parent process exits.
///
/// # Errors
/// If the names are invalid, the broker is unreachable, or the node fails.
pub fn run(arguments: &BrokerArguments) -> io::Result<()> {
    let parent = parent_id();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let BrokerArguments { node_name: own_name, pub_endpoint, router_endpoint, peers, .. } =
            arguments;
        // Subscribe first: anything published earlier is lost.
        let mut published = SubSocket::new();
        let subscribed = published.subscribe(own_name).await;
        with_endpoint(pub_endpoint, subscribed.and(published.connect(pub_endpoint).await))?;
        let mut dealer = DealerSocket::new();
        with_endpoint(router_endpoint, dealer.connect(router_endpoint).await)?;
        let (sender, mut acknowledged) = dealer.split();
        let (outgoing, to_send) = channel(QUEUE_CAPACITY);
        let (relay, arrivals) = Relay::new(own_name, peers, outgoing.clone())?;
        let (end, mut shutdown) = channel(1);
        // A second signal finds the shutdown already in progress.
        let end = move || {
            let _sent = end.try_send(());
        };
        signals::install(end, || ())?;
        // The broker learns of a node from its hello response, and fails on any earlier datagram.
        tokio::select! {
            result = await_hello(own_name, &mut published) => with_endpoint(pub_endpoint, result)?,
            _signalled = shutdown.recv() => return Ok(()),
            () = await_parent_exit(parent) => return Ok(()),
        }
        let _sent = outgoing.try_send(hello_response(own_name));
        let node = Node::start(relay, arrivals, outgoing)?;
        let result = tokio::select! {
            result = listen(own_name, &mut published, &node) => with_endpoint(pub_endpoint, result),
            result = send(to_send, sender) => with_endpoint(router_endpoint, result),
            // The acknowledgements carry no new information.
            result = async { loop { acknowledged.recv().await?; } } => {
                with_endpoint(router_endpoint, result)
            }
            _signalled = shutdown.recv() => Ok(()),
            () = await_parent_exit(parent) => Ok(()),
            () = node.ended() => Ok(()),
        };
        node.end().and(result)
    })
}

fn with_endpoint<T>(endpoint: &str, result: ZmqResult<T>) -> io::Result<T> {
    result.map_err(|error| io::Error::other(format!("the broker at {endpoint}: {error}")))
}

/// A message from the broker.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase", tag = "type")]
enum Message {
    /// Checks that the node is up.
    Hello,
    /// Reads a key.
    Get { id: Value, key: Value },
    /// Writes a key.
    Set { id: Value, key: Value, value: Value },
    /// A datagram from another node.
    Raft { source: String, data: String },
    /// Any other message; ignored.
    #[serde(other)]
    Other,
}

/// Waits for the broker's hello.
async fn await_hello(own_name: &str, published: &mut SubSocket) -> ZmqResult<()> {
    while !matches!(next(own_name, published).await?, Message::Hello) {}
    Ok(())
}

fn hello_response(own_name: &str) -> Value {
    json!({ "type": "helloResponse", "source": own_name })
}

/// Handles the broker's messages.
async fn listen(own_name: &str, published: &mut SubSocket, node: &Node) -> ZmqResult<()> {
    loop {
        match next(own_name, published).await? {
            Message::Hello => node.reply(hello_response(own_name)).await,
            Message::Get { id, key } => node.get(id, key),
            Message::Set { id, key, value } => node.set(id, key, value),
            Message::Raft { source, data } => node.deliver(&source, &data),
            Message::Other => {}
        }
    }
}

/// Receives the next message addressed to this node.
async fn next(own_name: &str, published: &mut SubSocket) -> ZmqResult<Message> {
    loop {
        let frames = published.recv().await?.into_vec();
        // Subscriptions match by prefix, so other nodes' messages arrive too.
        let [name, .., text] = frames.as_slice() else { continue };
        if name != own_name.as_bytes() {
            continue;
        }
        match serde_json::from_slice(text) {
            Ok(message) => return Ok(message),
            Err(error) => log::warn!("cannot parse a message from the broker: {error}"),
        }
    }
}

/// Waits for the parent process to exit.
async fn await_parent_exit(parent: u32) {
    while parent_id() == parent {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Sends messages in the frames that the broker expects.
async fn send(mut messages: Receiver<Value>, mut sender: DealerSendHalf) -> ZmqResult<()> {
    while let Some(message) = messages.recv().await {
        let mut frames = ZmqMessage::from(message.to_string());
        frames.push_front(Vec::new().into());
        sender.send(frames).await?;
    }
    Ok(())
}

/// More than a second's worth of messages. Further datagrams are dropped.
const QUEUE_CAPACITY: usize = 256;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
