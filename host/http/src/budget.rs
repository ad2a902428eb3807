//! Limits on the memory that long bodies use.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::Bytes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;

/// A number of bytes that requests share. They are granted in order of arrival.
///
/// One request counts for at most half of them, so that it never makes all others wait.
#[derive(Debug)]
pub struct Budget {
    permits: Arc<Semaphore>,
    /// The most that one request counts for.
    most: usize,
    /// Amounts up to this are not counted, so short requests never wait behind long ones.
    exempt: usize,
    /// The number of requests that wait for a share.
    waiters: AtomicUsize,
}

/// A share of a memory budget, which is returned when it is dropped.
#[derive(Debug, Default)]
pub struct Reservation {
    permit: Option<OwnedSemaphorePermit>,
    /// The same amount of its connection's part of the budget.
    part: Option<OwnedSemaphorePermit>,
    _hold: Option<Hold>,
}

/// Tells whether a connection sends the responses that it holds memory for.
#[derive(Debug, Default)]
pub struct Holdings {
    count: AtomicUsize,
    /// Wraps around.
    progress: AtomicUsize,
    added: Notify,
}

#[derive(Debug)]
struct Hold(Arc<Holdings>);

impl Budget {
    pub fn new(capacity: usize, exempt: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(capacity)),
            most: capacity / 2,
            exempt,
            waiters: AtomicUsize::new(0),
        }
    }

    /// Creates the part that one connection may hold with all its requests.
    pub fn part(&self) -> Self {
        Self { most: self.most, ..Self::new(self.most, self.exempt) }
    }

    pub const fn is_exempt(&self, bytes: usize) -> bool {
        bytes <= self.exempt
    }

    /// Whether a request is waiting. Stalled clients then lose their shares.
    pub fn is_contended(&self) -> bool {
        self.waiters.load(Ordering::Relaxed) > 0
    }

    /// Waits for this many bytes, or for half of the budget if that is less.
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        if self.is_exempt(bytes) {
            return Reservation::default();
        }
        let _waiter = Waiter::new(&self.waiters);
        // The semaphore is never closed.
        let permit = Arc::clone(&self.permits).acquire_many_owned(self.count(bytes)).await.ok();
        Reservation { permit, ..Reservation::default() }
    }

    /// Like `reserve`, but first waits for room in a connection's [`part`](Self::part).
    pub async fn reserve_within(&self, part: &Self, bytes: usize) -> Reservation {
        let part = part.reserve(bytes).await.permit;
        Reservation { part, ..self.reserve(bytes).await }
    }

    /// Resizes a reservation without waiting. If that fails, its bytes are returned.
    pub fn try_resize(&self, mut reservation: Reservation, bytes: usize) -> Option<Reservation> {
        if self.is_exempt(bytes) || reservation.bytes() >= bytes.min(self.most) {
            reservation.shrink_to(bytes);
            return Some(reservation);
        }
        drop(reservation);
        let permit = Arc::clone(&self.permits).try_acquire_many_owned(self.count(bytes));
        permit.ok().map(|permit| Reservation { permit: Some(permit), ..Reservation::default() })
    }

    /// Raises a reservation to `bytes` within a connection's `part`, without waiting. If that fails,
    /// its bytes are returned.
    pub fn try_raise(&self, part: &Self, reservation: &mut Reservation, bytes: usize) -> bool {
        if self.is_exempt(bytes) || reservation.bytes() >= bytes.min(self.most) {
            return true;
        }
        *reservation = Reservation::default();
        let take = |from: &Self| from.try_resize(Reservation::default(), bytes)?.permit;
        let Some((part, permit)) = take(part).and_then(|part| Some((part, take(self)?))) else {
            return false;
        };
        *reservation = Reservation { permit: Some(permit), part: Some(part), _hold: None };
        true
    }

    fn count(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.most)).unwrap_or(u32::MAX)
    }
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    /// Whether it counts against a connection's part of a shared budget.
    pub(crate) const fn is_within_part(&self) -> bool {
        self.part.is_some()
    }

    /// Returns the excess over `bytes` to the budget.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        for permit in self.permit.iter_mut().chain(&mut self.part) {
            drop(permit.split(permit.num_permits().saturating_sub(bytes)));
        }
    }

    /// Keeps as much as `data` needs, until all clones of the result are dropped.
    pub fn attach(mut self, data: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        self.shrink_to(data.as_ref().len());
        Bytes::from_owner(Counted { data, _reservation: self })
    }
}

impl Holdings {
    /// Counts a reservation until it is dropped.
    pub fn add(self: &Arc<Self>, reservation: Reservation) -> Reservation {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.added.notify_one();
        Reservation { _hold: Some(Hold(Arc::clone(self))), ..reservation }
    }

    /// Records bytes that were sent.
    pub fn advance(&self, bytes: usize) {
        self.progress.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Waits until a reservation was held for a whole `interval` without enough progress.
    pub async fn stalled(&self, interval: Duration) {
        loop {
            while self.count.load(Ordering::Relaxed) == 0 {
                self.added.notified().await;
            }
            let before = self.progress.load(Ordering::Relaxed);
            // In two parts, so that a stall of this process does not use up all of it.
            sleep(interval / 2).await;
            sleep(interval / 2).await;
            if self.progress.load(Ordering::Relaxed).wrapping_sub(before) < PROGRESS_BYTES {
                return;
            }
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.count.fetch_sub(1, Ordering::Relaxed);
        self.0.advance(PROGRESS_BYTES);
    }
}

/// Counts a request until it is served or cancelled.
struct Waiter<'a>(&'a AtomicUsize);

impl<'a> Waiter<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

struct Counted<T> {
    data: T,
    _reservation: Reservation,
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for Counted<T> {
    fn as_ref(&self) -> &[u8] {
        self.data.as_ref()
    }
}

/// The capacity of each budget: request bodies, responses, parts of streams, and listed values.
pub const BUFFER_BYTES: usize = 32 << 20;
/// Bodies up to this size are exempt from those budgets.
pub const SHORT_BYTES: usize = 16 << 10;
/// A client that moves less than this within the stall timeout counts as stalled.
pub const PROGRESS_BYTES: usize = 128 << 10;
/// JSON needs up to six bytes for one, as in `\u0001`.
pub const JSON_EXPANSION: usize = 6;
