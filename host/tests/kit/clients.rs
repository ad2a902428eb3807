//! Client commands, and what they report about a cluster.

use serde_json::Value;

use super::{Cluster, Ended, Process, awaited, eventually, loopback, run};

impl Cluster {
    /// Runs a subcommand against all nodes.
    pub fn ask(&self, words: &[&str]) -> Ended {
        run(&[words, &["--servers", &self.servers()]].concat())
    }

    /// Runs `coracle client` against all nodes.
    pub fn client(&self, words: &[&str]) -> Ended {
        client(&self.servers(), words)
    }

    /// Like `client`, but expects success and returns the output without its last newline.
    #[track_caller]
    pub fn done(&self, words: &[&str]) -> String {
        self.client(words).success().trim_end_matches('\n').to_owned()
    }

    /// Like `done`, but parses each line as JSON.
    #[track_caller]
    pub fn json(&self, words: &[&str]) -> Vec<Value> {
        self.done(words).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Starts a client that runs while the test does other things.
    pub fn start_client(&self, words: &[&str]) -> Process {
        Process::start(&[&["client", "--servers", &self.servers()], words].concat())
    }

    /// Returns a node's status, if it runs and answers soon.
    pub fn status(&self, index: usize) -> Option<Value> {
        self.running().contains(&index).then(|| status(self.ports[index]))?
    }

    /// Waits for a node's status.
    #[track_caller]
    pub fn status_of(&self, index: usize) -> Value {
        status_of(self.ports[index])
    }

    /// Waits until a node's status meets a condition, and returns that status.
    #[track_caller]
    pub fn until(&self, index: usize, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let Some(status) = awaited(|| self.status(index).filter(&holds)) else {
            let all = self.running().into_iter().filter_map(|it| self.status(it));
            let all: Vec<_> = all.map(|status| status.to_string()).collect();
            panic!("node {}: never {what}:\n{}", self.id(index), all.join("\n"));
        };
        status
    }

    /// Returns the leader's index, once all running nodes name the same running node.
    #[track_caller]
    pub fn leader(&self) -> usize {
        let running = self.running();
        let named = |index: usize| {
            let status = self.status(index)?;
            running.iter().copied().find(|leader| status["leader"] == self.id(*leader))
        };
        let is_agreed = |leader: &usize| running[1..].iter().all(|it| named(*it) == Some(*leader));
        awaited(|| named(running[0]).filter(is_agreed)).expect("the nodes agree on a leader")
    }

    /// Transfers leadership to this node, unless it leads already.
    #[track_caller]
    pub fn hand_to(&self, index: usize) {
        let lead = || self.ask(&["transfer", "--to", &self.id(index).to_string()]);
        assert!(eventually(|| self.leader() == index || lead().code == Some(0)), "{:?}", lead());
    }

    /// Waits until all running nodes have applied the leader's whole log.
    #[track_caller]
    pub fn settle(&self) {
        let leader = self.leader();
        let last = || self.status(leader)?["log"]["last"].as_u64();
        for index in self.running() {
            self.until(index, "up to date", |status| {
                let applied = status["applied"].as_u64();
                applied.is_some() && applied == status["log"]["last"].as_u64() && applied == last()
            });
        }
    }

    /// Counts the voters in the member list, or returns 0 if no node answers.
    pub fn voters(&self) -> usize {
        let list = self.ask(&["member", "list", "--json"]).output;
        let list: Value = serde_json::from_str(&list).unwrap_or_default();
        list["members"].as_array().into_iter().flatten().filter(|it| it["part"] == "voter").count()
    }
}

/// Runs `coracle client`. Unless `words` set a timeout, only a hang makes it give up.
#[track_caller]
pub fn client(servers: &str, words: &[&str]) -> Ended {
    let timeout: &[&str] = if words.contains(&"--timeout") { &[] } else { &["--timeout", "25s"] };
    run(&[&["client", "--servers", servers], timeout, words].concat())
}

/// Returns the status of the node at this port, if it answers soon.
pub fn status(port: u16) -> Option<Value> {
    let server = loopback(port).to_string();
    let ended = run(&["status", "--json", "--timeout", "1s", "--server", &server]);
    (ended.code == Some(0)).then(|| serde_json::from_str(&ended.output).expect("JSON"))
}

/// Waits for the status of the node at this port.
#[track_caller]
pub fn status_of(port: u16) -> Value {
    awaited(|| status(port)).expect("the node answers")
}

/// Waits for a result of `coracle health` with this exit status and this part in its text.
#[track_caller]
pub fn await_health(servers: &str, code: i32, part: &str) -> String {
    let health = || run(&["health", "--servers", servers]);
    let found =
        awaited(|| Some(health()).filter(|it| it.code == Some(code) && it.output.contains(part)));
    found.unwrap_or_else(|| panic!("no {code} with {part:?}: {:?}", health())).output
}

/// The output of `coracle key`.
pub fn key(words: &[&str]) -> String {
    run(&[&["key"], words].concat()).success()
}

/// Returns a new key whose name, one of 63, differs from that of the key in `file`.
pub fn other_than(file: &str) -> String {
    key(&["new", "--replacing", file])
}
