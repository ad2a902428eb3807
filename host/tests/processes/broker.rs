//! `coracle zeromq-node` with a broker like the one in its test bench.

use std::collections::HashMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use coracle_udp::Stopwatch;
use serde_json::{Value, json};
use zeromq::{PubSocket, RouterSendHalf, RouterSocket, Socket, SocketRecv, SocketSend, ZmqMessage};

use crate::kit::{PATIENCE, Process, eventually};

/// Publishes messages to nodes, and passes on what they send each other, unless it is cut.
struct Broker {
    endpoints: [String; 2],
    orders: tokio::sync::mpsc::UnboundedSender<Order>,
    answers: Receiver<Value>,
}

enum Order {
    /// Publish this to the node that is its destination.
    Publish(Value),
    /// Cut these nodes off from all others, and nothing else.
    Cut(Vec<&'static str>),
    /// Tell how many datagrams each node was sent.
    Count(Sender<HashMap<String, usize>>),
}

impl Broker {
    fn start() -> Self {
        let (tell, endpoints) = channel();
        let (orders, mut ordered) = tokio::sync::mpsc::unbounded_channel();
        let (answered, answers) = channel();
        thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async {
                let (mut publisher, mut router) = (PubSocket::new(), RouterSocket::new());
                let published = publisher.bind("tcp://127.0.0.1:0").await.unwrap().to_string();
                let routed = router.bind("tcp://127.0.0.1:0").await.unwrap().to_string();
                tell.send([published, routed]).unwrap();
                let (mut back, mut router) = router.split();
                let (mut cut, mut counts, mut known) = (Vec::new(), HashMap::new(), Vec::new());
                let mut greeted = Vec::new();
                loop {
                    let message = tokio::select! {
                        order = ordered.recv() => match order {
                            None => return,
                            Some(Order::Publish(message)) => message,
                            Some(Order::Cut(nodes)) => { cut = nodes; continue }
                            Some(Order::Count(tell)) => {
                                tell.send(std::mem::take(&mut counts)).unwrap();
                                continue
                            }
                        },
                        frames = router.recv() => acknowledge(frames.unwrap(), &mut back).await,
                    };
                    match message["type"].as_str().unwrap() {
                        "raft" => {
                            let [from, to] =
                                ["source", "destination"].map(|at| message[at].as_str().unwrap());
                            assert!(
                                known.contains(&json!(from)),
                                "the bench does not know {from} yet"
                            );
                            *counts.entry(to.to_owned()).or_default() += 1;
                            if cut.contains(&from) == cut.contains(&to) {
                                publish(&mut publisher, &message).await;
                            }
                        }
                        "get" | "set" => publish(&mut publisher, &message).await,
                        "hello" => {
                            greeted.push(message["destination"][0].clone());
                            publish(&mut publisher, &message).await;
                        }
                        // A slow node is greeted again, and may answer each greeting once.
                        "helloResponse" => {
                            let greeting = greeted.iter().position(|it| *it == message["source"]);
                            let node = greeted.remove(greeting.expect("an unanswered greeting"));
                            if !known.contains(&node) {
                                known.push(node);
                                answered.send(message).unwrap_or_default();
                            }
                        }
                        _ => answered.send(message).unwrap_or_default(),
                    }
                }
            });
        });
        let endpoints = endpoints.recv_timeout(PATIENCE).unwrap();
        Self { endpoints, orders, answers }
    }

    fn order(&self, order: Order) {
        assert!(self.orders.send(order).is_ok());
    }

    /// The arguments for one of these nodes.
    fn arguments(&self, own: &str, all: &[&str]) -> Vec<String> {
        let [published, routed] = &self.endpoints;
        let own_options = ["zeromq-node", "--node-name", own, "--pub-endpoint", published];
        let mut arguments: Vec<&str> = own_options.to_vec();
        arguments.extend(["--router-endpoint", routed]);
        for peer in all.iter().filter(|peer| **peer != own) {
            arguments.extend(["--peer", peer]);
        }
        arguments.into_iter().map(str::to_owned).collect()
    }

    /// Starts a node, and greets it each second, as the bench does.
    fn start_node(&self, own: &str, all: &[&str]) -> Process {
        let node = Process::start(&self.arguments(own, all));
        self.greet(own);
        node
    }

    /// Greets a node that was just started.
    #[track_caller]
    fn greet(&self, own: &str) {
        for _ in 0..PATIENCE.as_secs() {
            self.order(Order::Publish(json!({ "type": "hello", "destination": [own] })));
            match self.answers.recv_timeout(Duration::from_secs(1)) {
                Ok(answer) => {
                    assert_eq!(answer, json!({ "type": "helloResponse", "source": own }));
                    return;
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(error) => panic!("{error}"),
            }
        }
        panic!("{own} does not answer");
    }

    /// Asks a node, which must answer within this time, and once.
    #[track_caller]
    fn ask(&self, question: &Value, limit: Duration) -> Value {
        let asked = Stopwatch::start();
        self.order(Order::Publish(question.clone()));
        let answer = self.answers.recv_timeout(PATIENCE).unwrap();
        assert!(asked.elapsed() < limit, "{question}: {answer} after {:?}", asked.elapsed());
        assert_eq!(answer["type"], format!("{}Response", question["type"].as_str().unwrap()));
        assert_eq!(answer["id"], question["id"], "{answer}");
        answer
    }

    #[track_caller]
    fn get(&self, node: &str) -> Value {
        let question = json!({ "type": "get", "id": 7, "key": "A", "destination": node });
        self.ask(&question, Duration::from_secs(2))
    }

    #[track_caller]
    fn set(&self, node: &str, value: &str) -> Value {
        let question =
            json!({ "type": "set", "id": 8, "key": "A", "value": value, "destination": node });
        self.ask(&question, Duration::from_secs(4))
    }
}

/// Reads the message of a node.
async fn acknowledge(frames: ZmqMessage, back: &mut RouterSendHalf) -> Value {
    let [node, empty, text] = frames.into_vec().try_into().unwrap();
    assert!(empty.is_empty());
    let message: Value = serde_json::from_slice(&text).unwrap();
    let mut acknowledged =
        ZmqMessage::from(json!({ "type": "ack", "original": message }).to_string());
    acknowledged.push_front(empty);
    acknowledged.push_front(node);
    // A node that has ended needs none.
    let _sent = back.send(acknowledged).await;
    message
}

async fn publish(publisher: &mut PubSocket, message: &Value) {
    let destination = &message["destination"];
    let node = destination.as_str().or(destination[0].as_str()).unwrap();
    // The bench is slow.
    tokio::time::sleep(Duration::from_millis(2)).await;
    let mut frames = ZmqMessage::from(message.to_string());
    frames.push_front(Vec::new().into());
    frames.push_front(node.as_bytes().to_vec().into());
    publisher.send(frames).await.unwrap();
}

#[test]
fn nodes_of_the_bench_serve_through_its_broker_and_its_partitions_cut_them() {
    // Messages to node-10 are published to node-1 too.
    let all = ["node-1", "node-2", "node-10"];
    let broker = Broker::start();
    let _nodes = all.map(|own| broker.start_node(own, &all));
    let set = json!({ "type": "setResponse", "id": 8, "key": "A", "value": "1" });
    assert_eq!(broker.set("node-10", "1"), set);
    let value = |value: &str| json!({ "type": "getResponse", "id": 7, "key": "A", "value": value });
    for node in all {
        assert_eq!(broker.get(node), value("1"));
    }
    for cut in ["node-1", "node-2"] {
        broker.order(Order::Cut(vec![cut]));
        assert!(broker.get(cut)["error"].is_string());
        assert!(broker.set(cut, "lost")["error"].is_string());
        // By now the others have a leader.
        assert_eq!(broker.set("node-10", cut)["value"], cut);
        broker.order(Order::Cut(Vec::new()));
        assert!(eventually(|| broker.get(cut) == value(cut)), "{}", broker.get(cut));
    }
}

#[test]
fn a_majority_serves_and_the_last_node_joins_when_it_is_started() {
    let all = ["a", "b", "c"];
    let broker = Broker::start();
    let _nodes = ["a", "b"].map(|own| broker.start_node(own, &all));
    // A node answers with an error while its cluster forms, or while it joins.
    let gets = |question: Value| eventually(|| broker.ask(&question, PATIENCE)["value"] == "1");
    assert!(gets(json!({ "type": "set", "id": 8, "key": "A", "value": "1", "destination": "a" })));
    let ((tell, counts), began) = (channel(), Instant::now());
    broker.order(Order::Count(tell.clone()));
    counts.recv_timeout(PATIENCE).unwrap();
    thread::sleep(Duration::from_secs(3));
    broker.order(Order::Count(tell));
    let counts = counts.recv_timeout(PATIENCE).unwrap();
    // The limits are for three seconds, and a busy machine sleeps longer.
    let millis = usize::try_from(began.elapsed().as_millis()).unwrap();
    let [absent, present] = [counts["c"], counts["a"] + counts["b"]].map(|it| it * 3000);
    assert!(absent <= 8 * millis && present <= 30 * millis, "{counts:?} in {millis} ms");
    assert_eq!(broker.get("b")["value"], "1");
    let _late = broker.start_node("c", &all);
    assert!(gets(json!({ "type": "get", "id": 7, "key": "A", "destination": "c" })));
}

/// As in `seven.chi`, where the partition follows the last start at once.
#[test]
fn a_node_that_no_leader_has_ever_heard_votes() {
    let all = ["a", "b", "c", "d", "e"];
    let broker = Broker::start();
    let set = |node: &str, value: &str| {
        let question =
            json!({ "type": "set", "id": 8, "key": "A", "value": value, "destination": node });
        eventually(|| broker.ask(&question, PATIENCE)["value"] == value)
    };
    let _first = ["a", "b", "c"].map(|own| broker.start_node(own, &all));
    assert!(set("a", "before"));
    broker.order(Order::Cut(vec!["a", "b"]));
    let _late = ["d", "e"].map(|own| broker.start_node(own, &all));
    assert!(set("e", "after"), "three of five are a majority");
}

#[test]
fn a_node_ends_with_the_bench() {
    let broker = Broker::start();
    let line = "\"$0\" \"$@\" & echo $!; read line";
    let own = broker.arguments("a", &["a"]);
    let words = [&["-c".to_owned(), line.to_owned(), crate::kit::CORACLE.to_owned()], &own[..]];
    let mut bench = Process::start_program("sh", &words.concat());
    let node: u32 = bench.line().parse().unwrap();
    broker.greet("a");
    let is_running = || {
        let stat = std::fs::read_to_string(format!("/proc/{node}/stat")).unwrap_or_default();
        stat.rsplit(')').next().is_some_and(|rest| !rest.is_empty() && !rest.starts_with(" Z"))
    };
    assert_eq!(broker.set("a", "1")["value"], "1");
    assert!(is_running());
    bench.kill();
    assert!(eventually(|| !is_running()));
}
