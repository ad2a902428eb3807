//! The guide shows the program that the example `jobs` compiles and tests.

#[test]
fn the_blocks_of_the_guide_are_the_example() {
    let guide = include_str!("../../../docs/embed/service.md");
    let (_, example) = include_str!("../examples/jobs.rs").split_once("\n\n").unwrap();
    let blocks = guide.split("```rust\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    assert_eq!(blocks.collect::<Vec<_>>().join("\n"), example);
}
