//! Logs when the path to a follower drops full-size datagrams, and when it recovers.

use coracle::internal::{NarrowPath, RaftInternals};
use coracle::{StateMachine, Ticks};
use log::{info, warn};

use crate::platform::HostNode;

/// A leader's narrow paths at the last update.
#[derive(Default)]
pub struct Paths {
    seen: Vec<Seen>,
    checked_at: Ticks,
}

struct Seen {
    path: NarrowPath,
    since: Ticks,
    /// Whether the narrow path was logged, and whether an entry too large for it was.
    is_logged: bool,
    is_blocked_logged: bool,
}

impl Paths {
    /// Checks the paths, once a second.
    pub fn update<M: StateMachine>(&mut self, node: &HostNode<M>, now: Ticks) {
        if now.since(self.checked_at) < CHECK_INTERVAL {
            return;
        }
        self.checked_at = now;
        let raft = node.raft();
        // The next leader probes its own paths.
        let leads = raft.leader() == Some(raft.member().id);
        self.seen.retain(|seen| {
            let to = seen.path.to;
            let is_narrow = raft.narrow_paths().any(|path| path.to == to);
            if !is_narrow && leads && seen.is_logged {
                info!("Node {to} answers large datagrams again");
            }
            is_narrow
        });
        for path in raft.narrow_paths() {
            match self.seen.iter_mut().find(|seen| seen.path.to == path.to) {
                Some(seen) => seen.path = path,
                None => self.seen.push(Seen::new(path, now)),
            }
        }
        self.seen.iter_mut().for_each(|seen| seen.log(now));
    }
}

impl Seen {
    const fn new(path: NarrowPath, since: Ticks) -> Self {
        Self { path, since, is_logged: false, is_blocked_logged: false }
    }

    fn log(&mut self, now: Ticks) {
        let NarrowPath { to, datagram, blocked_by, .. } = self.path;
        if !self.is_logged && now.since(self.since) >= MIN_DURATION {
            self.is_logged = true;
            warn!(
                "Node {to} answers small datagrams but no large ones: it now gets datagrams of up to \
                 {datagram} bytes. Check the MTU of the path to it"
            );
        }
        if let Some(bytes) = blocked_by
            && !self.is_blocked_logged
        {
            warn!(
                "Node {to} gets no further entries: the next one needs a datagram of {bytes} bytes, which \
                 the path to it does not take. Check its MTU"
            );
        }
        self.is_blocked_logged = blocked_by.is_some();
    }
}

const CHECK_INTERVAL: Ticks = Ticks(1_000_000);
/// Random loss can make a path look narrow briefly.
const MIN_DURATION: Ticks = Ticks(2_000_000);
