//! `coracle service run`: the agent's event loop.
//!
//! Whatever may block runs on another thread, so that renewals always reach the guard in time.

mod announcer;
mod cluster;
mod place;
mod readiness;
mod resources;

use std::io::{self, Error};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use coracle_service::{Action, Agent, Event, State, Step};
use coracle_store::lock::{Place, now};

use super::site::Site;
use super::units::Units;
use super::watchdog::Watchdog;
use crate::os::thread::JoinHandle;
use crate::servers::ServersArguments;
use crate::threads::spawn;
use crate::{logging, signals};
use announcer::Announcer;
use cluster::{Cluster, Publisher};
use place::Queue;
use readiness::Readiness;
use resources::Resources;

/// Runs the agent of a service until a signal.
pub fn run(name: &str, servers: &ServersArguments) -> io::Result<ExitCode> {
    let site = Site::new(name)?;
    let definition = site.load()?.ok_or_else(|| {
        let path = site.path();
        Error::other(format!("there is no {}: see `coracle service add`", path.display()))
    })?;
    let record = site.lock_agent()?;
    let record = record.ok_or_else(|| Error::other(format!("{name} has an agent already")))?;
    let cluster = Cluster::new(&site, servers.look_up()?);
    let units = Units::of(&site, &definition)?.map(Arc::new);
    let (sender, inputs) = channel();
    let (inbox, signalled) = (Inbox(sender.clone()), Inbox(sender));
    signals::heed(move || _ = signalled.send(Input::Event(Event::Terminate)), || {})?;
    logging::hurry();
    let mut runner = Runner {
        announcer: Announcer::new(&site, &definition)?,
        readiness: readiness::watch(&definition, units.clone(), inbox.clone())?,
        publisher: cluster.publisher()?,
        queue: Queue::new(cluster.clone(), &definition, record, inbox.clone())?,
        resources: Resources::new(site.clone(), definition.clone(), units, inbox.clone())?,
        watchdog: definition.watchdog.clone().map(Watchdog::new),
        agent: Agent::new(&site.machine, definition.clone()),
        inputs,
    };
    cluster.watch(definition.ttl(), inbox)?;
    while runner.turn()? {}
    runner.finish().map(|()| ExitCode::SUCCESS)
}

/// An agent, and its connections to the machine and the cluster.
struct Runner {
    agent: Agent,
    inputs: Receiver<Input>,
    announcer: Announcer,
    publisher: Publisher,
    queue: Queue,
    readiness: Readiness,
    resources: Resources,
    watchdog: Option<Watchdog>,
}

/// A message to the event loop.
enum Input {
    Event(Event),
    /// The outcome of work that began in this generation of the resources.
    Outcome(u64, Event),
    /// The place that the request with this number has got.
    Place(u64, Arc<Place>),
    Readiness(Readiness),
    /// The place has news.
    Wake,
}

/// The other threads' way to the event loop.
#[derive(Clone)]
struct Inbox(Sender<Input>);

impl Inbox {
    /// Returns whether the loop still runs.
    fn send(&self, input: Input) -> bool {
        self.0.send(input).is_ok()
    }
}

impl Runner {
    /// Acts, and then waits for an input. Returns whether to continue.
    fn turn(&mut self) -> io::Result<bool> {
        if let Some(stand) = self.queue.poll() {
            self.agent.handle(Event::Lock(stand), now());
        }
        let is_running = self.agent.report().state == State::Running;
        for event in self.resources.poll(self.agent.deadlines(), is_running)? {
            self.agent.handle(event, now());
        }
        loop {
            self.check_readiness();
            let date = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let action = self.agent.poll(now(), date);
            self.announcer.update(self.agent.report());
            match action {
                Some(Action::Exit) => return Ok(false),
                Some(action) => self.act(action)?,
                None => break,
            }
        }
        let first = self.inputs.recv_timeout(self.resources.tick()).ok();
        for input in first.into_iter().chain(self.inputs.try_iter()).collect::<Vec<_>>() {
            self.take(input)?;
        }
        Ok(true)
    }

    fn take(&mut self, input: Input) -> io::Result<()> {
        match input {
            Input::Event(event) => {
                if let Event::View(view) = &event {
                    self.announcer.compare(view);
                }
                self.agent.handle(event, now());
            }
            Input::Outcome(generation, event) if self.resources.is_current(generation) => {
                self.agent.handle(event, now());
            }
            Input::Place(request, place) => self.queue.adopt(request, place)?,
            Input::Readiness(readiness) => self.readiness = readiness,
            Input::Outcome(..) | Input::Wake => {}
        }
        Ok(())
    }

    fn act(&mut self, action: Action) -> io::Result<()> {
        match action {
            Action::Queue => self.queue.join(),
            Action::Release => self.queue.give_up(true),
            Action::Abandon => self.queue.give_up(false),
            Action::Start(step) => {
                // The timeout must be short before anything starts.
                if step == Step::Guard
                    && let Err(why) = self.feed(true)
                {
                    self.agent.handle(Event::Done(Err(why.to_string())), now());
                    return Ok(());
                }
                self.resources.start(step, self.agent.deadlines(), self.agent.report().token)
            }
            Action::Stop(step) => self.resources.stop(step),
            Action::Check => self.resources.check(),
            Action::Publish(report) => {
                self.publisher.send(report);
                Ok(())
            }
            Action::Exit => Ok(()),
        }
    }

    fn check_readiness(&mut self) {
        let is_active = self.agent.report().state.is_active();
        let fed = self.feed(false).map_err(|why| why.to_string());
        self.agent.handle(Event::Ready(fed.and(self.readiness.verdict(is_active))), now());
    }

    fn feed(&mut self, is_required: bool) -> io::Result<()> {
        match (&mut self.watchdog, self.agent.feed(now())) {
            (Some(watchdog), Some(grant)) => watchdog.feed(grant),
            (Some(_), None) if is_required => Err(Error::other("the watchdog may not be fed")),
            _ => Ok(()),
        }
    }

    fn finish(self) -> io::Result<()> {
        let is_stopped = self.agent.feed(now()).is_some();
        let closed = self.watchdog.filter(|_| is_stopped).map_or(Ok(()), Watchdog::close);
        let mut threads = self.queue.finish();
        threads.extend([self.publisher.finish(), self.announcer.finish()]);
        let begun = Instant::now();
        while !threads.iter().all(JoinHandle::is_finished) && begun.elapsed() < FAREWELL {
            thread::sleep(Duration::from_millis(5));
        }
        closed
    }
}

/// Logs a line about a service, without blocking for long.
fn say(service: &str, what: impl std::fmt::Display) {
    logging::say_within(format!("{service}: {what}\n"), Duration::from_millis(20));
}

/// How long an exit waits for the release, the last report and the hook.
const FAREWELL: Duration = Duration::from_secs(5);
