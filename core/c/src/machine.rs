//! A state machine built from the C program's callbacks.

use core::ffi::{c_int, c_void};

use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};

use crate::capacities::{ANSWER_BYTES, QUERY_BYTES, RESPONSE_BYTES};
use crate::values::{Command, InlineBytes};

/// Applies a command. Takes the context, the command and its length, and the response buffer and
/// its capacity. Returns the response's length.
pub(crate) type ApplyCall =
    unsafe extern "C" fn(*mut c_void, *const c_void, usize, *mut c_void, usize) -> usize;
/// Writes a snapshot. Returns zero on success.
pub(crate) type SnapshotCall = unsafe extern "C" fn(*mut c_void, *mut SnapshotSink<'_>) -> c_int;
/// Restores a snapshot. Returns zero on success.
pub(crate) type RestoreCall = unsafe extern "C" fn(*mut c_void, *mut SnapshotSource<'_>) -> c_int;

/// `coracle_sink`: the destination of a snapshot's bytes.
pub struct SnapshotSink<'a>(pub(crate) &'a mut dyn Sink);

/// `coracle_source`: the source of a snapshot's bytes.
pub struct SnapshotSource<'a>(pub(crate) &'a mut dyn Source);

/// The state machine's callbacks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Machine {
    pub(crate) context: *mut c_void,
    pub(crate) apply: ApplyCall,
    /// Has the signature of `apply`, but must change nothing.
    pub(crate) query: Option<ApplyCall>,
    pub(crate) snapshot: Option<SnapshotCall>,
    pub(crate) restore: Option<RestoreCall>,
}

impl Machine {
    fn call<const N: usize>(&self, function: ApplyCall, bytes: &[u8]) -> InlineBytes<N> {
        InlineBytes::filled(|into| {
            let (from, to) = (bytes.as_ptr().cast(), into.as_mut_ptr().cast());
            // SAFETY: the callback and its context come from the options, and both buffers are
            // valid.
            unsafe { function(self.context, from, bytes.len(), to, N) }
        })
    }
}

impl StateMachine for Machine {
    type Command<'a> = Command<'a>;
    type Response = InlineBytes<RESPONSE_BYTES>;
    type Query = InlineBytes<QUERY_BYTES>;
    type Answer<'a> = InlineBytes<ANSWER_BYTES>;

    fn apply(&mut self, Command(command): Command<'_>) -> Self::Response {
        self.call(self.apply, command)
    }

    fn query<'a>(&'a self, query: &Self::Query) -> Self::Answer<'a> {
        self.query.map_or(InlineBytes::EMPTY, |function| self.call(function, query.as_bytes()))
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        let function = self.snapshot.ok_or(Full)?;
        let mut sink = SnapshotSink(sink);
        // SAFETY: the callback comes from the options, and the sink outlives the call.
        let status = unsafe { function(self.context, &raw mut sink) };
        if status == 0 { Ok(()) } else { Err(Full) }
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let function = self.restore.ok_or(BadSnapshot)?;
        let mut source = SnapshotSource(source);
        // SAFETY: the callback comes from the options, and the source outlives the call.
        let status = unsafe { function(self.context, &raw mut source) };
        if status == 0 { Ok(()) } else { Err(BadSnapshot) }
    }
}
