//! A call's share of the memory for long responses, which it takes before it builds one.
//!
//! A read that finds no memory drops what it has, waits, and starts again. Nobody waits while
//! holding a share, so calls cannot block each other.

use std::iter::Sum;
use std::ops::Add;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use coracle_http::internal::{Lane, Peer, Reservation};
use coracle_store::internal::mvcc::Item;

use crate::error::{self, Error, Result};

/// The memory of one call's next response. The default has no limit.
#[derive(Clone, Default)]
pub struct Share(Option<Arc<Mutex<State>>>);

struct State {
    peer: Arc<Peer>,
    lane: Lane,
    /// The most bytes that the encoding needs per byte of protobuf.
    expansion: usize,
    /// The parts of the response so far.
    size: Size,
    /// The bytes that were last asked for.
    wanted: usize,
    reservation: Reservation,
}

/// The keys of a response, and their bytes with those of the values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub keys: usize,
    pub bytes: usize,
}

impl Share {
    pub fn new(peer: Arc<Peer>, lane: Lane, expansion: usize) -> Self {
        let (size, wanted, reservation) = Default::default();
        Self(Some(Arc::new(Mutex::new(State { peer, lane, expansion, size, wanted, reservation }))))
    }

    /// Takes the memory to build and encode a part of the response.
    ///
    /// # Errors
    /// [`NO_MEMORY`](error::NO_MEMORY) if the call must [`wait`](Self::wait) first. Another if the
    /// response is too long.
    pub fn add(&self, size: Size) -> Result<()> {
        let Some(mut state) = self.state() else { return Ok(()) };
        state.size = state.size + size;
        let Size { keys, bytes } = state.size;
        let encoded = keys.saturating_mul(ENCODED_KEY_BYTES).saturating_add(bytes);
        let encoded = state.checked(encoded.saturating_mul(state.expansion))?;
        if encoded <= Lane::EXEMPT_BYTES {
            return Ok(());
        }
        state.cover(encoded + keys * BUILT_KEY_BYTES + Lane::EXEMPT_BYTES)
    }

    /// Like [`add`](Self::add), but waits for the memory.
    pub async fn add_when_free(&self, size: Size) -> Result<()> {
        self.or_wait(self.add(size)).await
    }

    /// Takes the largest share if it has any, so that further parts need no waiting.
    pub fn expect_more(&self) -> Result<()> {
        let state = self.state().filter(|state| state.wanted > Lane::EXEMPT_BYTES);
        state.map_or(Ok(()), |mut state| state.cover(usize::MAX))
    }

    /// Takes the memory to encode a finished response of this length. Fails like [`add`](Self::add).
    pub fn cover(&self, bytes: usize) -> Result<()> {
        let Some(mut state) = self.state() else { return Ok(()) };
        let bytes = state.checked(bytes)?;
        state.cover(bytes)
    }

    /// Like [`cover`](Self::cover), but waits for the memory.
    pub async fn cover_when_free(&self, bytes: usize) -> Result<()> {
        self.or_wait(self.cover(bytes)).await
    }

    /// Waits for the memory that was refused, and forgets the parts so far.
    pub async fn wait(&self) -> Result<()> {
        let Some((peer, lane, wanted)) = self.state().map(|mut state| {
            (state.size, state.reservation) = Default::default();
            (Arc::clone(&state.peer), state.lane, state.wanted)
        }) else {
            return Ok(());
        };
        // A stream first hands over its batch of messages. While those are stuck it is not polled,
        // and must not have a place in the queue.
        tokio::task::yield_now().await;
        // A little more, in case the response grows meanwhile.
        let claimed = peer.claim(lane, wanted.saturating_add(wanted / 8)).await;
        let reservation = claimed.ok_or(error::TIMED_OUT)?;
        if let Some(mut state) = self.state() {
            state.reservation = reservation;
        }
        Ok(())
    }

    /// Counts an encoded response until it is sent. With `has_more` the memory stays with the
    /// share, for further fragments.
    pub fn attach(&self, data: Vec<u8>, has_more: bool) -> Bytes {
        let Some(mut state) = self.state() else { return data.into() };
        let reservation = std::mem::take(&mut state.reservation);
        if has_more {
            state.reservation = state.peer.sending(state.lane, reservation);
            return data.into();
        }
        (state.size, state.wanted) = Default::default();
        if data.len() <= Lane::EXEMPT_BYTES {
            return data.into();
        }
        state.peer.sending(state.lane, reservation).attach(data)
    }

    /// Returns the memory, because no response follows.
    pub fn release(&self) {
        if let Some(mut state) = self.state() {
            (state.size, state.wanted, state.reservation) = Default::default();
        }
    }

    async fn or_wait(&self, taken: Result<()>) -> Result<()> {
        match taken {
            Err(error) if error == error::NO_MEMORY => Box::pin(self.wait()).await,
            // Only a call that has written waits here for the memory of a response.
            Err(_) => {
                Err(Error::exhausted("the request took effect, but its response exceeds 1 GiB"))
            }
            Ok(()) => Ok(()),
        }
    }

    fn state(&self) -> Option<MutexGuard<'_, State>> {
        Some(self.0.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl State {
    fn cover(&mut self, bytes: usize) -> Result<()> {
        self.wanted = bytes;
        let is_covered = self.peer.try_claim(self.lane, &mut self.reservation, bytes);
        if is_covered { Ok(()) } else { Err(error::NO_MEMORY) }
    }

    /// A watch has no limit, since it could never get past a longer revision.
    fn checked(&self, bytes: usize) -> Result<usize> {
        if self.lane == Lane::Responses && bytes > MAX_RESPONSE_BYTES {
            return Err(Error::exhausted("the response exceeds 1 GiB; nothing happened"));
        }
        Ok(bytes)
    }
}

impl From<&Item> for Size {
    fn from(item: &Item) -> Self {
        Self { keys: 1, bytes: item.key.len() + item.value.len() }
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { keys: self.keys + other.keys, bytes: self.bytes.saturating_add(other.bytes) }
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), Self::add)
    }
}

const MAX_RESPONSE_BYTES: usize = 1 << 30;
/// About what protobuf needs for a key's revisions and lengths.
const ENCODED_KEY_BYTES: usize = 16;
/// About what a key takes in a response that is built but not encoded. It shares its bytes with
/// the store.
const BUILT_KEY_BYTES: usize = 320;
