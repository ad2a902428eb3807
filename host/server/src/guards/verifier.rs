//! Restores each new snapshot into a scratch node, before the log that it replaces is dropped.

use std::any::Any;
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use coracle::{Contents, Full, Sink};
use coracle_disk::Later;

use crate::guards::fault::Fault;

#[derive(Clone)]
pub struct Verifier {
    restore: Arc<Restore>,
    fault: Fault,
}

type Restore = dyn Fn(&[u8]) -> Result<(), String> + Send + Sync;

/// The bytes that a state machine has written, and what writes the rest.
#[derive(Default)]
pub struct Draft {
    pub bytes: Vec<u8>,
    pub rest: Option<Later>,
}

impl Verifier {
    /// `fault` describes the last snapshot, if `restore` rejected it.
    pub fn new(restore: Arc<Restore>, fault: Fault) -> Self {
        Self { restore, fault }
    }
}

/// Writes a snapshot. With a verifier, it fails as `Full` unless it can be restored. That check is
/// deferred to the thread that writes.
pub fn write(
    verifier: Option<&Verifier>,
    contents: Contents<'_>,
    sink: &mut dyn Sink,
) -> Result<(), Full> {
    let Some(verifier) = verifier.cloned() else { return contents(sink) };
    let mut draft = Draft::default();
    contents(&mut draft)?;
    let later = Later::new(move |sink| {
        let bytes = draft.whole()?;
        let restored = (verifier.restore)(&bytes);
        verifier.fault.set(restored.clone().err());
        restored.map_or(Err(Full), |()| sink.write(&bytes))
    });
    if sink.defer(&later) { Ok(()) } else { later.write_to(sink) }
}

impl Draft {
    fn whole(&self) -> Result<Cow<'_, [u8]>, Full> {
        if self.rest.is_none() {
            return Ok(Cow::Borrowed(&self.bytes));
        }
        let mut whole = Self { bytes: self.bytes.clone(), rest: self.rest.clone() };
        while let Some(rest) = whole.rest.take() {
            rest.write_to(&mut whole)?;
        }
        Ok(Cow::Owned(whole.bytes))
    }
}

impl Sink for Draft {
    fn write(&mut self, bytes: &[u8]) -> Result<(), Full> {
        // Nothing may follow the deferred part.
        if self.rest.is_some() {
            return Err(Full);
        }
        self.bytes.try_reserve(bytes.len()).map_err(|_| Full)?;
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn defer(&mut self, rest: &dyn Any) -> bool {
        let rest = rest.downcast_ref::<Later>().filter(|_| self.rest.is_none());
        self.rest = self.rest.take().or_else(|| rest.cloned());
        rest.is_some()
    }
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier").finish_non_exhaustive()
    }
}
