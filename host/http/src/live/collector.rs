//! The thread that produces the live page's events.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::{Duration, Instant};

use coracle::NodeId;
use coracle_server::internal::HandleInternals;
use serde::Serialize;

use super::flights::{Flight, Flights};
use super::gallery::Gallery;
use super::polling::Pollers;
use super::state::{Answers, ClusterState};
use super::stream::Event;
use super::{Carryover, Live};
use crate::clients::Clients;
use crate::scene::Fate;
use crate::sightings::clock::now_us;
use crate::sightings::observation::Observation;
use crate::sightings::portrait::{FULL_SPEED, Portrait};
use crate::sightings::{MAX_REPORTS, Report, Sightings};

/// Combines reports and statuses into events.
pub struct Collector {
    live: Arc<Live>,
    clients: Arc<Clients>,
    sightings: Sightings,
    reports: Receiver<(NodeId, Report)>,
    pollers: Pollers,
    answers: Answers,
    /// The current stories and scene.
    past: Carryover,
    /// Current and former addresses, since reports may arrive late.
    addresses: HashMap<SocketAddr, NodeId>,
    /// Recent observations, held until all earlier ones have arrived.
    sights: Vec<(NodeId, Observation)>,
    flights: Flights,
    gallery: Gallery,
    total: u64,
    since_us: u64,
    started: Instant,
    last_state: Option<(ClusterState, Instant)>,
}

/// `event: cluster`.
#[derive(Serialize)]
struct ClusterEvent<'a> {
    now_us: u64,
    started_us: u64,
    #[serde(flatten)]
    state: &'a ClusterState,
}

impl Collector {
    /// Takes over the previous thread's state.
    pub fn new(live: Arc<Live>, clients: Arc<Clients>) -> Self {
        let (sightings, reports) = Sightings::new();
        let mut state = live.state();
        let (total, past) = (state.total, std::mem::take(&mut state.past));
        drop(state);
        Self {
            live,
            pollers: Pollers::new(Arc::clone(&clients)),
            clients,
            sightings,
            reports,
            answers: Answers::default(),
            past,
            addresses: HashMap::new(),
            sights: Vec::new(),
            flights: Flights::default(),
            gallery: Gallery::default(),
            total,
            since_us: now_us(),
            started: Instant::now(),
            last_state: None,
        }
    }

    /// Runs until no browser has been connected for a while.
    pub fn run(mut self) {
        self.past.stories.resume(self.since_us);
        self.clients.backend().observe(Some(self.sightings.clone()));
        let mut watched = Instant::now();
        loop {
            if self.live.is_watched() {
                watched = Instant::now();
            } else if watched.elapsed() >= LINGER {
                self.past.until_us = now_us();
                if self.live.end(&mut self.past) {
                    break;
                }
            }
            self.turn();
            thread::sleep(INTERVAL);
        }
        self.clients.backend().observe(None);
    }

    fn turn(&mut self) {
        let scene = self.clients.backend().scene();
        self.addresses.extend(scene.nodes.iter().map(|node| (node.address, node.id)));
        self.pollers.ask(&scene);
        self.past.stories.change(&self.past.scene, &scene, now_us());
        self.past.scene = scene;
        for (id, status) in self.pollers.answers() {
            match &status {
                Some(status) => self.past.stories.on_status(id, status, now_us()),
                // Otherwise the scene says what has become of it.
                None if !self.past.scene.is_whole => self.past.stories.on_silence(id, now_us()),
                None => {}
            }
            self.answers.take(id, status);
        }
        self.broadcast_cluster();
        self.portray_own_member();
        let settled = now_us().saturating_sub(SETTLED_AFTER_US);
        self.broadcast_messages(settled);
        self.broadcast_portraits();
        for story in self.past.stories.take(settled) {
            if let Some(text) = json(&story) {
                self.live.broadcast(Event::Story(text));
            }
        }
    }

    /// Broadcasts the cluster's state if it has changed, and periodically otherwise.
    fn broadcast_cluster(&mut self) {
        let is_known = self.past.scene.nodes.iter().all(|node| {
            matches!(node.fate, Fate::Paused | Fate::Ended) || self.answers.has_asked(node.id)
        });
        if !is_known && self.started.elapsed() < FIRST_STATE_LIMIT {
            return;
        }
        let state = ClusterState::new(&self.past.scene, &self.answers);
        let is_due = self
            .last_state
            .as_ref()
            .is_none_or(|(last, at)| *last != state || at.elapsed() >= MAX_SILENCE);
        let now =
            ClusterEvent { now_us: now_us(), started_us: self.live.started_us, state: &state };
        if is_due && let Some(text) = json(&now) {
            self.live.broadcast(Event::Cluster(text));
            self.last_state = Some((state, Instant::now()));
        }
    }

    /// Asks the member in this process for its state, without the commands in its log.
    fn portray_own_member(&self) {
        let Some(member) = self.clients.local().map(coracle_store::internal::LocalMember::handle)
        else {
            return;
        };
        let sightings = self.sightings.clone();
        let portrait = member.begin_look(|node| {
            let portrait = Portrait::sketch(node, now_us(), FULL_SPEED).with_log(node, None);
            (node.raft().member().id, portrait)
        });
        // A member that has ended shows as silent.
        portrait.then(move |outcome| {
            if let Ok((id, portrait)) = outcome {
                sightings.tell_portrait(id, portrait);
            }
        });
    }

    fn broadcast_portraits(&mut self) {
        self.gallery.retain(|id| self.past.scene.nodes.iter().any(|node| node.id == id));
        if let Some(list) = self.gallery.take_batch().as_ref().and_then(json) {
            self.live.broadcast(Event::Portraits(list));
        }
    }

    /// Takes the nodes' reports, and broadcasts the messages up to `settled`.
    fn broadcast_messages(&mut self, settled: u64) {
        let now = now_us();
        let mut missed = 0;
        // Bounded, however fast reports arrive.
        for (node, report) in self.reports.try_iter().take(MAX_REPORTS) {
            let Report { since_us, sights, unsent, unreceived, portraits } = report;
            for portrait in portraits {
                let (at_us, leader) = (portrait.at_us, portrait.outline.leader);
                self.past.stories.portray(node, &portrait);
                let discarded = self.gallery.add(node, portrait);
                self.past.stories.discard(node, &discarded, leader, at_us);
            }
            self.flights.observe_since(node, if unreceived > 0 { now } else { since_us });
            missed += u64::from(unsent);
            self.sights.extend(sights.into_iter().map(|observation| (node, observation)));
        }
        if self.sightings.take_missed() {
            self.past.scene.nodes.iter().for_each(|node| self.flights.observe_since(node.id, now));
        }
        self.sights.sort_by_key(|(_, observation)| observation.at_us);
        let ready = self.sights.partition_point(|(_, observation)| observation.at_us <= settled);
        let speed = self.gallery.speed();
        self.flights.set_speed(speed, now);
        self.past.stories.set_slow(speed < FULL_SPEED, now);
        let (mut flights, mut departures) = (Vec::new(), Vec::new());
        for (node, observation) in self.sights.drain(..ready) {
            let other = self.addresses.get(&observation.other).copied();
            if observation.at_us > self.past.until_us {
                self.past.stories.on_datagram(node, other, &observation);
            }
            // Old votes are used only for stories.
            if observation.at_us < self.since_us {
                continue;
            }
            if speed < FULL_SPEED && observation.is_sent && other.is_some() {
                departures.push(Flight::new(node, other, observation.clone()));
            }
            flights.extend(self.flights.on_datagram(node, other, observation));
        }
        if !departures.is_empty()
            && let Some(list) = json(&sample(departures))
        {
            self.live.broadcast(Event::Departures(list));
        }
        let (lost, unobserved) = self.flights.expire(now);
        flights.extend(lost);
        let count = |flights: &[Flight]| u64::try_from(flights.len()).unwrap_or(u64::MAX);
        self.total += count(&flights) + missed + unobserved;
        let flights = sample(flights);
        if flights.is_empty() && missed + unobserved == 0 {
            return;
        }
        if let Some(list) = json(&flights) {
            let event = Event::Messages { list, total: self.total, listed: count(&flights) };
            self.live.broadcast(event);
        }
    }
}

/// Selects as many messages as a browser can show: elections first, then a sample of the rest.
fn sample(mut flights: Vec<Flight>) -> Vec<Flight> {
    flights.sort_by_key(Flight::at_us);
    if flights.len() <= MAX_MESSAGES {
        return flights;
    }
    let is_rare = |flight: &Flight| flight.kind.elects();
    let rare = flights.iter().filter(|flight| is_rare(flight)).count().min(MAX_MESSAGES);
    let lost = flights.iter().filter(|flight| flight.lost && !is_rare(flight)).count();
    // Losses may take half of what is left.
    let lost = Sampler::new(lost, lost.min((MAX_MESSAGES - rare) / 2));
    let others = flights.len() - rare - lost.total;
    let others = Sampler::new(others, MAX_MESSAGES - rare - lost.quota);
    let (mut rare, mut lost, mut others) = (Sampler::new(rare, rare), lost, others);
    flights.retain(|flight| {
        let share = if is_rare(flight) {
            &mut rare
        } else if flight.lost {
            &mut lost
        } else {
            &mut others
        };
        share.select_next()
    });
    flights
}

/// Selects `quota` out of `total` items, evenly spaced.
struct Sampler {
    total: usize,
    quota: usize,
    seen: usize,
}

impl Sampler {
    const fn new(total: usize, quota: usize) -> Self {
        Self { total, quota, seen: 0 }
    }

    fn select_next(&mut self) -> bool {
        let before = self.seen * self.quota / self.total.max(1);
        self.seen += 1;
        (self.seen * self.quota / self.total.max(1)).min(self.quota) > before
    }
}

fn json(value: &impl Serialize) -> Option<Arc<str>> {
    serde_json::to_string(value).ok().map(Into::into)
}

const INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for a browser to reconnect.
const LINGER: Duration = Duration::from_secs(3);
const MAX_SILENCE: Duration = Duration::from_secs(2);
/// How long the first state event waits for silent nodes.
const FIRST_STATE_LIMIT: Duration = Duration::from_secs(1);
/// The delay after which all nodes' reports have arrived.
const SETTLED_AFTER_US: u64 = 50_000;
/// The maximum number of messages in one event.
const MAX_MESSAGES: usize = 200;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sightings::observation::Kind;

    fn flight(at_us: u64, kind: Kind, lost: bool) -> Flight {
        let (sent_us, received_us) = (Some(at_us), None);
        let (from, to, term, text) = (Some(1), Some(2), None, String::new());
        Flight { from, to, sent_us, received_us, lost, kind, term, granted: None, text }
    }

    #[test]
    fn elections_come_first_then_losses_then_a_sample() {
        let all = (0..10_000).map(|at| match at % 1000 {
            0 => flight(at, Kind::Vote, false),
            1..100 => flight(at, Kind::Append, true),
            _ => flight(at, Kind::Append, false),
        });
        let sample = sample(all.collect());
        assert_eq!(sample.len(), MAX_MESSAGES);
        let count = |which: fn(&Flight) -> bool| sample.iter().filter(|it| which(it)).count();
        assert_eq!(count(|flight| flight.kind == Kind::Vote), 10);
        assert_eq!(count(|flight| flight.lost), 95);
        assert!(sample.is_sorted_by_key(Flight::at_us));
        // The sample covers the whole period.
        assert!(sample.last().unwrap().at_us() > 9_800);
    }

    #[test]
    fn a_few_are_all_told() {
        let few: Vec<Flight> = (0..200).map(|at| flight(at, Kind::Append, false)).collect();
        assert_eq!(sample(few.clone()), few);
        let storm = (0..500).map(|at| flight(at, Kind::Vote, at % 2 == 0)).collect();
        assert_eq!(sample(storm).len(), MAX_MESSAGES);
    }
}
