//! Keeps a build away from a database that a command has changed which this build does not know.
//!
//! A service notices that by the fields of its state. A database's data is opaque, so its ledger
//! keeps an example of each shape of command instead.

use super::encoding::{COMMAND, Refusal, Rules, example};
use super::erased::Schema;
use super::ledger::Ledger;

/// Notes a command that has been applied.
pub fn note(schema: &Schema, ledger: &mut Ledger, shape: u64, command: &[u8]) {
    if let Some(place) = ledger.missing_example(shape) {
        // An empty example is not recreated.
        *place = Some((schema.example)(command).unwrap_or_default());
    }
}

/// Checks the examples in a snapshot's ledger, and forgets those of retired commands.
pub fn check(schema: &Schema, ledger: &mut Ledger) -> Result<(), String> {
    for place in ledger.examples() {
        // Earlier releases kept whole commands here, even those that the program has dropped since.
        place.take_if(|bytes| !example::is_example(bytes));
        let Some(bytes) = place else { continue };
        let rules = schema.rules(COMMAND);
        let read = |rules| (schema.check_command)(bytes, rules);
        match read(rules) {
            Ok(_) if read(Rules { retired: &[], converted: &[], ..rules }).is_ok() => {}
            // The lists' entries can then go after the next snapshot.
            Ok(_) => *place = (schema.example)(bytes),
            Err(Refusal::Undecodable(_)) if is_retired(schema, bytes) => *place = None,
            Err(refusal) => return Err(explain(&refusal, bytes)),
        }
    }
    Ok(())
}

fn is_retired(schema: &Schema, bytes: &[u8]) -> bool {
    let mut places = schema.retired.iter().filter_map(|place| place.strip_prefix("command."));
    schema.retired.contains(&COMMAND)
        || places.any(|place| place.split('.').all(|name| example::has_name(bytes, name)))
}

fn explain(refusal: &Refusal, bytes: &[u8]) -> String {
    let advice = match refusal {
        Refusal::Undecodable(_) => format!(
            ". If you have removed that command for good, list `command{}` in `RETIRED_FIELDS`",
            example::variant(bytes).map(|name| format!(".{name}")).unwrap_or_default()
        ),
        Refusal::Differs(_) => String::new(),
    };
    format!(
        "this build does not know a command that has changed the database: {}. The data is intact: \
         start a build that knows it{advice}",
        refusal.with_advice()
    )
}
