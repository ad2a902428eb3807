//! The program as a user meets it: real processes, real datagrams, standard input and output.

mod addresses;
mod backup;
mod bench;
#[cfg(feature = "zeromq")]
mod broker;
mod client;
mod cluster;
mod containers;
mod durable;
mod ending;
mod examples;
mod exercises;
mod forms;
mod health;
mod hold;
#[cfg(feature = "http")]
mod http;
#[path = "../kit/mod.rs"]
mod kit;
mod leaving;
mod logs;
mod members;
mod node;
mod pages;
mod promises;
mod sealed;
mod service;
mod setup;
mod status;
mod store;
mod typed;
mod unread;
mod witness;
