//! Errors, with the codes and texts that etcd's clients match.

use std::borrow::Cow;

use coracle_machines::store::{MAX_DELETIONS, MAX_LEASE_KEYS};
use coracle_server::Failure;
use coracle_server::internal::Overload;
use coracle_store::Refusal;
use coracle_store::internal::mvcc::RevisionError;
use tonic::Code;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub code: Code,
    pub text: Cow<'static, str>,
}

macro_rules! errors {
    ($($name:ident: $code:ident, $text:literal;)*) => {$(
        pub const $name: Error =
            Error { code: Code::$code, text: Cow::Borrowed(concat!("etcdserver: ", $text)) };
    )*};
}

errors! {
    EMPTY_KEY: InvalidArgument, "key is not provided";
    NO_SUCH_KEY: InvalidArgument, "key not found";
    VALUE_PROVIDED: InvalidArgument, "value is provided";
    LEASE_PROVIDED: InvalidArgument, "lease is provided";
    DUPLICATE_KEY: InvalidArgument, "duplicate key given in txn request";
    TOO_MANY_OPERATIONS: InvalidArgument, "too many operations in txn request";
    TOO_LARGE: InvalidArgument, "request is too large";
    INVALID_SORT: InvalidArgument, "invalid sort option";
    NO_TOKEN: InvalidArgument, "user name is empty";
    WRONG_PASSWORD: InvalidArgument, "authentication failed, invalid user ID or password";
    NO_SUCH_LEASE: NotFound, "requested lease not found";
    NO_SPACE: ResourceExhausted, "mvcc: database space exceeded";
    TOO_MANY_REQUESTS: ResourceExhausted, "too many requests";
    LEASE_EXISTS: FailedPrecondition, "lease already exists";
    NO_AUTHENTICATION: FailedPrecondition, "authentication is not enabled";
    COMPACTED: OutOfRange, "mvcc: required revision has been compacted";
    FUTURE_REVISION: OutOfRange, "mvcc: required revision is a future revision";
    LEASE_TOO_LONG: OutOfRange, "too large lease TTL";
    NO_LEADER: Unavailable, "no leader";
    TIMED_OUT: Unavailable, "request timed out";
    STOPPED: Unavailable, "server stopped";
    WRONG_TOKEN: Unauthenticated, "invalid auth token";
}

/// Makes a read wait for memory and start again. It never reaches a client.
pub const NO_MEMORY: Error =
    Error { code: Code::Unavailable, text: Cow::Borrowed("coracle: no memory for the response") };

impl Error {
    pub fn new(code: Code, text: impl Into<Cow<'static, str>>) -> Self {
        Self { code, text: text.into() }
    }

    pub fn invalid(why: impl ToString) -> Self {
        Self::new(Code::InvalidArgument, why.to_string())
    }

    /// Reports a limit that etcd does not have.
    pub fn exhausted(why: &str) -> Self {
        Self::new(Code::ResourceExhausted, format!("coracle: {why}"))
    }

    /// Refuses a feature of etcd. `why` names coracle's alternative.
    pub fn unsupported(why: &str) -> Self {
        Self::new(Code::Unimplemented, format!("coracle: {why}"))
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        log::debug!("a request of etcd's API fails: {failure}");
        match failure {
            Failure::Refused(_) => NO_LEADER,
            Failure::Unknown(_) => TIMED_OUT,
        }
    }
}

impl From<Overload> for Error {
    fn from(overload: Overload) -> Self {
        log::debug!("a request of etcd's API is refused: {overload}");
        TOO_MANY_REQUESTS
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::KeyTooLong | Refusal::ValueTooLong => TOO_LARGE,
            Refusal::TooManyKeys | Refusal::OutOfSpace => NO_SPACE,
            Refusal::TooManyLeases => Self::exhausted("the store has reached its limit of leases"),
            Refusal::TooManyLeaseKeys => Self::exhausted(&format!(
                "a lease can have at most {MAX_LEASE_KEYS} keys: use several leases"
            )),
            Refusal::NoSuchLease => NO_SUCH_LEASE,
            Refusal::NoSuchKey => NO_SUCH_KEY,
            Refusal::LeaseExists => LEASE_EXISTS,
            Refusal::Compacted => COMPACTED,
            Refusal::FutureRevision => FUTURE_REVISION,
            Refusal::TooManyDeletions => Self::invalid(format_args!(
                "coracle: a request can delete at most {MAX_DELETIONS} keys: use smaller ranges, or \
                 `coracle client del --prefix --in-steps PREFIX`"
            )),
            other => Self::new(Code::Internal, format!("coracle: the store refuses: {other:?}")),
        }
    }
}

impl From<RevisionError> for Error {
    fn from(error: RevisionError) -> Self {
        if error == RevisionError::Future { FUTURE_REVISION } else { COMPACTED }
    }
}

impl From<Error> for tonic::Status {
    fn from(error: Error) -> Self {
        Self::new(error.code, error.text)
    }
}
