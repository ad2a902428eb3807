//! The examples of a package as programs, for its tests.

use std::env;
use std::path::PathBuf;
use std::process::Command;

/// Where an example is. Cargo builds it first, since not every `cargo test` does.
///
/// `tests/run` has built all, and says so: for one package alone cargo would build the dependencies once more.
pub fn example(name: &str) -> PathBuf {
    if env::var_os("CORACLE_EXAMPLES_ARE_BUILT").is_none() {
        let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let package = env!("CARGO_PKG_NAME");
        let arguments = ["build", "--locked", "--quiet", "--package", package, "--example", name];
        let built = Command::new(cargo).args(arguments).status().expect("cargo");
        assert!(built.success(), "the example {name} is not built");
    }
    let test = env::current_exe().expect("a path");
    test.ancestors().nth(2).expect("a folder").join("examples").join(name)
}
