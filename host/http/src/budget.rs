//! Limits on the memory that long bodies and commands use.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A number of bytes that requests share. They are granted in order of arrival.
#[derive(Debug)]
pub struct Budget {
    permits: Arc<Semaphore>,
    capacity: usize,
    /// Amounts up to this are not counted, so short requests never wait behind long ones.
    exempt: usize,
    /// The number of requests that wait for a share.
    waiters: AtomicUsize,
}

/// A share of a memory budget, which is returned when it is dropped.
#[derive(Debug, Default)]
pub struct Reservation(Option<OwnedSemaphorePermit>);

impl Budget {
    pub fn new(capacity: usize, exempt: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(capacity)),
            capacity,
            exempt,
            waiters: AtomicUsize::new(0),
        }
    }

    pub const fn is_exempt(&self, bytes: usize) -> bool {
        bytes <= self.exempt
    }

    /// Whether a request is waiting. Stalled clients then lose their shares.
    pub fn is_contended(&self) -> bool {
        self.waiters.load(Ordering::Relaxed) > 0
    }

    /// Waits for this many bytes, or for the whole budget if that is less.
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        if self.is_exempt(bytes) {
            return Reservation::default();
        }
        let _waiter = Waiter::new(&self.waiters);
        // The semaphore is never closed.
        Reservation(Arc::clone(&self.permits).acquire_many_owned(self.count(bytes)).await.ok())
    }

    /// Resizes a reservation without waiting. If that fails, its bytes are returned.
    pub fn try_resize(&self, mut reservation: Reservation, bytes: usize) -> Option<Reservation> {
        if self.is_exempt(bytes) || reservation.bytes() >= bytes.min(self.capacity) {
            reservation.shrink_to(bytes);
            return Some(reservation);
        }
        drop(reservation);
        let permit = Arc::clone(&self.permits).try_acquire_many_owned(self.count(bytes));
        permit.ok().map(|permit| Reservation(Some(permit)))
    }

    fn count(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.capacity)).unwrap_or(u32::MAX)
    }
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    /// Returns the excess over `bytes` to the budget.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        if let Some(permit) = &mut self.0 {
            drop(permit.split(permit.num_permits().saturating_sub(bytes)));
        }
    }

    /// Keeps as much as `data` needs, until all clones of the result are dropped.
    pub fn attach(mut self, data: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        self.shrink_to(data.as_ref().len());
        Bytes::from_owner(Counted { data, _reservation: self })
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
/// JSON needs up to six bytes for one, as in `\u0001`.
pub const JSON_EXPANSION: usize = 6;
