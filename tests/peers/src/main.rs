//! Benchmarks raft-rs, coracle and plain UDP in turn, on one machine and with the same kind of
//! clients. Run `cargo run --release [SECONDS]` in this directory.

mod compare;
mod node;

use std::io::{self, ErrorKind};

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => compare::run(10),
        [seconds] => compare::run(number(seconds)?),
        // As `coracle bench --beside` starts it.
        ["node", place, command, answer, ports @ ..] => node::run(node::Settings {
            place: number(place)?,
            command: number(command)?,
            answer: number(answer)?,
            ports: ports.iter().copied().map(number).collect::<io::Result<_>>()?,
        }),
        _ => Err(io::Error::new(ErrorKind::InvalidInput, "one number of seconds is wanted")),
    }
}

fn number<N: std::str::FromStr>(text: &str) -> io::Result<N> {
    text.parse().map_err(|_| io::Error::new(ErrorKind::InvalidInput, format!("no number: {text}")))
}
