//! Reads the service's view from the store, and writes this machine's report.

use std::net::SocketAddr;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use std::{io, thread};

use coracle::Server;
use coracle_service::{Details, Event, Overview, PREFIX, Report, View, changes};
use coracle_store::lock::DEFAULT_HOLD;
use coracle_store::{Client, StoreError, Watch};

use super::{Inbox, Input, say, spawn};
use crate::operate::health::date;
use crate::os::thread::JoinHandle;
use crate::service::site::Site;
use crate::settings::config_file::adopted_names;
use crate::settings::key;

/// What a thread needs to talk to the cluster about this service.
#[derive(Clone)]
pub struct Cluster {
    pub service: String,
    pub machine: String,
    servers: Vec<Server<SocketAddr>>,
}

/// The thread that writes reports.
pub struct Publisher {
    reports: Sender<(Option<Report>, Details)>,
    thread: JoinHandle<()>,
}

impl Cluster {
    pub fn new(site: &Site, servers: Vec<Server<SocketAddr>>) -> Self {
        Self { service: site.service.clone(), machine: site.machine.clone(), servers }
    }

    /// A client with a socket of its own.
    pub fn client(&self) -> io::Result<Client> {
        let mut session = key::session(&self.servers)?;
        session.limit(LIMIT);
        Ok(Client::new(session))
    }

    /// Starts a thread that sends the view at each change of its keys, and at intervals.
    pub fn watch(self, ttl: Duration, inbox: Inbox) -> io::Result<()> {
        let mut client = self.client()?;
        // A long TTL suggests a link on which traffic is expensive.
        let interval = if ttl > DEFAULT_HOLD { ttl / 5 } else { INTERVAL };
        let (mut watch, mut answered, mut is_reported) = (None, Instant::now(), false);
        let work = move || {
            loop {
                match self.next_view(&mut client, &mut watch, interval) {
                    Ok(view) => {
                        answered = Instant::now();
                        if std::mem::take(&mut is_reported) {
                            say(&self.service, "the cluster answers again");
                        }
                        if !inbox.send(Input::View(view)) {
                            return;
                        }
                    }
                    Err(why) => {
                        watch = None;
                        if answered.elapsed() > SILENCE
                            && !std::mem::replace(&mut is_reported, true)
                        {
                            say(&self.service, format_args!("{why}; still trying"));
                        }
                        thread::sleep(interval / 4);
                    }
                }
            }
        };
        spawn("view", work).map(drop)
    }

    /// Starts a thread that checks once whether the cluster could survive without this machine.
    pub fn survey(&self, inbox: Inbox) -> io::Result<JoinHandle<()>> {
        let (mut client, machine) = (self.client()?, self.machine.clone());
        spawn("survey", move || {
            let overview = Overview::check(&mut client, LIMIT, &adopted_names(), date());
            inbox.send(Input::Event(Event::Objection(overview.why_not_to_reset(&machine))));
            thread::sleep(INTERVAL);
        })
    }

    pub fn publisher(&self) -> io::Result<Publisher> {
        let (reports, pending) = channel::<(Option<Report>, Details)>();
        let (mut client, Self { service, machine, .. }) = (self.client()?, self.clone());
        let thread = spawn("report", move || {
            let mut write = |change| {
                let written = client.change(&change);
                written.inspect_err(|why| log::info!("{service}: a report is lost: {why}")).is_ok()
            };
            let mut unwritten = None;
            loop {
                let first = match pending.recv_timeout(DETAILS_RETRY_INTERVAL) {
                    Err(RecvTimeoutError::Disconnected) => return,
                    first => first.ok(),
                };
                let mut latest = None;
                for (report, details) in first.into_iter().chain(pending.try_iter()) {
                    (latest, unwritten) = (report.or(latest), Some(details));
                }
                // The agent sends a report again while the view lacks it.
                if latest.is_none_or(|report| write(changes::report(&service, &machine, &report))) {
                    unwritten
                        .take_if(|details| write(changes::details(&service, &machine, details)));
                }
            }
        })?;
        Ok(Publisher { reports, thread })
    }

    fn next_view(
        &self,
        client: &mut Client,
        watch: &mut Option<Watch>,
        interval: Duration,
    ) -> Result<View, StoreError> {
        if let Some(watch) = watch {
            // One read covers all changes that have arrived.
            let mut limit = interval;
            while watch.next_within(limit)?.is_some() {
                limit = Duration::ZERO;
            }
        } else {
            *watch = Some(client.watch(PREFIX, true, None)?);
        }
        View::read(client, &self.service)
    }
}

impl Publisher {
    /// Writes a report and the details, unless newer ones follow first.
    pub fn send(&self, report: Option<Report>, details: &Details) {
        if self.reports.send((report, details.clone())).is_err() {
            log::error!("the thread that writes reports has ended");
        }
    }

    /// Returns its thread, which ends after the last report.
    pub fn finish(self) -> JoinHandle<()> {
        self.thread
    }
}

const LIMIT: Duration = Duration::from_secs(2);
/// The lock's queue is not watched, but read this often.
const INTERVAL: Duration = Duration::from_secs(1);
const SILENCE: Duration = Duration::from_secs(3);
const DETAILS_RETRY_INTERVAL: Duration = Duration::from_secs(10);
