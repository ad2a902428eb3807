//! Replays the saved corpora, which must keep passing.

use std::path::Path;
use std::thread;

use data_encoding::BASE64;

#[test]
fn every_input_of_every_corpus_is_well() {
    // As large a stack as the fuzzer has.
    let replay = thread::Builder::new().stack_size(8 << 20).spawn(replay_all).unwrap();
    replay.join().unwrap();
}

fn replay_all() {
    let corpora = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus");
    for (name, run) in coracle_fuzz::TARGETS {
        let corpus = std::fs::read_to_string(corpora.join(format!("{name}.txt"))).expect(name);
        assert!(!corpus.is_empty(), "{name} has no corpus");
        for (number, line) in (1..).zip(corpus.lines()) {
            println!("corpus/{name}.txt:{number}");
            let input = line.split_once(" # ").map_or(line, |(input, _comment)| input);
            run(&BASE64.decode(input.as_bytes()).expect("an input is in base64"));
        }
    }
}
