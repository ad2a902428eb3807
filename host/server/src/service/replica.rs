//! A service as a state machine.

use std::any::{Any, type_name};
use std::cell::{Cell, RefCell, RefMut};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use coracle::internal::{Offload, SnapshotKind};
use coracle::{
    BadSnapshot, DatabaseAlarms, EntryId, Era, Full, Incarnation, Index, Sink, Source,
    StateMachine, Ticks,
};
use coracle_disk::Later;
use log::{error, warn};

use super::admission::Admission;
use super::backend::Backend;
use super::build::Build;
use super::digester::Digester;
use super::envelope::{Content, Envelope, Reply};
use super::erased::{Schema, State};
use super::ledger::{Ledger, Subject};
use super::pipeline::Pipeline;
use super::{Service, encoding, founding, legacy, used, warnings};
use crate::database_files::DATABASE_FORMAT;
use crate::guards::digest::Frozen;
use crate::guards::fault::Fault;
use crate::guards::probe::append;
use crate::snapshot;

/// The [`StateMachine`] that runs any [`Service`]. Only programs that drive a member themselves need it.
pub struct Replica {
    /// `None` while a job of the pipeline has it.
    pub(super) state: Option<Box<dyn State>>,
    ledger: Ledger,
    /// The rest is not replicated. This is present if another thread executes the commands.
    pub(super) pipeline: Option<Box<Pipeline>>,
    schema: Schema,
    digester: Digester,
    admission: RefCell<Admission>,
    faults: Faults,
    /// Whether digests include the state after a restart.
    pub(super) includes_restored_digests: Cell<bool>,
    /// Whether it has applied the marker of a new cluster, and so should take a snapshot.
    is_founded: bool,
    /// Its only use is to stop the node.
    era: Era,
}

#[derive(Clone, Default)]
pub struct Faults {
    /// Why the replica cannot follow the log or restore a snapshot.
    pub stop: Fault,
    /// Why its last snapshot was discarded.
    pub snapshot: Fault,
    /// Whether clones of the state change with it, so that no other thread can encode one.
    is_shared: Arc<AtomicBool>,
}

impl Faults {
    pub fn is_shared(&self) -> bool {
        self.is_shared.load(Ordering::Relaxed)
    }

    /// Returns whether the state is found to be shared, which was not known before.
    fn finds_shared(&self, name: &str, state: &dyn State) -> bool {
        let is_found = !self.is_shared() && encoding::is_shared(state);
        if is_found {
            warn!("the service {name:?} encodes its state on the member's thread: {SHARED}");
            self.is_shared.store(true, Ordering::Relaxed);
        }
        is_found
    }
}

impl Replica {
    /// Wraps the initial state.
    pub fn new<S: Service>(initial: S) -> Self {
        Self::erased(Schema::of::<S>(), Box::new(initial))
    }

    fn erased(schema: Schema, initial: Box<dyn State>) -> Self {
        let faults = Faults::default();
        faults.finds_shared(schema.name, &*initial);
        warnings::of_bare_names(schema.name, schema.retired);
        Self::with_faults(schema, initial, faults)
    }

    fn with_faults(schema: Schema, state: Box<dyn State>, faults: Faults) -> Self {
        Self {
            digester: Digester::new(&*state),
            state: Some(state),
            pipeline: None,
            ledger: Ledger::default(),
            schema,
            admission: RefCell::default(),
            faults,
            includes_restored_digests: Cell::new(false),
            is_founded: false,
            era: Era::new(1, Ticks(1000)),
        }
    }

    /// Returns a function that makes replicas with its present state, which report to its faults.
    pub(super) fn constructor(&self) -> impl Fn() -> Self + Send + use<> {
        let (schema, faults) = (self.schema, self.faults.clone());
        let initial = self.erased_state().clone_boxed();
        // A clone that shares data with the running state does not stay initial.
        let encoded = faults.is_shared().then(|| initial.encode().ok()).flatten();
        move || {
            let state = match &encoded {
                Some(it) => (schema.read_state)(&it.bytes).expect("it was read back before"),
                None => initial.clone_boxed(),
            };
            Self::with_faults(schema, state, faults.clone())
        }
    }

    /// The service's state.
    ///
    /// # Panics
    /// If it runs another service than `S`, and while the thread of a [slow](super::Builder::slow)
    /// service has the state. A handle's reads wait for that.
    pub fn state<S: Service>(&self) -> &S {
        let state: &dyn Any = self.erased_state();
        let name = self.schema.name;
        state.downcast_ref().unwrap_or_else(|| {
            panic!("the state of the service {name:?} is no `{}`", type_name::<S>())
        })
    }

    fn erased_state(&self) -> &dyn State {
        self.state.as_deref().expect(AWAY)
    }

    pub(super) const fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Keeps the state in a database instead.
    pub(crate) fn attach(&mut self, backend: Box<dyn Backend>) {
        self.pipeline = Some(Box::new(Pipeline::new(self.schema, Some(backend))));
    }

    pub(super) fn backend(&mut self) -> Option<&mut (dyn Backend + 'static)> {
        self.pipeline.as_mut()?.backend.as_deref_mut()
    }

    pub(super) fn is_database(&self) -> bool {
        self.pipeline.as_ref().is_some_and(|pipeline| pipeline.backend.is_some())
    }

    pub(crate) const fn faults(&self) -> &Faults {
        &self.faults
    }

    pub(crate) const fn build(&self) -> Build {
        self.schema.build
    }

    pub(super) const fn is_founded(&self) -> bool {
        self.is_founded
    }

    pub(crate) const fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    pub(crate) fn admission(&self) -> RefMut<'_, Admission> {
        self.admission.borrow_mut()
    }

    pub(crate) fn freeze(&self) -> Frozen {
        if let Some(pipeline) = self.pipeline.as_ref().filter(|_| self.is_database()) {
            let digest = pipeline.digest();
            return Box::new(move || digest);
        }
        let (schema, state) = (self.schema, self.erased_state().clone_boxed());
        let (digester, is_in_doubt) = (self.digester, self.includes_restored_digests.get());
        let take = move || digester.take(&schema, &*state, is_in_doubt);
        if !self.faults.is_shared() {
            return Box::new(take);
        }
        let digest = take();
        Box::new(move || digest)
    }

    fn apply_command(&mut self, shape: u64, bytes: &[u8]) -> Result<Reply, String> {
        if let Some((_, why)) = self.ledger.refusal_of(shape, bytes) {
            return Ok(Reply::Refused(why.to_owned()));
        }
        let response = match (&mut self.pipeline, &mut self.state) {
            (Some(pipeline), _) => pipeline.take_response()?,
            (None, Some(state)) => state.apply_encoded(bytes)?,
            (None, None) => return Err(AWAY.to_owned()),
        };
        self.ledger.on_applied(shape);
        if self.is_database() {
            used::note(&self.schema, &mut self.ledger, shape, bytes);
        }
        Ok(response)
    }

    /// Reads a database's part of a snapshot, and lets its backend read the rest.
    fn restore_database(
        &mut self,
        source: &mut impl Source,
        rest: impl FnOnce(&mut dyn Backend, &mut dyn Source) -> Result<(), String>,
    ) -> Result<(), BadSnapshot> {
        let restored = read_database_header(&self.schema, source).and_then(|ledger| {
            self.backend().map_or(Ok(()), |backend| rest(backend, source))?;
            Ok(ledger)
        });
        let ledger = restored.map_err(|why| self.refuse_snapshot(why))?;
        self.set_ledger(ledger);
        Ok(())
    }

    fn refuse_snapshot(&self, why: String) -> BadSnapshot {
        self.fail(why);
        BadSnapshot
    }

    /// Takes the used commands of a database's backup, unless this build does not know one.
    pub(crate) fn inherit(&mut self, mut ledger: Ledger) -> Result<(), String> {
        used::check(&self.schema, &mut ledger).map(|()| self.set_ledger(ledger))
    }

    fn set_ledger(&mut self, ledger: Ledger) {
        self.pipeline.iter_mut().for_each(|pipeline| pipeline.on_restored(&ledger));
        self.ledger = ledger;
    }

    /// Runs a job on this thread, and returns whether it has succeeded.
    fn run_job(&mut self, owner: Incarnation, must_sync: bool) -> bool {
        let Some(pipeline) = &mut self.pipeline else { return true };
        let task = pipeline.backend.as_mut().map(|backend| backend.transaction(owner, must_sync));
        pipeline.start(&mut self.state, task, None)(&mut || true);
        let collected = pipeline.collect(&mut self.state, pipeline.now());
        collected.map_err(|why| self.faults.stop.set(Some(why))).is_ok()
    }

    fn read_snapshot(&self, source: &mut impl Source) -> Result<(Ledger, Box<dyn State>), String> {
        let foreign = |BadSnapshot| "the snapshot is not that of a service".to_owned();
        let mut format = [0; FORMAT.len()];
        source.read(&mut format).map_err(foreign)?;
        if ![FORMAT, legacy::FIRST_FORMAT].contains(&&format) {
            return Err(foreign(BadSnapshot));
        }
        let (name, mut ledger): (String, Ledger) = snapshot::read(source).map_err(foreign)?;
        check_name(&self.schema, &name)?;
        if format == *FORMAT {
            ledger.refused_commands = snapshot::read(source).map_err(foreign)?;
        }
        let bytes = snapshot::read_bytes(source).map_err(foreign)?;
        Ok((ledger, (self.schema.read_state)(&bytes)?))
    }

    pub(super) fn fail(&self, why: String) {
        error!("the service {:?} stops: {why}", self.schema.name);
        self.faults.stop.set(Some(why));
    }
}

impl StateMachine for Replica {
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
            Content::Started { name, member, build } => check_name(&self.schema, name).map(|()| {
                self.ledger.builds.insert(member, build);
                self.admission.get_mut().reset();
                done()
            }),
            Content::ShapeVerdict { shape, refusal } => {
                self.is_founded |= shape == founding::MARKER;
                self.ledger.on_verdict(Subject::Shape(shape), refusal);
                Ok(done())
            }
            Content::CommandVerdict { id, refusal } => {
                self.ledger.on_verdict(Subject::Command(id), refusal);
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
        if let Some(backend) = self.pipeline.as_ref().and_then(|pipeline| pipeline.backend.as_ref())
        {
            sink.write(DATABASE_FORMAT)?;
            snapshot::write(
                &(self.schema.name, &self.ledger, &self.ledger.refused_commands),
                sink,
            )?;
            let later = backend.snapshot();
            return if sink.defer(&later) { Ok(()) } else { later.write_to(sink) };
        }
        let (name, ledger, faults) = (self.schema.name, self.ledger.clone(), self.faults.clone());
        let state = Mutex::new(self.state.as_ref().ok_or(Full)?.clone_boxed());
        let is_shared = faults.is_shared();
        let later = Later::new(move |sink| {
            let state = state.lock().unwrap_or_else(PoisonError::into_inner);
            let parts =
                match !is_shared && (faults.finds_shared(name, &**state) || faults.is_shared()) {
                    true => Err(format!("{SHARED}; the next attempt allows for that")),
                    false => encode_snapshot(name, &**state, &ledger),
                };
            faults.snapshot.set(parts.as_ref().err().cloned());
            parts.map_err(|_| Full)?.iter().try_for_each(|part| sink.write(part))
        });
        if !is_shared && sink.defer(&later) { Ok(()) } else { later.write_to(sink) }
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        if self.is_database() {
            return self.restore_database(source, |backend, rest| backend.restore(rest));
        }
        let (ledger, state) =
            self.read_snapshot(source).map_err(|why| self.refuse_snapshot(why))?;
        self.state = Some(state);
        self.set_ledger(ledger);
        Ok(())
    }

    fn offload(&self) -> &impl Offload<Self> {
        self
    }

    fn offload_mut(&mut self) -> &mut impl Offload<Self> {
        self
    }

    fn era(&self) -> Option<&Era> {
        Some(&self.era)
    }

    fn era_mut(&mut self) -> Option<&mut Era> {
        Some(&mut self.era)
    }

    fn is_ready_for(&mut self, envelope: &Envelope<'_>) -> bool {
        let Content::Command { shape, bytes } = envelope.content else { return true };
        let holds_back = |pipeline: &Pipeline| {
            pipeline.is_congested()
                || pipeline.backend.as_ref().is_some_and(|backend| !backend.has_space_for(bytes))
        };
        if self.pipeline.as_deref().is_some_and(holds_back) {
            return false;
        }
        let (shape, admission) = (u64::from_le_bytes(shape), self.admission.get_mut());
        let is_plain = admission.is_uniform(&self.ledger, self.schema.build)
            && self.ledger.refusal_of(shape, bytes).is_none()
            && self.schema.understands(bytes).is_ok();
        is_plain || admission.is_decided(&self.ledger, shape, bytes)
    }

    fn admits(&mut self, envelope: &Envelope<'_>) -> bool {
        let has_room = |subject| self.ledger.refusal_to_evict(subject).is_none();
        match envelope.content {
            Content::Command { shape, bytes } => {
                self.ledger.refusal_of(u64::from_le_bytes(shape), bytes).is_some()
                    || !self.admission().is_refused(bytes)
            }
            Content::Started { name, .. } => name == self.schema.name,
            Content::ShapeVerdict { shape, .. } => has_room(Subject::Shape(shape)),
            Content::CommandVerdict { id, .. } => has_room(Subject::Command(id)),
        }
    }
}

impl Offload<Self> for Replica {
    #[inline]
    fn runs_ahead(&self) -> bool {
        self.pipeline.is_some()
    }

    fn can_rehearse(&self) -> bool {
        self.pipeline.as_ref().is_some_and(|pipeline| pipeline.has_room())
    }

    fn rehearse(&mut self, entry: EntryId, envelope: Envelope<'_>) {
        self.pipeline.iter_mut().for_each(|pipeline| pipeline.rehearse(entry, envelope.content));
    }

    fn first_unexecuted(&self) -> Option<Index> {
        self.pipeline.as_ref()?.first_unexecuted()
    }

    fn last_executing(&self) -> Option<Index> {
        self.pipeline.as_ref()?.last_executing()
    }

    fn execute_now(&mut self, owner: Incarnation) {
        // After a failure, the node stops at the first command without a response.
        self.run_job(owner, false);
    }

    fn sync_now(&mut self, owner: Incarnation) -> bool {
        !self.is_database() || self.run_job(owner, true)
    }

    #[inline]
    fn is_away(&self) -> bool {
        // Readers of a database use views, which show only whole transactions.
        self.pipeline.as_ref().is_some_and(|it| it.backend.is_none() && !it.is_at_rest())
    }

    fn stalled_for(&self) -> Option<Ticks> {
        self.pipeline.as_ref()?.stalled_for()
    }

    fn database_alarms(&self) -> DatabaseAlarms {
        let backend = self.pipeline.as_ref().and_then(|pipeline| pipeline.backend.as_ref());
        backend.map(|backend| backend.alarms()).unwrap_or_default()
    }

    fn prepare_snapshot(&mut self, is_for_follower: bool) -> Option<SnapshotKind> {
        let is_at_rest = self.pipeline.as_ref().is_none_or(|pipeline| pipeline.is_at_rest());
        match self.backend() {
            Some(backend) => backend.prepare_snapshot(is_for_follower, is_at_rest),
            None => is_at_rest.then_some(SnapshotKind::Complete),
        }
    }

    fn on_snapshot(&mut self, stored: Option<Index>) {
        self.backend().into_iter().for_each(|backend| backend.on_snapshot(stored));
    }

    fn begin_import<K: Source>(&mut self, source: &mut K) -> Option<Result<(), BadSnapshot>> {
        self.is_database()
            .then(|| self.restore_database(source, |backend, rest| backend.begin_import(rest)))
    }

    fn imports_snapshots(&self) -> bool {
        self.is_database()
    }

    #[inline]
    fn is_importing(&self) -> bool {
        self.pipeline.as_ref().is_some_and(|pipeline| pipeline.is_importing())
    }
}

/// Encodes a snapshot's header and its state.
fn encode_snapshot(name: &str, state: &dyn State, ledger: &Ledger) -> Result<[Vec<u8>; 2], String> {
    let encoded = state.encode()?;
    warnings::of_changes(name, &encoded.changed);
    let mut header = FORMAT.to_vec();
    for part in [append(Vec::new(), &(name, ledger)), append(Vec::new(), &ledger.refused_commands)]
    {
        header.extend((part.len() as u64).to_le_bytes());
        header.extend(part);
    }
    header.extend((encoded.bytes.len() as u64).to_le_bytes());
    Ok([header, encoded.bytes])
}

fn read_database_header(schema: &Schema, source: &mut impl Source) -> Result<Ledger, String> {
    let foreign = |BadSnapshot| "the snapshot is not that of a database".to_owned();
    let mut format = [0; DATABASE_FORMAT.len()];
    source.read(&mut format).map_err(foreign)?;
    if format != *DATABASE_FORMAT {
        return Err(foreign(BadSnapshot));
    }
    let (name, mut ledger, refused): (String, Ledger, _) =
        snapshot::read(source).map_err(foreign)?;
    ledger.refused_commands = refused;
    check_name(schema, &name)?;
    used::check(schema, &mut ledger).map(|()| ledger)
}

fn check_name(schema: &Schema, name: &str) -> Result<(), String> {
    let why = || format!("its data belongs to the service {name:?}, not to {:?}", schema.name);
    (name == schema.name).then_some(()).ok_or_else(why)
}
/// Starts a snapshot; the last byte is the version.
const FORMAT: &[u8; 8] = b"service\x02";
const SHARED: &str = "it has a `Mutex`, an `RwLock` or an atomic, which its clones may share";
const AWAY: &str = "another thread is applying commands to the state";

#[cfg(test)]
mod tests;
