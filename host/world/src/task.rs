//! Blocking code as coroutines. Exactly one runs at a time, so a seed replays bit for bit.

use std::cell::Cell;
use std::ptr::NonNull;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};

/// Identifies a task within its simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskId(pub usize);

/// A suspended task. Dropping it unwinds its stack.
pub struct Task(Coroutine<(), (), ()>);

/// The task that runs on this thread, if any.
type Running = Option<(TaskId, NonNull<Yielder<(), ()>>)>;

thread_local! {
    static RUNNING: Cell<Running> = const { Cell::new(None) };
}

/// Clears [`RUNNING`] when a task has blocked, returned or panicked.
struct Leave;

impl Task {
    pub fn new(id: TaskId, body: impl FnOnce() + 'static) -> Self {
        let stack = DefaultStack::new(STACK_BYTES).expect("memory for a stack");
        Self(Coroutine::with_stack(stack, move |yielder, ()| {
            RUNNING.set(Some((id, NonNull::from(yielder))));
            body();
        }))
    }

    /// Runs the task until it blocks. Returns whether it has finished.
    pub fn resume(&mut self) -> bool {
        let _leave = Leave;
        matches!(self.0.resume(()), CoroutineResult::Return(()))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        // Destructors on this stack must not find the yielder of the task that kills it.
        let killer = RUNNING.take();
        self.0.force_unwind();
        RUNNING.set(killer);
    }
}

impl Drop for Leave {
    fn drop(&mut self) {
        RUNNING.set(None);
    }
}

/// The task that calls this.
pub fn current() -> TaskId {
    running().expect("only tasks may block")
}

/// The task that calls this, or `None` in the event loop.
pub fn running() -> Option<TaskId> {
    RUNNING.get().map(|(id, _)| id)
}

/// Returns to the event loop until it resumes the calling task.
#[allow(unsafe_code, reason = "the product's blocking calls cannot pass a yielder down")]
pub fn suspend() {
    let (id, yielder) = RUNNING.get().expect("only tasks may block");
    // SAFETY: `RUNNING` is set only while that task's body runs, and the yielder outlives the body.
    unsafe { yielder.as_ref() }.suspend(());
    RUNNING.set(Some((id, yielder)));
}

/// Members are built on the stack. Only the pages that are touched take memory.
const STACK_BYTES: usize = 32 << 20;
