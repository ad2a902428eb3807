//! Tokens: tickets as text that a person can pass to another process.

use coracle::Ticket;
use data_encoding::HEXLOWER_PERMISSIVE;

/// Encodes a ticket in hexadecimal. A checksum keeps a copying mistake from producing another
/// command.
pub fn encode(ticket: &[u8]) -> String {
    let sum = crc32fast::hash(ticket).to_le_bytes();
    HEXLOWER_PERMISSIVE.encode(&[ticket, &sum].concat())
}

/// Decodes a token into the bytes of its ticket.
///
/// # Errors
/// If the token is incomplete or damaged.
pub fn decode(token: &str) -> Result<Vec<u8>, String> {
    let none = || "this is not a whole token: copy all of it".to_owned();
    let bytes = HEXLOWER_PERMISSIVE.decode(token.trim().as_bytes()).map_err(|_| none())?;
    let (ticket, sum) = bytes.split_last_chunk::<4>().ok_or_else(none)?;
    let is_whole = crc32fast::hash(ticket) == u32::from_le_bytes(*sum);
    if !is_whole || Ticket::decode(ticket).is_none() {
        return Err(none());
    }
    Ok(ticket.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Client 1, epoch 2, session 3, sequence 4, first 5, last 6, command 07.
    const TICKET: [u8; 22] = [1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 3, 4, 5, 6, 1, 7];

    #[test]
    fn a_token_is_its_ticket() {
        let token = encode(&TICKET);
        assert_eq!(decode(&format!(" {token}\n")).as_deref(), Ok(&TICKET[..]));
    }

    #[test]
    fn a_token_that_was_copied_wrongly_is_none() {
        let token = encode(&TICKET);
        for length in 0..token.len() {
            assert!(decode(&token[..length]).is_err(), "{length}");
        }
        for at in 0..token.len() {
            let digit = if token.as_bytes()[at] == b'0' { "1" } else { "0" };
            let mut wrong = token.clone();
            wrong.replace_range(at..=at, digit);
            assert!(decode(&wrong).is_err(), "{at}");
        }
        for text in ["\u{e9}\u{e9}", "zz", &"0".repeat(4000)] {
            assert!(decode(text).is_err(), "{text}");
        }
    }
}
