//! The JSON form of messages, as etcd's gateway has it.
//!
//! Bytes are base64, and 64-bit numbers are strings. Fields with default values are omitted: Patroni
//! would take `"TTL":"0"` for a live lease.

use bytes::Bytes;
use data_encoding::{BASE64, BASE64_NOPAD, BASE64URL_NOPAD};
use futures_util::stream::{self, StreamExt as _};
use http_body_util::BodyExt as _;
use hyper::StatusCode;
use hyper::body::Incoming;
use serde_json::{Deserializer, Value, json};
use tonic::Code;

use crate::error::{self, Error};
use crate::stream::{MAX_STREAMED_BYTES, Messages};

/// The names of an enum's values, from zero.
pub type Names = &'static [&'static str];

/// A message, or the type of a field.
pub trait Json: Sized {
    fn read(value: &Value, names: Names) -> Result<Self, String>;
    fn write(&self, out: &mut String, names: Names);
}

/// Whether a key of an object names this field, in snake case or camel case.
pub fn is_field(key: &str, field: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        name.bytes().filter(|it| *it != b'_').map(|it| it.to_ascii_lowercase())
    }
    letters(key).eq(letters(field))
}

/// Writes the key of a field, in an object that has been opened.
pub fn write_key(out: &mut String, field: &str) {
    let key = match field {
        "id" => "ID",
        "ttl" => "TTL",
        "granted_ttl" => "grantedTTL",
        "peer_urls" => "peerURLs",
        "client_urls" => "clientURLs",
        "is_learner" => "isLearner",
        "db_size" => "dbSize",
        "db_size_in_use" => "dbSizeInUse",
        "db_size_quota" => "dbSizeQuota",
        "storage_version" => "storageVersion",
        "downgrade_info" => "downgradeInfo",
        "raft_index" => "raftIndex",
        "raft_applied_index" => "raftAppliedIndex",
        "status_term" => "raftTerm",
        "alarmed_member" => "memberID",
        "kind" => "type",
        other => other,
    };
    out.extend([if out.ends_with('{') { "\"" } else { ",\"" }, key, "\":"]);
}

macro_rules! numbers {
    ($($number:ty),*) => {$(
        impl Json for $number {
            fn read(value: &Value, _: Names) -> Result<Self, String> {
                let number = value.as_str().map_or_else(|| value.to_string().parse(), str::parse);
                number.map_err(|_| "it must be a whole number".to_owned())
            }

            fn write(&self, out: &mut String, _: Names) {
                out.extend(["\"", &self.to_string(), "\""]);
            }
        }
    )*};
}

numbers!(i64, u64);

/// Only enums have this type.
impl Json for i32 {
    fn read(value: &Value, names: Names) -> Result<Self, String> {
        let named = (0..).zip(names).find(|(number, name)| value == **name || value == *number);
        named.map(|(number, _)| number).ok_or(format!("it must be one of {}", names.join(", ")))
    }

    fn write(&self, out: &mut String, names: Names) {
        match usize::try_from(*self).ok().and_then(|number| names.get(number)) {
            Some(name) => out.extend(["\"", name, "\""]),
            None => out.push_str(&self.to_string()),
        }
    }
}

impl Json for bool {
    fn read(value: &Value, _: Names) -> Result<Self, String> {
        value.as_bool().ok_or_else(|| "it must be true or false".to_owned())
    }

    fn write(&self, out: &mut String, _: Names) {
        out.push_str(if *self { "true" } else { "false" });
    }
}

impl Json for String {
    fn read(value: &Value, _: Names) -> Result<Self, String> {
        value.as_str().map(Self::from).ok_or_else(|| "it must be a string".to_owned())
    }

    fn write(&self, out: &mut String, _: Names) {
        out.push_str(&Value::from(self.as_str()).to_string());
    }
}

impl Json for Bytes {
    fn read(value: &Value, _: Names) -> Result<Self, String> {
        // Protobuf's JSON allows both alphabets, with or without padding.
        let decode = |text: &str| {
            let digits = text.trim_end_matches('=').as_bytes();
            BASE64_NOPAD.decode(digits).or_else(|_| BASE64URL_NOPAD.decode(digits)).ok()
        };
        value
            .as_str()
            .and_then(decode)
            .map(Self::from)
            .ok_or_else(|| "it must be base64".to_owned())
    }

    fn write(&self, out: &mut String, _: Names) {
        out.push('"');
        BASE64.encode_append(self, out);
        out.push('"');
    }
}

impl<T: Json> Json for Option<T> {
    fn read(value: &Value, names: Names) -> Result<Self, String> {
        T::read(value, names).map(Some)
    }

    fn write(&self, out: &mut String, names: Names) {
        match self {
            Some(value) => value.write(out, names),
            None => out.push_str("null"),
        }
    }
}

impl<T: Json> Json for Vec<T> {
    fn read(value: &Value, names: Names) -> Result<Self, String> {
        let items = value.as_array().ok_or("it must be an array")?;
        items.iter().map(|item| T::read(item, names)).collect()
    }

    fn write(&self, out: &mut String, names: Names) {
        out.push('[');
        for (position, item) in self.iter().enumerate() {
            out.push_str(if position == 0 { "" } else { "," });
            item.write(out, names);
        }
        out.push(']');
    }
}

/// The HTTP status and the body of an error.
pub fn error(Error { code, text }: &Error) -> (StatusCode, Bytes) {
    let body = json!({ "error": text, "message": text, "code": *code as i32 });
    (status(*code), body.to_string().into())
}

/// Encodes a message of about this many bytes. A streamed one becomes a line with a result.
pub fn encode(message: &impl Json, bytes: usize, is_streamed: bool) -> Vec<u8> {
    let mut out = String::with_capacity(bytes + 256);
    let (start, end) = if is_streamed { ("{\"result\":", "}\n") } else { ("", "") };
    out.push_str(start);
    message.write(&mut out, &[]);
    out.push_str(end);
    out.into()
}

/// One line of a stream's response.
pub fn line(message: error::Result<Bytes>) -> Bytes {
    match message {
        Ok(message) => message,
        Err(Error { code, text }) => {
            let (number, status) = (code as i32, status(code).as_u16());
            let error = json!({ "grpc_code": number, "code": number, "http_code": status, "message": text });
            format!("{{\"error\":{error}}}\n").into()
        }
    }
}

/// Splits a stream's request body into its objects, as they arrive.
pub fn objects(body: Incoming) -> Messages {
    let next = |(mut body, mut buffer): (Incoming, Vec<u8>)| async move {
        loop {
            let mut values = Deserializer::from_slice(&buffer).into_iter::<Value>();
            match values.next() {
                Some(Ok(_)) if values.byte_offset() > MAX_STREAMED_BYTES => {
                    return Err(error::TOO_LARGE);
                }
                Some(Ok(_)) => {
                    let rest = buffer.split_off(values.byte_offset());
                    return Ok(Some((Bytes::from(buffer), (body, rest))));
                }
                Some(Err(error)) if !error.is_eof() => return Err(Error::invalid(error)),
                _ if buffer.len() > MAX_STREAMED_BYTES => return Err(error::TOO_LARGE),
                _ => {}
            }
            match body.frame().await.transpose().map_err(Error::invalid)? {
                Some(frame) => buffer.extend(frame.data_ref().into_iter().flatten()),
                None if buffer.trim_ascii().is_empty() => return Ok(None),
                None => return Err(Error::invalid("the request ends within a JSON object")),
            }
        }
    };
    stream::try_unfold((body, Vec::new()), next).boxed()
}

const fn status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::OutOfRange | Code::FailedPrecondition => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_may_be_in_either_alphabet_and_need_no_padding() {
        let read = |text: &str| <Bytes as Json>::read(&text.into(), &[]);
        for text in ["+/8=", "+/8", "-_8=", "-_8"] {
            assert_eq!(read(text), Ok(Bytes::from_static(b"\xfb\xff")), "{text}");
        }
        for text in ["+_8=", "a", "YQ==YQ==", "a b"] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
