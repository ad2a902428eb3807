//! The routes on simulated members, through the product simulator's episodes. Connections are left
//! out, and so are the sessions that serve requests during an outage.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use axum::{Extension, Router};
use coracle_product::{Changes, Gateway, Seen, Sim, Spec, Step, check_gateways};
use coracle_server::{Handle, Session};
use coracle_store::Store;
use futures_util::{FutureExt as _, StreamExt as _};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use crate::backend::Backend;
use crate::clients::Clients;
use crate::routes::{Stopping, all};

/// The gateway of one node, in whichever process runs there.
struct Api {
    sim: Sim,
    id: u32,
    process: RefCell<Option<Process>>,
    /// None of its timers is due within a test.
    runtime: Runtime,
}

#[derive(Clone)]
struct Process {
    member: Handle<Store>,
    router: Router,
}

struct Local(Handle<Store>);

impl Backend for Local {
    fn session(&self) -> io::Result<Session> {
        Err(io::Error::other("sessions are not simulated"))
    }

    fn member(&self) -> Option<Handle<Store>> {
        Some(self.0.clone())
    }
}

impl Api {
    fn new(sim: &Sim, id: u32) -> Self {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        Self { sim: sim.clone(), id, process: RefCell::default(), runtime }
    }

    fn process(&self) -> Option<Process> {
        let mut process = self.process.borrow_mut();
        if process.as_ref().is_none_or(|it| !it.member.is_running()) {
            let member = self.sim.handle(self.id)?;
            let router = all(Clients::new(Arc::new(Local(member.clone()))), Arc::default());
            let stopping = Stopping(tokio::sync::watch::channel(false).1);
            *process = Some(Process { member, router: router.layer(Extension(stopping)) });
        }
        process.clone()
    }

    /// Runs a future in virtual time. `None` if its process ends first.
    fn run<T>(&self, on: &Process, future: impl Future<Output = T>, pause: &dyn Fn()) -> Option<T> {
        let mut future = pin!(future);
        let mut poll = async || {
            tokio::task::yield_now().await;
            future.as_mut().now_or_never()
        };
        self.sim.drive(self.id, &on.member, || self.runtime.block_on(poll()), pause)
    }

    /// Sends a request, and returns the status and the body.
    fn send(
        &self,
        (method, target, body): (&str, &str, String),
        pause: &dyn Fn(),
    ) -> Option<(Process, u16, Body)> {
        let process = self.process()?;
        let request = Request::builder().method(method).uri(target).body(Body::from(body)).unwrap();
        let call = TowerToHyperService::new(process.router.clone()).call(request);
        let response = self.run(&process, call, pause)?.unwrap();
        if response.status().is_server_error() {
            // The gateway would now turn to its sessions.
            self.process.take();
        }
        Some((process, response.status().as_u16(), response.into_body()))
    }

    fn json(&self, request: (&str, &str, String), pause: &dyn Fn()) -> Option<(u16, Value)> {
        let (process, status, body) = self.send(request, pause)?;
        let bytes = self.run(&process, to_bytes(body, usize::MAX), pause)?.ok()?;
        Some((status, serde_json::from_slice(&bytes).unwrap()))
    }

    fn change(&self, method: &str, target: &str, body: String) -> Option<Value> {
        let (status, body) = self.json((method, target, body), &|| ())?;
        (status == 200).then_some(body)
    }
}

impl Gateway for Api {
    fn transact(&self, steps: &[Step]) -> Option<()> {
        let line = |(key, value): &Step| match value {
            Some(value) => {
                json!({ "op": "set", "key": key, "value": str::from_utf8(value).unwrap() })
            }
            None => json!({ "op": "del", "key": key }),
        };
        let lines: Value = steps.iter().map(line).collect();
        self.change("POST", "/v1/txn", lines.to_string()).map(drop)
    }

    fn list(&self, prefix: &str, pause: &dyn Fn()) -> Option<BTreeMap<String, Vec<u8>>> {
        let (_, items) =
            self.json(("GET", &format!("/v1/kv?prefix={prefix}"), String::new()), pause)?;
        let pair = |item: &Value| (text(&item["key"]), text(&item["value"]).into_bytes());
        Some(items.as_array()?.iter().map(pair).collect())
    }

    fn watch(&self, prefix: &str) -> Option<Changes<'_>> {
        let target = format!("/v1/watch?prefix={prefix}");
        let (process, 200, body) = self.send(("GET", &target, String::new()), &|| ())? else {
            return None;
        };
        let mut chunks = body.into_data_stream();
        let chunks = std::iter::from_fn(move || self.run(&process, chunks.next(), &|| ())??.ok());
        let events = chunks.filter_map(|chunk| {
            let data =
                str::from_utf8(&chunk).unwrap().lines().find_map(|it| it.strip_prefix("data: "));
            Some(serde_json::from_str::<Value>(data?).unwrap())
        });
        Some(Box::new(events.map_while(|event| {
            let seen = match (event["value"].as_str(), event["value_length"].as_u64()) {
                (Some(value), _) => Seen::Value(value.into()),
                (None, Some(length)) => Seen::Length(length.try_into().unwrap()),
                (None, None) => Seen::Deleted,
            };
            Some((event["version"].as_u64()?, text(&event["key"]), seen))
        })))
    }

    fn hold(&self, key: &str, seconds: u64) -> Option<u64> {
        let granted = self.change("POST", &format!("/v1/leases?ttl={seconds}s"), String::new())?;
        let lease = granted["lease"].as_u64().unwrap();
        self.change("PUT", &format!("/v1/kv/{key}?lease={lease}"), String::new()).map(|_| lease)
    }

    fn renew(&self, lease: u64) -> Option<Option<Duration>> {
        match self.json(("POST", &format!("/v1/leases/{lease}"), String::new()), &|| ())? {
            (200, body) => Some(Some(Duration::from_millis(body["ttl_ms"].as_u64().unwrap()))),
            (404, _) => Some(None),
            _ => None,
        }
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

#[test]
fn lists_watches_and_leases_keep_their_promises() {
    check_gateways(&[0, 1], |sim, id| Rc::new(Api::new(sim, id)));
}

#[test]
fn a_slow_reader_gets_the_listed_values_although_they_have_left_the_history() {
    Sim::test(|sim| {
        sim.cluster(1, &Spec::default());
        sim.client(&[1]).need_versions().unwrap();
        let api = Api::new(sim, 1);
        // Each value fills a part of the body, so the second is rendered only when it is read.
        let both = |byte| ["a", "b"].map(|key| (format!("list/{key}"), Some(vec![byte; 40_000])));
        api.transact(&both(b'1')).unwrap();
        let (process, _, body) =
            api.send(("GET", "/v1/kv?prefix=list/", String::new()), &|| ()).unwrap();
        api.transact(&both(b'2')).unwrap();
        for _ in 0..20 {
            api.change("PUT", "/v1/kv/filler", "x".repeat(1 << 20)).unwrap();
        }
        let bytes = api.run(&process, to_bytes(body, usize::MAX), &|| ()).unwrap().unwrap();
        let items: Vec<Value> = serde_json::from_slice(&bytes).unwrap();
        let firsts: Vec<u8> = items.iter().map(|it| text(&it["value"]).as_bytes()[0]).collect();
        assert_eq!(firsts, b"11");
    });
}

#[test]
fn a_list_of_many_keys_shows_the_state_at_its_start() {
    Sim::test(|sim| {
        sim.cluster(1, &Spec::default());
        sim.client(&[1]).need_versions().unwrap();
        let api = Api::new(sim, 1);
        let all = |value: u8| -> Vec<Step> {
            (0..2500).map(|key| (format!("list/{key:04}"), Some(vec![value]))).collect()
        };
        for (query, count) in [("", 2500), ("&after=list/0099&limit=2000", 2000)] {
            api.transact(&all(b'1')).unwrap();
            let target = format!("/v1/kv?prefix=list/{query}");
            let (process, _, body) = api.send(("GET", &target, String::new()), &|| ()).unwrap();
            api.transact(&all(b'2')).unwrap();
            let bytes = api.run(&process, to_bytes(body, usize::MAX), &|| ()).unwrap().unwrap();
            let items: Vec<Value> = serde_json::from_slice(&bytes).unwrap();
            assert_eq!(items.len(), count);
            assert!(items.iter().all(|item| item["value"] == "1"), "{query}");
        }
    });
}
