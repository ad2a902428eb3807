//! This API beside native clients, on simulated members. Only HTTP and the encodings are left out.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle::Epoch;
use coracle_product::{
    Changes, Entry, Events, FAIR, Frontend, Gateway, Load, Program, Seen, Sim, Spec, Step, Trace,
    Versioned, check_gateways,
};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use tokio::runtime::{Builder, Runtime};

use crate::Options;
use crate::member::EtcdApi;
use crate::messages::{
    Compare, DeleteRangeRequest, Event, KeyValue, Lease, LeaseGrantRequest, PutRequest,
    RangeRequest, RequestOp, ResponseHeader, TxnRequest, WatchCreateRequest, WatchRequest,
};
use crate::quota::Quota;
use crate::share::Share;

/// The API of one node, in whichever process runs there.
struct Api {
    sim: Sim,
    id: u32,
    member: RefCell<Option<Arc<EtcdApi>>>,
    /// Runs the feed of the watches. None of its timers is due within a test.
    runtime: Runtime,
    /// Successful swaps, and events of watches.
    swaps: Cell<u64>,
    events: Cell<u64>,
}

impl Api {
    fn new(sim: &Sim, id: u32) -> Rc<Self> {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let (swaps, events) = Default::default();
        Rc::new(Self { sim: sim.clone(), id, member: RefCell::default(), runtime, swaps, events })
    }

    fn member(&self) -> Option<Arc<EtcdApi>> {
        let mut member = self.member.borrow_mut();
        if member.as_ref().is_none_or(|it| !it.handle.is_running()) {
            let options = Options::new(String::new(), Duration::from_secs(1));
            let mut api = EtcdApi::new(self.sim.handle(self.id)?, options);
            api.turns = None;
            *member = Some(Arc::new(api));
        }
        member.clone()
    }

    /// Runs a call in virtual time. `None` if its process ends first.
    fn call<T>(&self, member: &EtcdApi, call: impl Future<Output = T>) -> Option<T> {
        let mut call = pin!(call);
        let mut poll = async || {
            tokio::task::yield_now().await;
            call.as_mut().now_or_never()
        };
        self.sim.drive(self.id, &member.handle, || self.runtime.block_on(poll()), &|| ())
    }

    /// Starts a watch of a range.
    fn events(
        &self,
        key: &str,
        end: Vec<u8>,
    ) -> Option<(ResponseHeader, impl Iterator<Item = Event> + use<'_>)> {
        let member = self.member()?;
        let create = WatchCreateRequest {
            key: bytes(key),
            range_end: end.into(),
            ..WatchCreateRequest::default()
        };
        let request = WatchRequest { create_request: Some(create), ..WatchRequest::default() };
        let mut responses = {
            let _context = self.runtime.enter();
            crate::watch::serve(
                Arc::clone(&member),
                Quota::new(),
                Share::default(),
                stream::iter([Ok(request)]).boxed(),
            )
        };
        let mut next =
            move || self.call(&member, responses.next())??.ok().filter(|it| !it.canceled);
        let header = next()?.header.unwrap();
        Some((header, std::iter::from_fn(next).flat_map(|response| response.events)))
    }

    fn wait_for_progress(&self) {
        let (swaps, events) = (self.swaps.get() + 10, self.events.get() + 10);
        let has_served = || self.swaps.get() >= swaps && self.events.get() >= events;
        self.sim.until(&format!("node {} serves swaps and watches", self.id), has_served);
    }
}

impl Frontend for Api {
    fn swap(
        &self,
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> Option<(Epoch, Option<u64>)> {
        let member = self.member()?;
        let put = PutRequest { key: bytes(key), value: bytes(value), ..PutRequest::default() };
        let (header, succeeded) = if let Some(expected) = expected {
            let (key, value) = (bytes(key), bytes(expected));
            let txn = TxnRequest {
                compare: vec![Compare { target: VALUE, key, value, ..Compare::default() }],
                success: vec![RequestOp { request_put: Some(put), ..RequestOp::default() }],
                failure: Vec::new(),
            };
            let response = self.call(&member, member.txn(txn, &Share::default()))?.ok()?;
            self.swaps.update(|count| count + u64::from(response.succeeded));
            (response.header.unwrap(), response.succeeded)
        } else {
            (self.call(&member, member.put(put, &Share::default()))?.ok()?.header.unwrap(), true)
        };
        Some((Epoch(header.cluster_id), succeeded.then_some(header.revision)))
    }

    fn read(&self, key: &str) -> Option<(Epoch, Option<Versioned>)> {
        let member = self.member()?;
        let range = RangeRequest { key: bytes(key), ..RangeRequest::default() };
        let mut response = self.call(&member, member.range(range, &Share::default()))?.ok()?;
        Some((Epoch(response.header.unwrap().cluster_id), response.kvs.pop().map(versioned)))
    }

    fn watch(&self, prefix: &str) -> Option<(Epoch, u64, Events<'_>)> {
        let (header, events) = self.events(prefix, [0].into())?;
        let events = events.map(|event| {
            self.events.update(|count| count + 1);
            versioned(event.kv.unwrap())
        });
        Some((Epoch(header.cluster_id), header.revision + 1, Box::new(events)))
    }
}

impl Gateway for Api {
    fn allows_repeats(&self) -> bool {
        false
    }

    fn transact(&self, steps: &[Step]) -> Option<()> {
        let member = self.member()?;
        let operation = |(key, value): &Step| {
            let put = |value| PutRequest { key: bytes(key), value, ..PutRequest::default() };
            let delete = DeleteRangeRequest { key: bytes(key), ..DeleteRangeRequest::default() };
            RequestOp {
                request_put: value.as_ref().map(bytes).map(put),
                request_delete_range: value.is_none().then_some(delete),
                ..RequestOp::default()
            }
        };
        let txn =
            TxnRequest { success: steps.iter().map(operation).collect(), ..TxnRequest::default() };
        self.call(&member, member.txn(txn, &Share::default()))?.ok().map(drop)
    }

    /// Reads two keys at a time, all at the revision of the first page.
    fn list(&self, prefix: &str, pause: &dyn Fn()) -> Option<BTreeMap<String, Vec<u8>>> {
        let (member, mut found) = (self.member()?, BTreeMap::new());
        let (key, range_end) = (bytes(prefix), end_of(prefix).into());
        let mut range = RangeRequest { key, range_end, limit: 2, ..RangeRequest::default() };
        loop {
            let page = self.call(&member, member.range(range.clone(), &Share::default()))?.ok()?;
            if range.revision == 0 {
                range.revision = page.header.unwrap().revision.cast_signed();
            }
            for kv in page.kvs {
                range.key = [&kv.key[..], &[0]].concat().into();
                found.insert(text(&kv.key), kv.value.into());
            }
            if !page.more {
                return Some(found);
            }
            pause();
        }
    }

    fn watch(&self, prefix: &str) -> Option<Changes<'_>> {
        let (_, events) = self.events(prefix, end_of(prefix))?;
        Some(Box::new(events.map(|event| {
            let kv = event.kv.unwrap();
            let seen = if event.kind == 0 { Seen::Value(kv.value.into()) } else { Seen::Deleted };
            (kv.mod_revision, text(&kv.key), seen)
        })))
    }

    fn hold(&self, key: &str, seconds: u64) -> Option<u64> {
        let member = self.member()?;
        // The ledger's keys are unique, and a random id would not repeat.
        let id = key.rsplit('/').next().unwrap().parse::<i64>().unwrap() + 1;
        self.call(&member, member.grant(LeaseGrantRequest { ttl: seconds.cast_signed(), id }))?
            .ok()?;
        let put = PutRequest { key: bytes(key), lease: id, ..PutRequest::default() };
        self.call(&member, member.put(put, &Share::default()))?.ok().map(|_| id.cast_unsigned())
    }

    fn renew(&self, lease: u64) -> Option<Option<Duration>> {
        let member = self.member()?;
        let renewed =
            self.call(&member, member.keep_alive(Lease { id: lease.cast_signed() }))?.ok()?;
        Some((renewed.ttl > 0).then(|| Duration::from_secs(renewed.ttl)))
    }
}

/// The first key after all that have this prefix.
fn end_of(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().unwrap() += 1;
    end
}

fn text(key: &[u8]) -> String {
    str::from_utf8(key).unwrap().to_owned()
}

fn bytes(data: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(data.as_ref())
}

fn versioned(kv: KeyValue) -> Versioned {
    (kv.mod_revision, kv.value.into())
}

/// Crashes, cuts off and pauses the leader or a follower, under loss. Nodes 1 and 2 serve the API.
fn play(sim: &Sim, third: Program, seed: u64) {
    let entry = Entry::Forms { peers: vec![1, 2, 3], is_first_start: false };
    for program in [Program::Store, Program::Store, third] {
        // A node that misses 64 entries needs a snapshot.
        sim.install(Spec { program, entry: entry.clone(), log: (64 << 10, 64), ..Spec::default() });
    }
    (1..=3).for_each(|id| sim.start(id));
    let apis = [1, 2].map(|id| Api::new(sim, id));
    let load = apis.iter().fold(Load::start(sim, &[1, 2]), |load, api| load.through(api.clone()));
    let mut conditions = FAIR;
    (conditions.lost, conditions.doubled) = (20, 20);
    for round in seed..seed + 3 {
        sim.set_conditions(conditions);
        apis.iter().for_each(|api| api.wait_for_progress());
        let victim = if (sim.leader() == Some(1)) == (round % 4 != 3) { 1 } else { 2 };
        match round % 3 {
            0 => sim.crash(victim),
            1 => sim.cut(victim),
            _ => sim.pause(victim, Duration::from_secs(600)),
        }
        apis[2 - victim as usize].wait_for_progress();
        load.wait_for(60);
        sim.heal();
        if !sim.runs(victim) {
            sim.start(victim);
            sim.until("it has installed a snapshot", || {
                sim.status(victim).is_some_and(|it| it.counters.snapshots_installed > 0)
            });
        }
    }
    apis.iter().for_each(|api| api.wait_for_progress());
    load.check(&[1, 2]);
}

/// `ETCD_SEEDS` in the environment runs more of them.
fn check(third: Program) {
    let seeds = std::env::var("ETCD_SEEDS").map_or(1, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let run = |trace| Sim::run(seed, trace, move |sim| play(sim, third, seed)).verdict;
        if let Err(why) = run(Trace::Off) {
            panic!("seed {seed}: {why}; its replay: {:?}", run(Trace::On));
        }
    }
}

#[test]
fn histories_are_linearizable_on_three_servers() {
    check(Program::Store);
}

#[test]
fn histories_are_linearizable_on_two_servers_and_a_witness() {
    check(Program::Witness);
}

#[test]
fn lists_watches_and_leases_keep_their_promises() {
    check_gateways(&[0, 1], |sim, id| Api::new(sim, id));
}

/// The target of a comparison.
const VALUE: i32 = 3;
