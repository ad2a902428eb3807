//! Real processes that answer HTTP.

mod access;
mod cluster;
mod integer;
mod keys;
#[path = "../kit/mod.rs"]
mod kit;
mod live;
mod locks;
mod operating;
mod page;
mod script;
mod web;
