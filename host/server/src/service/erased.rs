//! A service without its types, so that its member is compiled once for all services.
//!
//! The member reaches a service's types only through [`State`] and [`Schema`].

use std::any::Any;
use std::collections::BTreeSet;

use super::build::Build;
use super::encoding::{self, COMMAND, Encoded, Refusal, Rules, example};
use super::envelope::Reply;
use super::run::{Fallible, Run};
use super::trials::convert;
use super::walker::Value;
use super::{Service, reading};

/// The state of any [`Service`].
pub trait State: Value + Any + Send {
    /// Decodes a committed command, and applies it.
    fn apply_encoded(&mut self, command: &[u8]) -> Result<Reply, String>;

    /// Applies the commands of a job.
    fn apply_run(&mut self, run: &mut Run<'_>) -> Fallible<()>;

    fn clone_boxed(&self) -> Box<dyn State>;

    fn encode(&self) -> Result<Encoded, String>;

    /// See [`Service::digest`].
    fn own_digest(&self) -> u64;

    /// The digest after the state was written and read back, unless that fails.
    fn digest_after_restart(&self) -> Option<u64>;
}

type Decoded = Result<Box<dyn State>, String>;

/// A [`Service`]'s constants, and the decoders of its types.
#[derive(Clone, Copy)]
pub struct Schema {
    pub name: &'static str,
    pub retired: &'static [&'static str],
    pub converted: &'static [&'static str],
    pub build: Build,
    /// The size of the state on the stack.
    pub state_bytes: usize,
    /// Decodes a command and drops it. Returns the places that read back differently.
    pub check_command: fn(&[u8], Rules<'_>) -> Result<BTreeSet<String>, Refusal>,
    /// See [`example::of`].
    pub example: fn(&[u8]) -> Option<Vec<u8>>,
    /// Decodes the state in a snapshot.
    pub read_state: fn(&[u8]) -> Decoded,
}

impl<S: Service> State for S {
    fn apply_encoded(&mut self, command: &[u8]) -> Result<Reply, String> {
        Ok(Reply::of(&self.apply(reading::command::<S>(command)?)))
    }

    fn apply_run(&mut self, run: &mut Run<'_>) -> Fallible<()> {
        run.execute::<S>(&mut |command, _| Ok(self.apply(command)))
    }

    fn clone_boxed(&self) -> Box<dyn State> {
        Box::new(self.clone())
    }

    fn encode(&self) -> Result<Encoded, String> {
        encoding::encode_state(self, reading::stamp::<S>()).map(|(encoded, _)| encoded)
    }

    fn own_digest(&self) -> u64 {
        self.digest()
    }

    fn digest_after_restart(&self) -> Option<u64> {
        Some(convert::<S>(self).ok()?.digest())
    }
}

impl Schema {
    pub fn of<S: Service>() -> Self {
        Self {
            name: S::NAME,
            retired: S::RETIRED_FIELDS,
            converted: S::CONVERTED_FIELDS,
            build: Build::of::<S>(),
            state_bytes: size_of::<S>(),
            check_command: |bytes, rules| Ok(encoding::read::<S::Command>(bytes, rules)?.1),
            example: example::of::<S::Command>,
            read_state: |bytes| Ok(Box::new(reading::state::<S>(bytes)?)),
        }
    }

    /// The rules for a value of this build whose place starts with `root`.
    pub const fn rules(&self, root: &'static str) -> Rules<'static> {
        let stamp = Some(self.build.stamp());
        Rules { root, retired: self.retired, converted: self.converted, stamp }
    }

    /// Fails if this build would stop at a command.
    pub fn understands(&self, command: &[u8]) -> Result<(), String> {
        let checked = (self.check_command)(command, self.rules(COMMAND));
        checked.map(drop).map_err(|refusal| match refusal {
            Refusal::Undecodable(why) => why,
            Refusal::Differs(loss) => loss.of_command(),
        })
    }
}
