//! Looks into nodes that have data directories.

use std::fs;

use super::{Cluster, Process};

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
}
