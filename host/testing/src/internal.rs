//! What only the macro [`equality!`](crate::equality) and coracle's own tests need. It may change in
//! any release.

use coracle::internal::forward;
use coracle_server::Service;

use crate::equality::Equals;
pub use crate::equality::detection;
pub use crate::relay::tap;
use crate::{Equality, Relay};

forward! {
    /// Lets the macro create an [`Equality`].
    pub trait EqualityInternals[S: Service];
    impl[S: Service] EqualityInternals<S> for Equality<S> {
        fn new(state: Equals<S>, command: Equals<S::Command>, response: Equals<S::Response>) -> Self;
    }
}

forward! {
    /// What the tests of sealed datagrams need from a [`Relay`].
    pub trait RelayInternals[];
    impl[] RelayInternals for Relay {
        fn tap(self: &Self) -> tap::Tap;
    }
}
