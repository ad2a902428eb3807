//! A database's commands, in the form that the log and its clients share with a service.

use std::marker::PhantomData;

use serde::{Deserialize, Serialize};

use super::Database;
use crate::service::Service;

/// The commands of a [`Database`], as a service without a state of its own.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub struct Commands<D>(pub(super) PhantomData<fn() -> D>);

impl<D> Clone for Commands<D> {
    fn clone(&self) -> Self {
        Self(PhantomData)
    }
}

impl<D: Database> Service for Commands<D> {
    const NAME: &'static str = D::NAME;
    const RETIRED_FIELDS: &'static [&'static str] = D::RETIRED_FIELDS;
    const CONVERTED_FIELDS: &'static [&'static str] = D::CONVERTED_FIELDS;
    type Command = D::Command;
    type Response = D::Response;

    fn apply(&mut self, _: D::Command) -> D::Response {
        unreachable!("only `Server::database` runs a database")
    }
}
