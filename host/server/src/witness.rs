//! The placeholder state machine of a witness.

use std::fmt;

use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The empty state machine of a [witness](crate::Server::witness). All requests of clients are for
/// the leader.
#[derive(Clone, Copy, Debug, Default)]
pub struct Witness;

/// An opaque command or query of the other members' state machine.
#[derive(Clone, Copy, Debug)]
pub struct Anything;

impl StateMachine for Witness {
    type Command<'a> = Anything;
    type Response = ();
    type Query = Anything;
    type Answer<'a> = ();

    /// Never called: a witness has no entries.
    fn apply(&mut self, _command: Anything) {}

    fn query(&self, _query: &Anything) {}

    fn snapshot<K: Sink>(&self, _sink: &mut K) -> Result<(), Full> {
        Ok(())
    }

    fn restore<K: Source>(&mut self, _source: &mut K) -> Result<(), BadSnapshot> {
        Ok(())
    }

    /// Makes the witness forward queries to the leader too.
    fn is_renewal(_query: &Anything) -> bool {
        true
    }
}

impl Serialize for Anything {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_unit()
    }
}

/// Consumes all remaining bytes.
impl<'de> Deserialize<'de> for Anything {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(usize::from(u16::MAX), Rest)
    }
}

struct Rest;

impl<'de> Visitor<'de> for Rest {
    type Value = Anything;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut bytes: A) -> Result<Anything, A::Error> {
        // The decoder reports the end of the input as an error.
        while let Ok(Some(_byte)) = bytes.next_element::<u8>() {}
        Ok(Anything)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_witness_takes_every_request_whole() {
        for bytes in [&[][..], &[0], &[7; 1200]] {
            let (_, rest) = postcard::take_from_bytes::<Anything>(bytes).unwrap();
            assert!(rest.is_empty(), "{} bytes are left", rest.len());
        }
    }
}
