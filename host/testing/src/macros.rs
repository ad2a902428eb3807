//! The exported macro.

/// Finds out which of a service's state, commands and responses implement `PartialEq`, for
/// [`Simulation::equality`](crate::Simulation::equality).
#[macro_export]
macro_rules! equality {
    ($service:ty) => {{
        #[allow(unused_imports, reason = "the types decide which of the two is used")]
        use $crate::internal::detection::{Probe, WithEq as _, WithoutEq as _};
        <$crate::Equality<$service> as $crate::internal::EqualityInternals<_>>::new(
            (&Probe::<$service>::NEW).equals(),
            (&Probe::<<$service as $crate::internal::detection::Service>::Command>::NEW).equals(),
            (&Probe::<<$service as $crate::internal::detection::Service>::Response>::NEW).equals(),
        )
    }};
}
