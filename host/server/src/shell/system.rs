//! The real machine's [`Environment`].

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::task::Waker;
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use chacha20::ChaCha8Rng;
use coracle::{NodeId, Ticks};
use coracle_disk::internal::Ballot;
use coracle_disk::{DiskError, Identity, Recovered};

use crate::addressing::look_up_other;
use crate::addressing::roster::Roster;
use crate::datagram::traffic::Traffic;
use crate::environment::{Environment, Job, Network};
use crate::handle::request::Request;
use crate::platform::ThreadMachine;
use crate::shell::event_loop::EventLoop;
use crate::shell::network::SystemNetwork;
use crate::shell::speed::AdjustableClock;
use crate::storage::{HostStorage, Purpose, STAGING};

/// The environment of a member that [`Steps`](crate::Steps) drives.
pub struct System<M: ThreadMachine> {
    requests: Sender<Request<M>>,
    waker: Waker,
    traffic: Traffic,
    clock: AdjustableClock,
    /// The queue of the thread that executes commands, once there is one.
    jobs: Option<Sender<Job>>,
}

impl<M: ThreadMachine> System<M> {
    pub fn new(requests: Sender<Request<M>>, event_loop: &EventLoop) -> Self {
        let (waker, traffic) = (event_loop.waker(), event_loop.traffic.clone());
        Self { requests, waker, traffic, clock: event_loop.clock.clone(), jobs: None }
    }

    fn wake(&self) -> impl Fn() + Send + Sync + use<M> {
        let waker = self.waker.clone();
        move || waker.wake_by_ref()
    }

    fn reporter(&self, name: &str) -> impl FnOnce(io::Result<Vec<SocketAddr>>) + Send + use<M> {
        let (name, requests, wake) = (name.to_owned(), self.requests.clone(), self.wake());
        move |result| {
            // The member may have ended.
            if requests.send(Request::Resolved(name, result)).is_ok() {
                wake();
            }
        }
    }
}

impl<M: ThreadMachine> Environment for System<M> {
    fn network(&self) -> &dyn Network {
        &SystemNetwork
    }

    fn start_lookup(&mut self, name: &str) {
        let (asked, report) = (name.to_owned(), self.reporter(name));
        let thread = thread::Builder::new().name("names".to_owned());
        if let Err(error) = thread.spawn(move || report(look_up_other(&asked))) {
            self.reporter(name)(Err(io::Error::other(format!("{name}: {error}"))));
        }
    }

    fn spawn(&mut self, name: &str, task: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        thread::Builder::new().name(name.to_owned()).spawn(task).map(drop)
    }

    fn execute(&mut self, job: Job) -> io::Result<()> {
        let jobs = match &self.jobs {
            Some(jobs) => jobs,
            None => self.jobs.insert(start_worker(self.wake())?),
        };
        jobs.send(job).map_err(|_| io::Error::other("the thread that applies commands has ended"))
    }

    fn now(&self) -> Option<Ticks> {
        Some(self.clock.now())
    }

    fn date(&self) -> SystemTime {
        SystemTime::now()
    }

    fn open_memory(&mut self, snapshot_bytes: usize) -> HostStorage {
        HostStorage::background(snapshot_bytes, self.wake())
    }

    fn open_disk(
        &mut self,
        path: &Path,
        identity: Identity,
        random: &mut ChaCha8Rng,
    ) -> io::Result<(HostStorage, Recovered)> {
        check_is_directory(path)?;
        check_restore_is_complete(path)?;
        HostStorage::open_for(
            Purpose::Starting,
            path,
            identity,
            random,
            self.wake(),
            self.traffic.clone(),
        )
        .map_err(io::Error::other)
    }

    fn open_witness(
        &mut self,
        path: Option<&Path>,
        identity: Identity,
    ) -> io::Result<(HostStorage, Option<Ballot>)> {
        path.map_or(Ok(()), check_is_directory)?;
        HostStorage::witness(path, identity, self.wake(), self.traffic.clone())
            .map_err(io::Error::other)
    }

    fn set_aside(&mut self, path: &Path) -> Result<PathBuf, DiskError> {
        coracle_disk::internal::set_aside(path)
    }
}

/// Starts a thread that runs jobs until their sender is dropped.
fn start_worker(wake: impl Fn() + Send + 'static) -> io::Result<Sender<Job>> {
    let (jobs, queue) = channel::<Job>();
    thread::Builder::new().name("apply".to_owned()).spawn(move || {
        for job in queue {
            let began = Instant::now();
            job(&mut || began.elapsed() < JOB_TIME);
            wake();
        }
    })?;
    Ok(jobs)
}

/// Responses and reads wait for the end of a job.
const JOB_TIME: Duration = Duration::from_millis(10);

/// Refuses a directory whose restore was interrupted, which would pass for an empty one.
fn check_restore_is_complete(path: &Path) -> io::Result<()> {
    let staging = path.join(STAGING);
    if staging.exists() && !path.join("state").exists() {
        return Err(io::Error::other(format!(
            "not started: a restore into {} is unfinished. Run it again, or remove {} to start empty",
            path.display(),
            staging.display()
        )));
    }
    Ok(())
}

/// Refuses a file, for which the system would only report that the path exists.
fn check_is_directory(path: &Path) -> io::Result<()> {
    match path.metadata() {
        Ok(found) if !found.is_dir() => {
            let path = path.display();
            Err(io::Error::other(format!("{path} is a file, not a directory")))
        }
        // A missing directory is created.
        Ok(_) | Err(_) => Ok(()),
    }
}

impl Roster {
    /// Resolves the nodes' names. This node prefers IPv4, and peers are resolved in its address
    /// family.
    ///
    /// A peer's name that does not resolve is retried while the node runs. The node's own name is
    /// retried for five seconds.
    ///
    /// # Errors
    /// If the node's own name does not resolve, or a peer's is malformed or in another address
    /// family.
    pub fn look_up(id: NodeId, listen: &str, others: &[(NodeId, String)]) -> io::Result<Self> {
        Self::resolve(id, listen, others, &SystemNetwork)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_not_taken_for_a_directory() {
        let error = check_is_directory(Path::new("Cargo.toml")).unwrap_err().to_string();
        assert_eq!(error, "Cargo.toml is a file, not a directory");
        assert!(check_is_directory(Path::new("/nowhere")).is_ok());
        assert!(check_is_directory(Path::new("/")).is_ok());
    }
}
