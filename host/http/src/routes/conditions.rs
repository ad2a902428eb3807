//! `If-Match` and `If-None-Match` (RFC 9110, section 13).
//!
//! Nothing here has a modification date or ranges, so the other conditional headers are ignored, as
//! sections 13.1.3 to 13.1.5 require.

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{self, HeaderMap, HeaderName, HeaderValue};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::reply::Problem;

/// The conditional headers of a request.
#[derive(Debug)]
pub struct Preconditions {
    pub if_match: Option<Field>,
    pub if_none_match: Option<Field>,
}

/// The value of one of them.
#[derive(Debug, PartialEq, Eq)]
pub enum Field {
    /// `*`.
    Any,
    Tags(Vec<Tag>),
    /// Matches nothing.
    Malformed,
}

/// An entity tag (section 8.8.3).
#[derive(Debug, PartialEq, Eq)]
pub struct Tag {
    pub is_weak: bool,
    /// Without the quotes.
    pub opaque: Vec<u8>,
}

/// Evaluates the preconditions of every request but the change of a key, which has to be atomic with
/// its conditions.
pub async fn evaluate(request: Request, next: Next) -> Response {
    let conditions = Preconditions::of(request.headers());
    let path = request.uri().path();
    match *request.method() {
        Method::GET | Method::HEAD => conditions.on_read(next.run(request).await),
        Method::POST | Method::PUT | Method::DELETE if !path.starts_with("/v1/kv/") => {
            // These have a representation, though without a tag.
            let exists = path == "/v1/integer" || path.starts_with("/v1/locks/");
            if conditions.hold(exists, |_| false) { next.run(request).await } else { failed() }
        }
        _ => next.run(request).await,
    }
}

impl Preconditions {
    pub fn of(headers: &HeaderMap) -> Self {
        let if_match = Field::of(headers, &header::IF_MATCH);
        Self { if_match, if_none_match: Field::of(headers, &header::IF_NONE_MATCH) }
    }

    /// Whether a change may proceed. `is_current` tells whether an opaque tag names the present state.
    pub fn hold(&self, exists: bool, is_current: impl Fn(&[u8]) -> bool) -> bool {
        self.matches(exists, &is_current) && self.none_matches(exists, &is_current)
    }

    /// Section 13.1.1, with the strong comparison.
    fn matches(&self, exists: bool, is_current: impl Fn(&[u8]) -> bool) -> bool {
        let is_match = |tag: &Tag| !tag.is_weak && is_current(&tag.opaque);
        self.if_match.as_ref().is_none_or(|field| exists && field.has(is_match))
    }

    /// Section 13.1.2, with the weak comparison.
    fn none_matches(&self, exists: bool, is_current: impl Fn(&[u8]) -> bool) -> bool {
        let is_match = |tag: &Tag| is_current(&tag.opaque);
        !self.if_none_match.as_ref().is_some_and(|field| exists && field.has(is_match))
    }

    /// Sections 13.2.1 and 13.2.2: a failure comes first, then `If-Match`, then `If-None-Match`.
    pub fn on_read(&self, response: Response) -> Response {
        let is_conditional = self.if_match.is_some() || self.if_none_match.is_some();
        if !is_conditional || !response.status().is_success() {
            return response;
        }
        let current =
            response.headers().get(header::ETAG).and_then(|tag| Tag::take(tag.as_bytes()));
        let current = current.map(|(tag, _)| tag.opaque);
        let is_current = |opaque: &[u8]| current.as_deref() == Some(opaque);
        // Bare versions are trusted as in a change, but never
        // validate a cached value, which may be from another epoch.
        let bare = current.as_deref().and_then(|tag| tag.split(|byte| *byte == b'@').next());
        if !self.matches(true, |opaque| is_current(opaque) || bare == Some(opaque)) {
            return failed();
        }
        if self.none_matches(true, is_current) {
            return response;
        }
        let (mut parts, _) = response.into_parts();
        parts.status = StatusCode::NOT_MODIFIED;
        parts.headers.remove(header::CONTENT_TYPE);
        parts.headers.remove(header::CONTENT_LENGTH);
        Response::from_parts(parts, Body::empty())
    }
}

impl Field {
    /// Several lines of one header are one list (section 5.3).
    fn of(headers: &HeaderMap, name: &HeaderName) -> Option<Self> {
        let lines: Vec<&[u8]> = headers.get_all(name).iter().map(HeaderValue::as_bytes).collect();
        (!lines.is_empty()).then(|| Self::parse(&lines.join(&b',')).unwrap_or(Self::Malformed))
    }

    /// A tag may contain commas, and a list may have empty elements (section 5.6.1.2).
    fn parse(text: &[u8]) -> Option<Self> {
        let (mut rest, mut tags) = (text.trim_ascii(), Vec::new());
        if rest == b"*" {
            return Some(Self::Any);
        }
        while !rest.is_empty() {
            if !rest.starts_with(b",") {
                let (tag, after) = Tag::take(rest)?;
                tags.push(tag);
                rest = after.trim_ascii_start();
            }
            if !rest.is_empty() {
                rest = rest.strip_prefix(b",")?.trim_ascii_start();
            }
        }
        Some(Self::Tags(tags))
    }

    fn has(&self, is_match: impl Fn(&Tag) -> bool) -> bool {
        match self {
            Self::Any => true,
            Self::Tags(tags) => tags.iter().any(is_match),
            Self::Malformed => false,
        }
    }
}

impl Tag {
    /// The tag at the start of `text`, and what follows it.
    fn take(text: &[u8]) -> Option<(Self, &[u8])> {
        let after_weak_prefix = text.strip_prefix(b"W/");
        let text = after_weak_prefix.unwrap_or(text).strip_prefix(b"\"")?;
        let (opaque, rest) = text.split_at(text.iter().position(|byte| *byte == b'"')?);
        Some((Self { is_weak: after_weak_prefix.is_some(), opaque: opaque.to_vec() }, &rest[1..]))
    }
}

fn failed() -> Response {
    let why = "If-Match or If-None-Match does not hold; nothing happened";
    Problem::new(StatusCode::PRECONDITION_FAILED, why).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_a_star_or_a_list_of_tags() {
        let tag = |is_weak, opaque: &str| Tag { is_weak, opaque: opaque.into() };
        assert_eq!(Field::parse(b" * "), Some(Field::Any));
        assert_eq!(Field::parse(b" ,"), Some(Field::Tags(Vec::new())));
        let tags = vec![tag(false, "a,b"), tag(true, ""), tag(false, "*")];
        assert_eq!(Field::parse(b",\"a,b\" ,,\tW/\"\",\"*\","), Some(Field::Tags(tags)));
        for text in ["9", "\"9", "w/\"9\"", "\"9\" \"8\"", "\"9\"x", "*, \"9\"", "*,*", "W/"] {
            assert_eq!(Field::parse(text.as_bytes()), None, "{text}");
        }
    }
}
