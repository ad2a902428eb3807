//! A member without a socket, a clock or threads.

mod budget;
mod contacts;
mod gate;
mod guards;
pub mod inbox;
mod jobs;
mod leaving;
mod logging;
mod maintenance;
mod node_clock;
mod output;
mod port;
mod reorder;
mod requests;
mod start_over;

use std::io;
use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use chacha20::ChaCha8Rng;
use coracle::internal::NodeInternals;
use coracle::{
    Address, Dropped, EntryId, Epoch, Index, NodeId, Outsiders, ProposeError, RoleName, Ticks,
};
use coracle_disk::News;
use log::{Level, debug, info, log_enabled, warn};
use rand_core::{Rng, SeedableRng};

use crate::addressing::encode;
use crate::addressing::roster::Roster;
use crate::datagram::Endpoint;
use crate::datagram::seen::Observer;
use crate::environment::{Environment, Outbox};
use crate::handle::End;
use crate::handle::request::{Contact, Follower, Request, Watcher};
use crate::handle::view::View;
use crate::inquiry::Inquiries;
use crate::keys::keyring::Keyring;
use crate::keys::reload::Staleness;
use crate::keys::sealing::Addressee;
use crate::limits::DATAGRAM_BYTES;
use crate::platform::{HostNode, ThreadMachine};
use crate::settings::{Settings, Start};
use crate::stream::Streams;
use crate::text::entries::Describe;
use crate::worker::Worker;
pub(crate) use contacts::Contacts;
pub(crate) use gate::{Action, Gate};
pub(crate) use guards::Checks;
use guards::Guards;
use leaving::Leaving;
use logging::Logger;
use logging::membership::Membership;
use logging::paths::Paths;
use maintenance::Maintenance;
pub use maintenance::beacon::time_to_hear;
pub use maintenance::contradiction::contradicted_by;
use maintenance::moving::Moving;
use node_clock::NodeClock;
use port::Port;
use reorder::Reorder;
pub(crate) use requests::commands::{Commands, Outgoing};
use requests::downloads::Downloads;
use requests::forward::Forwarder;
use requests::loopback::Loopback;
use requests::opener::Opener;
use requests::reads::Reads;
pub(crate) use requests::uploads::Held;
use requests::uploads::Uploads;
pub use requests::waiting::Questions;
use requests::waiting::Waiting;

/// A sans-IO member: everything that [`Steps`](crate::Steps) does, without its socket, clock and threads.
///
/// Create it with `Server::member`. In each round, call [`tell_time`](Self::tell_time), pass
/// datagrams to [`step`](Self::step), report resolved names, and call [`poll`](Self::poll). Start the next round when input arrives, a
/// write completes, or the [`deadline`](Self::deadline) is reached. Times are microseconds since the member
/// was created. The same seed and inputs give the same outputs. An [`Inbox`](crate::internal::Inbox) provides handles.
pub struct Member<M: ThreadMachine> {
    environment: Box<dyn Environment>,
    random: ChaCha8Rng,
    roster: Roster,
    settings: Settings,
    /// Present if another thread executes the commands. It must be dropped before the node.
    worker: Option<Box<dyn Worker<M>>>,
    node: Box<HostNode<M>>,
    /// Creates the state machine of a blank node that replaces this one.
    constructor: Option<Constructor<M>>,
    now: Ticks,
    node_clock: NodeClock,
    port: Port,
    /// Holds one datagram, or a whole long reply.
    outgoing: Box<[u8]>,
    contacts: Contacts,
    forwarder: Forwarder,
    commands: Commands,
    opener: Opener,
    loopback: Loopback,
    streams: Streams,
    reads: Reads<M>,
    reorder: Reorder,
    uploads: Uploads,
    downloads: Downloads,
    waiting: Waiting<M>,
    maintenance: Maintenance,
    guards: Guards<M>,
    inquiries: Inquiries,
    /// When maintenance runs again if the member is awake then, and when it must wake up for it.
    maintenance_at: Ticks,
    maintenance_due: Ticks,
    view: View,
    watchers: Vec<Watcher>,
    followers: Vec<Follower<M>>,
    /// Whether the last round ran out of time before the node had answered all clients.
    has_more_answers: bool,
    /// Requests that need the state machine, while another thread has it.
    postponed: Vec<Request<M>>,
    /// The state that the followers have seen.
    followed: (Epoch, Index),
    describe: Describe,
    logger: Logger,
    membership: Membership,
    paths: Paths,
    leaving: Option<Leaving>,
    /// Set when it was killed, or learned that it was removed while it was cut off.
    end: Option<End>,
    staleness: Staleness,
    wall_clock: Option<fn() -> SystemTime>,
    /// When these two are next copied into the status.
    refresh_at: Ticks,
}

/// A member's state machine, and the program's callbacks.
pub struct Application<M: ThreadMachine> {
    pub machine: M,
    pub constructor: Option<Constructor<M>>,
    pub questions: Option<Box<dyn Questions<M>>>,
    pub describe: Describe,
    pub observer: Option<Observer>,
    pub checks: Checks<M>,
    pub worker: Option<Box<dyn Worker<M>>>,
}

/// Creates a state machine in its initial state.
pub type Constructor<M> = Box<dyn Fn() -> M + Send>;

impl<M: ThreadMachine> Member<M> {
    pub(crate) fn new(
        roster: Roster,
        settings: Settings,
        application: Application<M>,
        mut environment: Box<dyn Environment>,
        mut random: ChaCha8Rng,
    ) -> io::Result<Self> {
        let Application { machine, constructor, questions, describe, observer, checks, worker } =
            application;
        let port = Port::new(roster.id, &settings, observer, &mut random)?;
        info!("Node {} started on port {}", roster.id, roster.listen.port());
        let inquiries = Inquiries::new(ChaCha8Rng::from_rng(&mut random));
        let guards = Guards::new(checks, &settings, &inquiries)?;
        let moving = Moving::new(&settings, &roster, environment.network(), &inquiries)?;
        let start = Start { machine, worker: worker.as_deref() };
        let node =
            settings.node(&roster, moving.address(), start, &mut *environment, &mut random)?;
        let patience = u64::try_from(settings.patience.as_micros()).map_or(Ticks::NEVER, Ticks);
        let mut member = Self {
            constructor,
            worker,
            now: Ticks(0),
            node_clock: NodeClock::Stopped,
            port,
            outgoing: vec![0; usize::from(DATAGRAM_BYTES) + settings.command_bytes].into(),
            contacts: Contacts::new(&roster, &settings, &inquiries),
            forwarder: Forwarder::new(),
            commands: Commands::new(roster.listen, patience, ChaCha8Rng::from_rng(&mut random)),
            opener: Opener::new(settings.tables),
            loopback: Loopback::default(),
            streams: Streams::default(),
            reads: Reads::new(patience),
            reorder: Reorder::default(),
            uploads: Uploads::new(settings.command_bytes, random.next_u32()),
            downloads: Downloads::new(random.next_u32()),
            waiting: Waiting::new(questions),
            maintenance: Maintenance::new(&settings, &roster, &node, moving, &inquiries),
            guards,
            inquiries,
            maintenance_at: Ticks(0),
            maintenance_due: Ticks(0),
            view: View::of(&node),
            watchers: Vec::new(),
            followers: Vec::new(),
            has_more_answers: false,
            postponed: Vec::new(),
            followed: (Epoch(0), Index::ZERO),
            describe,
            logger: Logger::new(&node, describe, &settings),
            membership: Membership::default(),
            paths: Paths::default(),
            leaving: None,
            end: None,
            staleness: Staleness::default(),
            wall_clock: None,
            refresh_at: Ticks(0),
            environment,
            random,
            roster,
            settings,
            node,
        };
        member.prepare_node()?;
        Ok(member)
    }

    /// Prepares a node that has not run yet.
    fn prepare_node(&mut self) -> io::Result<()> {
        let Self { maintenance, node, roster, settings, .. } = self;
        // Only a cluster that stores its state can outgrow its founders, but they may forget to.
        let is_durable = settings.data_dir.is_some();
        if !settings.is_witness
            && (is_durable || settings.listens_first && roster.others.is_empty())
        {
            node.listen_before_forming(maintenance::beacon::listening_time(settings));
        }
        // A member may turn blank while it runs.
        if settings.must_not_found(roster) {
            node.listen_before_forming(Ticks::NEVER);
        }
        self.node_clock = NodeClock::Stopped;
        maintenance.contradiction = maintenance::contradiction::Contradiction::open(node)?;
        maintenance.succession.open(node)?;
        maintenance.founder.open(node, roster, settings)?;
        settings.record_choices(node.storage_mut());
        maintenance.joining.open(node, settings)?;
        maintenance.promise = maintenance::promise::Promise::keep(node, settings.timing)?;
        Ok(())
    }

    /// The member's Raft node.
    pub const fn node(&self) -> &HostNode<M> {
        &self.node
    }

    /// The member's id, the address to listen on, and its initial peers.
    pub const fn roster(&self) -> &Roster {
        &self.roster
    }

    /// The last time that it was told.
    pub const fn now(&self) -> Ticks {
        self.now
    }

    /// Whether it still waits for a first answer from the cluster that it is to join or, after a restore
    /// or a recovery, from the machines that it knows.
    pub const fn is_starting(&self) -> bool {
        self.maintenance.joining.is_surveying() || self.maintenance.succession.is_starting()
    }

    /// Lets the program report credentials that it cannot reload.
    pub const fn staleness(&self) -> &Staleness {
        &self.staleness
    }

    /// Replaces an error by the state machine's own reason to stop, if it has one.
    pub(crate) fn explain(&self, error: io::Error) -> io::Error {
        self.settings.stop.explain(error)
    }

    /// Replaces the wall clock that its status reports.
    pub const fn set_wall_clock(&mut self, clock: fn() -> SystemTime) {
        self.wall_clock = Some(clock);
    }

    /// Sets the current time, and collects completed writes.
    ///
    /// # Errors
    /// When the storage has failed.
    pub fn tell_time(&mut self, now: Ticks) -> io::Result<()> {
        self.set_time(now);
        self.commands.tell_time(now);
        self.reads.tell_time(now, &self.node);
        let News { durable, saved, .. } = self.node.storage_mut().take_news()?;
        if let Some(receipt) = durable {
            self.node.durable(receipt);
        }
        if let Some(outcome) = saved {
            self.node.saved(outcome);
            self.node.limit_snapshot_delay(maintenance::full_disk::RETRY_INTERVAL);
        }
        if self.node.storage().is_saving_large_snapshot() {
            self.node.report_snapshot_progress();
        }
        if let Some(worker) = &self.worker {
            worker.collect(self.node.machine_mut(), now)?;
        }
        if !self.postponed.is_empty() && !self.node.is_state_away() {
            self.resume_postponed();
        }
        Ok(())
    }

    fn resume_postponed(&mut self) {
        for request in std::mem::take(&mut self.postponed) {
            self.on_request(self.now, request);
        }
    }

    fn set_time(&mut self, now: Ticks) {
        self.node.storage_mut().tell_time(now);
        let elapsed = self.node_clock.count(&self.node, now.since(self.now));
        if elapsed >= MIN_STALL {
            self.warn_if_stalled(now);
        }
        self.node.tick(elapsed);
        self.now = now;
    }

    /// Logs a delay that may cause an election. Nothing else would explain that election.
    #[cold]
    fn warn_if_stalled(&self, now: Ticks) {
        let late = now.since(self.deadline().unwrap_or(now));
        if late >= MIN_STALL && late.times(2) >= self.settings.timing.election_min {
            warn!(
                "Node {} was stalled for {}: its machine was paused or overloaded, or a task blocked it",
                self.roster.id,
                logging::seconds(late)
            );
        }
    }

    /// Handles a datagram that was received at `now`. A sealed one is decrypted in place.
    pub fn step(&mut self, now: Ticks, from: Endpoint, datagram: &mut [u8], out: &mut dyn Outbox) {
        self.set_time(now);
        let Some(datagram) = self.port.open(from, datagram, now, out) else { return };
        if let Some(id) = self.node.raft().sender(datagram) {
            if self.is_starting()
                || self.maintenance.succession.is_in_doubt()
                || self.guards.vetting.is_some() && self.is_unvetted(from, datagram)
            {
                return;
            }
            if self.contacts.hear(&self.node, id, from, datagram, now) {
                self.challenge(id, from, out);
            }
            self.logger.on_received(&self.node, id, datagram, now);
        } else if self.on_client_datagram(from, datagram, out) {
            return;
        }
        match self.reorder.receive(&mut self.node, from, datagram) {
            Ok(true) => self.reject_now(out),
            Ok(false) => {}
            Err(error) => self.on_dropped(from, datagram, error, out),
        }
    }

    /// Answers each append that has come too early, as TCP does (RFC 5681, section 4.2).
    #[cold]
    fn reject_now(&mut self, out: &mut dyn Outbox) {
        if let Some(leader) = self.remote_leader()
            && let Some(length) = self.node.write_rejection(&mut self.outgoing)
        {
            self.send_outgoing(leader, length, out);
        }
    }

    /// The leader, if it is another member and its address is known.
    fn remote_leader(&self) -> Option<Addressee> {
        let raft = self.node.raft();
        let id = raft.leader().filter(|_| raft.role() != RoleName::Leader)?;
        let mut members = raft.configuration().members.iter();
        let stated = members.rfind(|member| member.member.id == id).map(|member| &member.address);
        let at = self.contacts.locate(id, stated.unwrap_or(&Address::EMPTY))?;
        Some(Addressee { id: Some(id), at })
    }

    /// Updates the parts of the status that only the host knows, at most once per interval.
    fn refresh_status(&mut self) {
        if self.now < self.refresh_at {
            return;
        }
        self.refresh_at = self.now.plus(maintenance::INTERVAL);
        let mut stale = self.staleness.credentials();
        stale.keys = self.settings.keys.as_ref().is_some_and(Keyring::is_stale);
        self.node.report_stale(stale);
        let other_cluster =
            self.node.raft().other_cluster().and(self.maintenance.other_cluster.last_sender());
        self.node.report_outsiders(Outsiders {
            refused_certificates: self.staleness.refused_certificates(),
            other_key: self.member_with_other_key(),
            other_cluster: other_cluster.map(encode),
            stranger: self.port.strangers().member_after(self.strangers_since()).map(encode),
        });
        let date = self.wall_clock.map_or_else(|| self.environment.date(), |clock| clock());
        // Zero tells clients that the date is unknown.
        self.node.report_date(date.duration_since(UNIX_EPOCH).map_or(0, |date| date.as_secs()));
    }

    /// A sender greets again after two silent heartbeats.
    fn strangers_since(&self) -> Ticks {
        self.now.since(self.settings.timing.election_max.times(4))
    }

    fn member_with_other_key(&self) -> Option<NodeId> {
        self.port.strangers().seen_after(self.strangers_since()).find_map(|stranger| {
            let others = self.contacts.others(&self.node, |_| true);
            others.into_iter().find(|(_, address)| *address == stranger).map(|(id, _)| id)
        })
    }

    /// Sends a member's second address a datagram that stops a clone.
    #[cold]
    fn challenge(&mut self, id: NodeId, at: Endpoint, out: &mut dyn Outbox) {
        if let Some(length) = self.node.challenge(id, &mut self.outgoing) {
            self.send_outgoing(Addressee { id: Some(id), at }, length, out);
        }
    }

    #[cold]
    fn on_dropped(&mut self, from: Endpoint, datagram: &[u8], why: Dropped, out: &mut dyn Outbox) {
        log_dropped(from, why);
        if why == Dropped::Misdirected || why == Dropped::UnknownSender {
            let (node, buffer) = (&self.node, &mut self.outgoing);
            let answer = self.maintenance.other_cluster.on_dropped(
                node,
                from.remote,
                datagram,
                buffer,
                self.now,
            );
            if let Some((id, length)) = answer {
                self.send_outgoing(Addressee { id: Some(id), at: from }, length, out);
            }
        }
    }

    fn send_outgoing(&mut self, to: Addressee, length: usize, out: &mut dyn Outbox) {
        self.port.send(to, self.outgoing.get(..length).unwrap_or_default(), self.now, out);
    }

    /// Takes the result of [`Environment::start_lookup`].
    pub fn resolved(&mut self, name: &str, result: &io::Result<Vec<SocketAddr>>) {
        self.inquiries.resolved(name, result);
        self.run_maintenance_now();
    }

    /// Appends a command to this member's log if it leads. Nothing forwards or retries it.
    pub fn propose(
        &mut self,
        now: Ticks,
        command: &M::Command<'_>,
    ) -> Result<EntryId, ProposeError> {
        self.set_time(now);
        self.node.propose(command)
    }

    /// Asks the member to end, for a reason that it logs. A leader first transfers leadership.
    pub fn leave(&mut self, reason: &str) {
        let timing = self.settings.timing;
        self.leaving.get_or_insert_with(|| Leaving::new(reason.to_owned(), timing));
    }

    /// Handles a request from another thread.
    #[inline(never)]
    pub(crate) fn on_request(&mut self, now: Ticks, request: Request<M>) {
        self.set_time(now);
        self.refresh_status();
        match request {
            Request::Submit(submission, done) => self.commands.add(submission, done, now),
            Request::Read(answer, limit) => self.reads.add(answer, limit, now),
            Request::Look(_) | Request::Follow(_) if self.node.is_state_away() => {
                self.postponed.push(request);
            }
            Request::Follow(mut follower) => {
                if follower(&self.node) {
                    self.followers.push(follower);
                }
            }
            Request::Look(look) | Request::Status(look) => look(&self.node),
            Request::Contact(promise) => promise.keep(Ok(Contact {
                view: View::of(&self.node),
                listen: self.roster.listen,
                keys: self.settings.keys.clone(),
                name: self.settings.name().map(|name| name.as_str().to_owned()),
                patience: self.settings.patience,
            })),
            Request::Watch(mut watcher) => {
                watcher(&self.view);
                self.watchers.push(watcher);
            }
            Request::Resolved(name, result) => self.resolved(&name, &result),
            Request::Leave(reason) => self.leave(&reason),
            Request::Kill => self.end = Some(End::Killed),
        }
    }

    /// Does the work that follows from the input so far. Returns how the member ended, if it has.
    ///
    /// # Errors
    /// When the member cannot continue: its storage has failed, or its cluster does not add it. The kind
    /// is `TimedOut` if that cluster did not answer.
    pub fn poll(&mut self, out: &mut dyn Outbox) -> io::Result<Option<End>> {
        if self.end.is_some() {
            return Ok(self.end);
        }
        if self.is_starting() {
            return self.poll_start(out).map(|()| None);
        }
        self.node.name_key(self.port.key_name());
        self.node.report_spare_keys(self.port.spare_keys());
        if let Some(leaving) = &mut self.leaving {
            leaving.begin(&mut self.node, self.now);
        }
        self.node.pause_applying(false);
        self.has_more_answers = false;
        self.poll_output(out)?;
        // Other nodes wait for these datagrams, so they go before logging and maintenance.
        out.flush();
        // Without a leader, each answer may change what is logged. Changes to the log alone are
        // not.
        let is_due = self.now >= self.maintenance_at
            || self.view.leader.is_none()
            || self.view.is_outdated(&self.node);
        if is_due || log_enabled!(Level::Info) {
            self.update_logger();
        }
        if is_due {
            self.run_maintenance(out)?;
        }
        if self.end.is_some() || self.node.raft().is_removed() {
            self.maintenance.joining.update_record(&mut self.node);
            return Ok(Some(End::Removed));
        }
        if self.worker.is_some() {
            self.run_worker(out)?;
        }
        let has_left = |leaving: &Leaving| leaving.is_over(&self.node, self.now);
        if !self.leaving.as_ref().is_some_and(has_left) {
            return Ok(None);
        }
        if maintenance::commit_index::is_unstored(&self.node) {
            self.node.store_commit();
            self.poll_output(out)?;
            out.flush();
        }
        Ok(Some(End::Left))
    }

    /// When the next round is due without input.
    pub fn deadline(&self) -> Option<Ticks> {
        if self.is_starting() {
            return Some(self.maintenance_due);
        }
        let has_reads =
            self.reads.has_ready() && (self.worker.is_none() || !self.node.is_state_away());
        let has_results = |worker: &dyn Worker<M>| worker.has_results(self.node.machine());
        if self.node.has_backlog()
            || self.has_more_answers
            || has_reads
            || self.worker.as_deref().is_some_and(has_results)
        {
            return Some(self.now);
        }
        let node = self.node.next_timeout().map(|timeout| self.now.plus(timeout));
        let leaving = self.leaving.as_ref().and_then(Leaving::deadline);
        let asked = if self.commands.is_idle() { None } else { self.commands_deadline() };
        let others =
            [self.waiting.deadline(), self.reads.deadline(), leaving, Some(self.maintenance_due)];
        node.into_iter().chain(asked).chain(others.into_iter().flatten()).min()
    }

    fn commands_deadline(&self) -> Option<Ticks> {
        let opening = self.commands.wants_session().then(|| self.opener.deadline());
        self.commands.deadline().into_iter().chain(opening).min()
    }

    /// Logs what has changed. It has no effect on the protocol.
    #[cold]
    fn update_logger(&mut self) {
        self.logger.update(&self.node, &self.roster, &self.contacts, self.now);
        self.paths.update(&self.node, self.now);
        self.membership.update(&self.node);
    }

    #[cold]
    fn restart_logger(&mut self) {
        self.logger = Logger::new(&self.node, self.describe, &self.settings);
        self.membership = Membership::default();
    }
}

/// Shorter delays are common on a busy machine, and are not logged.
const MIN_STALL: Ticks = Ticks(1_000_000);

#[cold]
fn log_dropped(from: Endpoint, why: Dropped) {
    debug!("a datagram from {from} is dropped: {why:?}");
}
