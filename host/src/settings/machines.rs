//! The machines of a cluster by name.
//!
//! The member list has only ids and addresses. Names are in the registry, a hidden key of the store.

pub mod cache;

use std::io;
use std::net::SocketAddr;

use coracle_server::MemberList;
use coracle_server::internal::address::{normalize, place};
use coracle_store::internal::DISTANT;
use coracle_store::{Change, Client, Store, StoreError};
use serde::{Deserialize, Serialize};

/// A machine that runs a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// Its name, or its id in digits if it has none.
    pub name: String,
    pub id: u32,
    /// Where the others reach it, as `HOST:PORT`.
    pub address: String,
    pub witness: bool,
    /// The `HOST:PORT` that it was set up with, if that has a host name and `address` was resolved from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub typed: Option<String>,
}

impl Machine {
    /// A server of which only the address is known.
    pub fn unnamed(address: SocketAddr) -> Self {
        let address = address.to_string();
        Self { name: address.clone(), id: 0, address, witness: false, typed: None }
    }

    /// The same machine with its address as it was typed, which is how files and the registry list it.
    pub fn as_typed(&self) -> Self {
        let address = self.typed.as_ref().unwrap_or(&self.address).clone();
        Self { address, typed: None, ..self.clone() }
    }

    /// Whether it has a name. A node that was started with flags has none.
    pub fn has_name(&self) -> bool {
        check_name(&self.name).is_ok()
    }
}

/// Checks that a name is safe in files and messages, and cannot be taken for an id.
///
/// # Errors
/// A message with the rule.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it))
        && !name.chars().all(|it| it.is_ascii_digit());
    is_valid.ok_or_else(|| {
        format!(
            "{name:?} cannot be a machine's name: use up to {MAX_NAME_BYTES} letters, digits, - and _, \
             start with a letter or digit, and not digits alone"
        )
    })
}

/// This address, unless it is written in numbers.
pub fn with_host_name(address: &str) -> Option<String> {
    address.parse::<SocketAddr>().is_err().then(|| address.to_owned())
}

/// Whether `listed` can be the address of a node that listens on `listen`.
pub fn fits(listed: &str, listen: &str) -> bool {
    let (Ok(listed), Ok(listen)) = (normalize(listed), normalize(listen)) else { return false };
    let port = listen.trim_start_matches("0.0.0.0").trim_start_matches("[::]");
    listed == listen || port.starts_with(':') && listed.ends_with(port)
}

/// The machines that have joined or are about to. Removed ones stay until their name or address is
/// taken, so that their ids are not used again.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Registry {
    pub machines: Vec<Machine>,
    /// The version of the key when it was read.
    #[serde(skip)]
    version: Option<u64>,
}

impl Registry {
    /// Reads the registry without raising the cluster's level.
    ///
    /// # Errors
    /// If the cluster does not answer, or the value is not understood.
    pub fn read(client: &mut Client) -> io::Result<Self> {
        let Some(found) = client.read_at(KEY, 0).map_err(io::Error::other)? else {
            return Ok(Self::default());
        };
        Ok(Self { version: Some(found.version), ..Self::parse(&found.value)? })
    }

    /// The registry in a backup's store.
    ///
    /// # Errors
    /// If the value is not understood.
    pub fn of(store: &Store) -> io::Result<Self> {
        store.get(KEY, 0).map_or_else(|| Ok(Self::default()), |found| Self::parse(&found.value))
    }

    fn parse(value: &[u8]) -> io::Result<Self> {
        serde_json::from_slice(value).map_err(|error| {
            io::Error::other(format!("the cluster's list of names is not understood: {error}"))
        })
    }

    /// Whether it was written after a restore or recovery, which skips 2^40 versions.
    pub fn is_renewed(&self) -> bool {
        self.version.is_some_and(|version| version >= DISTANT)
    }

    /// Whether a machine is registered with its name and id.
    pub fn knows(&self, machine: &Machine) -> bool {
        self.machines.iter().any(|it| (it.id, &it.name) == (machine.id, &machine.name))
    }

    /// Registers a machine in place of those with its name or id.
    ///
    /// # Errors
    /// If the cluster does not take the change.
    pub fn enter(client: &mut Client, machine: &Machine) -> io::Result<()> {
        loop {
            let mut registry = Self::read(client)?;
            registry.machines.retain(|it| it.id != machine.id && it.name != machine.name);
            registry.machines.push(machine.clone());
            if registry.write(client)? {
                return Ok(());
            }
        }
    }

    /// Stores the registry. Returns `false` if it was changed since it was read.
    ///
    /// # Errors
    /// If the cluster does not take the change.
    pub fn write(&self, client: &mut Client) -> io::Result<bool> {
        let change = match self.version {
            Some(version) => Change::new().if_version(KEY, version),
            None => Change::new().if_absent(KEY),
        };
        match client.change(&change.set(KEY, serde_json::to_vec(self)?)) {
            Ok(_) => Ok(true),
            Err(StoreError::Unmet { .. }) => Ok(false),
            Err(error) => Err(io::Error::other(error)),
        }
    }

    /// The members of a list, with their names. One without an address is left out.
    pub fn members(&self, list: &MemberList) -> Vec<Machine> {
        let mut machines: Vec<Machine> = (list.members.iter())
            .filter_map(|member| {
                let id = member.member.id.0;
                let known = self.machines.iter().find(|it| it.id == id && it.has_name());
                let name = known.map_or_else(|| id.to_string(), |known| known.name.clone());
                let address = place(&member.address)?.to_string();
                let typed = known.and_then(|known| with_host_name(&known.address));
                Some(Machine { name, id, address, witness: member.is_witness(), typed })
            })
            .collect();
        // A member that lost its data is listed twice until it has caught up.
        machines.dedup_by_key(|machine| machine.id);
        machines
    }
}

const KEY: &[u8] = b"\0machines";
const MAX_NAME_BYTES: usize = 63;
