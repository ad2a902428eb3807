//! Errors in the list of regression seeds. The gate replays the list itself.

use std::path::Path;
use std::process::{Command, Output};

fn play(path: &Path) -> Output {
    let program = env!("CARGO_BIN_EXE_coracle-sim");
    Command::new(program).arg("--corpus").arg(path).output().expect("the simulator")
}

#[test]
fn a_line_that_names_no_run_is_refused() {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    for (place, line) in ["--with leases", "7", "--seed 7 --with nonsense"].iter().enumerate() {
        let path = folder.join(format!("corpus-{place}"));
        std::fs::write(&path, format!("# a comment\n\n{line} # 3\n")).expect("a file");
        let played = play(&path);
        let said = String::from_utf8_lossy(&played.stderr);
        assert!(!played.status.success() && said.contains("line 3"), "{line}: {said}");
    }
}
