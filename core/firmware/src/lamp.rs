//! The replicated state: whether the lamp is lit. Put your own state machine here.

use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
use serde::{Deserialize, Serialize};

/// The lamp's state.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Lamp {
    /// Whether it is lit.
    pub is_lit: bool,
    /// The number of times it was switched.
    pub count: u32,
}

/// A command for the lamp.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Change {
    /// Turns it on.
    Light,
    /// Turns it off.
    Darken,
}

impl StateMachine for Lamp {
    type Command<'a> = Change;
    type Response = bool;
    type Query = ();
    type Answer<'a> = bool;

    /// Runs on every member in the same order, so it may depend only on the state and the command.
    fn apply(&mut self, change: Change) -> bool {
        let is_lit = matches!(change, Change::Light);
        self.count = self.count.wrapping_add(u32::from(is_lit != self.is_lit));
        self.is_lit = is_lit;
        is_lit
    }

    fn query(&self, (): &()) -> bool {
        self.is_lit
    }

    fn snapshot<K: Sink>(&self, sink: &mut K) -> Result<(), Full> {
        sink.write(&[u8::from(self.is_lit)])?;
        sink.write(&self.count.to_le_bytes())
    }

    fn restore<K: Source>(&mut self, source: &mut K) -> Result<(), BadSnapshot> {
        let (mut is_lit, mut count) = ([0], [0; 4]);
        *self = Self::default();
        source.read(&mut is_lit)?;
        source.read(&mut count)?;
        *self = Self { is_lit: is_lit != [0], count: u32::from_le_bytes(count) };
        Ok(())
    }
}
