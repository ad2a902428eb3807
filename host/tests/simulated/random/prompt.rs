//! Random sessions at the prompt of `coracle cluster`.

use super::{Ledger, pick};
use crate::os::random_below;
use crate::simulated::kit::prompt::quick_cluster;
use crate::simulated::kit::{Folder, PATIENCE, Process, eventually};

#[test]
fn a_cluster_recovers_from_any_session_and_keeps_its_data() {
    let folder = Folder::default();
    let kind = pick(&["-n1", "-n2", "-n3", "-n5", "--witness", "--sealed"]);
    let mut user = User::start(&["--data-dir", folder.path(), kind], Ledger::default());
    for _round in 0..3 {
        (0..12).for_each(|_| user.type_anything());
        if random_below(2) == 0 {
            user.cluster.send("quit");
            assert_eq!(user.cluster.status().code(), Some(user.has_failed_step.into()));
            let sealed = Some(kind).filter(|kind| *kind == "--sealed");
            user = User::start(
                &[&["--data-dir", folder.path()], sealed.as_slice()].concat(),
                user.ledger,
            );
        }
        user.repair();
    }
}

#[test]
fn a_cluster_without_disks_recovers_from_any_session_once_all_nodes_restart() {
    let options = ["--memory", pick(&["-n2", "-n3", "-n5", "--witness"])];
    let mut user = User::start(&options, Ledger { may_forget: true, ..Ledger::default() });
    (0..20).for_each(|_| user.type_anything());
    user.ask("heal");
    for verb in ["kill", "restart"] {
        user.nodes().iter().for_each(|(id, _)| drop(user.ask(&format!("{verb} {id}"))));
    }
    // Each of the prompt's two sessions is notified once that the cluster is new.
    user.ask("get");
    user.add();
    user.repair();
}

struct User {
    cluster: Process,
    ledger: Ledger,
    has_failed_step: bool,
}

impl User {
    fn start(options: &[&str], ledger: Ledger) -> Self {
        println!("$ coracle cluster {}", options.join(" "));
        Self { cluster: quick_cluster(options).0, ledger, has_failed_step: false }
    }

    /// Types a line, and returns what it prints on both streams.
    fn ask(&mut self, line: &str) -> String {
        let known = self.cluster.errors().len();
        // The second line's answer marks the end of the first one's.
        self.cluster.send(&format!("{line}\nhelp quit"));
        let lines = std::iter::repeat_with(|| self.cluster.line_within(2 * PATIENCE) + "\n");
        let output: String = lines.take_while(|line| !line.starts_with("quit")).collect();
        let has_failed = || self.cluster.errors()[known..].lines().any(|it| !it.starts_with('['));
        assert!(eventually(|| !output.is_empty() || has_failed()), "{line} has no answer");
        let may_fail = ["add", "get", "members", "status"].iter().any(|it| line.starts_with(it));
        self.has_failed_step |= output.is_empty() && !may_fail;
        let answer = output + &self.cluster.errors()[known..];
        print!("coracle> {line}\n{answer}");
        let lost_data = WITHOUT_DISKS.iter().filter(|_| !self.ledger.may_forget);
        for text in NEVER_TRUE.iter().chain(lost_data) {
            assert!(!answer.contains(text), "a misleading answer: {answer}");
        }
        // The nodes' logs share standard error.
        answer.split_inclusive('\n').filter(|line| !line.starts_with('[')).collect()
    }

    /// The ids and roles in the table of `status`.
    fn nodes(&mut self) -> Vec<(String, String)> {
        let row = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [id, address, role, ..] if address.starts_with("127.") => {
                Some((id.into(), role.into()))
            }
            _ => None,
        };
        self.ask("status").lines().filter_map(row).collect()
    }

    fn add(&mut self) -> String {
        let answer = self.ask(&format!("add {}", self.ledger.next_operand()));
        self.ledger.record(&answer);
        answer
    }

    fn type_anything(&mut self) {
        let node = || pick(&["leader", "1", "2", "3", "4"]);
        let line = match random_below(10) {
            0 | 1 => return drop(self.add()),
            2 => pick(&["loss 30%", "duplicate 30%", "delay 1ms..40ms", "heal"]).to_owned(),
            3 => format!("{} {} > {}", pick(&["cut", "mend"]), node(), node()),
            4 => format!("{} {}", pick(&["kill", "stop", "pause", "partition"]), node()),
            5 => format!("{} {}", pick(&["restart", "resume"]), node()),
            6 | 7 => format!("{} {}", pick(&["remove", "promote", "demote", "transfer"]), node()),
            8 => pick(&["join", "heal"]).to_owned(),
            _ => pick(&["get", "members", "check", "transfer"]).to_owned(),
        };
        let answer = self.ask(&line);
        if line == "get" && !answer.starts_with("refused: ") {
            self.ledger.check(&answer);
        }
    }

    /// Ends all faults, after which the cluster must serve.
    fn repair(&mut self) {
        self.ask("heal");
        for (id, role) in self.nodes() {
            match role.as_str() {
                "down" => drop(self.ask(&format!("restart {id}"))),
                "paused" => drop(self.ask(&format!("resume {id}"))),
                _ => {}
            }
        }
        assert!(eventually(|| {
            // A removal with an unknown outcome may have taken effect.
            for hint in self.ask("status").split("no longer a member: ").skip(1) {
                self.ask(hint.split(" deletes").next().unwrap());
            }
            let verdict = self.ask("check");
            verdict.starts_with("ok: ") && !verdict.contains("without")
        }));
        assert!(self.add().starts_with("committed: "));
        let sum = self.ask("get");
        self.ledger.check(&sum);
    }
}

/// No fault that the prompt can cause justifies these.
const NEVER_TRUE: [&str; 3] =
    ["ended by itself (", "out of room", "refused: leadership has passed"];
/// Only nodes that have lost their data justify these.
const WITHOUT_DISKS: [&str; 2] = [" - ERROR - ", "no cluster yet"];
