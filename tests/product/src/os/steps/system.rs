//! The [`Environment`] of a member in a simulated process: real directories, written in virtual time.

use std::cell::RefCell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use chacha20::ChaCha8Rng;
use coracle::Ticks;
use coracle_disk::internal::{Ballot, Stepper};
use coracle_disk::{DiskError, Identity, Options, Recovered};
use coracle_server::address::listen_address;
use coracle_server::internal::limits::DATAGRAM_BYTES;
use coracle_server::internal::{Environment, HostStorage, Network, Traffic};
use rand_core::Rng;

use crate::os::disk::Fillable;
use crate::os::kernel::kernel;
use crate::os::socket::{is_local, loopback_for};
use coracle_world::clock::micros;
use coracle_world::disk::Disk;

#[derive(Clone, Default)]
pub struct System(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    disk: Disk,
    /// When the write, the snapshot and the idle work that are under way will be complete.
    write: Option<Ticks>,
    snapshot: Option<Ticks>,
    tidy: Option<Ticks>,
    lookups: Vec<String>,
}

impl System {
    /// Starts the work that the member has submitted, and returns when the first is complete.
    pub fn schedule(&self, now: Ticks) -> Option<Ticks> {
        let State { disk, write, snapshot, tidy, lookups } = &mut *self.0.borrow_mut();
        let within = |longest| Ticks(now.0 + micros(kernel().up_to(longest)));
        if disk.stepper.as_ref().is_some_and(Stepper::begin) {
            *write = Some(within(kernel().sync_time));
        }
        if disk.has_snapshot() {
            snapshot.get_or_insert_with(|| within(2 * kernel().sync_time));
        }
        if disk.stepper.as_ref().is_some_and(|stepper| !stepper.is_tidy()) {
            tidy.get_or_insert_with(|| within(TIDY_WITHIN));
        }
        [*write, *snapshot, *tidy, lookups.first().map(|_| now)].into_iter().flatten().min()
    }

    pub fn complete_disk_work(&self, now: Ticks) {
        let State { disk, write, snapshot, tidy, .. } = &mut *self.0.borrow_mut();
        let is_due = |work: &mut Option<Ticks>| work.take_if(|at| *at <= now).is_some();
        if is_due(write) {
            disk.step(Stepper::write);
            disk.step(Stepper::complete);
        }
        if is_due(snapshot) {
            disk.write_snapshot();
        }
        if is_due(tidy) {
            disk.step(Stepper::tidy);
        }
    }

    pub fn complete_lookups(&self) -> Vec<(String, io::Result<Vec<SocketAddr>>)> {
        let names = std::mem::take(&mut self.0.borrow_mut().lookups);
        names.iter().map(|name| (name.clone(), self.resolve_own(name))).collect()
    }

    /// Completes all writes, and releases the directory.
    pub fn flush(&self) {
        let disk = &mut self.0.borrow_mut().disk;
        disk.step(Stepper::flush);
        disk.stepper = None;
    }
}

impl Network for System {
    fn resolve_own(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        listen_address(name).map(|address| vec![address])
    }

    fn resolve_others(&self, names: &[&str]) -> Vec<io::Result<Vec<SocketAddr>>> {
        names.iter().map(|name| self.resolve_own(name)).collect()
    }

    fn has_address(&self, ip: IpAddr) -> bool {
        is_local(ip)
    }

    fn route(&self, bound: IpAddr, to: SocketAddr) -> Option<IpAddr> {
        is_local(to.ip()).then(|| if bound.is_unspecified() { loopback_for(to) } else { bound })
    }
}

impl Environment for System {
    fn network(&self) -> &dyn Network {
        self
    }

    fn start_lookup(&mut self, name: &str) {
        self.0.borrow_mut().lookups.push(name.to_owned());
    }

    fn date(&self) -> SystemTime {
        crate::os::date()
    }

    fn open_memory(&mut self, snapshot_bytes: usize) -> HostStorage {
        self.0.borrow().disk.open_memory(snapshot_bytes)
    }

    fn open_disk(
        &mut self,
        path: &Path,
        identity: Identity,
        random: &mut ChaCha8Rng,
    ) -> io::Result<(HostStorage, Recovered)> {
        let options = Options::new(DATAGRAM_BYTES, random.next_u64());
        let opened = Fillable::take(path)
            .and_then(|it| HostStorage::stepped_to_start(it, identity, options));
        let (storage, stepper, recovered) = opened.map_err(io::Error::other)?;
        self.0.borrow_mut().disk.stepper = Some(stepper);
        Ok((storage, recovered))
    }

    fn open_witness(
        &mut self,
        path: Option<&Path>,
        identity: Identity,
    ) -> io::Result<(HostStorage, Option<Ballot>)> {
        let Some(path) = path else {
            return HostStorage::witness(None, identity, || (), Traffic::default())
                .map_err(io::Error::other);
        };
        let opened = Fillable::take(path).and_then(|it| HostStorage::stepped_witness(it, identity));
        let (storage, stepper, ballot) = opened.map_err(io::Error::other)?;
        self.0.borrow_mut().disk.stepper = Some(stepper);
        Ok((storage, ballot))
    }

    fn set_aside(&mut self, path: &Path) -> Result<PathBuf, DiskError> {
        self.flush();
        coracle_disk::internal::set_aside(path)
    }
}

const TIDY_WITHIN: Duration = Duration::from_millis(100);
