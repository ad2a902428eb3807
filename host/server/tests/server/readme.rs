//! The README shows what the documentation of this package compiles.

use std::fs;
use std::path::Path;

#[test]
fn the_readme_starts_a_member_as_the_documentation_does() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let readme = fs::read_to_string(root.join("../../README.md")).unwrap();
    let library = fs::read_to_string(root.join("src/lib.rs")).unwrap().replace("//! ", "");
    let (_, shown) = readme.split_once("```rust,ignore\n").unwrap();
    let (shown, _) = shown.split_once("```").unwrap();
    assert!(shown.contains("Server::service") && library.contains(shown), "{shown}");
}
