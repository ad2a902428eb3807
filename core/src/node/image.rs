//! Images: a node saves its state in memory before a planned reset or firmware update, and the next
//! process resumes from it.
//!
//! A node that resumed from an outdated state could vote twice. So writing an image is the last
//! thing that a node does, reading an image invalidates it, and after any error in it the node
//! starts blank, as it would without one.

use core::sync::atomic::{Ordering, compiler_fence};

use super::{Node, Platform, state};
use crate::bytes::copy;
use crate::hash::Hash;
use crate::machine::{Full, Sink};
use crate::raft::{ResumeError, Retained};
use crate::storage::Storage;

/// Why no image was written. The node keeps running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum RetireError {
    /// The image does not fit. The buffer has been overwritten.
    TooSmall {
        /// The size currently needed, in bytes.
        needed: usize,
    },
    /// The storage is durable: recover the node from it instead.
    Durable,
    /// The node has failed or already retired. The buffer is unchanged.
    Dead,
    /// The state machine could not write its state. The buffer has been overwritten.
    State,
}

impl core::fmt::Display for RetireError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::TooSmall { needed } => write!(f, "the image needs {needed} bytes"),
            Self::Durable => f.write_str(
                "a node with durable storage needs no image: recover it from its storage",
            ),
            Self::Dead => f.write_str("the node has already stopped"),
            Self::State => f.write_str("the state machine could not write its state"),
        }
    }
}

impl core::error::Error for RetireError {}

impl<P: Platform, const MEMBERS: usize, const SESSIONS: usize, const PENDING: usize>
    Node<P, MEMBERS, SESSIONS, PENDING>
{
    /// Stops the node permanently, writes its image into `image`, and returns the image's length.
    ///
    /// The image holds the identity, hard state, log, sessions and state. The node sends nothing
    /// more, and [`poll`](Self::poll) reports that it has stopped. Waiting clients will retry.
    ///
    /// Put the image in memory that the next process can read, such as a section that a reset does
    /// not clear. On a processor with a data cache, such as a Cortex-M7, clean the image's range
    /// before the reset, or it may exist only in the cache.
    ///
    /// **Never use two copies of an image, or any but the latest.** [`resume`](Self::resume)
    /// invalidates the image that it reads.
    ///
    /// ```
    /// # use coracle::*;
    /// # struct Sum(u64); struct Entropy(u64);
    /// # impl StateMachine for Sum {
    /// #     type Command<'a> = u64; type Response = u64; type Query = (); type Answer<'a> = u64;
    /// #     fn apply(&mut self, number: u64) -> u64 { self.0 += number; self.0 }
    /// #     fn query(&self, _: &()) -> u64 { self.0 }
    /// #     fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
    /// #         sink.write(&self.0.to_le_bytes())
    /// #     }
    /// #     fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
    /// #         let mut bytes = [0; 8];
    /// #         self.0 = 0;
    /// #         source.read(&mut bytes)?;
    /// #         self.0 = u64::from_le_bytes(bytes);
    /// #         Ok(())
    /// #     }
    /// # }
    /// # impl rand_core::TryRng for Entropy {
    /// #     type Error = core::convert::Infallible;
    /// #     fn try_next_u32(&mut self) -> Result<u32, Self::Error> { Ok(4) }
    /// #     fn try_next_u64(&mut self) -> Result<u64, Self::Error> { self.0 += 1; Ok(self.0) }
    /// #     fn try_fill_bytes(&mut self, _: &mut [u8]) -> Result<(), Self::Error> { Ok(()) }
    /// # }
    /// # struct Board;
    /// # impl Platform for Board {
    /// #     type Memory = Array<1024, 16>; type Random = Entropy; type Seal = Checksum;
    /// #     type Storage = Volatile; type Machine = Sum; type Address = u8;
    /// # }
    /// # type Member = Node<Board, 2, 2, 2>;
    /// /// At every start: with what the last process left, or blank.
    /// fn start(seed: u64, kept: &mut [u8]) -> Member {
    ///     let options = Options::new(ClusterId(7), NodeId(1), Timing::from_heartbeat(Ticks(50)));
    ///     let raft = Raft::new(&options, &[], Array::zeroed(), Entropy(seed), Checksum).unwrap();
    ///     let mut node = Member::new(raft, Volatile, Sum(0));
    ///     match node.resume(kept) {
    ///         Ok(()) => {} // the same incarnation goes on
    ///         Err(_why) => {} // a new incarnation, which replaces the old one
    ///     }
    ///     // With a data cache: clean the range of `kept` here, before the node is polled.
    ///     node
    /// }
    ///
    /// let mut kept = [0; 600];
    /// let mut node = start(1, &mut kept);
    /// # let mut buffer = [0; 1200];
    /// # for _ in 0..3 { node.tick(Ticks(1)); while let Some(_) = node.poll(&mut buffer).unwrap() {} }
    /// node.propose(&5).unwrap();
    /// # while let Some(_) = node.poll(&mut buffer).unwrap() {}
    /// let member = node.raft().member();
    /// node.retire(&mut kept).unwrap();
    ///
    /// let next = start(2, &mut kept);
    /// assert_eq!((next.raft().member(), next.machine().0), (member, 5));
    /// assert_ne!(start(3, &mut kept).raft().member(), member);
    /// ```
    ///
    /// # Errors
    /// [`RetireError`]: there is no image, and the node goes on, unless it had stopped before.
    pub fn retire(&mut self, image: &mut [u8]) -> Result<usize, RetireError> {
        if self.has_stopped || self.failure.is_some() || self.raft.violation().is_some() {
            return Err(RetireError::Dead);
        }
        if self.storage.is_durable() {
            return Err(RetireError::Durable);
        }
        void(image);
        let body = image.get_mut(Head::BYTES..).unwrap_or_default();
        let mut writing = ImageWriter { rest: body, length: 0 };
        let written = self.write_body(&mut writing);
        let length = writing.length;
        written.map_err(|Full| RetireError::State)?;
        let needed = length.saturating_add(Head::BYTES);
        let Some((head, body)) = image.split_at_mut_checked(Head::BYTES) else {
            return Err(RetireError::TooSmall { needed });
        };
        let Some(body) = body.get(..length) else { return Err(RetireError::TooSmall { needed }) };
        // Write the head last, so that a partial image is invalid.
        compiler_fence(Ordering::SeqCst);
        Head::of(body).write(head);
        compiler_fence(Ordering::SeqCst);
        self.has_stopped = true;
        Ok(needed)
    }

    fn write_body(&self, writing: &mut ImageWriter<'_>) -> Result<(), Full> {
        self.raft.retain(writing)?;
        state::write(&self.sessions, &self.machine, writing)
    }

    /// Resumes from an image written by [`retire`](Self::retire), as the same incarnation.
    ///
    /// The node must be fresh from [`new`](Self::new), with an empty `Raft`. `image` may be longer
    /// than what was written. It is invalidated even after an error, so that no later process can
    /// reuse it.
    ///
    /// **With a data cache, as on a Cortex-M7, clean the range of `image` after this call and
    /// before the first [`poll`](Self::poll).** Until then, main memory may still hold the valid
    /// image. After a reset the same incarnation would start a second time, forgetting what it has
    /// done since, and could vote twice in one term. Uncached memory, such as the DTCM, needs no
    /// cleaning.
    ///
    /// The node does not remember its leader, so it refuses votes for three heartbeats, in case a
    /// [lease](crate::Options::lease) relies on it.
    ///
    /// # Errors
    /// [`ResumeError`]: the node is blank, under a new incarnation, and can be used. After
    /// [`ResumeError::State`], however, it has stopped, since its state machine may have changed.
    pub fn resume(&mut self, image: &mut [u8]) -> Result<(), ResumeError> {
        let resumed = self.try_resume(image);
        // The node has sent nothing yet, so it is safe for a crash before here to leave the image
        // valid.
        compiler_fence(Ordering::SeqCst);
        void(image);
        compiler_fence(Ordering::SeqCst);
        resumed
    }

    fn try_resume(&mut self, image: &[u8]) -> Result<(), ResumeError> {
        let Opened { retained, members, run, mut contents } = Opened::read(image)?;
        if self.storage.is_durable() {
            return Err(ResumeError::Durable);
        }
        let configuration = self.raft.load_retained(&retained, members, run)?;
        let restored = state::read(&mut contents, &mut self.sessions, &mut self.machine);
        if restored.is_err() || !contents.is_empty() {
            // The state machine may be partly restored, so the node must not run.
            self.has_stopped = true;
            return Err(ResumeError::State);
        }
        self.raft.resume(&retained, configuration);
        self.on_restored();
        Ok(())
    }
}

/// The header of an image.
struct Head {
    /// The length of the body.
    length: u64,
    /// A hash of the body and its length. It has 64 bits because memory that was unpowered for too
    /// long is wrong in many places, and a CRC-32 would accept one such image in 2^32. Any change
    /// within eight bytes changes the hash.
    sum: u64,
}

impl Head {
    const BYTES: usize = MARK.len() + 1 + 8 + 8;

    fn of(body: &[u8]) -> Self {
        let length = u64::try_from(body.len()).unwrap_or(u64::MAX);
        let mut hash = Hash::new(length);
        hash.add_bytes(body);
        Self { length, sum: hash.value() }
    }

    fn write(&self, into: &mut [u8]) {
        let bytes = MARK.into_iter().chain([VERSION]);
        let bytes = bytes.chain(self.length.to_le_bytes()).chain(self.sum.to_le_bytes());
        into.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
    }
}

/// Invalidates an image.
fn void(image: &mut [u8]) {
    image.iter_mut().take(Head::BYTES).for_each(|byte| *byte = 0);
}

/// The sections of an image.
struct Opened<'i> {
    retained: Retained,
    members: &'i [u8],
    run: &'i [u8],
    /// Sessions and state.
    contents: &'i [u8],
}

impl<'i> Opened<'i> {
    fn read(image: &'i [u8]) -> Result<Self, ResumeError> {
        let rest = image.strip_prefix(&MARK).ok_or(ResumeError::NoImage)?;
        let ([version], rest) = rest.split_first_chunk().ok_or(ResumeError::NoImage)?;
        if *version != VERSION {
            return Err(ResumeError::Version);
        }
        Self::read_whole(rest).ok_or(ResumeError::Damaged)
    }

    fn read_whole(bytes: &'i [u8]) -> Option<Self> {
        let (length, rest) = bytes.split_first_chunk()?;
        let (sum, rest) = rest.split_first_chunk()?;
        let (length, sum) = (u64::from_le_bytes(*length), u64::from_le_bytes(*sum));
        let body = rest.get(..usize::try_from(length).ok()?)?;
        if Head::of(body).sum != sum {
            return None;
        }
        let (words, rest) = body.split_at_checked(Retained::BYTES)?;
        let retained = Retained::read(words)?;
        let (members, rest) =
            rest.split_at_checked(usize::try_from(retained.members_bytes).ok()?)?;
        let (run, contents) = rest.split_at_checked(usize::try_from(retained.log_bytes).ok()?)?;
        Some(Self { retained, members, run, contents })
    }
}

/// A sink that writes what fits, and counts everything.
struct ImageWriter<'i> {
    rest: &'i mut [u8],
    length: usize,
}

impl Sink for ImageWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        self.length = self.length.checked_add(bytes.len()).ok_or(Full)?;
        let rest = core::mem::take(&mut self.rest);
        if let Some((to, rest)) = rest.split_at_mut_checked(bytes.len()) {
            copy(to, bytes);
            self.rest = rest;
        }
        Ok(())
    }
}

/// A magic number that uninitialised memory will not contain.
const MARK: [u8; 7] = *b"coracle";

/// The image format's version.
const VERSION: u8 = 1;
