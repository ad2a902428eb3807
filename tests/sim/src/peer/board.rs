//! The core's small witness, in place of a node. Its driver writes one record at a time in the
//! background, and keeps handling datagrams meanwhile.

use coracle::{
    Buffers, Change, ChangeError, Checksum, Dropped, EntryId, Event, Index, NodeError, NodeId,
    Options, ProposeError, Raft, ReadError, ReadId, ResumeError, RetireError, Saved, Slot, Ticks,
    TransferError, Witness, WitnessEvent,
};

use super::{MEMBERS, Peer, Polled, SimRaft};
use crate::chance::Draws;
use crate::disk::{DiskError, News, Record, Shared};
use crate::machine::{Command, Machine};
use crate::network::Address;

/// A witness and its platform, with capacity for `N` members.
struct Board<const N: usize> {
    witness: Witness<Address, Draws, Checksum, N>,
    disk: Shared,
    /// The number of the record being written.
    written: Option<u64>,
    /// Whether a write failed or power was lost.
    has_failed: bool,
    /// A full `Raft` that mirrors its state for the checks.
    shown: SimRaft,
    /// The inputs for rebuilding `shown` after a change.
    setting: (Options, Vec<NodeId>, Draws),
    /// It never applies anything.
    machine: Machine,
}

/// Boots a witness from its disk, with capacity for the cluster's members plus one.
pub(super) fn boot(
    (options, others): (Options, Vec<NodeId>),
    random: Draws,
    disk: &Shared,
    machine: Machine,
) -> Result<Box<dyn Peer>, String> {
    if !options.is_joining && others.len() < 3 {
        boot_with::<4>((options, others), random, disk, machine)
    } else {
        boot_with::<MEMBERS>((options, others), random, disk, machine)
    }
}

fn boot_with<const N: usize>(
    (options, others): (Options, Vec<NodeId>),
    random: Draws,
    disk: &Shared,
    machine: Machine,
) -> Result<Box<dyn Peer>, String> {
    let (is_memory, record) = {
        let disk = disk.0.borrow();
        (disk.habits.is_memory, disk.durable().record)
    };
    let stored = record.as_ref().map(|record| &record[..]);
    let its = random.clone();
    let witness = match is_memory {
        true => Witness::new(&options, &others, its, Checksum),
        false => Witness::recover(&options, &others, stored, its, Checksum),
    };
    let witness: Witness<_, _, _, N> = witness.map_err(|error| error.to_string())?;
    let setting = (options, others, random);
    let shown = show(&witness, &setting)?;
    let (disk, written, has_failed) = (disk.clone(), None, false);
    Ok(Box::new(Board { witness, disk, written, has_failed, shown, setting, machine }))
}

/// Builds a full `Raft` in witness mode with the same state.
fn show<const N: usize>(
    witness: &Witness<Address, Draws, Checksum, N>,
    (options, others, random): &(Options, Vec<NodeId>, Draws),
) -> Result<SimRaft, String> {
    let memory = Buffers::new(
        vec![0; LOG_BYTES].into_boxed_slice(),
        vec![Slot::ZERO; LOG_SLOTS].into_boxed_slice(),
    );
    let saved = Saved {
        hard: witness.hard_state(),
        applied: Index::ZERO,
        base: EntryId::default(),
        configuration: Index::ZERO,
        members: None,
    };
    let shown = Raft::recover(options, others, memory, random.clone(), Checksum, &saved);
    let mut shown = shown.map_err(|error| format!("{saved:?} cannot be shown: {error}"))?;
    shown.be_witness(witness.seen());
    Ok(shown)
}

/// Enough for the configuration, which is all that this log must fit.
const LOG_BYTES: usize = 2048;
const LOG_SLOTS: usize = 16;

impl<const N: usize> Board<N> {
    fn show(&mut self) {
        let now = (self.witness.hard_state(), self.witness.seen());
        if now != (self.shown.hard_state(), self.shown.last()) {
            self.shown = show(&self.witness, &self.setting).expect("the state of a witness");
        }
    }

    /// Writes a record; it may be durable at once.
    fn store(&mut self, record: Record) -> Result<(), DiskError> {
        self.written = self.disk.0.borrow_mut().write_record(record)?;
        if self.written.is_none() {
            self.witness.stored();
        }
        Ok(())
    }
}

impl<const N: usize> Peer for Board<N> {
    fn raft(&self) -> &SimRaft {
        &self.shown
    }

    fn machine(&self) -> &Machine {
        &self.machine
    }

    fn leader(&self) -> Option<NodeId> {
        self.witness.leader()
    }

    fn sender(&self, datagram: &[u8]) -> Option<NodeId> {
        // The witness reveals the sender only by handling the datagram, so use a clone.
        self.witness.clone().step(Address::Client(0), datagram).ok().flatten()
    }

    fn tick(&mut self, elapsed: Ticks) {
        self.witness.tick(elapsed);
        self.show();
    }

    fn set_millisecond(&mut self, millisecond: Ticks) {
        self.witness.set_millisecond(millisecond);
    }

    fn next_timeout(&self) -> Option<Ticks> {
        self.witness.next_timeout()
    }

    fn receive(&mut self, from: Address, datagram: &[u8]) -> Result<(), Dropped> {
        let received = self.witness.step(from, datagram);
        self.show();
        received.map(|_sender| ())
    }

    fn propose(&mut self, _: &Command<'_>) -> Result<EntryId, ProposeError> {
        Err(ProposeError::NotLeader(self.leader()))
    }

    fn change(&mut self, _: Change) -> Result<EntryId, ChangeError> {
        Err(ChangeError::NotLeader(self.leader()))
    }

    fn transfer(&mut self, _: Option<NodeId>) -> Result<NodeId, TransferError> {
        Err(TransferError::NotLeader(self.leader()))
    }

    fn read(&mut self) -> Result<ReadId, ReadError> {
        Err(ReadError::NoLeader)
    }

    fn hear(&mut self, news: News) {
        let News::Recorded(number) = news else { return };
        if self.written == Some(number) {
            self.written = None;
            self.witness.stored();
        }
    }

    fn retire(&mut self, _: &mut [u8]) -> Result<usize, RetireError> {
        Err(RetireError::Durable)
    }

    fn resume(&mut self, _: &mut [u8]) -> Result<(), ResumeError> {
        Err(ResumeError::Durable)
    }

    fn poll<'b>(&mut self, buffer: &'b mut [u8]) -> Polled<'b> {
        if self.has_failed {
            return Err(NodeError::Dead);
        }
        // Records to store come before any datagram, and need no buffer.
        while self.written.is_none()
            && let Ok(Some(WitnessEvent::Store(record))) = self.witness.poll(&mut [])
        {
            if let Err(error) = self.store(record) {
                self.has_failed = true;
                return Err(NodeError::Storage(error));
            }
        }
        if self.written.is_some() {
            return Ok(None);
        }
        let mut disk = self.disk.0.borrow_mut();
        if disk.habits.is_memory {
            disk.remember_witness(self.witness.hard_state(), self.witness.seen());
        }
        match self.witness.poll(buffer).map_err(NodeError::BufferTooSmall)? {
            Some(WitnessEvent::Send { to, datagram }) => Ok(Some(Event::Send { to, datagram })),
            Some(WitnessEvent::Store(_)) | None => Ok(None),
        }
    }
}
