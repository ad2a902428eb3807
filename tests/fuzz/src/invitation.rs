//! Pastes text as an invitation. One that is accepted must survive being printed, wrapped and quoted.

// A private module of the program.
#[path = "../../../host/src/setup/invitation/word.rs"]
mod subject;

use data_encoding::BASE64URL_NOPAD;

use crate::input::Input;
use subject::{Invitation, SHARED};

/// The first byte is a line's width. The rest is tried as text, and as contents with a valid checksum.
///
/// # Panics
/// If an accepted invitation has no server, sets another option than the timing, or reads back
/// differently.
pub fn run(bytes: &[u8]) {
    let mut input = Input(bytes);
    let width = usize::from(input.byte()) + 1;
    let checked = [input.0, &crc32fast::hash(input.0).to_le_bytes()].concat();
    let forged = format!("coracle1-{}", BASE64URL_NOPAD.encode(&checked));
    for text in [&*String::from_utf8_lossy(input.0), &forged] {
        let Ok(invitation) = Invitation::decode(text) else { continue };
        assert!(!invitation.servers.is_empty());
        assert!(invitation.options.iter().all(|(key, _)| SHARED.contains(&key.as_str())));
        let word = invitation.encode().unwrap();
        let (prefix, digits) = word.split_at("coracle1-".len());
        let lines: Vec<_> = digits.as_bytes().chunks(width).map(String::from_utf8_lossy).collect();
        let pasted = format!("Run this:\n> \"{prefix}{}\"\nRegards", lines.join("\r\n> "));
        assert!(Invitation::decode(&pasted) == Ok(invitation), "{pasted}");
    }
}
