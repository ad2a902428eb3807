//! What `coracle-testing` and the simulators need from services and databases.

use std::path::PathBuf;

use coracle::internal::forward;

use crate::database::batch::Apply;
pub use crate::database::rows::Lists;
use crate::database::{Batch, Bookmark, Export, Import};
use crate::service::Replica;
pub use crate::service::envelope::{Envelope, Reply};
pub use crate::service::trials::{changes, convert, round_trip};
use crate::{Database, Server, database};

forward! {
    /// What the simulators need from the builder of a database.
    pub trait BuilderInternals[D: Database];
    impl[D: Database] BuilderInternals<D> for database::Builder<D> {
        fn into_server(self: Self, folder: PathBuf) -> Server<Replica>;
    }
}

forward! {
    /// Lets a simulation call a [`Database`] itself.
    pub trait BatchInternals['a, D: Database];
    impl['a, D: Database] BatchInternals<'a, D> for Batch<'a, D> {
        fn new(must_sync: bool, run: &'a mut dyn FnMut(Apply<'_, D>) -> database::Result<Bookmark>) -> Self;
        fn run_hashed(self: Self, apply: Apply<'_, D>) -> database::Result<Bookmark>;
    }
}

forward! {
    /// Lets a simulation create an [`Export`].
    pub trait ExportInternals['a];
    impl['a] ExportInternals<'a> for Export<'a> {
        fn new(write: &'a mut dyn FnMut(&[u8]) -> database::Result<()>) -> Self;
    }
}

forward! {
    /// Lets a simulation create and read an [`Import`].
    pub trait ImportInternals['a];
    impl['a] ImportInternals<'a> for Import<'a> {
        fn new(version: u32, lists: Lists, read: &'a mut dyn FnMut() -> database::Result<Option<Vec<u8>>>) -> Self;
        fn read_encoded(self: &mut Self) -> database::Result<Option<Vec<u8>>>;
    }
}
