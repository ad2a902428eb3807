//! Prints a line for each public item of a library. A later version must keep each line. A type
//! that programs match or build as a whole must not grow, so one line lists all of its parts.
//!
//! `coracle-interface FILE` reads what `rustdoc --output-format json` has written.

use std::collections::BTreeSet;
use std::error::Error;

use public_api::{Builder, PublicItem};
use rustdoc_types::{
    Attribute, Crate, FORMAT_VERSION, Id, Item, ItemEnum, StructKind, VariantKind,
};
use serde_json::Value;

fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args().nth(1).ok_or("usage: coracle-interface FILE")?;
    let json: Value = serde_json::from_str(&std::fs::read_to_string(&path)?)?;
    let version = &json["format_version"];
    if *version != FORMAT_VERSION {
        println!(
            "this compiler writes version {version} of rustdoc's JSON, and not {FORMAT_VERSION}"
        );
        std::process::exit(OTHER_COMPILER);
    }
    let library: Crate = serde_json::from_value(json)?;
    let items = Builder::from_rustdoc_json(path).omit_blanket_impls(true).build()?;
    let lines: BTreeSet<String> =
        items.items().flat_map(|item| lines(&library, item)).flatten().collect();
    lines.iter().for_each(|line| println!("{line}"));
    Ok(())
}

/// The item, and its parts if it may have no more of them.
fn lines(library: &Crate, item: &PublicItem) -> [Option<String>; 2] {
    let own = name(library, &library.root).unwrap_or_default();
    let mut line = shorten(own, &item.to_string());
    if line.starts_with("pub struct ") && line.ends_with(PRIVATE) {
        line.truncate(line.len() - PRIVATE.len());
    }
    let is_derived = item.parent_id().is_some_and(|id| is_derived(library, id));
    let is_auto = |name: &&str| line.starts_with("impl") && line.contains(*name);
    let depends = line.contains(" where ");
    if is_derived || ITS_OWN.iter().any(is_auto) || depends && SHARED.iter().any(is_auto) {
        return [None, None];
    }
    let parts = if ONLY_READ.iter().any(|name| line.starts_with(name)) {
        None
    } else {
        parts(library, item.id()).map(|parts| format!("{line} = {}", parts.join(" | ")))
    };
    [Some(line), parts]
}

/// Leaves out the modules of what other libraries have, since it stands there with those in which it is written, and
/// not with those by which programs name it.
fn shorten(own: &str, line: &str) -> String {
    let is_of_path = |it: char| it.is_alphanumeric() || "_:".contains(it);
    let mut short = String::new();
    let mut rest = line;
    while let Some(start) = rest.find(is_of_path) {
        let (before, path) = rest.split_at(start);
        let (path, behind) = path.split_at(path.find(|it| !is_of_path(it)).unwrap_or(path.len()));
        let (library, inside) = path.split_once("::").unwrap_or((path, ""));
        // Programs name these in `std`, wherever it defines them.
        let is_io = ["core", "alloc"].contains(&library) && inside.starts_with("io::");
        let library = if is_io { "std" } else { library };
        let is_upper = |name: &&str| name.starts_with(char::is_uppercase);
        let named = inside.split("::").position(|name| is_upper(&name));
        short.push_str(before);
        match named {
            Some(modules) if modules > 0 && !library.is_empty() && library != own => {
                short.push_str(library);
                inside.split("::").skip(modules).for_each(|name| short.extend(["::", name]));
            }
            // `Infallible` is an alias of `!`.
            _ if path == "never" => short.push_str("core::Infallible"),
            _ => short.push_str(path),
        }
        rest = behind;
    }
    short + rest
}

/// The functions of a derived implementation are no news beside the implementation.
fn is_derived(library: &Crate, id: Id) -> bool {
    library.index.get(&id).is_some_and(|it| it.attrs.contains(&Attribute::AutomaticallyDerived))
}

/// The names of all parts of what is matched or built as a whole, or must be implemented.
fn parts(library: &Crate, id: Id) -> Option<Vec<&str>> {
    let item = library.index.get(&id)?;
    if item.attrs.contains(&Attribute::NonExhaustive) {
        return None;
    }
    let named = |ids: &[Id]| ids.iter().filter_map(|id| name(library, id)).collect();
    match &item.inner {
        ItemEnum::Enum(it) => Some(named(&it.variants)),
        ItemEnum::Struct(it) => match &it.kind {
            StructKind::Plain { fields, has_stripped_fields: false } => Some(named(fields)),
            // The line itself has them all.
            StructKind::Unit | StructKind::Tuple(_) | StructKind::Plain { .. } => None,
        },
        ItemEnum::Variant(it) => match &it.kind {
            VariantKind::Struct { fields, .. } => Some(named(fields)),
            VariantKind::Plain | VariantKind::Tuple(_) => None,
        },
        ItemEnum::Trait(it) => {
            let needed = it.items.iter().filter(|id| library.index.get(id).is_some_and(is_needed));
            Some(needed.filter_map(|id| name(library, id)).collect())
        }
        _ => None,
    }
}

fn name<'a>(library: &'a Crate, id: &Id) -> Option<&'a str> {
    library.index.get(id)?.name.as_deref()
}

/// Whether an implementation of the trait must have it.
fn is_needed(item: &Item) -> bool {
    match &item.inner {
        ItemEnum::Function(it) => !it.has_body,
        ItemEnum::AssocType { type_, .. } => type_.is_none(),
        ItemEnum::AssocConst { value, .. } => value.is_none(),
        _ => false,
    }
}

/// One field without a name that programs cannot reach: such a struct may take any other form.
const PRIVATE: &str = "(_)";
/// The exit status for versions of rustdoc-types and public-api that do not fit the compiler.
const OTHER_COMPILER: i32 = 3;
/// Which of these there are changes with the compiler.
const ITS_OWN: [&str; 6] = [
    "core::Freeze ",
    "core::StructuralPartialEq ",
    "core::Unpin ",
    "core::UnsafeUnpin ",
    "core::RefUnwindSafe ",
    "core::UnwindSafe ",
];
/// On what these depend is said by private fields, too.
const SHARED: [&str; 2] = ["core::Send ", "core::Sync "];
/// Programs read these, and only the libraries build them. So they may have more fields.
const ONLY_READ: [&str; 14] = [
    "pub struct coracle::ClientCounters",
    "pub struct coracle::Counters",
    "pub struct coracle::Entry<",
    "pub struct coracle::Limits",
    "pub struct coracle::PeerStatus",
    "pub struct coracle::ProgressStatus",
    "pub struct coracle::Status",
    "pub struct coracle_disk::Damage",
    "pub struct coracle_disk::Kept",
    "pub struct coracle_disk::Recovered",
    "pub struct coracle_disk::Stored",
    "pub struct coracle_disk::Summary",
    "pub struct coracle_flash::Recovered",
    "pub struct coracle_flash::RecoveredSnapshot",
];

#[cfg(test)]
mod tests {
    use super::shorten;

    #[test]
    fn standard_types_have_the_names_that_programs_use() {
        let line = "core::io::error::Result<core::result::Result<(), never>>";
        assert_eq!(shorten("a", line), "std::Result<core::Result<(), core::Infallible>>");
    }

    #[test]
    fn what_others_have_stands_without_their_modules() {
        let line = "pub fn a::b::C::d(&self, &core::fmt::Formatter<'_>, a::e::F) -> x::y::Z::W";
        let short = "pub fn a::b::C::d(&self, &core::Formatter<'_>, a::e::F) -> x::Z::W";
        assert_eq!(shorten("a", line), short);
        assert_eq!(
            shorten("a", "impl<T> core::Sync for a::B<T>"),
            "impl<T> core::Sync for a::B<T>"
        );
    }
}
