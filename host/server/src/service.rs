//! A replicated service from ordinary Rust types: see [`Service`].

mod admission;
mod backend;
mod build;
mod builder;
mod digester;
mod encoding;
pub(crate) mod envelope;
mod fingerprint;
mod founding;
mod gate;
mod handle;
mod leadership;
mod ledger;
mod legacy;
mod pipeline;
mod reading;
mod remote;
mod replica;
mod run;
mod samples;
pub(crate) mod trials;
mod warnings;
mod worker;

use std::path::Path;

use coracle::EntryId;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use admission::Check;
pub(crate) use backend::{Backend, Position, Task};
pub use builder::Builder;
pub(crate) use builder::options;
pub(crate) use encoding::{decode_response as decode_value, encode_response as encode_value};
pub(crate) use envelope::Content;
pub(crate) use envelope::{Envelope, Reply};
pub use handle::ServiceHandle;
pub use leadership::Leadership;
pub use remote::Remote;
pub use replica::Replica;
pub(crate) use run::Run;
pub(crate) use worker::ServiceWorker;

use crate::failure::Failure;
use crate::guards::hash::hash_bytes;

/// A state that every member holds, and the commands that change it.
///
/// Start it with [`Server::service`](crate::Server::service), and reach it from other processes
/// with [`Remote`]. The crate's front page has an example.
///
/// The state is cloned on the member's thread for each snapshot and digest, and encoded on another.
/// Keep large values in an `Arc`, or in persistent collections, so that cloning takes much less than
/// an election timeout. A clone must not change with its original: change an `Arc` through
/// `Arc::make_mut`, and not through a `Mutex` or an atomic inside it.
///
/// Commands, responses and the state are stored as MessagePack with their field and variant names. A
/// command or a snapshot that would not decode, or would lose structure, is refused with the reason. A
/// field with `#[serde(skip)]` or `skip_serializing` is never serialized, so nothing notices that it is
/// lost, except a test with `coracle-testing`.
///
/// # Upgrades
///
/// A member never loses structure that another build wrote: a field, a variant or an element. The
/// leader refuses such a command, and a member stops at such a snapshot or committed command. A scalar
/// that reads back differently only logs a warning, so narrowing a type is at your own risk.
///
/// So add variants and fields freely, and give each new field a `#[serde(default)]`. Never change
/// what an existing command does: members apply it at different times, with different versions.
pub trait Service: Clone + Serialize + DeserializeOwned + Send + 'static {
    /// Tells this service's members, clients and directories from those of others. It has 1 to 64
    /// bytes, and must never change.
    const NAME: &'static str;

    /// The fields of earlier versions whose data this one discards on purpose. Losing any other field
    /// stops the member.
    ///
    /// An entry is a place: `state` or `command`, and the serialized names of the fields and variants
    /// that lead there, such as `"state.jobs.owner"` or `"command.Push.owner"`. Collections add no
    /// name, nor do the variants of an enum with `tag` or `untagged`. An entry may leave out the start
    /// of its place, as a recursive type needs. A bare name thus matches every field of that name, even
    /// a later one, and logs a warning. A place that this version still has stays guarded inside.
    const RETIRED_FIELDS: &'static [&'static str] = &[];

    /// The places whose type this version has changed on purpose, written as for
    /// [`RETIRED_FIELDS`](Self::RETIRED_FIELDS). `"state"` and `"command"` mean the whole value.
    ///
    /// Names may become data there, as when an enum becomes a `String` or a struct becomes a map,
    /// and a scalar may change without a warning. A field or an element that the new type ignores
    /// still stops the member. A place that is in both lists is not checked at all, so its
    /// conversion may discard data.
    const CONVERTED_FIELDS: &'static [&'static str] = &[];

    /// A request to change the state.
    type Command: Serialize + DeserializeOwned + Send + 'static;

    /// The result of a command.
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Applies a command. It must do the same on every member, so it must not use clocks, random
    /// numbers, I/O or the order of a `HashMap`. A panic ends the member: return an error instead.
    ///
    /// It must be quick, because the member sends no heartbeat meanwhile. Otherwise start the member
    /// with [`slow`](Builder::slow).
    fn apply(&mut self, command: Self::Command) -> Self::Response;

    /// The number by which members compare their states: by default the [`digest`] of all of it.
    ///
    /// Override it if equal states can serialize differently, as with a set that is written as a list
    /// in any order. A version may add or change the override: two builds have diverged only if
    /// their serialized states differ too.
    fn digest(&self) -> u64 {
        digest(self)
    }
}

/// Hashes a value, with the same result on every platform.
///
/// The order of entries does not count in any map, nor in any crate's `HashSet` or `BinaryHeap`. It
/// counts in all other sequences.
pub fn digest(value: &impl Serialize) -> u64 {
    fingerprint::ordered(value).map_or_else(|why| hash_bytes(why.as_bytes()), |it| it.digest)
}

/// Like [`recover`](crate::recover), for a service with this initial state.
///
/// # Errors
/// As that function.
pub fn recover<S: Service>(path: impl AsRef<Path>, initial: S) -> Result<EntryId, Failure> {
    let replica = Replica::new(initial);
    replica.admission().others = Some(Vec::new());
    let faults = replica.faults().clone();
    crate::recover(path, replica).map_err(|failure| {
        let advise = |why| {
            format!("the state has no snapshot, because {why}; correct its type, and try again")
        };
        match (faults.stop.get().or_else(|| faults.snapshot.get().map(advise)), failure) {
            (Some(why), Failure::Refused(_)) => Failure::refused(why),
            (_, failure) => failure,
        }
    })
}
