//! Looks into nodes that have data directories.

use std::fs;

use serde_json::Value;

use super::{Cluster, Ended, Process, run};

impl Cluster {
    /// Starts a node that must refuse to run, and returns its error output.
    pub fn refused(&self, place: usize) -> String {
        let mut node = Process::start(&self.arguments(place));
        assert_eq!(node.status().code(), Some(1), "{}", node.errors());
        assert_eq!(node.rest(), "");
        node.errors()
    }

    /// Reads the integer through a node's console.
    #[track_caller]
    pub fn value(&mut self, place: usize) -> String {
        let node = &mut self[place];
        node.send("get");
        loop {
            let line = node.line();
            if let Some(value) = line.strip_prefix("* current value is: ") {
                node.expect(value);
                return value.to_owned();
            }
            assert!(!line.contains("error"), "{line}");
        }
    }

    /// Returns the names and contents of a stopped node's files.
    pub fn files(&self, place: usize) -> Vec<(String, Vec<u8>)> {
        let mut files: Vec<(String, Vec<u8>)> = fs::read_dir(self.data(place))
            .unwrap()
            .map(|entry| entry.unwrap())
            .map(|it| (it.file_name().into_string().unwrap(), fs::read(it.path()).unwrap()))
            .collect();
        files.sort();
        files
    }

    /// Three nodes with a value, of which only the last one's directory is left. None runs.
    pub fn destroyed() -> Self {
        let mut cluster = Self::of(3).durable().form();
        cluster.done(&["add", "5"]);
        cluster.done(&["set", "K", "hello"]);
        cluster.settle();
        cluster.kill_all();
        [0, 1].into_iter().for_each(|place| fs::remove_dir_all(cluster.data(place)).unwrap());
        cluster
    }

    pub fn recover(&self, place: usize, more: &[&str]) -> Ended {
        run(&[&["recover", self.data(place).to_str().unwrap()], more].concat())
    }

    pub fn inspect(&self, place: usize) -> Value {
        let ended = run(&["inspect", "--json", self.data(place).to_str().unwrap()]);
        assert_eq!((ended.code, ended.errors.as_str()), (Some(0), ""), "{ended:?}");
        serde_json::from_str(&ended.output).unwrap()
    }
}

pub fn last_index(inspected: &Value) -> u64 {
    inspected["log"]["last"].as_u64().unwrap()
}

/// The minimum number of indexes that a recovery skips.
pub const GAP: u64 = 1 << 40;
