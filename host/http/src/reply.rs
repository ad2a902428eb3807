//! JSON responses. An error has an `error` field, and a status that says whether anything happened.

use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use coracle_store::internal::CommandError;
use coracle_store::internal::json::Unmet;
use coracle_store::{Refusal, StoreError};
use serde_json::{Value, json};

use crate::clients::RequestError;

/// Builds a response with one line of JSON.
pub fn object(status: StatusCode, object: &Value) -> Response {
    json_line(status, format!("{object}\n"))
}

/// Like [`object`], for JSON that is already formatted.
pub fn json_line(status: StatusCode, line: String) -> Response {
    respond_with(status, "application/json", line.into())
}

/// Builds a response with space for the usual headers, so that adding them does not reallocate.
pub fn respond_with(status: StatusCode, kind: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    // A larger map would miss the allocator's cache for small blocks.
    response.headers_mut().reserve(6);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// An error response.
#[derive(Debug)]
pub struct Problem {
    status: StatusCode,
    why: String,
    /// Whether it says that nothing happened, because the request was not started.
    is_unstarted: bool,
    token: Option<String>,
    unmet: Option<Value>,
}

impl Problem {
    /// Creates an error with this status and message.
    pub fn new(status: StatusCode, why: impl Into<String>) -> Self {
        Self { status, why: why.into(), is_unstarted: false, token: None, unmet: None }
    }

    /// Creates a 400 error.
    pub fn bad(why: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, why)
    }

    /// Refuses a request for lack of resources, before it has started.
    pub fn unavailable(why: impl Into<String>) -> Self {
        Self { is_unstarted: true, ..Self::new(StatusCode::SERVICE_UNAVAILABLE, why) }
    }

    /// The same problem for a retry. One that has not started leaves the outcome unknown.
    pub fn of_retry(self) -> Self {
        if !self.is_unstarted {
            return self;
        }
        let why = format!("{}; the outcome is still unknown: send the token again", self.why);
        Self::new(self.status, why)
    }

    pub const fn status(&self) -> StatusCode {
        self.status
    }

    pub fn why(&self) -> String {
        format!("{}{}", self.why, if self.is_unstarted { "; nothing happened" } else { "" })
    }

    /// Prefixes the message with a line number.
    pub fn at(self, line: usize) -> Self {
        Self { why: format!("line {line}: {}", self.why), ..self }
    }
}

impl From<Unmet> for Problem {
    fn from(unmet: Unmet) -> Self {
        let why = "a condition does not hold; nothing happened";
        let unmet = unmet.json().get("unmet").cloned();
        Self { unmet, ..Self::new(StatusCode::PRECONDITION_FAILED, why) }
    }
}

impl From<StoreError> for Problem {
    fn from(error: StoreError) -> Self {
        let effect =
            if matches!(error, StoreError::TooLong { .. }) { "; nothing happened" } else { "" };
        Self::new(status(&error), format!("{error}{effect}"))
    }
}

impl From<CommandError> for Problem {
    fn from(CommandError { error, token }: CommandError) -> Self {
        Self { token, ..error.into() }
    }
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Store(failed) => failed.into(),
            RequestError::Busy => Self::unavailable("too many requests wait for the cluster"),
            RequestError::NoClient(error) => {
                Self::unavailable(format!("no socket for a client: {error}"))
            }
        }
    }
}

fn status(error: &StoreError) -> StatusCode {
    match error {
        error if error.is_unknown() => StatusCode::GATEWAY_TIMEOUT,
        StoreError::Unmet { .. } | StoreError::OtherEpoch => StatusCode::PRECONDITION_FAILED,
        StoreError::LeaseOfLock => StatusCode::CONFLICT,
        StoreError::TooLong { .. }
        | StoreError::Refused(Refusal::KeyTooLong | Refusal::ValueTooLong) => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        StoreError::Refused(
            Refusal::TooManyKeys
            | Refusal::OutOfSpace
            | Refusal::TooManyLeases
            | Refusal::TooManyLeaseKeys,
        ) => StatusCode::INSUFFICIENT_STORAGE,
        StoreError::Forgotten { .. } => StatusCode::GONE,
        // Repeating the same command would not help.
        StoreError::Refused(_) => StatusCode::UNPROCESSABLE_ENTITY,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut body = json!({ "error": self.why() });
        let Self { status, token, unmet, .. } = self;
        if let Some(token) = &token {
            body["token"] = token.as_str().into();
        }
        if let Some(unmet) = unmet {
            body["unmet"] = unmet;
        }
        let mut response = object(status, &body);
        if status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if let Some(token) = token.and_then(|token| HeaderValue::try_from(token).ok()) {
            response.headers_mut().insert(TOKEN, token);
        }
        response
    }
}

/// The header with the token that safely retries a command of unknown outcome.
pub const TOKEN: HeaderName = HeaderName::from_static("coracle-token");
