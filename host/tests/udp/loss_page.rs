//! The script and the processes of `docs/use/loss.md` pass, and fail with a mistake. The other
//! examples are in `host/testing/tests/loss_page`.

use std::panic::catch_unwind;
use std::path::Path;
use std::process::{Child, Command as StdCommand};

use coracle_testing::{Faults, Relay, UdpCluster};

use crate::kit::pages::page;
use crate::kit::{CORACLE as PROGRAM, Process, base_port};

include!("loss_page/processes.rs");

/// Compiles the example for nodes that do not get an option.
macro_rules! without {
    ($module:ident, $option:literal) => {
        mod $module {
            use super::{Child, Faults, PROGRAM, Path, Relay, StdCommand};

            pub const EXAMPLE: fn() = || the_value_survives_a_restart_of_all().unwrap();

            struct UdpCluster;

            impl UdpCluster {
                fn processes(
                    members: u32,
                    command: fn(u32, &Relay, &Path) -> StdCommand,
                ) -> std::io::Result<super::UdpCluster<Child>> {
                    super::UdpCluster::processes(members, move |id, relay, directory| {
                        let whole = command(id, relay, directory);
                        let mut node = StdCommand::new(PROGRAM);
                        // Otherwise a node without a directory would not start.
                        node.env("CORACLE_MEMORY", "1");
                        node.args(
                            whole
                                .get_args()
                                .filter(|word| !word.to_string_lossy().starts_with($option)),
                        );
                        node
                    })
                }
            }

            include!("loss_page/processes.rs");
        }
    };
}

without!(forgetful, "--data-dir");
without!(bypassing, "--advertise");

fn failure_of(example: fn()) -> String {
    *catch_unwind(example).expect_err("the mistake is found").downcast().unwrap()
}

#[test]
fn the_processes_of_the_page_pass() {
    assert!(page("use/loss.md").contains(include_str!("loss_page/processes.rs")));
    the_value_survives_a_restart_of_all().unwrap();
}

#[test]
fn processes_that_store_nothing_or_bypass_the_relay_fail() {
    assert!(failure_of(forgetful::EXAMPLE).contains("the value is lost"));
    assert!(failure_of(bypassing::EXAMPLE).contains("to its `advertise` or `--advertise`"));
}

#[test]
fn a_process_that_cannot_start_or_exits_by_itself_fails_the_test() {
    let missing =
        UdpCluster::processes(1, |_, _, directory| StdCommand::new(directory.join("absent")));
    let error = missing.unwrap_err().to_string();
    assert!(
        error.starts_with("member 1 does not start: ") && error.contains("absent: "),
        "{error}"
    );
    let failure = failure_of(|| {
        let cluster = UdpCluster::processes(1, |_, _, _| {
            let mut node = StdCommand::new(PROGRAM);
            node.arg("--no-such-option");
            node
        })
        .unwrap();
        let id = cluster.member(1).id();
        crate::kit::until("it has exited", || crate::kit::has_ended(id));
    });
    assert_eq!(failure, "member 1 has stopped: exit status: 2");
}

/// Runs the page's command with a script. Returns the process, and the lines that the page shows.
fn play(edit: fn(&str) -> String) -> (Process, Vec<String>) {
    let page = page("use/loss.md");
    let block = |fence| page.split_once(fence).unwrap().1.split_once("```").unwrap().0;
    let (command, shown) = block("```console\n$ cat loss.txt | coracle ").split_once('\n').unwrap();
    let port = base_port();
    let mut cluster =
        Process::start(&command.split(' ').chain(["--base-port", &port]).collect::<Vec<_>>());
    cluster.send(edit(block("```text loss.txt\n")).trim_end());
    cluster.end_input();
    (cluster, shown.lines().map(without_digits).collect())
}

fn without_digits(line: &str) -> String {
    line.replace(|letter: char| letter.is_ascii_digit(), "")
}

#[test]
fn the_script_of_the_page_passes_and_prints_what_is_shown() {
    let (mut cluster, shown) = play(str::to_owned);
    assert!(cluster.status().success(), "{}", cluster.errors());
    let printed = cluster.rest() + &cluster.errors();
    // The page leaves out the lines about the start.
    let printed: Vec<String> = printed.lines().skip(3).map(without_digits).collect();
    assert_eq!(printed, shown[1..]);
}

#[test]
fn the_script_of_the_page_fails_as_shown_without_a_command() {
    let (mut cluster, _) = play(|script| script.replace("add 2\n", "\n"));
    assert_eq!(cluster.status().code(), Some(1));
    let errors = cluster.errors();
    let failures: Vec<_> = errors.lines().filter(|line| !line.starts_with("datagrams ")).collect();
    assert!(
        page("use/loss.md").contains(&format!("```text\n{}\n```", failures.join("\n"))),
        "{errors}"
    );
}
