//! Measures the cost of one command: see `core-bench --help`.

use coracle_bench::{Arguments, run};

fn main() {
    let (mode, setup, operations) = Arguments::read();
    println!("{}", run(mode, &setup, operations));
}
