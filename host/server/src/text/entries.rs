//! Describes log entries as text.

use coracle::internal::{CommandContent, LONG_LEVEL, session_switch};
use coracle::{Entry, EntryKind};

/// Describes a command, given its postcard bytes. Returns `None` if they cannot be decoded.
pub type Describe = fn(&[u8]) -> Option<String>;

/// Describes an entry's content.
#[must_use]
pub fn content(entry: Option<Entry<'_>>, describe: Describe) -> String {
    let Some(entry) = entry else { return "no longer in the log".to_owned() };
    match entry.kind {
        EntryKind::Noop => "a leader's first entry".to_owned(),
        EntryKind::Configuration => "the members".to_owned(),
        EntryKind::Command if entry.level == LONG_LEVEL => match session_switch(&entry) {
            Some(true) => "wide sessions begin".to_owned(),
            Some(false) => "wide sessions end".to_owned(),
            None => "part of a long command".to_owned(),
        },
        EntryKind::Command if entry.content().is_empty() => "time".to_owned(),
        EntryKind::Command => {
            command(entry.content(), describe).unwrap_or_else(|| "not understood".to_owned())
        }
    }
}

/// The default for state machines without a [`Describe`] function.
#[allow(clippy::unnecessary_wraps, reason = "others may not understand a command")]
pub fn length(command: &[u8]) -> Option<String> {
    Some(format!("a command of {} bytes", command.len()))
}

fn command(data: &[u8], describe: Describe) -> Option<String> {
    match CommandContent::read(data)? {
        CommandContent::Plain(command) | CommandContent::Session { command, .. } => {
            describe(command)
        }
        CommandContent::Open(..) | CommandContent::OpenWith(_) => {
            Some("a client's session".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_told_in_words() {
        let describe: Describe = |bytes| (bytes != [99]).then(|| format!("{bytes:?}"));
        let mut buffer = [0; 64];
        let sent = postcard::to_slice(&(2u8, 300u64, 1u64, 5u8), &mut buffer).unwrap();
        assert_eq!(command(sent, describe).as_deref(), Some("[5]"));
        assert_eq!(command(&[0, 7, 8], describe).as_deref(), Some("[7, 8]"));
        assert_eq!(
            command(&[1, 2, 0, 0, 0, 0, 0, 0, 0, 3], describe).as_deref(),
            Some("a client's session")
        );
        for garbage in [&[][..], &[3], &[2], &[2, 1, 1, 99], &[0, 99]] {
            assert_eq!(command(garbage, describe), None, "{garbage:?}");
        }
        assert_eq!(content(None, describe), "no longer in the log");
        assert_eq!(command(&[0, 7, 8], length).as_deref(), Some("a command of 2 bytes"));
    }
}
