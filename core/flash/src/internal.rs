//! What only coracle's own packages need. It may change in any release.

use coracle::Saved;
use coracle::internal::forward;
use embedded_storage::nor_flash::NorFlash;

use crate::start::Started;
use crate::{Flash, Recovered};

forward! {
    /// What the C bindings need from a [`Flash`].
    pub trait FlashInternals[F: NorFlash];
    impl[F: NorFlash] FlashInternals<F> for Flash<F> {
        fn saved['b](self: &mut Self, found: &Recovered, buffer: &'b mut [u8]) -> Started<Saved<'b>, F>;
    }
}
