//! A service as a state machine.
//!
//! A command's shape stands for the fields and variants that it uses. The first command of a shape waits
//! until the leader has made sure that all members know it (`member/gate.rs`). A refusal goes through the
//! log, so that it is final and its reason reaches the client.

use std::any::type_name;
use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};
use std::sync::{LazyLock, Mutex, PoisonError};

use coracle::{BadSnapshot, Era, Full, NodeId, Sink, Source, StateMachine, Ticks};
use coracle_disk::Later;
use log::{error, warn};
use serde::{Deserialize, Serialize};

use super::envelope::{Content, Envelope, Reply};
use super::{Service, encoding, fingerprint};
use crate::guards::digest::Frozen;
use crate::guards::fault::Fault;
use crate::guards::hash::{hash_bytes, mix};
use crate::guards::probe::Digest;
use crate::snapshot;

/// The [`StateMachine`] that runs a [`Service`]. Only programs that drive a member themselves need it.
pub struct Replica<S> {
    state: S,
    ledger: Ledger,
    /// The rest is not replicated.
    build: u64,
    admission: RefCell<Admission>,
    faults: Faults,
    /// Its only use is to stop the node.
    era: Era,
}

/// What the cluster has agreed on about its members and commands.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Ledger {
    builds: BTreeMap<NodeId, u64>,
    /// The shapes that were applied, each with its first command if that was short.
    known: BTreeMap<u64, Option<Vec<u8>>>,
    refused: BTreeMap<u64, String>,
}

/// What a leader's replica and its gate tell each other.
#[derive(Default)]
pub struct Admission {
    /// The other members that apply commands.
    pub others: Vec<NodeId>,
    /// A command that waits for a check, and its shape.
    pub wanted: Option<(u64, Vec<u8>)>,
    pub checked: BTreeMap<u64, Checked>,
}

pub struct Checked {
    is_refused: bool,
    pub until: Ticks,
}

#[derive(Clone, Default)]
pub struct Faults {
    /// Why the replica cannot follow the log or restore a snapshot.
    pub stop: Fault,
    /// Why its last snapshot was discarded.
    pub snapshot: Fault,
}

impl Admission {
    pub fn note(&mut self, shape: u64, is_refused: bool, until: Ticks) {
        self.checked.insert(shape, Checked { is_refused, until });
        self.wanted.take_if(|(wanted, _)| *wanted == shape);
    }
}

impl<S: Service> Replica<S> {
    /// Wraps the initial state.
    pub fn new(initial: S) -> Self {
        Self::with_faults(initial, Faults::default())
    }

    pub(super) fn with_faults(state: S, faults: Faults) -> Self {
        let build = mix(*EXECUTABLE, hash_bytes(type_name::<S>().as_bytes()));
        let (ledger, admission, era) =
            (Ledger::default(), RefCell::default(), Era::new(1, Ticks(1000)));
        Self { state, ledger, build, admission, faults, era }
    }

    /// The service's state.
    pub const fn state(&self) -> &S {
        &self.state
    }

    pub(super) const fn faults(&self) -> &Faults {
        &self.faults
    }

    /// Identifies the program. Members with the same build know the same commands.
    pub(crate) const fn build(&self) -> u64 {
        self.build
    }

    pub(crate) fn build_of(&self, member: NodeId) -> Option<u64> {
        self.ledger.builds.get(&member).copied()
    }

    pub(crate) fn refusal_of(&self, shape: u64) -> Option<&str> {
        self.ledger.refused.get(&shape).map(String::as_str)
    }

    pub(crate) fn admission(&self) -> RefMut<'_, Admission> {
        self.admission.borrow_mut()
    }

    pub(super) fn freeze(&self) -> Frozen {
        let (state, build) = (self.state.clone(), self.build);
        Box::new(move || {
            let shape = fingerprint::ordered(&state).ok()?.shape;
            Some(Digest { value: state.digest(), build, shape })
        })
    }

    fn apply_command(&mut self, shape: u64, bytes: &[u8]) -> Result<Reply, String> {
        if let Some(why) = self.refusal_of(shape) {
            return Ok(Reply::Refused(why.to_owned()));
        }
        let command = encoding::decode_shaped(bytes, shape)
            .map_err(|why| format!("this build does not know a committed command: {why}"))?;
        if self.ledger.known.len() < KNOWN_SHAPES {
            let example = || (bytes.len() <= EXAMPLE_BYTES).then(|| bytes.to_vec());
            self.ledger.known.entry(shape).or_insert_with(example);
        }
        let response = self.state.apply(command);
        Ok(encoding::encode(&response).map_or_else(Reply::Unencodable, Reply::Applied))
    }

    fn read_snapshot(source: &mut impl Source) -> Result<(Ledger, S), String> {
        let foreign = |BadSnapshot| "the snapshot is not that of a service".to_owned();
        let mut format = [0; FORMAT.len()];
        source.read(&mut format).map_err(foreign)?;
        (format == *FORMAT).then_some(()).ok_or(BadSnapshot).map_err(foreign)?;
        let (name, ledger): (String, Ledger) = snapshot::read(source).map_err(foreign)?;
        check_name::<S>(&name)?;
        let bytes = snapshot::read_bytes(source).map_err(foreign)?;
        // A field that this build lacks may be dropped, unless newer commands may have filled it.
        let mut examples = ledger.known.values().flatten();
        let state = match examples.find_map(|it| encoding::decode_all::<S::Command>(it).err()) {
            None => encoding::decode(&bytes),
            Some(_) => encoding::decode_all(&bytes),
        };
        Ok((ledger, state.map_err(|why| format!("this build cannot read the snapshot: {why}"))?))
    }

    fn fail(&self, why: String) {
        error!("the service {:?} stops: {why}", S::NAME);
        self.faults.stop.set(Some(why));
    }
}

impl<S: Service> StateMachine for Replica<S> {
    type Command<'a> = Envelope<'a>;
    type Response = Reply;
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, envelope: Envelope<'_>) -> Reply {
        let done = || Reply::Applied(Vec::new());
        let applied = match envelope.content {
            Content::Command { shape, bytes } => {
                self.apply_command(u64::from_le_bytes(shape), bytes)
            }
            Content::Started { name, member, build } => check_name::<S>(name).map(|()| {
                self.ledger.builds.insert(member, build);
                self.admission.get_mut().checked.clear();
                done()
            }),
            Content::Verdict { shape, refusal } => {
                match refusal.filter(|_| !self.ledger.known.contains_key(&shape)) {
                    Some(why) => self.ledger.refused.insert(shape, why.to_owned()),
                    None => self.ledger.refused.remove(&shape),
                };
                Ok(done())
            }
        };
        applied.unwrap_or_else(|why| {
            // With level 0 the node stops, and the entry does not count as applied.
            self.era = Era::new(0, Ticks(1000));
            self.fail(why.clone());
            Reply::Refused(why)
        })
    }

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(FORMAT)?;
        snapshot::write(&(S::NAME, &self.ledger), sink)?;
        let (state, fault) = (Mutex::new(self.state.clone()), self.faults.snapshot.clone());
        let later = Later::new(move |sink| {
            let state = state.lock().unwrap_or_else(PoisonError::into_inner);
            let encoded = encoding::encode_verified(&*state).map(|encoded| encoded.bytes);
            fault.set(encoded.as_ref().err().cloned());
            let bytes = encoded.map_err(|_| Full)?;
            sink.write(&(bytes.len() as u64).to_le_bytes())?;
            sink.write(&bytes)
        });
        if sink.defer(&later) { Ok(()) } else { later.write_to(sink) }
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        (self.ledger, self.state) = Self::read_snapshot(source).map_err(|why| {
            self.fail(why);
            BadSnapshot
        })?;
        Ok(())
    }

    fn era(&self) -> Option<&Era> {
        Some(&self.era)
    }

    fn era_mut(&mut self) -> Option<&mut Era> {
        Some(&mut self.era)
    }

    fn is_ready_for(&mut self, envelope: &Envelope<'_>) -> bool {
        let Content::Command { shape, bytes } = envelope.content else { return true };
        let shape = u64::from_le_bytes(shape);
        if self.ledger.known.contains_key(&shape) {
            return true;
        }
        let (mut admission, is_refused) = (self.admission(), self.refusal_of(shape).is_some());
        if let Some(checked) = admission.checked.get(&shape) {
            // The verdict must have been applied, unless there is no room for it.
            return checked.is_refused == is_refused
                || checked.is_refused && self.ledger.refused.len() >= REFUSED_SHAPES;
        }
        let is_uniform = admission.others.iter().all(|id| self.build_of(*id) == Some(self.build));
        if is_uniform && !is_refused && encoding::decode_shaped::<S::Command>(bytes, shape).is_ok()
        {
            return true;
        }
        admission.wanted.get_or_insert_with(|| (shape, bytes.to_vec()));
        false
    }

    fn admits(&mut self, envelope: &Envelope<'_>) -> bool {
        match envelope.content {
            Content::Command { shape, bytes } => {
                let shape = u64::from_le_bytes(shape);
                let is_doubted = !self.ledger.known.contains_key(&shape)
                    && self.admission().checked.get(&shape).is_some_and(|it| it.is_refused);
                self.refusal_of(shape).is_some()
                    || !is_doubted
                        && encoding::decode_shaped::<S::Command>(bytes, shape)
                            .inspect_err(|why| warn!("a command is refused: {why}"))
                            .is_ok()
            }
            Content::Started { name, .. } => name == S::NAME,
            Content::Verdict { shape, .. } => {
                self.ledger.refused.len() < REFUSED_SHAPES || self.refusal_of(shape).is_some()
            }
        }
    }
}

fn check_name<S: Service>(name: &str) -> Result<(), String> {
    let why = || format!("its data belongs to the service {name:?}, not to {:?}", S::NAME);
    (name == S::NAME).then_some(()).ok_or_else(why)
}

/// A hash of the running executable. If that cannot be read, this process is a build of its own.
static EXECUTABLE: LazyLock<u64> = LazyLock::new(|| {
    hash_executable().unwrap_or_else(|error| {
        warn!("the executable cannot be read, so new kinds of commands need this member: {error}");
        RandomState::new().hash_one(0)
    })
});

/// The start of the file has the build id, and tables that depend on all code.
fn hash_executable() -> io::Result<u64> {
    // The link still leads to our file after an upgrade has replaced it.
    let file = File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))?;
    let (length, mut start) = (file.metadata()?.len(), Vec::new());
    file.take(EXECUTABLE_BYTES).read_to_end(&mut start)?;
    Ok(mix(length, crc32fast::hash(&start).into()))
}

/// Starts a snapshot; the last byte is the version.
const FORMAT: &[u8; 8] = b"service\x01";
/// Further shapes are checked whenever they are used.
const KNOWN_SHAPES: usize = 1024;
/// Further shapes are refused without a reason.
const REFUSED_SHAPES: usize = 256;
const EXAMPLE_BYTES: usize = 1024;
const EXECUTABLE_BYTES: u64 = 4 << 20;
