//! The sessions of README.md and docs/use/cluster.md, run as they stand there.

use super::*;
use crate::examples::shape;

fn is_failure(line: &str) -> bool {
    ["error: ", "refused: ", "outcome unknown: ", "failed: "].iter().any(|it| line.starts_with(it))
}

/// The commands of the page, each with the lines that are its answer.
fn session(page: &str) -> Vec<(&str, Vec<&str>)> {
    let mut commands: Vec<(&str, Vec<&str>)> = Vec::new();
    let mut is_shown = false;
    for line in page.lines() {
        if line.starts_with("```") {
            is_shown = line == "```console";
        } else if is_shown && let Some(command) = line.strip_prefix("coracle> ") {
            commands.push((command, Vec::new()));
        } else if is_shown && let Some((_, answer)) = commands.last_mut() {
            answer.push(line);
        }
    }
    commands
}

#[test]
fn the_guide_shows_what_happens() {
    let page = page("docs/use/cluster.md");
    let session = session(&page);
    assert!(session.len() > 20, "{session:?}");
    run(session);
}

#[test]
fn the_session_of_the_readme_shows_what_happens() {
    let page = page("README.md");
    // Behind it are commands for other terminals.
    let (start, _) = page.split_once("\n## Figures\n").unwrap();
    let session = session(start);
    assert!(session.len() > 5, "{session:?}");
    run(session);
}

fn page(path: &str) -> String {
    fs::read_to_string(format!("{}/../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn run(session: Vec<(&str, Vec<&str>)>) {
    let (mut cluster, _) = quick_cluster(&[]);
    let mut failures = String::new();
    for (command, expected) in session {
        cluster.send(command);
        // Which row of a table leads may differ too.
        let (mut lines, mut shapes) = (Vec::new(), Vec::new());
        for line in expected {
            if is_failure(line) {
                failures.push_str(&format!("{line}\n"));
                cluster.expect_error(&failures);
            } else {
                lines.push(shape(&cluster.line()));
                shapes.push(shape(line));
            }
        }
        lines.sort_unstable();
        shapes.sort_unstable();
        assert_eq!(lines, shapes, "{command}");
    }
    assert!(cluster.status().success());
    assert_eq!(cluster.rest(), "");
    assert_eq!(cluster.errors(), failures);
}
