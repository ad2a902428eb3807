//! Machines that are set up by `coracle init` and `coracle join`.

use std::fs;

use serde_json::Value;

use super::{Ended, Folder, Process, eventually, free_port};

/// A machine: a directory for its files, a port, and its node.
pub struct Machine {
    pub node: Option<Process>,
    pub folder: Folder,
    pub name: &'static str,
    pub address: String,
}

impl Machine {
    pub fn new(name: &'static str) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        Self { node: None, folder: Folder::new(name), name, address }
    }

    /// The first machine, running, and its invitation.
    pub fn first(name: &'static str) -> (Self, String) {
        let mut machine = Self::new(name);
        let invitation = succeeded(machine.set_up(&["init"], ""));
        machine.start();
        (machine, invitation)
    }

    /// A machine that has joined, and votes.
    pub fn joined(name: &'static str, invitation: &str, options: &[&str]) -> Self {
        let mut machine = Self::new(name);
        machine.join(invitation, options);
        machine
    }

    pub fn join(&mut self, invitation: &str, options: &[&str]) {
        succeeded(self.set_up(&[&["join", "--timeout", "30s"], options].concat(), invitation));
        self.start();
        self.await_vote();
    }

    pub fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.folder.path())
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub fn spawn(&self, words: &[&str]) -> Process {
        let (file, root) = (self.path("coracle.toml"), self.path("root"));
        // Only the simulated system looks at the second.
        Process::start_in(words, &[("CORACLE_CONFIG", &file), ("SYSTEM_ROOT", &root)])
    }

    pub fn run(&self, words: &[&str], input: &str) -> Ended {
        let mut process = self.spawn(words);
        process.try_send(input);
        process.end_input();
        let code = process.status().code();
        Ended { code, output: process.rest(), errors: process.errors() }
    }

    /// Runs `init` or `join` with this machine's name and address.
    pub fn set_up(&self, words: &[&str], input: &str) -> Ended {
        self.run(&[words, &["--name", self.name, "--address", &self.address]].concat(), input)
    }

    #[track_caller]
    pub fn done(&self, words: &[&str]) -> String {
        succeeded(self.run(words, ""))
    }

    pub fn start(&mut self) {
        self.node = Some(self.spawn(&["node", "--log", "info"]));
    }

    pub fn json(&self, words: &[&str]) -> Value {
        let output = self.run(&[words, &["--json"]].concat(), "").output;
        serde_json::from_str(&output).unwrap_or_default()
    }

    /// Waits until the running incarnation of its node is a voter, and no change is under way.
    #[track_caller]
    pub fn await_vote(&self) {
        let votes = eventually(|| {
            let (status, list) = (self.json(&["status"]), self.json(&["member", "list"]));
            let members = list["members"].as_array().cloned().unwrap_or_default();
            list["committed"] == true
                && members.iter().all(|member| member["part"] == "voter")
                && members.iter().any(|member| member["incarnation"] == status["incarnation"])
        });
        assert!(votes, "{}", self.node.as_ref().unwrap().errors());
    }

    /// Waits until its node has stored all that the other one has.
    #[track_caller]
    pub fn await_copy_of(&self, other: &Self) {
        let durable = |machine: &Self| machine.json(&["status"])["durable"].as_u64();
        assert!(eventually(|| durable(self).is_some_and(|own| Some(own) == durable(other))));
    }

    /// Waits until this machine knows exactly these members, as `id name`.
    #[track_caller]
    pub fn await_members(&self, expected: &str) {
        let members = || {
            let list = self.json(&["member", "list"])["members"].as_array().cloned();
            let show = |it: &Value| format!("{} {}", it["id"], it["name"].as_str().unwrap_or("?"));
            list.unwrap_or_default().iter().map(show).collect::<Vec<_>>().join(", ")
        };
        assert!(eventually(|| members() == expected), "{}", members());
    }

    pub fn lose_data(&mut self) {
        self.node = None;
        fs::remove_dir_all(self.path("data")).unwrap();
    }

    pub fn wipe(&mut self) {
        self.node = None;
        self.folder = Folder::new(self.name);
    }
}

#[track_caller]
pub fn succeeded(ended: Ended) -> String {
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ended.output
}

/// Prints the node's log if the test has failed.
impl Drop for Machine {
    fn drop(&mut self) {
        if let Some(node) = self.node.as_ref().filter(|_| std::thread::panicking()) {
            println!("-- {} at {}:\n{}", self.name, self.address, node.errors());
        }
    }
}
