//! Encodes and decodes users' values with postcard, whose own errors only name their variant.

use std::convert::Infallible;

use coracle::internal::encoded_length;
use postcard::{DeserializerError, SerializerError, UnexpectedEnd};
use serde::{Deserialize, Serialize};

pub(crate) type DecodeError = DeserializerError<UnexpectedEnd, Infallible>;

/// Encodes a value.
///
/// # Errors
/// Why postcard cannot encode it.
pub fn encode(value: &impl Serialize) -> Result<Vec<u8>, String> {
    match postcard::to_vec(value) {
        // postcard ignores a `Display` that fails, and writes the start of its text.
        Ok(bytes) if encoded_length(value).is_some() => Ok(bytes),
        Err(SerializerError::SeqLengthUnknown) => {
            Err("it has a sequence or map of unknown length".to_owned())
        }
        Ok(_) | Err(_) => Err("its `Serialize` fails".to_owned()),
    }
}

/// Decodes a value. Like a node, it refuses bytes that are left over.
///
/// # Errors
/// Why the bytes are not exactly one `T`.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, String> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok((_, rest)) => Err(format!("decoding it leaves {} bytes", rest.len())),
        Err(error) => Err(explain(&error).to_owned()),
    }
}

pub(crate) const fn explain(error: &DecodeError) -> &'static str {
    match error {
        DeserializerError::UnsupportedDeserAny
        | DeserializerError::UnsupportedDeserIdent
        | DeserializerError::UnsupportedDeserIgnoredAny => "it needs a self-describing format",
        DeserializerError::Decode(postcard::DecodeError::Pop(_)) => "the bytes end too early",
        _ => "the bytes do not fit the type",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fmt;

    use super::*;

    /// Its `Display` fails halfway.
    struct Torn;

    impl Serialize for Torn {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_str(&fmt::from_fn(|f| f.write_str("ab").and(Err(fmt::Error))))
        }
    }

    #[test]
    fn a_value_whose_display_fails_is_neither_sent_nor_saved() {
        struct Discard;

        impl coracle::Sink for Discard {
            fn write(&mut self, _: &[u8]) -> Result<(), coracle::Full> {
                Ok(())
            }
        }

        assert_eq!(encode(&Torn).unwrap_err(), "its `Serialize` fails");
        assert!(crate::snapshot::write(&Torn, &mut Discard).is_err());
    }

    #[test]
    fn errors_name_their_cause() {
        #[derive(Serialize)]
        struct Flat {
            #[serde(flatten)]
            rest: BTreeMap<u8, u8>,
        }

        let flat = encode(&Flat { rest: BTreeMap::new() });
        assert_eq!(flat.unwrap_err(), "it has a sequence or map of unknown length");
        assert_eq!(decode::<u8>(&[1, 2, 3]).unwrap_err(), "decoding it leaves 2 bytes");
        assert_eq!(decode::<(u8, u8)>(&[1]).unwrap_err(), "the bytes end too early");
        assert_eq!(decode::<bool>(&[2]).unwrap_err(), "the bytes do not fit the type");
        let any = decode::<serde::de::IgnoredAny>(&[1]);
        assert_eq!(any.unwrap_err(), "it needs a self-describing format");
    }
}
