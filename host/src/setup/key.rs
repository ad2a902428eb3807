//! `coracle key`: creates, derives and rotates keys.

mod rotation;

use std::io;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use coracle::Key;

use crate::os;
use crate::settings::config_file::{self, ConfigFile};
use crate::settings::key::{VARIABLE, keys, line, new, open, parts};
use crate::text::print::print;

/// Arguments of `coracle key`.
#[derive(Args)]
pub struct KeyArguments {
    #[command(subcommand)]
    kind: Kind,
}

impl KeyArguments {
    /// Whether a new key is requested. `--key-file` is not read then, since it may be the output.
    pub const fn is_new(&self) -> bool {
        matches!(self.kind, Kind::New { .. })
    }
}

#[derive(Subcommand)]
enum Kind {
    /// Create a key for the nodes of a cluster
    New {
        /// The key file whose key is being rotated
        ///
        /// The new key gets a name that no key in FILE has. Without this option, one key in 63
        /// has the same name as the old one, and cannot be used beside it.
        #[arg(long, value_name = "FILE")]
        replacing: Option<PathBuf>,
    },
    /// Accept another key beside the current one: step 1 of a rotation
    ///
    /// Run it with --new on one machine, and paste the key that it prints on all others.
    Add {
        /// Create the key and print it [default: read it from standard input]
        #[arg(long)]
        new: bool,
    },
    /// Seal with the key of this name, once all members accept it: step 2 of a rotation
    Switch(rotation::Step),
    /// Stop accepting the key of this name, once no member seals with it: step 3 of a rotation
    Retire(rotation::Step),
    /// Derive an operator key from --key-file
    Operator,
    /// Derive a client key from --key-file
    Client,
    /// Show the names of the keys in --key-file, as `coracle status` does
    Name,
    /// Derive the HTTP bearer token from --key-file
    #[cfg(feature = "http")]
    Http,
    /// Derive the HTTP bearer token that may also download backups
    #[cfg(feature = "http")]
    HttpOperator,
    /// Derive the HTTP bearer token that allows only status, health and metrics
    #[cfg(feature = "http")]
    HttpMonitor,
}

/// Prints a key, or the names of the loaded keys.
///
/// # Errors
/// If there is no key to derive from, or the output fails.
pub fn run(arguments: &KeyArguments) -> io::Result<()> {
    if !arguments.is_new() && keys().is_none() {
        config_file::current()?.map_or(Ok(()), ConfigFile::adopt)?;
    }
    let key = match &arguments.kind {
        Kind::New { replacing: None } => Some(new()?),
        Kind::New { replacing: Some(file) } => Some(successor(&open(file)?.keys(), new)?),
        Kind::Add { new } => return rotation::add(*new),
        Kind::Switch(step) => return rotation::switch(step),
        Kind::Retire(step) => return rotation::retire(step),
        Kind::Operator => first()?.operator(),
        Kind::Client => first()?.client(),
        Kind::Name => {
            let keys = keys().ok_or_else(missing)?.keys();
            let names: Vec<String> = keys.iter().map(name).collect();
            return print(&names.join("\n"));
        }
        #[cfg(feature = "http")]
        Kind::Http => return print_token(coracle_http::internal::token),
        #[cfg(feature = "http")]
        Kind::HttpOperator => return print_token(coracle_http::internal::operator_token),
        #[cfg(feature = "http")]
        Kind::HttpMonitor => return print_token(coracle_http::internal::monitor_token),
    };
    let key = key
        .ok_or_else(|| io::Error::other("the first key in the file has fewer rights than that"))?;
    os::protect_stdout()?;
    print(&line(&key))
}

#[cfg(feature = "http")]
fn print_token(derive: fn(&Key) -> Option<String>) -> io::Result<()> {
    let token = derive(&first()?);
    let token = token.ok_or_else(|| io::Error::other("no token can be derived from this key"))?;
    os::protect_stdout()?;
    print(&token)
}

/// Draws keys until one has a name that none of the `old` ones has.
fn successor(old: &[Key], mut draw: impl FnMut() -> io::Result<Key>) -> io::Result<Key> {
    loop {
        let key = draw()?;
        if old.iter().all(|other| other.name() != key.name()) {
            return Ok(key);
        }
    }
}

/// The file's first key, from which others are derived.
fn first() -> io::Result<Key> {
    let keys = keys().ok_or_else(missing)?.keys();
    let key = keys.into_iter().find(|key| *key != Key::Plain);
    key.ok_or_else(|| io::Error::other("the file has no key but `plain`"))
}

fn missing() -> io::Error {
    io::Error::other(format!(
        "name the file with the cluster's key: --key-file FILE, or {VARIABLE}"
    ))
}

/// A key as `coracle status` names it.
fn name(key: &Key) -> String {
    match key.name() {
        0 => "plain".to_owned(),
        name => format!("{} {name}", parts(key).0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_skips_keys_with_the_name_of_an_old_one() {
        let keys = || (0..=u8::MAX).map(|byte| Key::Member([byte; 32]));
        let old = keys().next().unwrap();
        let twin = keys().skip(1).find(|key| key.name() == old.name()).unwrap();
        let other = keys().find(|key| key.name() != old.name()).unwrap();
        let mut drawn = [twin, other].into_iter();
        let new = successor(&[Key::Plain, old], || Ok(drawn.next().unwrap())).unwrap();
        assert_eq!(new, other);
    }
}
