//! The simulation of a plain state machine.

mod checked;
mod reference;

use std::cell::RefCell;
use std::fmt::Debug;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use coracle::{StateMachine, TableLimits};
use coracle_server::internal::ServerInternals;
use coracle_server::internal::limits::{DATAGRAM_BYTES, MAX_PENDING, MAX_SESSIONS};
use coracle_server::{Reason, Server};
use coracle_world::{Launcher, Spec};

use crate::equality::are_alike;
use crate::ledger::{Ledger, fail};
use crate::workload::Workload;
use crate::{Random, Settings, Summary};
use checked::Checked;
use reference::{Definition, Reference};

/// Like [`Simulation`](crate::Simulation), for a plain [`StateMachine`] with the capacities of a
/// board.
///
/// ```
/// # use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
/// # #[derive(Default)]
/// # struct Sum(u64);
/// # impl StateMachine for Sum {
/// #     type Command<'a> = u64; type Response = u64; type Query = (); type Answer<'a> = u64;
/// #     fn apply(&mut self, number: u64) -> u64 { self.0 += number; self.0 }
/// #     fn query(&self, _: &()) -> u64 { self.0 }
/// #     fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> { sink.write(&self.0.to_le_bytes()) }
/// #     fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
/// #         let mut bytes = [0; 8];
/// #         source.read(&mut bytes).map(|()| self.0 = u64::from_le_bytes(bytes))
/// #     }
/// # }
/// coracle_testing::MachineSimulation::new(Sum::default, |random, _sum| random.below(10))
///     .log(4096, 128)
///     .snapshot_bytes(1024)
///     .loss(0.2)
///     .seeds(0..1)
///     .run();
/// ```
///
/// By default it plays 4 seeds of 200 commands each, on three members. After every command it
/// checks that:
///
/// - all members have the same snapshot, and give the same response;
/// - the command and the response read back as they were;
/// - the snapshot restores the state, in a new machine and in a used one;
/// - the restored machine does the same with the next command as one that never restarted;
/// - commands, responses and snapshots fit the capacities;
/// - your invariant holds, and nothing panics.
///
/// It sends no queries. Nor does it check the [limit on a response](StateMachine::Response) of a
/// board without `alloc`.
///
/// The members are those of `coracle-server`, on simulated disks, so your board's loop and flash
/// driver do not run. A tick is a microsecond, which matters to a machine with an
/// [`Era`](coracle::Era).
#[must_use = "a simulation does nothing until it is run"]
pub struct MachineSimulation<M: StateMachine> {
    definition: Definition<M>,
    settings: Settings,
    tables: TableLimits,
}

/// The bounds of a state machine that can be simulated.
trait Simulated:
    for<'a> StateMachine<Command<'a>: Debug, Response: Debug + Send> + Send + 'static
{
}

impl<M> Simulated for M where
    M: for<'a> StateMachine<Command<'a>: Debug, Response: Debug + Send> + Send + 'static
{
}

impl<M> MachineSimulation<M>
where
    M: for<'a> StateMachine<Command<'a>: Debug, Response: Debug + Send> + Send + 'static,
{
    /// `initial` creates each member's first state. `generate` makes up the next command, and may
    /// look at a recent state to refer to what exists. A command that borrows needs a constant or
    /// leaked value.
    pub fn new(
        initial: impl Fn() -> M + Send + Sync + 'static,
        generate: impl FnMut(&mut Random, &M) -> M::Command<'static> + 'static,
    ) -> Self {
        let definition = Definition {
            initial: Arc::new(initial),
            generate: Rc::new(RefCell::new(generate)),
            invariant: Rc::new(|_| {}),
            compare: Rc::new(|_, _| None),
            snapshot_bytes: usize::MAX,
            datagram_bytes: DATAGRAM_BYTES,
        };
        let settings = Settings { log: (4096, 128), ..Settings::default() };
        Self { definition, settings, tables: TableLimits::new(8, 4) }
    }

    /// Sets a function that asserts what must hold for every state.
    pub fn invariant(mut self, check: impl Fn(&M) + 'static) -> Self {
        self.definition.invariant = Rc::new(check);
        self
    }

    /// Also compares states by what this function returns, such as a clone or the answer to a
    /// query.
    ///
    /// This finds a field that snapshots lack even if it never affects a response, and shows its
    /// values.
    pub fn compare<T: Debug + PartialEq>(mut self, look: impl Fn(&M) -> T + 'static) -> Self {
        self.definition.compare = Rc::new(move |one, other| {
            let one = look(one);
            let other = look(other);
            (!are_alike(&one, &other)).then(|| [format!("{one:?}"), format!("{other:?}")])
        });
        self
    }

    /// Sets the seeds to play.
    ///
    /// # Panics
    /// If the range is empty. `7..8` plays only seed 7.
    #[track_caller]
    pub fn seeds(mut self, seeds: Range<u64>) -> Self {
        assert!(!seeds.is_empty(), "a simulation needs a seed, but {seeds:?} is empty");
        self.settings.seeds = seeds;
        self
    }

    /// Sets the number of members.
    ///
    /// # Panics
    /// Unless it is from 2 to 7.
    #[track_caller]
    pub fn members(mut self, members: u32) -> Self {
        self.settings.set_members(members);
        self
    }

    /// Sets the number of commands per seed.
    pub fn commands(mut self, commands: u64) -> Self {
        self.settings.commands = commands;
        self
    }

    /// Loses each datagram with this probability throughout, beside the other faults.
    ///
    /// # Panics
    /// Unless it is from 0 to 0.5.
    #[track_caller]
    pub fn loss(mut self, probability: f64) -> Self {
        self.settings.set_loss(probability);
        self
    }

    /// Sets the capacity of the log, as in [`Array<BYTES, ENTRIES>`](coracle::Array). The default
    /// is 4,096 bytes and 128 entries.
    pub fn log(mut self, bytes: usize, entries: usize) -> Self {
        self.settings.log = (bytes, entries);
        self
    }

    /// Sets the capacities `SESSIONS` and `PENDING` of the [`Node`](coracle::Node). The default is
    /// 8 and 4.
    ///
    /// # Panics
    /// Unless both are from 1 to 5,000.
    #[track_caller]
    pub fn tables(mut self, sessions: usize, pending: usize) -> Self {
        for (name, count, most) in
            [("sessions", sessions, MAX_SESSIONS), ("pending requests", pending, MAX_PENDING)]
        {
            assert!(
                (1..=most.into()).contains(&count),
                "a simulated member has 1 to {most} {name}, not {count}"
            );
        }
        self.tables = TableLimits::new(sessions, pending);
        self
    }

    /// Sets the room for one snapshot, which holds the members and the sessions as well as your
    /// state. By default there is no limit.
    ///
    /// With a limit, each seed fills the table of sessions, even if that takes more
    /// [`commands`](Self::commands) than were set.
    pub fn snapshot_bytes(mut self, bytes: usize) -> Self {
        self.definition.snapshot_bytes = bytes;
        self
    }

    /// Sets the [largest datagram](coracle::Options::datagram). The default is 1,200 bytes.
    ///
    /// # Panics
    /// If it is larger than that.
    #[track_caller]
    pub fn datagram_bytes(mut self, bytes: u16) -> Self {
        assert!(
            bytes <= DATAGRAM_BYTES,
            "a simulated datagram has up to {DATAGRAM_BYTES} bytes, not {bytes}"
        );
        self.definition.datagram_bytes = bytes;
        self
    }

    /// Plays all seeds.
    ///
    /// # Panics
    /// At the first failure.
    #[track_caller]
    pub fn run(self) -> Summary {
        match self.try_run() {
            Ok(summary) => summary,
            Err(report) => panic!("{report}"),
        }
    }

    /// Like [`run`](Self::run), but returns a failure.
    ///
    /// # Errors
    /// What went wrong, after which commands, and how to replay it.
    pub fn try_run(self) -> Result<Summary, String> {
        let Self { definition, settings, tables } = self;
        let log = settings.log;
        let commands = settings.commands;
        settings.play("the state machine", move |cluster| {
            let reference = Reference::new(definition.clone()).unwrap_or_else(|why| fail(why));
            Ledger::with(|ledger| ledger.add(reference));
            let initial = Arc::clone(&definition.initial);
            let datagram = definition.datagram_bytes;
            let launcher = Launcher::new(move || {
                // A board has no commands that span several entries.
                Server::new(Checked::new(initial())).command_bytes(0).datagram_bytes(datagram)
            });
            cluster.form_as(&Spec { launcher: Some(launcher), log, tables, ..Spec::default() });

            let workload = Workload::<Checked<M>>::with_clients(cluster, 0, tables.sessions);
            workload.tolerated.set(Some(Reason::NotUnderstood));
            // Each call opens a session, and a snapshot is largest when their table is full.
            let sessions = tables.sessions as u64;
            let share = sessions.min(commands / 4);
            let openings = if definition.snapshot_bytes < usize::MAX { sessions } else { share };
            (0..openings).for_each(|_| workload.send(1));
            workload.send_in_storm(commands - share);
            if commands > 0 && Ledger::with(|ledger| ledger.acknowledged) == 0 {
                cluster.fail("every command was refused: check `admits` and `level_of`".to_owned());
            }
        })
    }
}
