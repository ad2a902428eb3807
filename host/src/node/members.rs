//! Keeps this machine's [cache] of the members up to date.

use std::io;
use std::time::Duration;

use coracle::Index;
use coracle_server::address::look_up_servers;
use coracle_server::{Handle, ThreadMachine};
use coracle_store::Client;
use log::{debug, warn};

use crate::os::sync::mpsc::sync_channel;
use crate::settings::config_file::ConfigFile;
use crate::settings::key;
use crate::settings::machines::{Registry, cache};
use crate::system::threads;

/// Starts a thread that keeps the cache up to date for as long as the process runs.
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
    // If the channel is full, the thread is about to look anyway.
    member.watch(move |_| _ = waker.try_send(()));
    let follow = move || {
        // While this sender lives, a wait ends only by a change or by its timeout.
        let _open = wake;
        let mut follower = Follower { file, client: None, seen: None, has_warned: false };
        loop {
            let beats = match follower.refresh() {
                Ok(()) => POLL_BEATS,
                Err(error) => {
                    debug!("the machines' names are not up to date: {error}");
                    RETRY_BEATS
                }
            };
            let _either = woken.recv_timeout(beats * heartbeat);
        }
    };
    threads::spawn("machines", follow).map(drop)
}

struct Follower {
    file: &'static ConfigFile,
    client: Option<Client>,
    /// The version of the member list in the cache.
    seen: Option<Index>,
    has_warned: bool,
}

impl Follower {
    fn refresh(&mut self) -> io::Result<()> {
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
        if self.seen < Some(list.version) {
            let machines = Registry::read(&mut client)?.members(&list);
            cache::write(&self.file.data_dir, &machines, None).inspect_err(|error| {
                if !std::mem::replace(&mut self.has_warned, true) {
                    warn!("{error}; commands on this machine may not know the current members");
                }
            })?;
            self.seen = Some(list.version);
        }
        self.client = Some(client);
        Ok(())
    }
}

/// A witness is not told of changes, so it must ask.
const POLL_BEATS: u32 = 100;
const RETRY_BEATS: u32 = 20;
