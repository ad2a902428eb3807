//! Keeps this machine's [cache] of the members up to date.

use std::io;
use std::time::Duration;

use coracle::{Epoch, Index};
use coracle_server::internal::address::look_up_servers;
use coracle_server::{Handle, ThreadMachine};
use coracle_store::Client;
use log::{debug, warn};

use crate::os;
use crate::os::sync::mpsc::sync_channel;
use crate::settings::config_file::ConfigFile;
use crate::settings::key;
use crate::settings::machines::{Registry, cache};
use crate::system::threads;

/// Starts a thread that keeps the cache up to date for as long as the member runs.
///
/// # Errors
/// If there is no thread for it.
pub fn follow<M: ThreadMachine>(
    file: &'static ConfigFile,
    member: &Handle<M>,
    heartbeat: Duration,
) -> io::Result<()> {
    let (wake, woken) = sync_channel(1);
    let waker = wake.clone();
    // If the channel is full, the thread is about to wake anyway.
    member.watch(move |_| _ = waker.try_send(()));
    let member = member.clone();
    let follow = move || {
        // While this sender lives, a wait ends only by a change or by its timeout.
        let _open = wake;
        let mut follower = Follower { file, client: None, cached_version: None, has_warned: false };
        while let Ok(status) = os::wait_for(member.begin_status()) {
            let heartbeats = match follower.refresh(status.epoch) {
                Ok(()) => POLL_HEARTBEATS,
                Err(error) => {
                    debug!("the machines' names are not up to date: {error}");
                    RETRY_HEARTBEATS
                }
            };
            let _woken_or_timed_out = woken.recv_timeout(heartbeats * heartbeat);
        }
    };
    threads::spawn("machines", follow).map(drop)
}

struct Follower {
    file: &'static ConfigFile,
    client: Option<Client>,
    /// The version of the member list in the cache, if that is known to be of this node's cluster.
    cached_version: Option<Index>,
    has_warned: bool,
}

impl Follower {
    /// `epoch` is that of this machine's node, or zero while it is blank.
    fn refresh(&mut self, epoch: Epoch) -> io::Result<()> {
        // After a failure the servers are looked up again.
        let mut client = match self.client.take() {
            Some(client) => client,
            None => {
                let contacts = self.file.list_from_here(&self.file.contacts());
                let servers = look_up_servers("servers", &contacts)?;
                Client::new(key::session(&servers)?)
            }
        };
        let list = client.session().members().map_err(io::Error::other)?;
        if list.members.is_empty() || !list.is_committed {
            return Err(io::Error::other("no member list is committed"));
        }
        // A machine registers its name before it becomes a member.
        if self.cached_version < Some(list.version) {
            let machines = Registry::read(&mut client)?.members(&list);
            // A restored server keeps its key and its address. With its list, the commands that
            // guard against two clusters would no longer ask this cluster's machines.
            let is_own = client.epoch().is_none_or(|theirs| theirs == epoch);
            if !is_own && epoch != Epoch(0) {
                return Err(io::Error::other("a server of another cluster has answered"));
            }
            cache::write(&self.file.data_dir, &machines, None).inspect_err(|error| {
                if !std::mem::replace(&mut self.has_warned, true) {
                    warn!("{error}; commands on this machine may not know the current members");
                }
            })?;
            self.cached_version = is_own.then_some(list.version);
        }
        self.client = Some(client);
        Ok(())
    }
}

/// A witness is not told of changes, so it must ask.
const POLL_HEARTBEATS: u32 = 100;
const RETRY_HEARTBEATS: u32 = 20;
