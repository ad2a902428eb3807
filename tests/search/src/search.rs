//! Iterative deepening over all runs, so that the first failure found has the shortest run.
//!
//! Threads share the table of visited states. Each tries the events in its own order, and skips
//! states that another has claimed.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use crate::atlas::Atlas;
use crate::seen::{Claim, Seen};
use crate::world::{Action, World};

/// The resource limits of a search.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The deadline.
    pub until: Instant,
    /// The memory for member states, in bytes, across all threads.
    pub atlas_bytes: usize,
}

/// Why a search ended early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// A rule was broken.
    Wrong {
        /// The violation.
        why: String,
        /// The events that lead to it.
        run: Vec<Action>,
    },
    /// The time limit was reached.
    Time,
    /// The memory limit was reached.
    Memory,
}

/// Statistics of all runs up to some length.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reached {
    /// Events that were tried.
    pub steps: u64,
    /// Member states in the largest atlas.
    pub members: usize,
    /// The most terms with a leader in any one run.
    pub leaders: usize,
    /// The most entries committed in any one run.
    pub committed: usize,
    /// Whether the depth limit cut off some run.
    pub is_cut: bool,
}

/// A search that deepens one event at a time.
pub struct Search<const N: usize> {
    start: World<N>,
    walkers: Vec<Walker>,
    seen: Seen,
    states: AtomicU64,
    limits: Limits,
    /// Whether commuting events are tried in only one order.
    pub does_reduce: bool,
}

struct Walker {
    atlas: Atlas,
    /// Whether it tries the last event first.
    is_reversed: bool,
    run: Vec<Action>,
    /// Reusable buffers.
    lists: Vec<Vec<Action>>,
    reached: Reached,
    /// States not yet added to the shared count.
    states: u64,
}

struct Common<'a> {
    seen: &'a Seen,
    states: &'a AtomicU64,
    has_ended: AtomicBool,
    limits: Limits,
    atlas_bytes: usize,
    does_reduce: bool,
}

impl<const N: usize> Search<N> {
    /// Creates a search with one thread per atlas. All atlases must number the parts of `start`
    /// alike.
    #[must_use]
    pub fn new(start: World<N>, atlases: Vec<Atlas>, seen: Seen, limits: Limits) -> Self {
        let walkers = atlases.into_iter().enumerate().map(|(number, atlas)| Walker {
            atlas,
            is_reversed: number % 2 == 1,
            run: Vec::new(),
            lists: Vec::new(),
            reached: Reached::default(),
            states: 0,
        });
        Self {
            start,
            walkers: walkers.collect(),
            seen,
            states: AtomicU64::new(0),
            limits,
            does_reduce: true,
        }
    }

    /// Explores all runs of at most this many events. Shorter depths must have been explored
    /// already.
    ///
    /// # Errors
    /// Why the search ended early.
    pub fn go(&mut self, events: u8) -> Result<Reached, End> {
        let common = Common {
            seen: &self.seen,
            states: &self.states,
            has_ended: AtomicBool::new(false),
            limits: self.limits,
            atlas_bytes: self.limits.atlas_bytes / self.walkers.len(),
            does_reduce: self.does_reduce,
        };
        let (start, common) = (&self.start, &common);
        let ends: Vec<Result<(), End>> = std::thread::scope(|scope| {
            let walk = |walker| scope.spawn(move || Walker::walk(walker, start, events, common));
            let threads: Vec<_> = self.walkers.iter_mut().map(walk).collect();
            threads.into_iter().map(|thread| thread.join().expect("a thread ends")).collect()
        });
        let mut reached = Reached::default();
        for walker in &mut self.walkers {
            let its = std::mem::take(&mut walker.reached);
            reached.steps += its.steps;
            reached.members = reached.members.max(walker.atlas.len());
            reached.leaders = reached.leaders.max(its.leaders);
            reached.committed = reached.committed.max(its.committed);
            reached.is_cut |= its.is_cut;
        }
        // Report a violation, not the other threads' stop that it caused.
        let mut ends: Vec<End> = ends.into_iter().filter_map(Result::err).collect();
        ends.sort_by_key(|end| !matches!(end, End::Wrong { .. }));
        ends.into_iter().next().map_or(Ok(reached), Err)
    }

    /// The number of states expanded.
    #[must_use]
    pub fn states(&self) -> u64 {
        self.states.load(Ordering::Relaxed)
    }

    /// Describes a run.
    pub fn describe(&mut self, run: &[Action]) -> Vec<String> {
        crate::describe::run(&self.start, &mut self.walkers[0].atlas, run)
    }
}

impl Walker {
    fn walk<const N: usize>(
        &mut self,
        start: &World<N>,
        events: u8,
        common: &Common<'_>,
    ) -> Result<(), End> {
        self.run.clear();
        // Every thread expands the start, whichever claimed it.
        let _claim = common.seen.claim(start.key(&self.atlas), events);
        let end = self.go_on(start, None, events, common);
        common.states.fetch_add(std::mem::take(&mut self.states), Ordering::Relaxed);
        if end.is_err() {
            common.has_ended.store(true, Ordering::Relaxed);
        }
        end
    }

    fn go<const N: usize>(
        &mut self,
        world: &World<N>,
        before: (&World<N>, Action),
        left: u8,
        common: &Common<'_>,
    ) -> Result<(), End> {
        if left == 0 {
            // This state was checked, and is not expanded.
            if !self.reached.is_cut {
                let mut actions = Vec::new();
                world.actions(&self.atlas, &mut actions);
                self.reached.is_cut = !actions.is_empty();
            }
            return Ok(());
        }
        match common.seen.claim(world.key(&self.atlas), left) {
            Claim::New => self.states += 1,
            Claim::Again => {}
            Claim::Done => return Ok(()),
            Claim::Full => return Err(End::Memory),
        }
        self.go_on(world, Some(before), left, common)
    }

    /// Tries each event. Of two commuting events, the one at the earlier node comes first, since
    /// the other order reaches no new state.
    ///
    /// This misses no state, although each is expanded only once, after whichever event reached it
    /// first. Take a state that is reached by `b` from `s` in as few events as possible, and
    /// suppose that `b` was skipped there because `a`, at a later node, led from `p` to `s`. Then
    /// the state is also reached by `a` from the state after `p` and `b`, which is as near to the
    /// start as `s`. If `a` is skipped there too, it was for an event at a still later node. This
    /// chain must end, since there is no node after the last.
    fn go_on<const N: usize>(
        &mut self,
        world: &World<N>,
        before: Option<(&World<N>, Action)>,
        left: u8,
        common: &Common<'_>,
    ) -> Result<(), End> {
        let leaders = world.terms.iter().filter(|term| **term & 7 != 0).count();
        self.reached.leaders = self.reached.leaders.max(leaders);
        let committed = self.atlas.annals_at(world.annals).count();
        self.reached.committed = self.reached.committed.max(committed);
        let mut actions = self.lists.pop().unwrap_or_default();
        world.actions(&self.atlas, &mut actions);
        if let Some((earlier, last)) = before.filter(|_| common.does_reduce) {
            let is_left_out = |action| {
                World::<N>::comes_first(action, last) && world.may_swap(earlier, last, action)
            };
            actions.retain(|action| !is_left_out(*action));
        }
        if self.is_reversed {
            actions.reverse();
        }
        for &action in &actions {
            self.reached.steps += 1;
            if self.reached.steps.is_multiple_of(PAUSE_EVERY) {
                self.look_up(common)?;
            }
            self.run.push(action);
            let next = world.act(&mut self.atlas, action);
            match next.and_then(|next| next.map(World::check_burst).transpose()) {
                Ok(Some(next)) => self.go(&next, (world, action), left - 1, common)?,
                Ok(None) => {}
                Err(why) => return Err(End::Wrong { why, run: self.run.clone() }),
            }
            self.run.pop();
        }
        self.lists.push(actions);
        Ok(())
    }

    /// Checks whether the search must stop.
    fn look_up(&mut self, common: &Common<'_>) -> Result<(), End> {
        common.states.fetch_add(std::mem::take(&mut self.states), Ordering::Relaxed);
        if common.has_ended.load(Ordering::Relaxed) || Instant::now() >= common.limits.until {
            return Err(End::Time);
        }
        if self.atlas.bytes() > common.atlas_bytes {
            return Err(End::Memory);
        }
        Ok(())
    }
}

/// The number of steps between checks of the clock.
const PAUSE_EVERY: u64 = 1 << 14;
