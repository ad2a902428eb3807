//! A witness on a board: the small one of core, in place of a node. Its driver writes one record at a time in the
//! background, and goes on taking datagrams meanwhile.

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

/// The witness, and what it stands on. It has room for `N` members.
struct Board<const N: usize> {
    witness: Witness<Address, Draws, Checksum, N>,
    disk: Shared,
    /// The number of the record that is on its way to the disk.
    written: Option<u64>,
    /// Its disk has refused a write, or the power went.
    has_failed: bool,
    /// What can be seen of it, in the form in which a whole node shows it.
    shown: SimRaft,
    /// Makes that anew when it has changed.
    setting: (Options, Vec<NodeId>, Draws),
    /// It never applies anything.
    machine: Machine,
}

/// Makes a witness of what its disk holds, with room for as many members as the cluster has, and one more.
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

/// A whole node that was told to be a witness, with the same state.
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

/// Enough for the members, which is all that such a log is asked to have room for.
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
        // Only one that takes a datagram says from whom it is.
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
        // What must be stored is offered before any datagram, and needs no buffer.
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
