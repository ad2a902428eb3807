//! Types that have a new name keep the earlier one, hidden from the documentation.
//!
//! `interface/check` reads this list, and looks for a promised type under its new name.

/// Compiles only if both names are the same type. Unlike an alias, a re-export also lets programs
/// import an enum's variants.
macro_rules! renamed {
    ($($earlier:ty => $now:ty,)*) => {
        $(const _: fn($earlier) -> $now = |same| same;)*
    };
}

renamed! {
    coracle_store::Do => coracle_store::Mutation,
    coracle_store::Is => coracle_store::Precondition,
    coracle_store::Lease => coracle_store::LeaseGuard,
    coracle_store::What => coracle_store::EventKind,
    coracle_store::lock::Stand => coracle_store::lock::LockStatus,
    coracle_store::lock::Standing => coracle_store::lock::QueueEntry,
    coracle_store::lock::Why => coracle_store::lock::LossReason,
    coracle_store::lock::Wish => coracle_store::lock::LockOptions,
}

#[test]
fn variants_are_imported_through_an_earlier_name() {
    use coracle_store::What::Deleted;

    assert_eq!(Deleted, coracle_store::EventKind::Deleted);
}
