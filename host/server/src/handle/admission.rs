//! A node's rule for the requests of its gateways: it takes on only what it can finish.
//!
//! The requests in progress are bounded in number and in memory. A change is also refused if it
//! would have to wait too long for the commands before it.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::limits::SHORT_BYTES;

/// What a node has admitted. All its gateways share one.
#[derive(Debug)]
pub struct Admission {
    /// By [`Pool`].
    used: Mutex<[Used; 4]>,
    /// The member's last [`Headroom`].
    is_queue_full: AtomicBool,
    timely_bytes: AtomicUsize,
    /// How many requests were refused, and when that was last logged.
    refusals: Mutex<(u64, Option<Instant>)>,
}

/// The further load that a member's cluster can commit before clients give up.
#[derive(Clone, Copy, Debug)]
pub struct Headroom {
    /// Whether another command would wait too long before it starts.
    pub is_queue_full: bool,
    /// How many bytes of commands may be unfinished.
    pub bytes: usize,
}

impl Headroom {
    pub const UNLIMITED: Self = Self { is_queue_full: false, bytes: usize::MAX };
}

/// The kind of a request, which its route shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// An ordinary command.
    Change,
    /// An ordinary read, or the grant or end of a lease in etcd's API. It is still admitted when changes no longer are.
    Read,
    /// A renewal, a step of a lock, or a retry. It is still admitted when reads no longer are.
    Reserved,
    /// A health check, or anything else that may need no token. These count apart from all others.
    Probe,
}

/// A request in progress. It counts until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Admitted {
    admission: Arc<Admission>,
    class: Class,
    pool: Pool,
    bytes: usize,
}

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overload {
    /// Too many requests are in progress.
    Count,
    /// They take too much memory.
    Bytes,
    /// A command would wait for too long.
    Wait,
}

#[derive(Clone, Copy, Debug)]
enum Pool {
    Requests,
    Probes,
    /// The member's copies of commands, which stay if their requests are cancelled.
    ShortCommands,
    LongCommands,
}

#[derive(Clone, Copy, Debug, Default)]
struct Used {
    count: usize,
    bytes: usize,
}

impl Default for Admission {
    fn default() -> Self {
        let (used, is_queue_full, refusals) = Default::default();
        Self { used, is_queue_full, timely_bytes: AtomicUsize::new(usize::MAX), refusals }
    }
}

impl Admission {
    /// Admits a request, before its body is read.
    ///
    /// # Errors
    /// If the node is overloaded for requests of this class.
    pub fn admit(self: &Arc<Self>, class: Class) -> Result<Admitted, Overload> {
        self.try_admit(class).inspect_err(|why| self.count_refusal(*why))
    }

    fn try_admit(self: &Arc<Self>, class: Class) -> Result<Admitted, Overload> {
        let pool = if class == Class::Probe { Pool::Probes } else { Pool::Requests };
        let mut used = self.lock();
        let is_late = self.is_queue_full.load(Ordering::Relaxed)
            || self.is_late(used[Pool::ShortCommands as usize]);
        (class != Class::Change || !is_late).ok_or(Overload::Wait)?;
        if class != Class::Probe {
            class.check(commands(&used).plus(REQUEST))?;
        }
        used[pool as usize] = class.check(used[pool as usize].plus(REQUEST))?;
        Ok(Admitted { admission: Arc::clone(self), class, pool, bytes: REQUEST.bytes })
    }

    /// Whether the requests in progress leave no room for a change.
    #[must_use]
    pub fn is_full(&self) -> bool {
        Class::Change.check(self.lock()[Pool::Requests as usize].plus(REQUEST)).is_err()
    }

    /// How many requests were refused so far.
    pub fn refusals(&self) -> u64 {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner).0
    }

    /// Counts a refusal, and logs one a minute.
    pub fn count_refusal(&self, why: Overload) {
        let (count, logged_at) = &mut *self.refusals.lock().unwrap_or_else(PoisonError::into_inner);
        *count += 1;
        if logged_at.is_none_or(|at| at.elapsed() >= Duration::from_mins(1)) {
            *logged_at = Some(Instant::now());
            log::warn!("{why}; requests refused so far: {count}");
        }
    }

    /// Counts a command of an admitted request.
    pub(crate) fn count_command(self: &Arc<Self>, bytes: usize) -> Admitted {
        let pool = if bytes > SHORT_BYTES { Pool::LongCommands } else { Pool::ShortCommands };
        let used = &mut self.lock()[pool as usize];
        *used = used.plus(Used { count: 1, bytes });
        Admitted { admission: Arc::clone(self), class: Class::Change, pool, bytes }
    }

    pub(crate) fn set_headroom(&self, headroom: Headroom) {
        self.is_queue_full.store(headroom.is_queue_full, Ordering::Relaxed);
        self.timely_bytes.store(headroom.bytes, Ordering::Relaxed);
    }

    /// Whether a command queued after these would be too late. One alone may be the first to fill
    /// the path, so that the recent rate says nothing about it.
    fn is_late(&self, ahead: Used) -> bool {
        ahead.count > 1 && ahead.bytes > self.timely_bytes.load(Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, [Used; 4]> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn commands(used: &[Used; 4]) -> Used {
    used[Pool::ShortCommands as usize].plus(used[Pool::LongCommands as usize])
}

impl Admitted {
    /// Counts a body of which `length` bytes have arrived, and which takes this much `memory`.
    ///
    /// # Errors
    /// As for [`hold`](Self::hold), or if its command would not fit or would wait too long.
    pub fn hold_body(&mut self, length: usize, memory: usize) -> Result<(), Overload> {
        let held = self.check_command(length, memory).and_then(|()| self.hold(memory));
        held.inspect_err(|why| self.admission.count_refusal(*why))
    }

    /// Commands outlive cancelled requests, so more may have piled up while the body was arriving.
    fn check_command(&self, length: usize, memory: usize) -> Result<(), Overload> {
        if self.class == Class::Probe {
            return Ok(());
        }
        let ahead = commands(&self.admission.lock());
        self.class.check(ahead.plus(Used { count: 1, bytes: length }))?;
        // Short commands pass long ones, so `admit` has not counted those.
        let is_new = self.bytes < REQUEST.bytes.saturating_add(memory);
        let waits = is_new && self.class == Class::Change && length > SHORT_BYTES;
        (!waits || !self.admission.is_late(ahead)).ok_or(Overload::Wait)
    }

    /// Counts the memory of the request's body or response, replacing any smaller amount counted
    /// before.
    ///
    /// # Errors
    /// If the node lacks that memory for requests of this class.
    pub fn hold(&mut self, bytes: usize) -> Result<(), Overload> {
        let more = REQUEST.bytes.saturating_add(bytes).saturating_sub(self.bytes);
        if more > 0 {
            let used = &mut self.admission.lock()[self.pool as usize];
            *used = self.class.check(used.plus(Used { count: 0, bytes: more }))?;
            self.bytes += more;
        }
        Ok(())
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let used = &mut self.admission.lock()[self.pool as usize];
        (used.count, used.bytes) = (used.count - 1, used.bytes - self.bytes);
    }
}

impl Class {
    /// Refuses to fill a pool further than this class may.
    fn check(self, used: Used) -> Result<Used, Overload> {
        let shares = match self {
            Self::Change => 3,
            Self::Read => 4,
            Self::Reserved => 5,
            Self::Probe => 1,
        };
        (used.bytes <= shares * SHARE.bytes).ok_or(Overload::Bytes)?;
        (used.count <= shares * SHARE.count).ok_or(Overload::Count)?;
        Ok(used)
    }
}

impl Used {
    const fn plus(self, more: Self) -> Self {
        Self { count: self.count + more.count, bytes: self.bytes.saturating_add(more.bytes) }
    }
}

impl fmt::Display for Overload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Count => "the node is overloaded: too many requests are in progress",
            Self::Bytes => "the node is overloaded: its requests take too much memory",
            Self::Wait => "the node is overloaded: changes arrive faster than the cluster commits",
        })
    }
}

/// The unit of the limits.
const SHARE: Used = Used { count: 4096, bytes: 32 << 20 };
/// About what a request takes besides its body.
const REQUEST: Used = Used { count: 1, bytes: 4 << 10 };

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(admission: &Arc<Admission>, class: Class, bytes: usize) -> Vec<Admitted> {
        let admit = || {
            let mut admitted = admission.admit(class).ok()?;
            admitted.hold(bytes).ok().map(|()| admitted)
        };
        std::iter::from_fn(admit).collect()
    }

    #[test]
    fn each_class_keeps_a_reserve_against_those_before_it() {
        let admission = Arc::default();
        for (bytes, per_share) in [(0, 4096), ((64 << 10) - REQUEST.bytes, 512)] {
            let classes = [Class::Change, Class::Read, Class::Reserved, Class::Probe];
            let all = classes.map(|class| fill(&admission, class, bytes));
            assert_eq!(all.each_ref().map(Vec::len), [3, 1, 1, 1].map(|it| it * per_share));
            assert!(admission.is_full());
            drop(all);
            assert!(!admission.is_full());
        }
    }

    #[test]
    fn a_flood_of_probes_leaves_all_room_to_the_others() {
        let admission = Arc::default();
        let _probes = fill(&admission, Class::Probe, 0);
        assert_eq!(fill(&admission, Class::Reserved, 0).len(), 5 * SHARE.count);
    }

    #[test]
    fn commands_count_after_their_requests_are_cancelled() {
        let admission = Arc::<Admission>::default();
        let cancel =
            || admission.admit(Class::Change).ok().map(|_| admission.count_command(1 << 20));
        let commands: Vec<_> = std::iter::from_fn(cancel).collect();
        assert_eq!(commands.len(), 96);
        assert!(admission.admit(Class::Read).is_ok() && admission.admit(Class::Reserved).is_ok());
        drop(commands);
        assert!(cancel().is_some());
    }

    #[test]
    fn long_bodies_that_were_admitted_together_leave_the_reserves_free() {
        let admission = Arc::<Admission>::default();
        let requests = Vec::from_iter((0..1000).map(|_| admission.admit(Class::Change).unwrap()));
        let submit = |mut request: Admitted| {
            request.hold_body(1 << 20, 80 << 10).ok().map(|()| admission.count_command(1 << 20))
        };
        let commands = Vec::from_iter(requests.into_iter().filter_map(submit));
        assert_eq!((commands.len(), admission.refusals()), (96, 904));
        assert!(admission.admit(Class::Read).is_ok() && admission.admit(Class::Reserved).is_ok());
    }

    #[test]
    fn a_long_wait_refuses_only_changes() {
        let admission = Arc::<Admission>::default();
        admission.set_headroom(Headroom { is_queue_full: true, bytes: usize::MAX });
        assert_eq!(admission.admit(Class::Change).err(), Some(Overload::Wait));
        assert!(admission.admit(Class::Read).is_ok() && admission.admit(Class::Reserved).is_ok());
        admission.set_headroom(Headroom { is_queue_full: false, bytes: 5000 });
        let hold = |length| admission.admit(Class::Change)?.hold_body(length, length);
        let _first = admission.count_command(6000);
        assert_eq!(hold(2000), Ok(()));
        let _second = admission.count_command(6000);
        assert_eq!([hold(100), hold(2000)], [Ok(()), Err(Overload::Wait)]);
    }
}
