//! Replays the saved corpora, which must keep passing.

use std::path::Path;
use std::thread;

#[test]
fn every_input_of_every_corpus_is_well() {
    // As large a stack as the fuzzer has.
    let replay = thread::Builder::new().stack_size(8 << 20).spawn(replay_all).unwrap();
    replay.join().unwrap();
}

fn replay_all() {
    let corpora = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus");
    for (name, run) in coracle_fuzz::TARGETS {
        let inputs = std::fs::read_dir(corpora.join(name)).expect(name);
        let mut count = 0;
        for input in inputs.map(|input| input.unwrap().path()) {
            println!("{}", input.display());
            run(&std::fs::read(&input).unwrap());
            count += 1;
        }
        assert!(count > 0, "{name} has no corpus");
    }
}
