//! The [`Environment`] of a simulated member: its disk, its addresses and a name service.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chacha20::ChaCha8Rng;
use coracle::Ticks;
use coracle_devices::network::Address;
use coracle_devices::queue::Micros;
use coracle_disk::internal::{Ballot, Stepper};
use coracle_disk::{DiskError, Identity, Options, Recovered};
use coracle_server::internal::limits::DATAGRAM_BYTES;
use coracle_server::internal::{Environment, HostStorage, Job, Network, Traffic};
use rand_core::Rng;

use crate::disk::Disk;
use crate::net::{Chore, Event, SharedNet};
use coracle_devices::files::Fake;

/// How a member's options name machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Naming {
    Addresses,
    /// Like `Addresses`, but it listens on 0.0.0.0.
    Wildcard,
    Names,
    /// Like `Names`, but its own name resolves to 127.0.1.1.
    Debian,
}

/// The machine as one process sees it.
#[derive(Clone)]
pub(crate) struct Host {
    pub net: SharedNet,
    pub disk: Rc<RefCell<Disk>>,
    pub place: usize,
    pub life: u64,
    pub ip: Rc<Cell<IpAddr>>,
    pub naming: Naming,
    pub log_bytes: usize,
    pub has_slow_commands: bool,
    /// The job that waits for the thread that executes commands.
    pub job: Rc<Cell<Option<Job>>>,
}

impl Host {
    /// Machines have the names `node1`, `node2` and so on.
    pub fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = name.parse() {
            return Ok(vec![address]);
        }
        let id = name.strip_prefix("node").and_then(|rest| rest.split_once(':')?.0.parse().ok());
        let place = id.and_then(|id: usize| id.checked_sub(1));
        if place == Some(self.place) && self.naming == Naming::Debian {
            return Ok(vec![(Ipv4Addr::new(127, 0, 1, 1), PORT).into()]);
        }
        let net = self.net.lock();
        let found = net.hosts.iter().find(|(_, host)| Some(**host) == place.map(Address::Node));
        let unknown =
            || io::Error::new(io::ErrorKind::AddrNotAvailable, format!("{name} is unknown"));
        found.map(|(ip, _)| vec![(*ip, PORT).into()]).ok_or_else(unknown)
    }
}

impl Network for Host {
    fn resolve_own(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        self.resolve(name)
    }

    fn resolve_others(&self, names: &[&str]) -> Vec<io::Result<Vec<SocketAddr>>> {
        names.iter().map(|name| self.resolve(name)).collect()
    }

    fn has_address(&self, ip: IpAddr) -> bool {
        ip == self.ip.get() || ip.is_loopback() || ip.is_unspecified()
    }

    fn route(&self, bound: IpAddr, to: SocketAddr) -> Option<IpAddr> {
        match (bound.is_unspecified(), to.ip().is_loopback()) {
            (true, true) => Some(Ipv4Addr::LOCALHOST.into()),
            (true, false) => Some(self.ip.get()),
            (false, is_local) => (is_local || !bound.is_loopback()).then_some(bound),
        }
    }
}

impl Environment for Host {
    fn network(&self) -> &dyn Network {
        self
    }

    fn start_lookup(&mut self, name: &str) {
        let (mut net, chore) = (self.net.lock(), Chore::Resolve(name.to_owned()));
        let delay = Micros(net.chance.between(500, 20_000));
        net.queue.put_in(delay, Event::Machine { place: self.place, life: self.life, chore });
    }

    fn execute(&mut self, job: Job) -> io::Result<()> {
        self.job.set(Some(job));
        let mut net = self.net.lock();
        // Now and then a job outlasts an election timeout.
        let longest = if net.chance.below(50) == 0 { 600_000 } else { 10_000 };
        let (delay, chore) = (Micros(net.chance.between(20, longest)), Chore::Execute);
        net.queue.put_in(delay, Event::Machine { place: self.place, life: self.life, chore });
        Ok(())
    }

    fn now(&self) -> Option<Ticks> {
        self.has_slow_commands.then_some(Ticks::NEVER)
    }

    fn date(&self) -> SystemTime {
        UNIX_EPOCH + FIRST_DATE + Duration::from_micros(self.net.lock().now().0)
    }

    fn open_memory(&mut self, snapshot_bytes: usize) -> HostStorage {
        self.disk.borrow().open_memory(snapshot_bytes)
    }

    fn open_disk(
        &mut self,
        _: &Path,
        identity: Identity,
        random: &mut ChaCha8Rng,
    ) -> io::Result<(HostStorage, Recovered)> {
        let mut disk = self.disk.borrow_mut();
        let options = Options {
            segment_bytes: SEGMENT_BYTES.max(self.log_bytes as u64 / 4),
            ..Options::new(DATAGRAM_BYTES, random.next_u64())
        };
        let before = disk.work();
        let opened = HostStorage::stepped_to_start(disk.files.clone(), identity, options);
        let work = disk.work().since(before);
        disk.opening.add(work);
        let (storage, stepper, recovered) = opened.map_err(io::Error::other)?;
        disk.stepper = Some(stepper);
        Ok((storage, recovered))
    }

    fn open_witness(
        &mut self,
        path: Option<&Path>,
        identity: Identity,
    ) -> io::Result<(HostStorage, Option<Ballot>)> {
        if path.is_none() {
            return HostStorage::witness(None, identity, || (), Traffic::default())
                .map_err(io::Error::other);
        }
        let mut disk = self.disk.borrow_mut();
        let before = disk.work();
        let opened = HostStorage::stepped_witness(disk.files.clone(), identity);
        let work = disk.work().since(before);
        disk.opening.add(work);
        let (storage, stepper, ballot) = opened.map_err(io::Error::other)?;
        disk.stepper = Some(stepper);
        Ok((storage, ballot))
    }

    fn set_aside(&mut self, path: &Path) -> Result<PathBuf, DiskError> {
        let mut disk = self.disk.borrow_mut();
        disk.step(Stepper::flush);
        disk.replace(Fake::default());
        Ok(path.join("rolled-back"))
    }
}

/// Every member listens on this port.
pub(crate) const PORT: u16 = 7000;
/// The date at which a simulation starts, since 1970.
pub(crate) const FIRST_DATE: Duration = Duration::from_secs(1_800_000_000);
/// Small, so that seeds stay cheap. A log of the default size gets segments of the default size.
const SEGMENT_BYTES: u64 = 96 << 10;
