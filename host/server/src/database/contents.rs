//! Compares the whole contents of the members' databases, on request.
//!
//! The asker logs a marker, at which each member takes a view and hashes its rows. It then collects
//! the hashes, and tells each member the most common one. A member that has another makes that
//! part of its [`Trail`](super::trail::Trail), which raises the alarm.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use coracle::{Index, NodeId};

use super::engine::Engine;
use super::{Commands, Database, rows};
use crate::failure::Failure;
use crate::guards::fault::caught;
use crate::guards::probe::{Contents, Probe, Probed, append};
use crate::service::{COMPARE, Content, Envelope, Reply, Task, reading};
use crate::session::Session;

/// A member's part in a comparison.
pub struct Hashing {
    pub index: Index,
    pub has_begun: bool,
    hash: Arc<OnceLock<Result<u64, String>>>,
}

impl Hashing {
    pub fn new(index: Index) -> Self {
        Self { index, has_begun: false, hash: Arc::default() }
    }

    /// The task that takes the view. Commands go on while another thread reads it.
    pub fn begin<D: Database>(&mut self, engine: &Arc<Engine<D>>) -> Task {
        self.has_begun = true;
        let (engine, hash) = (Arc::clone(engine), Arc::clone(&self.hash));
        Box::new(move |_| {
            let begun = engine.view().map_err(Failure::why).and_then(|view| {
                let hash = Arc::downgrade(&hash);
                let compute = move || {
                    let is_cancelled = || engine.is_cancelled() || hash.strong_count() == 0;
                    let rows = || engine.on_exported(rows::digest::<D>(view, &is_cancelled));
                    let outcome = caught(rows).and_then(|it| it.map_err(|why| why.to_string()));
                    if outcome.is_ok() {
                        engine.note_corruption(None);
                    }
                    hash.upgrade().inspect(|hash| _ = hash.get_or_init(|| outcome));
                };
                let thread = thread::Builder::new().name("compare".to_owned());
                thread.spawn(compute).map_err(|why| why.to_string())
            });
            if let Err(why) = begun {
                hash.get_or_init(|| Err(why));
            }
            Ok(())
        })
    }

    pub fn answer<D: Database>(&self) -> Contents {
        match self.hash.get() {
            None => Contents::Pending,
            Some(&Ok(hash)) => Contents::Hashed { build: reading::stamp::<Commands<D>>(), hash },
            Some(Err(why)) => Contents::Failed(why[..why.floor_char_boundary(REASON_BYTES)].into()),
        }
    }
}

/// Returns the members whose contents differ from the most common ones.
pub fn compare(session: &mut Session) -> Result<Vec<u32>, Failure> {
    let mut left = ATTEMPTS;
    loop {
        left -= 1;
        match attempt(session) {
            Ok(differing) => return Ok(differing),
            Err(Stop::Failed(failure)) => return Err(failure),
            Err(Stop::Missed(id)) if left == 0 => return Err(failed(id, MISSED)),
            // Under load, a member that lags may get an export in place of the marker.
            Err(Stop::Missed(_)) => {}
        }
    }
}

/// Why an attempt has no result.
enum Stop {
    Failed(Failure),
    /// This member has no view of the marker.
    Missed(NodeId),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

fn attempt(session: &mut Session) -> Result<Vec<u32>, Stop> {
    let index = log_marker(session, COMPARE)?;
    let list = session.members()?;
    let mut hashes = BTreeMap::new();
    for member in list.members.iter().filter(|it| !it.is_witness()) {
        let id = member.member.id;
        let at =
            session.address_of(member).ok_or_else(|| failed(id, "its address is not known"))?;
        hashes.insert(id, (at, hash_of(session, id, at, index, None)?));
    }
    let found: Vec<_> = hashes.values().map(|(_, found)| *found).collect();
    let count = |one: &&_| found.iter().filter(|other| other == one).count();
    let &(build, common) = found.iter().rev().max_by_key(count).ok_or_else(no_members)?;
    if let Some((id, _)) = hashes.iter().find(|(_, (_, (other, _)))| *other != build) {
        return Err(failed(*id, "it runs another build, so finish the upgrade first").into());
    }
    for (id, (at, _)) in &hashes {
        hash_of(session, *id, *at, index, Some(common))?;
    }
    // Members that are idle take no new digest.
    log_marker(session, COMPARED)?;
    Ok(hashes.iter().filter(|(_, (_, (_, hash)))| *hash != common).map(|(id, _)| id.0).collect())
}

/// A marker lifts the refusal of a shape that no command has, so it has no other effect.
fn log_marker(session: &mut Session, shape: u64) -> Result<Index, Failure> {
    let marker = Envelope::new(Content::ShapeVerdict { shape, refusal: None });
    let (entry, _): (_, Reply) = session.change(append(Vec::new(), &marker))?;
    Ok(entry.index)
}

/// Waits for a member's build and hash, for as long as it answers.
fn hash_of(
    session: &mut Session,
    id: NodeId,
    at: SocketAddr,
    index: Index,
    common: Option<u64>,
) -> Result<([u8; 4], u64), Stop> {
    loop {
        let probe = Probe::Contents { member: id, index, common };
        let answer =
            session.inquire_aside(LIMIT, async |it, limit| it.probe(&[at], probe, limit).await);
        let why = match answer.unwrap_or(Probed::Silent) {
            Probed::Answer(Contents::Hashed { build, hash }) => return Ok((build, hash)),
            Probed::Answer(Contents::Pending) => {
                session.sleep(PAUSE);
                continue;
            }
            Probed::Answer(Contents::Failed(why)) => why,
            Probed::Answer(Contents::Missed) => return Err(Stop::Missed(id)),
            Probed::Unsupported => "its coracle needs an upgrade".to_owned(),
            Probed::Silent => "it does not answer; start it, or remove it".to_owned(),
        };
        return Err(failed(id, &why).into());
    }
}

fn failed(id: NodeId, why: &str) -> Failure {
    Failure::refused(format!("node {id} cannot be compared: {why}"))
}

fn no_members() -> Failure {
    Failure::refused("the cluster lists no server")
}

const COMPARED: u64 = u64::from_le_bytes(*b"compared");
const ATTEMPTS: u32 = 3;
const MISSED: &str = "it has restarted or imported meanwhile, or another comparison has begun";
const LIMIT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);
/// A reason must fit a datagram.
const REASON_BYTES: usize = 300;
