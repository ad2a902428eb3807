//! `cargo sim --seeds N` runs many seeds, `cargo sim --seed S --trace` shows one, and
//! `cargo sim --script FILE` plays a scenario.

#![allow(
    clippy::cast_possible_truncation,
    reason = "numbers of the command line are checked before they are converted"
)]

mod choose;
mod corpus;
mod seeds;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use coracle_sim::excuses;
use coracle_sim::picture::{self, Frame};
use coracle_sim::run::Trace;
use coracle_sim::script::{Played, Ran, Script, reference};
use seeds::One;

/// Simulates clusters over networks, disks and clocks that fail, and checks every invariant after
/// every step.
#[derive(Debug, Parser)]
#[command(name = "cargo sim", version)]
struct Arguments {
    #[command(flatten)]
    one: One,
    /// Print every event of that run.
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Shrink that seed's failure, and print the reduced run.
    #[arg(long, requires = "seed", conflicts_with_all = ["trace", "omit", "redraw"])]
    shrink: bool,
    /// The number of seeds to run.
    #[arg(long, value_name = "COUNT", default_value_t = 1000)]
    seeds: u64,
    /// The first seed.
    #[arg(long, value_name = "SEED", default_value_t = 0)]
    start: u64,
    /// Continue after failures, and count them by invariant.
    #[arg(long, conflicts_with = "seed")]
    keep_going: bool,
    /// Run the regression seeds in this file.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = "tests/sim/corpus",
        conflicts_with_all = ["seed", "seeds", "start", "script"])]
    corpus: Option<PathBuf>,
    /// Play these scenarios and print their output; `tests/sim/README.md` describes the language.
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["seed", "seeds", "start"])]
    script: Vec<PathBuf>,
    /// Rewrite the scenarios' expected output instead of comparing it.
    #[arg(long, requires = "script")]
    update: bool,
    /// Draw that scenario as a space-time diagram, in an SVG file.
    #[arg(long, value_name = "FILE", requires = "script", conflicts_with = "update")]
    picture: Option<PathBuf>,
    /// The first line of the scenario to draw.
    #[arg(long, value_name = "LINE", requires = "picture", default_value_t = 1)]
    from: usize,
    /// The last line to draw.
    #[arg(long, value_name = "LINE", requires = "picture", default_value_t = usize::MAX, hide_default_value = true)]
    to: usize,
    /// Print the commands of scenarios.
    #[arg(long, conflicts_with_all = ["seed", "seeds", "start", "script"])]
    commands: bool,
    /// Judge without these excuses; `tests/sim/EXCUSES.md` has their names.
    #[arg(long, value_name = "EXCUSE", value_delimiter = ',',
        value_parser = |name: &str| excuses::ALL.deny(name))]
    deny: Vec<String>,
    /// Rewrite this simulator's table in `tests/sim/EXCUSES.md`.
    #[arg(long, exclusive = true)]
    write_excuses: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.commands {
        print!("{}", reference());
        return ExitCode::SUCCESS;
    }
    if arguments.write_excuses {
        excuses::ALL.write_page().expect("the page can be written");
        return ExitCode::SUCCESS;
    }
    if let Some(picture) = &arguments.picture {
        return match draw(&arguments.script, picture, arguments.from..=arguments.to) {
            Ok(()) => ExitCode::SUCCESS,
            Err(failure) => {
                eprintln!("{failure}");
                ExitCode::FAILURE
            }
        };
    }
    if !arguments.script.is_empty() {
        return play_all(&arguments.script, arguments.update);
    }
    if let Some(corpus) = &arguments.corpus {
        return corpus::play(corpus);
    }
    let Arguments { one, start, seeds, keep_going, .. } = &arguments;
    match one.seed {
        Some(_) if arguments.shrink => one.shrink(),
        Some(_) => one.show(if arguments.trace { Trace::On } else { Trace::Off }),
        None => seeds::many((*start, *seeds), &one.wishes, *keep_going),
    }
}

fn play_all(scripts: &[PathBuf], update: bool) -> ExitCode {
    let mut code = ExitCode::SUCCESS;
    for path in scripts {
        if let Err(failure) = play(path, update) {
            eprintln!("{failure}");
            code = ExitCode::FAILURE;
        }
    }
    code
}

fn play(path: &Path, update: bool) -> Result<(), String> {
    let name = path.display().to_string();
    let text = std::fs::read_to_string(path).map_err(|error| format!("{name}: {error}"))?;
    let script = Script::parse(&name, &plain(&text)).map_err(|error| error.to_string())?;
    let Ran { text: now, error } = script.run();
    print!("{now}");
    if let Some(error) = error {
        return Err(error.to_string());
    }
    if now == text || !update && plain(&now) == plain(&text) {
        return Ok(());
    }
    if !update {
        let differs = script.difference(&now);
        return Err(format!(
            "{differs}\nwrite what came of it with: cargo sim --script {name} --update"
        ));
    }
    std::fs::write(path, now).map_err(|error| format!("{name} is as it was: {error}"))?;
    eprintln!("{name} is written");
    Ok(())
}

/// Plays and draws a scenario, up to its first error. Ignores its expected output.
fn draw(scripts: &[PathBuf], to: &Path, lines: RangeInclusive<usize>) -> Result<(), String> {
    let [path] = scripts else {
        return Err("a picture shows one scenario: name one file behind --script".to_owned());
    };
    let name = path.display().to_string();
    let text = std::fs::read_to_string(path).map_err(|error| format!("{name}: {error}"))?;
    let script = Script::parse(&name, &plain(&text)).map_err(|error| error.to_string())?;
    let length = text.lines().count();
    if lines.is_empty() || *lines.start() > length {
        let (from, to) = (lines.start(), lines.end().min(&length));
        return Err(format!("{name} has lines 1 to {length}, and none from {from} to {to}"));
    }
    let Played { ran, film } = script.play();
    let error = ran.error.map(|error| error.to_string());
    let frame = Frame { name: &name, lines, error: error.as_deref() };
    let written = std::fs::write(to, picture::draw(&film, &frame));
    written.map_err(|error| format!("{}: {error}", to.display()))?;
    eprintln!("{} is written", to.display());
    error.map_or(Ok(()), Err)
}

/// Removes what editors add to a script: a byte-order mark, CR line endings and trailing
/// whitespace.
fn plain(text: &str) -> String {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
    let lines: Vec<&str> = text.trim_end().lines().map(str::trim_end).collect();
    lines.join("\n") + "\n"
}
