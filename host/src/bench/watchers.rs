//! Measures the cost of idle watchers, by comparing clusters with and without them.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use coracle::internal::wire::client_of;
use coracle::{ClientEvent, Outcome, Server, Ticks};
use coracle_machines::store::{Cursor, Query};
use coracle_server::internal::limits::DATAGRAM_BYTES;
use coracle_server::internal::{HostClient, patient_client};
use coracle_store::internal::Key;
use serde::Serialize;

use super::load::{Flow, Load, Wire};
use super::report::quantile;
use super::sessions::Sessions;
use super::statistics::median;
use super::subject::{Cluster, Workload};
use super::{BenchArguments, TURNS, progress};
use crate::os::thread::JoinHandle;
use crate::settings::key;
use crate::system::threads;
use crate::text::print::print;

/// The result for one number of watchers.
#[derive(Serialize)]
struct Row {
    watchers: u16,
    inflight: u16,
    operations_per_second: f64,
    /// The median percentage of the rate without watchers, turn by turn.
    left_percent: f64,
    p50_us: f64,
    p99_us: f64,
}

/// Loads two clusters in turn, one of them with this many watchers, and prints a table.
///
/// # Errors
/// If a cluster does not start, or a command or a watcher fails.
pub fn run(arguments: &BenchArguments, watchers: u16) -> io::Result<()> {
    let progress = progress(u64::from(TURNS));
    let inflight = arguments.inflight.unwrap_or(1);
    let start_cluster = || {
        let mut cluster = Cluster::start(arguments, arguments.loss)?;
        let session = key::session(&cluster.servers())?;
        coracle_store::Client::new(session).need_versions().map_err(io::Error::other)?;
        let load = cluster.load(arguments, inflight)?;
        Ok::<_, io::Error>((cluster, load))
    };
    let (mut quiet, mut baseline) = start_cluster()?;
    let (mut watched, mut with_watchers) = start_cluster()?;
    let watching = WatcherThread::start(watched.servers(), watchers)?;
    let duration = Duration::from_secs(u64::from(arguments.seconds)) / TURNS;
    for _ in 0..TURNS {
        quiet.turn(&mut baseline, duration)?;
        watched.turn(&mut with_watchers, duration)?;
        progress.inc(1);
    }
    watching.end()?;
    progress.finish_and_clear();
    let rows = [(0, &baseline), (watchers, &with_watchers)]
        .map(|(watchers, load)| row(watchers, load, inflight, &baseline));
    print_all(&rows, arguments.json)
}

fn row(
    watchers: u16,
    load: &Workload<Sessions>,
    inflight: u16,
    baseline: &Workload<Sessions>,
) -> Row {
    let pairs = load.measured.rates.iter().zip(&baseline.measured.rates);
    let percentages: Vec<f64> = pairs.map(|(ours, theirs)| 100.0 * ours / theirs).collect();
    Row {
        watchers,
        inflight,
        operations_per_second: load.measured.rate(),
        left_percent: median(&percentages),
        p50_us: quantile(&load.measured.latencies, 0.5),
        p99_us: quantile(&load.measured.latencies, 0.99),
    }
}

fn print_all(rows: &[Row], is_json: bool) -> io::Result<()> {
    if is_json {
        return print(&serde_json::to_string(rows)?);
    }
    print(&"| watchers | in flight | commands/s | left | p50, us | p99, us |")?;
    print(&"|---:|---:|---:|---:|---:|---:|")?;
    for Row { watchers, inflight, operations_per_second, left_percent, p50_us, p99_us } in rows {
        print(&format_args!(
            "| {watchers} | {inflight} | {operations_per_second:.0} | {left_percent:.0} % | {p50_us:.0} | \
             {p99_us:.0} |"
        ))?;
    }
    Ok(())
}

/// A thread that keeps the watchers polling.
struct WatcherThread {
    should_stop: Arc<AtomicBool>,
    thread: JoinHandle<io::Result<()>>,
}

impl WatcherThread {
    fn start(servers: Vec<Server<SocketAddr>>, count: u16) -> io::Result<Self> {
        let mut watchers = Watchers::new(&servers, count)?;
        let should_stop = Arc::new(AtomicBool::new(false));
        let stop_flag = Arc::clone(&should_stop);
        let thread = threads::spawn("watchers", move || {
            let mut load = Load::new()?;
            while !stop_flag.load(Ordering::Relaxed) {
                load.run(&mut watchers, ROUND)?;
            }
            Ok(())
        })?;
        Ok(Self { should_stop, thread })
    }

    fn end(self) -> io::Result<()> {
        self.should_stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap_or_else(|_| Err(io::Error::other("the watchers have failed")))
    }
}

/// Clients that each watch their own unchanging key.
struct Watchers {
    #[allow(clippy::vec_box, reason = "a client is too large to move")]
    clients: Vec<Box<HostClient>>,
    clocks: Vec<Ticks>,
    /// When their clocks were last updated.
    last_check: u64,
    outgoing: Box<[u8]>,
}

impl Watchers {
    fn new(servers: &[Server<SocketAddr>], count: u16) -> io::Result<Self> {
        // A node holds a watch request for two seconds.
        let clients =
            (0..count).map(|_| patient_client(servers, Ticks(3_000_000), Ticks(3_000_000)));
        Ok(Self {
            clients: clients.collect::<io::Result<_>>()?,
            clocks: vec![Ticks(0); usize::from(count)],
            last_check: 0,
            outgoing: vec![0; usize::from(DATAGRAM_BYTES)].into_boxed_slice(),
        })
    }

    /// Returns true if the watcher was answered.
    fn poll(&mut self, slot: usize, wire: &Wire) -> io::Result<bool> {
        let Some(client) = self.clients.get_mut(slot) else { return Ok(false) };
        loop {
            match client.poll(&mut self.outgoing) {
                Some(ClientEvent::Send { to, datagram }) => wire.send(to, datagram),
                Some(ClientEvent::Finished { outcome: Outcome::Answered { .. }, .. }) => {
                    return Ok(true);
                }
                Some(ClientEvent::Finished { outcome, .. }) => {
                    return Err(io::Error::other(format!("a watcher failed: {outcome:?}")));
                }
                None => return Ok(false),
            }
        }
    }

    fn advance_clock(&mut self, slot: usize, wire: &Wire) {
        let now = Ticks(wire.now());
        if let (Some(client), Some(clock)) = (self.clients.get_mut(slot), self.clocks.get_mut(slot))
        {
            client.tick(now.since(std::mem::replace(clock, now)));
        }
    }
}

impl Flow for Watchers {
    fn slots(&self) -> usize {
        self.clients.len()
    }

    fn start(&mut self, slot: usize, wire: &Wire) -> io::Result<()> {
        self.advance_clock(slot, wire);
        let key = Key::new(format!("watched {slot}").as_bytes()).unwrap_or_default();
        let from = Cursor { version: u64::MAX, skip: 0 };
        let query = postcard::to_vec(&Query::Changes { key, is_prefix: false, from });
        let query = query.map_err(io::Error::other)?;
        if let Some(client) = self.clients.get_mut(slot) {
            let started = client.query(&query);
            started.map_err(|error| io::Error::other(format!("not started: {error:?}")))?;
        }
        self.poll(slot, wire).map(drop)
    }

    fn receive(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
        wire: &Wire,
    ) -> io::Result<Option<usize>> {
        let id = client_of(datagram);
        let slot = self.clients.iter().position(|client| Some(client.id()) == id);
        let Some(slot) = slot else { return Ok(None) };
        self.advance_clock(slot, wire);
        if let Some(client) = self.clients.get_mut(slot)
            && let Err(error) = client.step(from, datagram)
        {
            log::debug!("ignored a datagram from {from}: {error:?}");
        }
        Ok(self.poll(slot, wire)?.then_some(slot))
    }

    fn tick(&mut self, wire: &Wire) -> io::Result<()> {
        // Check rarely: watchers are not urgent, and must cost little themselves.
        if wire.now() < self.last_check + CHECK_INTERVAL {
            return Ok(());
        }
        self.last_check = wire.now();
        for slot in 0..self.clients.len() {
            self.advance_clock(slot, wire);
            self.poll(slot, wire)?;
        }
        Ok(())
    }
}

/// How long the watchers run between checks for shutdown.
const ROUND: Duration = Duration::from_millis(100);
/// In microseconds.
const CHECK_INTERVAL: u64 = 200_000;
