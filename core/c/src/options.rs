//! A node's options in their C representation.

use core::convert::Infallible;
use core::ffi::c_void;

use coracle::{Address, ClusterId, NodeId, Ticks, Timing};
use rand_core::TryRng;

use crate::capacities::{BUILD, DATAGRAM_BYTES, MEMBERS};
use crate::errors::Error;
use crate::machine::{ApplyCall, Machine, RestoreCall, SnapshotCall};
use crate::sized::{self, Shared};

/// Returns a random number.
pub(crate) type RandomCall = unsafe extern "C" fn(*mut c_void) -> u64;

/// `coracle_options`. The header documents the fields.
#[derive(Clone, Copy, Debug)]
#[repr(C)]
#[allow(missing_docs, reason = "the header documents them")]
pub struct Options {
    pub size: usize,
    pub build: usize,
    pub cluster: u64,
    pub id: u32,
    pub datagram: u32,
    pub others: *const u32,
    pub others_count: usize,
    pub heartbeat: u64,
    pub election_min: u64,
    pub election_max: u64,
    pub retransmit_min: u64,
    pub priority: u32,
    pub is_joining: u32,
    pub address: *const c_void,
    pub address_length: usize,
    pub random: Option<RandomCall>,
    pub random_context: *mut c_void,
    pub context: *mut c_void,
    pub apply: Option<ApplyCall>,
    pub query: Option<ApplyCall>,
    pub snapshot: Option<SnapshotCall>,
    pub restore: Option<RestoreCall>,
    pub snapshots: *mut c_void,
    pub snapshots_size: usize,
}

// SAFETY: numbers, pointers and optional functions may all be zero.
unsafe impl Shared for Options {
    const FIRST_SIZE: usize = size_of::<Self>();
}

impl Options {
    /// The defaults of `coracle_options_default`.
    pub(crate) const fn new(size: usize, build: usize) -> Self {
        #[allow(clippy::cast_possible_truncation, reason = "a datagram has less than 64 KiB")]
        let datagram = DATAGRAM_BYTES as u32;
        // Matches the `coracle` program, so that its admin commands reach these members.
        let cluster = u64::from_le_bytes(*b"coracle\0");
        Self { size, build, cluster, datagram, heartbeat: 50, priority: 100, ..Self::ZERO }
    }

    /// Converts to the core's options.
    pub(crate) fn for_core(&self) -> Result<coracle::Options, Error> {
        if self.build != BUILD {
            return Err(Error::OtherHeader);
        }
        let Timing { heartbeat, election_min, election_max, retransmit_min } =
            Timing::from_heartbeat(Ticks(self.heartbeat));
        let or = |given: u64, usual: Ticks| if given == 0 { usual } else { Ticks(given) };
        let election_min = or(self.election_min, election_min);
        let timing = Timing {
            heartbeat,
            election_min,
            election_max: or(self.election_max, election_max.max(election_min.times(2))),
            retransmit_min: or(self.retransmit_min, retransmit_min),
        };
        let datagram = usize::try_from(self.datagram).ok().filter(|it| *it <= DATAGRAM_BYTES);
        let datagram = datagram.and_then(|it| u16::try_from(it).ok()).ok_or(Error::Datagram)?;
        // SAFETY: the options state this length.
        let address = unsafe { sized::bytes(self.address, self.address_length) }?;
        let mut options = coracle::Options::new(ClusterId(self.cluster), NodeId(self.id), timing);
        options.datagram = datagram;
        options.priority = u8::try_from(self.priority).unwrap_or(100).min(100);
        options.is_joining = self.is_joining != 0;
        options.address = Address::new(address).ok_or(Error::Argument)?;
        Ok(options)
    }

    /// Copies the other members' ids into the caller's buffer.
    pub(crate) fn others<'o>(
        &self,
        into: &'o mut [NodeId; MEMBERS],
    ) -> Result<&'o [NodeId], Error> {
        let into = into.get_mut(..self.others_count).ok_or(Error::TooManyMembers)?;
        if self.others.is_null() && !into.is_empty() {
            return Err(Error::Argument);
        }
        for (at, id) in into.iter_mut().enumerate() {
            // SAFETY: the options state this many ids.
            *id = NodeId(unsafe { self.others.add(at).read() });
        }
        Ok(into)
    }

    pub(crate) fn machine(&self) -> Result<Machine, Error> {
        let Self { context, query, snapshot, restore, .. } = *self;
        let apply = self.apply.ok_or(Error::Callback)?;
        if snapshot.is_some() != restore.is_some() {
            return Err(Error::Callback);
        }
        Ok(Machine { context, apply, query, snapshot, restore })
    }

    pub(crate) fn random(&self) -> Result<Random, Error> {
        Random::new(self.random, self.random_context)
    }
}

/// The C program's random number callback.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Random {
    call: RandomCall,
    context: *mut c_void,
}

impl Random {
    pub(crate) fn new(call: Option<RandomCall>, context: *mut c_void) -> Result<Self, Error> {
        Ok(Self { call: call.ok_or(Error::Callback)?, context })
    }
}

impl TryRng for Random {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        let [_, _, _, _, upper @ ..] = self.try_next_u64()?.to_le_bytes();
        Ok(u32::from_le_bytes(upper))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        // SAFETY: the callback and its context come from the options.
        Ok(unsafe { (self.call)(self.context) })
    }

    fn try_fill_bytes(&mut self, into: &mut [u8]) -> Result<(), Infallible> {
        for part in into.chunks_mut(8) {
            let bytes = self.try_next_u64()?.to_le_bytes();
            part.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
        }
        Ok(())
    }
}
