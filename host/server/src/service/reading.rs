//! Decodes commands and states, unless some of their structure would be lost.

use std::borrow::Cow;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::build::Build;
use super::encoding::{COMMAND, Document, Rules};
use super::ledger::Ledger;
use super::{Service, legacy, warnings};

pub fn rules<S: Service>(root: &'static str) -> Rules<'static> {
    let stamp = Some(Build::of::<S>().stamp());
    Rules { root, retired: S::RETIRED_FIELDS, converted: S::CONVERTED_FIELDS, stamp }
}

/// Decodes a committed command.
pub fn command<S: Service>(bytes: &[u8]) -> Result<S::Command, String> {
    read::<S, _>(COMMAND, bytes.into(), None)
        .map_err(|why| format!("this build does not know a committed command: {why}; {UPGRADE}"))
}

/// Decodes a command, or a state with the `ledger` of its snapshot.
pub fn read<S: Service, T: Serialize + DeserializeOwned>(
    root: &'static str,
    bytes: Cow<'_, [u8]>,
    ledger: Option<&Ledger>,
) -> Result<T, String> {
    let mut document = Document::parse(bytes)?;
    let (value, findings) = document.read(rules::<S>(root))?;
    if let Some(loss) = &findings.loss
        && (document.has_notes() || !legacy::tolerates::<S>(root, loss, ledger))
    {
        return Err(loss.with_place() + &loss.advice());
    }
    warnings::of_findings::<S>(&findings);
    Ok(value)
}

const UPGRADE: &str = "the data is intact, so start a version that knows it: a newer version, or, if the \
    command was dropped, the one before, until `compact` has succeeded. A new field needs a \
    `#[serde(default)]`";
