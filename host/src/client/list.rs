//! `coracle client list`: a consistent listing of keys.

use std::io::{self, Write as _};
use std::process::ExitCode;

use coracle::Epoch;
use coracle_store::internal::json;
use coracle_store::{Client, Content, Item};

use super::arguments::ListArguments;
use super::error::ClientError;
use crate::os;
use crate::text::commands::printable;
use crate::text::logging::inert;
use crate::text::print::{complain, delivered, failed};
use crate::text::progress::{self, Meter};

/// Lists the keys that begin with a prefix, or one page of them.
///
/// # Errors
/// If no node answers.
pub fn run(
    arguments: &ListArguments,
    is_json: bool,
    client: &mut Client,
) -> Result<ExitCode, ClientError> {
    let ListArguments { prefix, keys: is_brief, limit, after } = arguments;
    let (items, has_more) = if limit.is_none() && after.is_none() {
        let (meter, keys) = Meter::for_list(client);
        let count = |found| meter.count_keys(found, prefix.is_empty().then_some(keys));
        // Only JSON output with values needs the long ones in full.
        let listing = meter.during("listing", || {
            if *is_brief || !is_json {
                client.outline(prefix, count)
            } else {
                client.list(prefix, count)
            }
        });
        (listing?.items, false)
    } else {
        let bar = progress::show(client);
        let most = limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
        let page = client.page(prefix, after.as_ref().map(String::as_bytes), most)?;
        let is_whole = !is_json || *is_brief;
        let items = if is_whole { page.items } else { with_long_values(page.items, client)? };
        bar.finish_and_clear();
        (items, !page.is_last)
    };
    let mut output = io::BufWriter::new(os::stdout().lock());
    let mut lines = items.iter().map(|item| line(item, *is_brief, is_json, client.epoch()));
    let written = lines.try_for_each(|line| writeln!(output, "{}", inert(&line)));
    if let Err(why) = delivered(written.and_then(|()| output.flush())) {
        return Ok(failed(why));
    }
    if let Some(last) = items.last().filter(|_| has_more && !is_json) {
        complain(format_args!("there are more: --after '{}'", printable(&last.key)));
    }
    Ok(ExitCode::SUCCESS)
}

/// Fetches the long values that a page omits. A value that changed meanwhile comes with its new
/// version.
fn with_long_values(items: Vec<Item>, client: &mut Client) -> Result<Vec<Item>, ClientError> {
    let mut whole = Vec::with_capacity(items.len());
    for mut item in items {
        if item.value.whole().is_none() {
            let Some(found) = client.read(&item.key)? else { continue };
            (item.version, item.value) = (found.version, Content::Whole(found.value));
        }
        whole.push(item);
    }
    Ok(whole)
}

fn line(item: &Item, is_brief: bool, is_json: bool, epoch: Option<Epoch>) -> String {
    if is_json {
        return json::tagged(json::item(item, !is_brief), epoch).to_string();
    }
    if is_brief { printable(&item.key) } else { item_line(item) }
}

/// Formats a key with its value, or with the length of a long value.
pub fn item_line(item: &Item) -> String {
    let key = printable(&item.key);
    match &item.value {
        Content::Whole(value) => format!("{key} = {}", printable(value)),
        Content::Long(length) => format!("{key}: {length} bytes"),
        _ => format!("{key}: a value of a later version"),
    }
}
