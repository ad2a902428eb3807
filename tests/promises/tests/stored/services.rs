//! The steps that the samples of services share.

use std::fmt::Debug;
use std::path::Path;

use coracle_server::service::Builder;
use coracle_server::{Server, Service, ServiceHandle};
use coracle_udp::ports::free_port;
use coracle_udp::waiting::PATIENCE;
use tempfile::TempDir;

/// A service whose directory has a snapshot after its early commands, and then its late ones.
pub trait Sample: Service<Response: Debug + PartialEq> + Default + PartialEq {
    /// Every kind of command, and one that is longer than a datagram.
    fn commands(name: &str) -> Vec<Self::Command>;
}

pub fn write<S: Sample>() -> TempDir {
    let folder = TempDir::new().unwrap();
    let node = member(S::default(), folder.path()).start().unwrap();
    let run = |command| _ = node.command(command).wait().unwrap();
    S::commands("early").into_iter().for_each(run);
    node.compact().wait().unwrap();
    S::commands("late").into_iter().for_each(run);
    kill(&node);
    folder
}

pub fn resumes<S: Sample>(folder: &Path) {
    assert!(folder.join("node/snapshot").exists());
    let mut expected = S::default();
    for command in ["early", "late"].into_iter().flat_map(S::commands) {
        expected.apply(command);
    }
    // The second start reads what this version has added.
    for _ in 0..2 {
        let node = member(S::default(), folder).start().unwrap();
        assert!(node.read(S::clone).wait().unwrap() == expected);
        for (sent, applied) in S::commands("new").into_iter().zip(S::commands("new")) {
            assert_eq!(node.command(sent).wait().unwrap(), expected.apply(applied));
        }
        node.stop().unwrap();
    }
}

/// The only member of a cluster, whose directory is `node` in this folder.
pub fn member<S: Service>(initial: S, folder: &Path) -> Builder<S> {
    let member = Server::service(initial).id(1).listen(free_address());
    member.data_dir(folder.join("node")).patience(PATIENCE)
}

pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

pub fn kill<S: Service>(node: &ServiceHandle<S>) {
    node.handle().kill();
    node.wait().unwrap();
}
