//! `coracle client list`: a consistent listing of keys.

use std::io::{self, Write as _};
use std::process::ExitCode;

use coracle::Epoch;
use coracle_store::internal::{Reader, Span, json};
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
    let ListArguments { prefix, keys: keys_only, limit, after } = arguments;
    let (items, has_more) = if limit.is_none() && after.is_none() {
        let (meter, keys) = Meter::for_list(client);
        let count = |found| meter.count_keys(found, prefix.is_empty().then_some(keys));
        // Only JSON output with values needs the long ones in full.
        let listing = meter.during("listing", || {
            if *keys_only || !is_json {
                client.outline(prefix, count)
            } else {
                client.list(prefix, count)
            }
        });
        (listing?.items, false)
    } else {
        let bar = progress::show(client);
        let max_keys =
            limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
        let after = after.as_ref().map(String::as_bytes);
        let page = if is_json && !keys_only {
            client.need_versions()?;
            let span = Span { prefix: prefix.as_bytes(), after, most: max_keys };
            let entries = Reader::Session(client).list(span, true)?.entries;
            (entries.map(|entry| entry.to_item()).collect(), false)
        } else {
            client.page(prefix, after, max_keys).map(|page| (page.items, !page.is_last))?
        };
        bar.finish_and_clear();
        page
    };
    let mut output = io::BufWriter::new(os::stdout().lock());
    let mut lines = items.iter().map(|item| line(item, *keys_only, is_json, client.epoch()));
    let written = lines.try_for_each(|line| writeln!(output, "{}", inert(&line)));
    if let Err(why) = delivered(written.and_then(|()| output.flush())) {
        return Ok(failed(why));
    }
    if let Some(last) = items.last().filter(|_| has_more && !is_json) {
        complain(format_args!("there are more: --after '{}'", printable(&last.key)));
    }
    Ok(ExitCode::SUCCESS)
}

fn line(item: &Item, keys_only: bool, is_json: bool, epoch: Option<Epoch>) -> String {
    if is_json {
        return json::tagged(json::item(item, !keys_only), epoch).to_string();
    }
    if keys_only { printable(&item.key) } else { item_line(item) }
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
