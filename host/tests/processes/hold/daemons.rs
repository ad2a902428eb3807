//! `hold` with real daemons and a real service manager.

mod postgres;
mod systemd;

use std::process::{Command, Output};

/// Runs a program to its end.
fn output(words: &[&str]) -> Output {
    Command::new(words[0]).args(&words[1..]).current_dir("/").output().unwrap()
}

/// Runs a program that must succeed, and returns its output.
#[track_caller]
fn done(words: &[&str]) -> String {
    let output = output(words);
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
}
