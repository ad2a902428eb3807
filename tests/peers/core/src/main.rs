//! Measures three nodes of raft-rs as `core-bench` measures ours, and takes the same arguments.
//! `tests/measure core --beside` runs both.

mod member;

use coracle_bench::{Arguments, BATCH, Cluster, IDS, Mode, Sealing, commands};

use member::RawMember;

fn main() {
    let (mode, setup, operations) = Arguments::read();
    let batch = match (mode, setup.sealing) {
        (Mode::One, Sealing::Ser) => 1,
        (Mode::Batch64, Sealing::Ser) => BATCH,
        _ => {
            eprintln!("raft-rs has no sessions or checksums: choose one or batch64, and ser");
            std::process::exit(2);
        }
    };
    let cluster = Cluster::form(IDS.map(|id| RawMember::new(id, &setup)));
    println!("{}", commands(cluster, &setup, batch, operations));
}
