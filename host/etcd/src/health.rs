//! Probes, gRPC's health service, and the alarm of a full store.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use coracle_server::internal::{Class, HandleInternals};
use coracle_store::Store;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use hyper::{StatusCode, Uri};
use log::{info, warn};
use tokio::time::sleep;
use tonic::Code;

use crate::error::{self, Error, Result};
use crate::member::EtcdApi;
use crate::messages::{Alarm, AlarmRequest, AlarmResponse, HealthRequest, HealthResponse};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Check {
    /// The member's loop answers.
    Local,
    /// A majority answers.
    Linearizable,
    Space,
}

impl EtcdApi {
    /// Answers `/livez` and `/readyz`, or one check below them. `None` for other paths.
    pub async fn probe(&self, uri: &Uri) -> Option<(StatusCode, String)> {
        let (checks, rest) = match uri.path().strip_prefix("/livez") {
            Some(rest) => (&CHECKS[..1], rest),
            None => (&CHECKS[..], uri.path().strip_prefix("/readyz")?),
        };
        let is_selected = |name| rest.is_empty() || rest.strip_prefix('/') == Some(name);
        checks.iter().find(|(name, _)| is_selected(*name))?;
        let _admitted = match self.admission.admit(Class::Probe) {
            Ok(admitted) => admitted,
            Err(overload) => {
                return Some((StatusCode::SERVICE_UNAVAILABLE, format!("{overload}\n")));
            }
        };
        let mut parameters = uri.query().unwrap_or_default().split('&');
        let excluded: Vec<_> =
            parameters.clone().filter_map(|it| it.strip_prefix("exclude=")).collect();
        let (mut report, mut is_healthy) = (String::new(), true);
        for (name, check) in
            checks.iter().filter(|(it, _)| is_selected(*it) && !excluded.contains(it))
        {
            let result = self.check(*check).await;
            is_healthy &= result.is_ok();
            let _infallible = match result {
                Ok(()) => writeln!(report, "[+]{name} ok"),
                Err(error) => writeln!(report, "[-]{name} failed: {}", error.text),
            };
        }
        if !is_healthy {
            return Some((StatusCode::SERVICE_UNAVAILABLE, report));
        }
        if !parameters.any(|it| it.split('=').next() == Some("verbose")) {
            report.clear();
        }
        Some((StatusCode::OK, report + "ok\n"))
    }

    /// The check of `/health`.
    pub async fn check_linearizable(&self) -> Result<()> {
        self.check(Check::Linearizable).await
    }

    async fn check(&self, check: Check) -> Result<()> {
        // A read or a look would wait while the member catches up.
        let is_behind = self.handle.begin_is_far_behind().await.map_err(|_| error::STOPPED)?;
        match check {
            Check::Local => Ok(()),
            Check::Linearizable | Check::Space if is_behind => Err(Error::new(
                Code::Unavailable,
                "coracle: this member is catching up with its leader",
            )),
            Check::Linearizable => self.read(|_| ()).await.map(drop),
            Check::Space => match self.look(|node| percent_full(node.machine())).await?.0 {
                percent @ FULL_PERCENT.. => Err(Error::exhausted(&lack_of_space(percent))),
                _ => Ok(()),
            },
        }
    }

    pub async fn health(&self, request: HealthRequest) -> Result<HealthResponse> {
        if !request.service.is_empty() {
            return Err(Error::new(Code::NotFound, "unknown service"));
        }
        self.check(Check::Local).await?;
        Ok(serving(!*self.is_leaderless.borrow()))
    }

    /// Reports the health, and each change of it.
    pub fn watch_health(&self, request: &HealthRequest) -> BoxStream<'static, HealthResponse> {
        if !request.service.is_empty() {
            let unknown = HealthResponse { status: SERVICE_UNKNOWN };
            return stream::iter([unknown]).chain(stream::pending()).boxed();
        }
        let next = |(mut state, last): (tokio::sync::watch::Receiver<bool>, _)| async move {
            let is_leaderless = *state.wait_for(|it| Some(*it) != last).await.ok()?;
            Some((serving(!is_leaderless), (state, Some(is_leaderless))))
        };
        stream::unfold((self.is_leaderless.subscribe(), None), next).boxed()
    }

    /// The only alarm is that of a full store. It ends by itself once there is room.
    pub async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse> {
        if request.action == ACTIVATE {
            return Err(Error::unsupported("alarms cannot be raised; see `coracle health`"));
        }
        let (percent, header) = self.look(|node| percent_full(node.machine())).await?;
        let alarm = Alarm { alarmed_member: header.member_id, alarm: NO_SPACE };
        let alarms =
            Vec::from_iter((request.action == 0 && percent >= FULL_PERCENT).then_some(alarm));
        Ok(AlarmResponse { header: Some(header), alarms })
    }

    /// Logs each step by which the store gets closer to full, until the member stops.
    pub async fn warn_of_space(self: Arc<Self>) {
        let mut warned = 0;
        while let Ok((percent, _)) = self.look(|node| percent_full(node.machine())).await {
            let step = WARNING_PERCENTS.into_iter().rfind(|step| percent >= *step).unwrap_or(0);
            if step > warned {
                warn!("{}", lack_of_space(percent));
                warned = step;
            } else if percent + 5 < warned {
                info!("the store is down to {percent} % of its capacity");
                warned = step;
            }
            sleep(SPACE_INTERVAL).await;
        }
    }
}

/// The share of the keys or of the bytes that is in use, whichever is higher.
pub fn percent_full(store: &Store) -> u64 {
    let capacity = store.capacity();
    let percent = |used: u64, limit: u64| used.saturating_mul(100) / limit.max(1);
    percent(store.len() as u64, capacity.keys).max(percent(store.used_bytes(), capacity.bytes))
}

pub fn lack_of_space(percent: u64) -> String {
    format!("the store is {percent} % full: delete keys, or raise --store-bytes and --store-keys")
}

const fn serving(is_serving: bool) -> HealthResponse {
    HealthResponse { status: if is_serving { 1 } else { 2 } }
}

/// The first two have etcd's names. `/livez` has only the first.
const CHECKS: [(&str, Check); 3] = [
    ("serializable_read", Check::Local),
    ("linearizable_read", Check::Linearizable),
    ("store_space", Check::Space),
];
pub const FULL_PERCENT: u64 = 99;
const WARNING_PERCENTS: [u64; 3] = [80, 90, FULL_PERCENT];
const SPACE_INTERVAL: Duration = Duration::from_secs(1);
const SERVICE_UNKNOWN: i32 = 3;
const ACTIVATE: i32 = 1;
const NO_SPACE: i32 = 1;
