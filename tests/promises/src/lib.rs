//! What the tests of this package share. Its doc tests compile the examples of today's readmes.

mod chip;

pub use chip::Chip;

macro_rules! readmes {
    ($($name:ident $path:literal)*) => {
        $(
            #[cfg(doctest)]
            #[doc = include_str!(concat!("../../../", $path, "README.md"))]
            struct $name;
        )*
    };
}

readmes! {
    All ""
    Core "core/"
    Disk "host/disk/"
    Flash "core/flash/"
    Host "host/"
    Http "host/http/"
    Machines "core/machines/"
    Server "host/server/"
    Store "host/store/"
}

/// Compiles the examples of the guide to the libraries.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/embed/rust.md")]
struct Guide;
