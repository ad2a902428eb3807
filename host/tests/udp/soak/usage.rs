//! A node's resource usage, as Linux reports it.

use std::fmt::{self, Display, Formatter};
use std::fs;
use std::path::Path;

use coracle_udp::Growth;

/// All samples of one node.
#[derive(Default)]
pub struct Used([Growth; KINDS.len()]);

/// The measurements, and the growth of each that counts as noise.
const KINDS: [(&str, u64); 5] = [
    ("memory in KiB", 512),
    ("descriptors", 2),
    ("threads", 0),
    ("files in its directory", 1),
    ("KiB in its directory", 1024),
];

impl Used {
    /// Measures a process and its directory.
    pub fn measure(&mut self, process: u32, directory: &Path) {
        let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
        let number = |name: &str| -> u64 {
            let line = status.lines().find(|line| line.starts_with(name)).unwrap();
            line.split_whitespace().nth(1).unwrap().parse().unwrap()
        };
        let descriptors = fs::read_dir(format!("/proc/{process}/fd")).unwrap().count() as u64;
        // A file that was deleted since the directory was read counts as empty.
        let files =
            fs::read_dir(directory).unwrap().filter_map(|entry| entry.ok()?.metadata().ok());
        let lengths: Vec<u64> = files.map(|file| file.len()).collect();
        let bytes: u64 = lengths.iter().sum();
        let all =
            [number("VmRSS:"), descriptors, number("Threads:"), lengths.len() as u64, bytes / 1024];
        self.0.iter_mut().zip(all).for_each(|(growth, sample)| growth.push(sample));
    }

    /// The measurements that still grew after the first quarter of the run.
    pub fn growing(&self) -> Vec<&'static str> {
        let grows = self.0.iter().zip(KINDS).filter(|(growth, (_, slack))| growth.goes_on(*slack));
        grows.map(|(_, (name, _))| name).collect()
    }
}

impl Display for Used {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (growth, (name, _)) in self.0.iter().zip(KINDS) {
            let [first, second, third, last] = growth.medians();
            writeln!(f, "  {name:24} {first:8} {second:8} {third:8} {last:8}")?;
        }
        Ok(())
    }
}
