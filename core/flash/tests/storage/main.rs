//! The flash storage on simulated NOR flash.

mod ageing;
mod crash;
mod damage;
mod first_start;
mod full;
mod images;
#[path = "../../../tests/protocol/support/shared.rs"]
mod kit;
mod node;
mod nor;
mod record;
mod ring;
mod script;
mod start;
mod witness;
