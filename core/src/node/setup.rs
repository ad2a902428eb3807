//! Construction of a node, by value or in place.

use core::mem::MaybeUninit;

use super::pending::PendingTable;
use super::sessions::Sessions;
use super::{Node, Platform, RaftOf};
use crate::machine::StateMachine;
use crate::options::SetupError;
use crate::raft::{RecoverError, Setup};
use crate::status::StaleCredentials;
use crate::storage::Storage;

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Assembles a node.
    ///
    /// If `raft` was recovered and there is a snapshot, call [`restore`](Self::restore) next.
    /// Without durable storage, [`Options::is_first_start`](crate::Options::is_first_start) is
    /// ignored, since every restart would claim it.
    pub fn new(mut raft: RaftOf<P, MEMBERS>, storage: P::Storage, machine: P::Machine) -> Self {
        Self::adapt(&mut raft, &storage, &machine);
        Self::assemble(raft, storage, machine)
    }

    /// Like [`new`](Self::new), but builds the node and its protocol in `place`, which never drops
    /// them. In an optimised build they do not pass through the stack.
    ///
    /// On a microcontroller, use a static: `MEMBER.uninit()` of a `static_cell::StaticCell`. After
    /// [`Setup::recovering`], call [`recover_entries`](Self::recover_entries) next.
    ///
    /// ```
    /// # use coracle::*;
    /// # fn start<P>(memory: P::Memory, random: P::Random) -> Result<(), SetupError>
    /// # where P: Platform<Seal = Checksum, Storage = Volatile, Machine: Default> {
    /// let options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(50)));
    /// let setup = Setup::new(&options, &[NodeId(2), NodeId(3)], memory, random, Checksum);
    /// let mut place = core::mem::MaybeUninit::<Node<P, 4, 4, 4>>::uninit();
    /// let node = Node::new_in(&mut place, setup, Volatile, Default::default)?;
    /// node.tell_time(Ticks(0));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`SetupError`]: `place` holds no usable node.
    pub fn new_in<'p>(
        place: &'p mut MaybeUninit<Self>,
        setup: Setup<'_, P::Memory, P::Random, P::Seal>,
        storage: P::Storage,
        machine: impl FnOnce() -> P::Machine,
    ) -> Result<&'p mut Self, SetupError> {
        Self::build(setup, storage, machine, move |node| place.write(node), |node| node)
    }

    /// Builds a `T` around a node. `put` moves the node to its final place, where `node_of` finds it
    /// again.
    #[inline(always)]
    pub(crate) fn build<'p, T>(
        setup: Setup<'_, P::Memory, P::Random, P::Seal>,
        storage: P::Storage,
        machine: impl FnOnce() -> P::Machine,
        put: impl FnOnce(Self) -> &'p mut T,
        node_of: impl Fn(&mut T) -> &mut Self,
    ) -> Result<&'p mut T, SetupError>
    where
        Self: 'p,
    {
        let put = move |raft| put(Self::assemble(raft, storage, machine()));
        let whole = setup.build(put, |whole| &mut node_of(whole).raft)?;
        let node = node_of(whole);
        Self::adapt(&mut node.raft, &node.storage, &node.machine);
        Ok(whole)
    }

    /// Loads the stored entries of a node that was recovered in place, before any other call.
    ///
    /// `read` gets the storage and [`Raft::recover_run`](crate::Raft::recover_run), and passes the
    /// entries from one to the other. Its result is returned.
    pub fn recover_entries<T>(
        &mut self,
        read: impl FnOnce(&mut P::Storage, &mut dyn FnMut(&[u8]) -> Result<(), RecoverError>) -> T,
    ) -> T {
        read(&mut self.storage, &mut |run| self.raft.recover_run(run))
    }

    /// Tells the protocol what kind of storage and state machine it serves.
    fn adapt(raft: &mut RaftOf<P, MEMBERS>, storage: &P::Storage, machine: &P::Machine) {
        raft.mark_incarnation(storage.is_durable(), machine.era().map_or(1, |era| era.known));
        if !storage.is_durable() {
            raft.waive_first_start();
        }
    }

    #[inline(always)]
    fn assemble(raft: RaftOf<P, MEMBERS>, storage: P::Storage, machine: P::Machine) -> Self {
        Self {
            raft,
            storage,
            machine,
            sessions: Sessions::new(),
            pending: PendingTable::new(),
            #[cfg(feature = "alloc")]
            long: super::long::Long::default(),
            #[cfg(feature = "alloc")]
            switch: super::switch::Switch::default(),
            founder: None,
            reply_number: 0,
            has_stopped: false,
            key: 0,
            spare_keys: None,
            stale: StaleCredentials::default(),
            #[cfg(feature = "alloc")]
            outsiders: crate::status::Outsiders::NONE,
            date: None,
            #[cfg(feature = "alloc")]
            diverged_from: None,
            #[cfg(feature = "alloc")]
            has_bad_snapshot: false,
            #[cfg(feature = "alloc")]
            is_apply_paused: false,
            #[cfg(feature = "alloc")]
            rehearsal: super::rehearsal::Rehearsal::new(),
            failure: None,
        }
    }
}
