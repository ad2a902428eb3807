//! `coracle client del --prefix --in-steps`: deletes any number of keys.

use coracle_store::Client;

use super::error::ClientError;
use super::outcome::Outcome;
use crate::text::commands::printable;
use crate::text::progress::Meter;

/// Deletes the keys that begin with a prefix.
///
/// # Errors
/// If a step was refused, or its outcome is unknown.
pub fn run(prefix: &str, client: &mut Client) -> Result<Outcome, ClientError> {
    let ((meter, _), mut deleted) = (Meter::for_list(client), 0);
    let count = |keys| {
        deleted = keys;
        meter.count_keys(keys, None);
    };
    match meter.during("deleting", || client.delete_in_steps(prefix, count)) {
        Ok(applied) => {
            let what = format!("del-prefix {}", printable(prefix.as_bytes()));
            Ok(Outcome::Changed { what, applied })
        }
        Err(error) if deleted == 0 && !error.is_unknown() => Err(error.into()),
        Err(error) => Err(ClientError::Unfinished { deleted, error }),
    }
}
