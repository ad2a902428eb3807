//! The syntax of `coracle.toml`, and the checks that need nothing but its text.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;

use coracle_server::internal::address::normalize;
use coracle_server::internal::limits::MAX_NODES;
use serde::Deserialize;
use toml::{Spanned, Value};

use super::options::{KnownOptions, resolve};
use super::{ConfigFile, Machine, VERSION, default_data_dir, unknown_machine};
use crate::settings::legacy::respelled;
use crate::settings::machines::check_name;
use crate::settings::toml_file::Source;
use crate::system::files;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct RawConfig {
    #[serde(rename = "version")]
    _version: i64,
    name: Option<Spanned<String>>,
    key_file: Option<Spanned<PathBuf>>,
    #[serde(default)]
    node: Table<Value>,
    #[serde(default)]
    machines: Table<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as { id = 1, address = \"10.0.0.1:9000\" }")]
struct Entry {
    id: Spanned<u32>,
    address: Spanned<String>,
    #[serde(default)]
    witness: bool,
}

type Table<T> = BTreeMap<Spanned<String>, T>;

pub fn parse(source: &Source<'_>) -> io::Result<ConfigFile> {
    let known = KnownOptions::new();
    check_outline(source, &known)?;
    let RawConfig { name, key_file, node, machines, .. } = source.parse()?;
    let directory = files::parent(source.path);
    let listed = list_machines(source, machines)?;
    if let Some(name) = &name
        && listed.iter().all(|machine| machine.name != *name.get_ref())
    {
        return Err(source.error(name.span(), unknown_machine(name.get_ref(), &listed)));
    }
    if let Some(file) = key_file.as_ref().filter(|file| file.get_ref().as_os_str().is_empty()) {
        return Err(source.error(file.span(), "`key-file` is empty"));
    }
    let key_file = key_file.map(|file| {
        resolve(directory, file.get_ref()).map_err(|why| source.error(file.span(), why))
    });
    let (mut options, mut data_dir) = (Vec::new(), default_data_dir(source.path));
    for (key, value) in &node {
        let option = match key.get_ref().as_str() {
            key @ ("version" | "name" | "key-file") => {
                Err(format!("`{key}` belongs at the top, before the first table"))
            }
            key => known.option(key, respelled(key, value).as_ref().unwrap_or(value), directory),
        };
        let option = option.map_err(|why| source.error(key.span(), why))?;
        match option.value() {
            Some(path) if option.key == "data-dir" => data_dir = path.into(),
            _ => options.push(option),
        }
    }
    Ok(ConfigFile {
        path: source.path.to_owned(),
        name: name.map(Spanned::into_inner),
        key_file: key_file.transpose()?,
        data_dir,
        options,
        listed,
    })
}

/// Where the text has this machine's id.
pub fn own_id(source: &Source<'_>) -> io::Result<Range<usize>> {
    let RawConfig { name, machines, .. } = source.parse()?;
    let own = name.and_then(|name| Some(machines.get(&name)?.id.span()));
    own.ok_or_else(|| source.error(0..0, "it does not list this machine"))
}

/// Checks the version before anything else, since a later one may have other keys.
fn check_outline(source: &Source<'_>, known: &KnownOptions) -> io::Result<()> {
    let top: Table<Value> = source.parse()?;
    if let Some((key, version)) = top.iter().find(|(key, _)| key.get_ref() == "version") {
        let why = match version.as_integer() {
            Some(VERSION) => None,
            Some(later) if later > VERSION => Some(format!(
                "the file has version {later}, and this program reads version {VERSION}: upgrade it"
            )),
            _ => Some(format!("write `version = {VERSION}`")),
        };
        why.map_or(Ok(()), |why| Err(source.error(key.span(), why)))?;
    }
    top.keys().find(|key| known.has(key.get_ref())).map_or(Ok(()), |key| {
        Err(source.error(key.span(), format!("`{}` belongs in the table [node]", key.get_ref())))
    })
}

fn list_machines(source: &Source<'_>, table: Table<Entry>) -> io::Result<Vec<Machine>> {
    let mut entries: Vec<_> = table.into_iter().collect();
    entries.sort_by_key(|(name, _)| name.span().start);
    let mut machines: Vec<Machine> = Vec::new();
    for (name, Entry { id, address, witness }) in entries {
        let (id, fail) = (id.into_inner(), |why: String| source.error(name.span(), why));
        check_name(name.get_ref()).map_err(fail)?;
        let address =
            check_address(address.get_ref()).map_err(|why| source.error(address.span(), why))?;
        if let Some(other) = machines.iter().find(|it| it.id == id || it.address == address) {
            let what = if other.id == id { "id" } else { "address" };
            return Err(fail(format!("`{}` has the {what} of `{}`", name.get_ref(), other.name)));
        }
        if machines.len() == MAX_NODES {
            return Err(fail(format!("a cluster has at most {MAX_NODES} machines")));
        }
        machines.push(Machine { name: name.into_inner(), id, address, witness, typed: None });
    }
    if machines.iter().all(|machine| machine.witness) {
        let why = "[machines] lists no server, such as a = { id = 1, address = \"10.0.0.1:9000\" }";
        return Err(source.error(0..0, why));
    }
    machines.sort_by_key(|machine| machine.id);
    Ok(machines)
}

fn check_address(text: &str) -> Result<String, String> {
    let address = normalize(text).map_err(|error| error.to_string())?;
    let is_wildcard = address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_unspecified());
    if is_wildcard || address.starts_with(':') || address.contains([' ', ',', ';']) {
        return Err(format!("{text:?} is not an address at which other machines can reach one"));
    }
    // The default port of flags is not the one that `init` chooses.
    if text.rsplit_once(':').is_none_or(|(_, port)| port.trim().parse::<u16>().is_err()) {
        return Err(format!("{text:?} needs a port, as in \"10.0.0.1:9000\""));
    }
    Ok(address)
}
