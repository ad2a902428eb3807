//! A client's operations on the store's keys.

use std::time::Duration;

use coracle::Outcome;
use coracle_machines::{Key, store};

use super::{Client, DATAGRAM, Failure};
use crate::changes::{CHANGED_KEYS, KeyChange, Values};

impl Client {
    /// Runs a store command. Returns the resulting version and the response, which is never a
    /// refusal.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn command(
        &mut self,
        command: &store::Command<'_>,
        limit: Duration,
    ) -> Result<(u64, store::Response), Failure> {
        let mut buffer = [0; DATAGRAM];
        let bytes = postcard::to_slice(command, &mut buffer);
        let bytes = bytes.map_err(|_| Failure::NothingHappened)?;
        self.client.command(bytes).map_err(|_| Failure::NothingHappened)?;
        let (version, response) = self.finish(limit, |outcome| match outcome {
            Outcome::Applied { entry, response } => {
                Some((entry.index.0, postcard::from_bytes::<store::Response>(response).ok()?))
            }
            _ => None,
        })?;
        match response {
            store::Response::Refused(_) => Err(Failure::NothingHappened),
            _ => Ok((version, response)),
        }
    }

    /// Sets a key, and returns the resulting version.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn write(&mut self, key: &str, value: u64, limit: Duration) -> Result<u64, Failure> {
        let (key, value) = (key.as_bytes(), &value.to_le_bytes());
        self.command(&store::Command::Set { key, value }, limit).map(|(version, _)| version)
    }

    /// Sets a key if it has the expected value, or is unset for `None`. Returns the new version, or
    /// else the existing value's version, which is zero for an unset key.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn compare_and_set(
        &mut self,
        key: &str,
        expected: Option<u64>,
        value: u64,
        limit: Duration,
    ) -> Result<Result<u64, u64>, Failure> {
        let key = key.as_bytes();
        let (expected, value) = (expected.map(u64::to_le_bytes), value.to_le_bytes());
        let is = expected
            .as_ref()
            .map_or(store::Expected::Absent, |bytes| store::Expected::Value(bytes));
        let (value, life) = (store::Value::Whole(&value), store::Life::Forever);
        let mut room = [[0; 100]; 2];
        let [first, second] = &mut room;
        let conditions = store::List::write([store::Condition { key, is }], first);
        let operations = store::List::write([store::Operation::Set { key, value, life }], second);
        let command = store::Command::Change {
            conditions: conditions.expect("there is room"),
            operations: operations.expect("there is room"),
        };
        match self.command(&command, limit)? {
            (version, store::Response::Done) => Ok(Ok(version)),
            (_, store::Response::Unmet { version, .. }) => Ok(Err(version)),
            _ => Err(Failure::Unknown),
        }
    }

    /// Changes several keys, named by number, if all conditions hold. Returns whether it did.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`.
    pub fn change_keys(&mut self, change: &KeyChange, limit: Duration) -> Result<bool, Failure> {
        // Lists omit keys that begin with a zero byte.
        let name = |key| [u8::try_from(key).expect("there are few") + FIRST_KEY];
        let names: Vec<[u8; 1]> = (0..CHANGED_KEYS).map(name).collect();
        let values: Vec<[u8; 8]> = change
            .expected
            .iter()
            .chain(&change.to)
            .map(|it| it.1.unwrap_or(0).to_le_bytes())
            .collect();
        let (expected, to) = values.split_at(change.expected.len());
        let conditions = change.expected.iter().zip(expected).map(|((key, value), bytes)| {
            let is = value.map_or(store::Expected::Absent, |_| store::Expected::Value(bytes));
            store::Condition { key: &names[*key], is }
        });
        let operations = change.to.iter().zip(to).map(|((key, value), bytes)| match value {
            None => store::Operation::Delete { key: &names[*key] },
            Some(_) => store::Operation::Set {
                key: &names[*key],
                value: store::Value::Whole(bytes),
                life: store::Life::Forever,
            },
        });
        let mut room = [[0; 500]; 2];
        let [first, second] = &mut room;
        let command = store::Command::Change {
            conditions: store::List::write(conditions, first).expect("there is room"),
            operations: store::List::write(operations, second).expect("there is room"),
        };
        match self.command(&command, limit)?.1 {
            store::Response::Done => Ok(true),
            store::Response::Unmet { .. } => Ok(false),
            _ => Err(Failure::NothingHappened),
        }
    }

    /// The values of these keys, as of one moment.
    ///
    /// # Errors
    /// `Failure`, after at most `limit`; a read never has an effect.
    pub fn list_keys(&mut self, limit: Duration) -> Result<Values, Failure> {
        let query = store::Query::<Key>::List { prefix: Key::new(), after: None };
        let mut buffer = [0; 16];
        let bytes = postcard::to_slice(&query, &mut buffer).expect("there is room");
        self.client.query(bytes).map_err(|_| Failure::NothingHappened)?;
        self.finish(limit, |outcome| {
            let Outcome::Answered { answer, .. } = outcome else { return None };
            let Ok(store::Answer::Keys { keys, .. }) = postcard::from_bytes(answer) else {
                return None;
            };
            let mut values = Values::default();
            for store::Listed { key, value, .. } in &keys {
                let store::Shown::Whole(bytes) = value else { return None };
                values[usize::from(key.first()?.checked_sub(FIRST_KEY)?)] =
                    Some(u64::from_le_bytes((*bytes).try_into().ok()?));
            }
            Some(values)
        })
    }
}

/// The name of the first key in multi-key changes.
const FIRST_KEY: u8 = b'a';
