//! The commands of the other pages. `examples` runs the pages that are sessions, and
//! `tests/sim/tests/simulator/page.rs` that of scenarios, and `tests/failover/page` those that need systemd.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::examples::{pages_in, run as run_steps, shape, steps};
use crate::kit::pages::{page, with_ports};
use crate::kit::{
    CORACLE, Cluster, Ended, Folder, Process, STEADY, Signal, base_port, eventually, free_ports,
    run,
};

/// The pages with commands, all of which some test runs.
const PAGES: [&str; 22] = [
    "../README.md",
    "../tests/sim/README.md",
    "design/storage.md",
    "figures.md",
    "operate/by-hand.md",
    "operate/members.md",
    "operate/operating.md",
    "operate/recovery.md",
    "operate/security.md",
    "operate/troubleshooting.md",
    "use/cluster.md",
    "use/containers.md",
    "use/exercises.md",
    "use/failover.md",
    "use/hold.md",
    "use/http.md",
    "use/install.md",
    "use/lessons.md",
    "use/loss.md",
    "use/nodes.md",
    "use/store.md",
    "use/witness.md",
];

/// Commands in running text, which build or measure for minutes, and the part of `tests/run` that does the
/// same.
const LONG: &[(&str, &str)] = &[
    ("cargo build --release -p coracle-host --no-default-features", "clippy"),
    ("cargo doc -p coracle --open", "rustdoc"),
    ("cargo doc -p coracle-server --open", "rustdoc"),
    ("cargo install --path host --features ring", "test"),
    ("cargo model --mistakes --walks 20000", "scenarios"),
    ("cargo model --walks 100000", "model"),
    ("cargo run --release --example generals -- --node 0", "libraries"),
    ("cargo run -p coracle-server --example locks", "workspace"),
    ("cargo sim", "sim"),
    ("cargo sim --help", BY_HAND),
    ("cargo sim --seed SEED --shrink", BY_HAND),
    ("cargo sim --seeds 12000", "sim"),
    ("cargo sim-no-alloc", "without-alloc"),
    ("cargo test --workspace", "workspace"),
    ("cargo test -p coracle-host --test udp everything_at_once -- --ignored --nocapture", "chaos"),
    ("cargo test-udp", "processes"),
    ("tests/measure catch-up", BY_HAND),
    ("tests/measure core --beside --write", BY_HAND),
    ("tests/measure core --rounds 7 --write", BY_HAND),
    ("tests/measure database crashes", BY_HAND),
    ("tests/measure database large", BY_HAND),
    ("tests/measure database worker 3", BY_HAND),
    ("tests/measure database writes", BY_HAND),
    ("tests/measure durable --write", BY_HAND),
    ("tests/measure firmware", BY_HAND),
    ("tests/measure footprint --raise", "footprint"),
    ("tests/measure footprint --write", "footprint"),
    ("tests/measure growth --only 60MB,600MB,small,2GiB", BY_HAND),
    ("tests/measure hold --write", BY_HAND),
    ("tests/measure http --grpc --seconds 3 --rounds 5 --write", BY_HAND),
    ("tests/measure http --grpc --weeks 6", BY_HAND),
    ("tests/measure http --write", BY_HAND),
    ("tests/measure lagging --only 60MB,600MB,small,2GiB", BY_HAND),
    ("tests/measure loss --write", BY_HAND),
    ("tests/measure lossy --earlier PROGRAM --write", BY_HAND),
    ("tests/measure openraft", BY_HAND),
    ("tests/measure profile-model", BY_HAND),
    ("tests/measure profiles --write", BY_HAND),
    ("tests/measure service MANAGER FAILOVERS", BY_HAND),
    ("tests/measure slow --write", BY_HAND),
    ("tests/measure slow-links --write", BY_HAND),
    ("tests/measure snapshots --write", BY_HAND),
    ("tests/measure throughput", BY_HAND),
    ("tests/run admin", "admin"),
    ("tests/run configured", "configured"),
    ("tests/run containers", "containers"),
    ("tests/run daemons", "daemons"),
    ("tests/run exhaustive", "exhaustive"),
    ("tests/run failover", "failover"),
    ("tests/run footprint", "footprint"),
    ("tests/run full", "sim"),
    ("tests/run fuzz", "fuzz"),
    ("tests/run images", "images"),
    ("tests/run kubernetes", "kubernetes"),
    ("tests/run mixed", "mixed"),
    ("tests/run packages", "packages"),
    ("tests/run patroni", "patroni"),
    ("tests/run portable", "portable"),
    ("tests/run release", "planted"),
    ("tests/run service-size", "service-size"),
    ("tests/run services", "services"),
    ("tests/run soak", "soak"),
    ("tests/run systems", "systems"),
    ("tests/run wine", "wine"),
    ("tests/run wine-tests", "wine-tests"),
];

/// It writes the measured figures of its page, and is run for that alone.
const BY_HAND: &str = "";

/// A command of a page, and the lines beneath it.
#[derive(Debug)]
struct Shown {
    command: String,
    printed: Vec<String>,
}

/// The commands in a page's blocks: after a `$`, in a shell script, or in a systemd unit.
fn shown(page: &str) -> Vec<Shown> {
    let page = page.replace("\\\n", "");
    let mut all: Vec<Shown> = Vec::new();
    for block in page.split("```").skip(1).step_by(2) {
        let (language, block) = block.split_once('\n').unwrap();
        let mut is_begun = false;
        for line in block.lines().map(str::trim) {
            let command = line.strip_prefix("$ ").or(line.strip_prefix("ExecStart="));
            let command = command.or((language == "sh").then_some(line));
            if let Some(command) = command {
                is_begun = true;
                all.push(Shown { command: command.to_owned(), printed: Vec::new() });
            } else if is_begun && let Some(last) = all.last_mut() {
                last.printed.push(line.to_owned());
            }
        }
    }
    all
}

/// The commands of a page, of which there must be this many: a further one needs a test too.
#[track_caller]
fn commands<const N: usize>(name: &str) -> [Shown; N] {
    shown(&page(name)).try_into().expect("every command of the page is run here")
}

/// The arguments of `coracle` in a command.
#[track_caller]
fn arguments(command: &str) -> Vec<&str> {
    let mut words = command.split_whitespace();
    let program = words.next().unwrap();
    assert!(program == "coracle" || program.ends_with("/coracle"), "{command}");
    words.collect()
}

/// The manual, the README and the guides to the test suites, by their paths from `docs/`.
fn all_pages() -> Vec<String> {
    let guides = ["", "tests/model/", "tests/rules/", "tests/sim/"];
    pages_in("").into_iter().chain(guides.map(|folder| format!("../{folder}README.md"))).collect()
}

#[test]
fn every_page_with_commands_has_a_test_that_runs_them() {
    let mut with_commands = all_pages();
    with_commands.retain(|name| !shown(&page(name)).is_empty());
    with_commands.sort_unstable();
    assert_eq!(with_commands, PAGES);
}

#[test]
fn every_long_command_in_running_text_is_that_of_a_part_of_the_proof() {
    let mut found = BTreeSet::new();
    for name in all_pages() {
        let page = page(&name);
        let text: Vec<&str> =
            page.split("```").step_by(2).flat_map(str::split_whitespace).collect();
        let text = text.join(" ");
        let quoted = text.split('`').skip(1).step_by(2);
        let is_command =
            |it: &&str| it.starts_with("cargo ") || it.starts_with("tests/") && it.contains(' ');
        found.extend(quoted.filter(is_command).map(str::to_owned));
    }
    // Of this one the tests themselves are a part.
    assert!(found.remove("tests/run --list"));
    assert!(found.iter().eq(LONG.iter().map(|(command, _)| command)), "{found:#?}");
    let run = page("../tests/run");
    for (command, part) in LONG.iter().filter(|(_, part)| *part != BY_HAND) {
        assert!(run.contains(&format!("\n    '{part} ")), "{command}: no part {part}");
    }
}

#[test]
#[cfg(all(feature = "http", feature = "etcd"))]
fn every_setting_is_listed_as_the_help_describes_it() {
    let tool = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/tools/settings");
    let checked = Command::new(tool).arg(CORACLE).output().unwrap();
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stderr));
}

/// The built program replaces `cargo run`, which would run the same one.
#[test]
fn cargo_run_and_cargo_install_mean_this_program() {
    let workspace = page("../Cargo.toml");
    let (_, members) = workspace.split_once("\ndefault-members = [").unwrap();
    let members = members.split(']').next().unwrap().split('"').skip(1).step_by(2);
    let names_default =
        |member: &&str| page(&format!("../{member}/Cargo.toml")).contains("default-run");
    assert_eq!(members.filter(names_default).collect::<Vec<_>>(), ["host"]);
    let host = page("../host/Cargo.toml");
    assert!(host.contains("\ndefault-run = \"coracle\"\n"));
    // `cargo install --path host` installs every program of the package.
    let programs: Vec<_> = host.split("[[bin]]\n").skip(1).map(|it| it.lines().next()).collect();
    assert_eq!(programs, [Some("name = \"coracle\"")]);
    assert!(!Path::new(env!("CARGO_MANIFEST_DIR")).join("src/bin").exists());
}

#[test]
fn a_cluster_starts_by_the_line_of_the_pages_and_says_what_is_shown() {
    let [start] = commands("use/cluster.md");
    let [of_readme, install, test] = commands("../README.md");
    assert_eq!(
        [install.command, test.command],
        ["cargo install --path host --features ring", "cargo test"]
    );
    assert_eq!(start.command, of_readme.command);
    let words = start.command.strip_prefix("cargo run --no-default-features -- ").unwrap();
    let base = base_port();
    let mut cluster = Process::start(&[words, "--base-port", &base]);
    for line in &start.printed {
        // The program names itself as it was called.
        let printed = cluster.line().replace(CORACLE, "coracle");
        assert_eq!(shape(&printed), shape(line));
    }
    cluster.send("quit");
    assert!(cluster.status().success());
}

/// Three nodes whose commands differ from that of the first, which a page shows, in their ids alone.
struct Machines {
    addresses: [String; 3],
    folder: Folder,
    /// The file that the page calls `cluster.key`. It is `plain` until [`sealed`](Self::sealed).
    key: String,
}

impl Machines {
    fn new(name: &str) -> Self {
        let addresses = free_ports::<3>().map(|port| format!("127.0.0.1:{port}"));
        let folder = Folder::new(name);
        Self { addresses, key: folder.write("cluster.key", "plain"), folder }
    }

    fn sealed(name: &str) -> Self {
        let machines = Self::new(name);
        machines.folder.write("cluster.key", &run(&["key", "new"]).success());
        machines
    }

    /// The command with addresses and directories of this test in place of these.
    fn here(&self, command: &str, addresses: &[&str], folder: &str) -> String {
        let command = command.replace(folder, &format!("{}/", self.folder.path()));
        let command = command.replace("/etc/coracle/", "").replace("cluster.key", &self.key);
        let both = addresses.iter().zip(&self.addresses);
        both.fold(command, |command, (there, here)| command.replace(there, here))
    }

    /// Starts one of the nodes, by the command for the first.
    fn start(&self, command: &str, id: usize) -> Process {
        let [first, own] = [&self.addresses[0], &self.addresses[id - 1]];
        let command = command
            .replace(&format!("--peer {id}={own}"), &format!("--peer 1={first}"))
            .replace(&format!("--id 1 --listen {first}"), &format!("--id {id} --listen {own}"))
            .replace(&self.folder.join("1"), &format!("{}/{id}", self.folder.path()));
        Process::start_as_typed(&arguments(&command))
    }

    /// Runs a client command against one node.
    #[track_caller]
    fn done(&self, id: usize, words: &[&str]) -> String {
        let to = ["--key-file", &self.key, "--servers", &self.addresses[id - 1]];
        let Ended { code, output, errors } =
            run(&[&["client", "--timeout", "20s"], &to[..], words].concat());
        assert_eq!(code, Some(0), "{errors}");
        output
    }
}

#[test]
fn the_durable_nodes_of_the_page_for_operators_serve() {
    let [service] = commands("operate/by-hand.md#run-as-a-service");
    let [first_start] = commands("operate/by-hand.md#the-first-start");
    let there = ["10.0.0.1:9000", "10.0.0.2:9000", "10.0.0.3:9000"];
    let machines = Machines::sealed("operating-service");
    let service = machines.here(&service.command, &there, "/var/lib/coracle/");
    let mut nodes = [1, 2, 3].map(|id| machines.start(&service, id));
    machines.done(1, &["add", "5"]);
    // As `systemctl stop` does.
    nodes[0].signal(Signal::TERM);
    assert_eq!(nodes[0].status().code(), Some(0));
    nodes[1..].iter_mut().for_each(Process::kill);
    let _restarted = [1, 2, 3].map(|id| machines.start(&service, id));
    assert_eq!(machines.done(1, &["get"]), "5\n");

    let machines = Machines::sealed("operating-first-start");
    let first_start = machines.here(&first_start.command, &there, "/var/lib/coracle/");
    let _majority = [1, 2].map(|id| machines.start(&first_start, id));
    machines.done(1, &["add", "5"]);
}

/// The other tests move the pages' nodes to loopback, where they would need no key and no certificate.
#[test]
#[cfg(feature = "etcd")]
fn the_nodes_of_all_pages_would_start_at_their_own_addresses() {
    let folder = Folder::new("as-shown");
    let succeeds = |words: &[&str]| {
        let mut command = Command::new(CORACLE);
        let ended = command.args(words).current_dir(folder.path()).output().unwrap();
        assert!(ended.status.success(), "{words:?}: {}", String::from_utf8_lossy(&ended.stderr));
    };
    folder.write("cluster.key", &run(&["key", "new"]).success());
    std::fs::create_dir_all(folder.join("docs/use")).unwrap();
    for name in ["nodes.txt", "five.txt", "docs/use/five.txt"] {
        folder.write(
            name,
            "node0: localhost:1\nnode1: localhost:2\nnode2: localhost:3\nnode3: localhost:4",
        );
    }
    succeeds(&["certificates", "pki", "--server", "node=10.0.0.1", "--server", "etcd=127.0.0.1"]);
    let here = |text: &str| {
        let text =
            text.replace("fullchain.pem", "pki/node.crt").replace("privkey.pem", "pki/node.key");
        text.replace("/etc/coracle/", "").replace("/var/lib/", "")
    };
    let commands = all_pages().into_iter().flat_map(|name| shown(&page(&name)));
    let commands = commands.map(|it| here(it.command.trim_prefix("/usr/local/bin/")));
    let nodes: Vec<_> = commands.filter(|it| it.starts_with("coracle node -")).collect();
    assert!(nodes.len() > 30, "{nodes:#?}");
    for node in nodes {
        // The pages found or restore the directory of a lone node first.
        let has_others =
            ["--peer", "--join", "--wait-to-be-added"].iter().any(|it| node.contains(it));
        let found = (node.contains("--listen 10.") && !has_others).then_some("--found");
        succeeds(&[&arguments(&node)[..], found.as_slice(), &["--check"]].concat());
    }
    for name in ["use/etcd.md", "use/patroni.md", "use/kubernetes.md", "operate/metrics.md"] {
        let page = page(name);
        let (settings, _) = page.split_once("```toml\n").unwrap().1.split_once("```").unwrap();
        assert!(settings.contains("http-cert"), "{name}");
        let file = format!(
            "version = 1\nname = 'a'\nkey-file = 'cluster.key'\n[node]\n{}\n[machines]\n\
             a = {{ id = 1, address = '10.0.0.1:9000' }}",
            here(settings.trim_prefix("[node]"))
        );
        succeeds(&["config", "check", &folder.write("coracle.toml", &file)]);
    }
}

#[test]
fn nodes_with_read_leases_serve() {
    let machines = Machines::new("reads-page");
    let [first, second, third] = &machines.addresses;
    let with_lease = format!(
        "coracle node --no-console --id 1 --listen {first} --peer 2={second} --peer 3={third} \
         --data-dir {}/1 --lease --clock-drift 10%",
        machines.folder.path()
    );
    let _nodes = [1, 2, 3].map(|id| machines.start(&with_lease, id));
    machines.done(1, &["add", "5"]);
    for id in 1..=3 {
        assert_eq!(machines.done(id, &["get"]), "5\n");
    }
}

/// As the page on nodes with flags says under "From memory to a directory".
#[test]
fn nodes_that_store_nothing_get_directories_one_after_the_other() {
    // The option applies from each node's next start on.
    let mut trio = Cluster::trio(&[]).durable();
    trio.done(&["add", "5"]);
    for place in 0..3 {
        trio[place].kill();
        trio.start(place);
        trio.until(place, "ready", |status| status["condition"] == "ready");
    }
    trio.kill_all();
    trio.start_all();
    trio.leader();
    assert_eq!(trio.done(&["get"]), "5");
}

#[test]
fn a_cluster_is_backed_up_and_restored_by_the_steps_of_the_page() {
    let [backup, inspect, restore, node] = commands("operate/by-hand.md#back-up-and-restore");
    let machines = Machines::sealed("backup-page");
    let mut trio = Cluster::of(3).with(&[STEADY, &["--key-file", &machines.key]].concat());
    trio.start_all();
    let to = ["--key-file", &machines.key, "--servers", &trio.servers()];
    run(&[&["client", "--timeout", "30s"], &to[..], &["add", "5"]].concat()).success();
    let file = machines.folder.join("store.backup");
    let [backup, inspect, restore, node] = [backup, inspect, restore, node].map(|it| {
        let command = it.command.replace("10.0.0.1:9000,10.0.0.2:9000", &trio.servers());
        machines
            .here(&command, &["10.0.1.1:9000"], "/var/lib/coracle/")
            .replace("store.backup", &file)
    });
    for command in [backup, inspect, restore] {
        let ended = run(&arguments(&command));
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }
    let _alone = machines.start(&node, 1);
    assert_eq!(machines.done(1, &["get"]), "5\n");
}

#[test]
fn a_survivor_on_disk_is_recovered_by_the_steps_of_the_page() {
    let [inspect, recover] = commands("operate/by-hand.md#recover-a-directory");
    let machines = Machines::new("recovery-page");
    let [first, second, third] = &machines.addresses;
    let start = format!(
        "coracle node --no-console --id 1 --listen {first} --peer 2={second} --peer 3={third} \
         --data-dir {}/1",
        machines.folder.path()
    );
    let mut nodes = [1, 2, 3].map(|id| machines.start(&start, id));
    machines.done(1, &["add", "5"]);
    nodes.iter_mut().for_each(Process::kill);
    let survivor = machines.folder.join("1");
    let [inspect, recover] =
        [inspect, recover].map(|it| it.command.replace("/var/lib/coracle/4", &survivor));
    let held = run(&arguments(&inspect));
    assert_eq!(held.code, Some(0), "{held:?}");
    assert!(held.output.contains("\nnode          1, "), "{held:?}");
    let asked = run(&arguments(&recover));
    assert_eq!(asked.code, Some(2), "{asked:?}");
    assert!(asked.output.starts_with(held.output.trim_end()), "{asked:?}");
    assert!(asked.output.contains("This starts a new cluster"), "{asked:?}");
    let recovered = run(&[&arguments(&recover)[..], &["--yes"]].concat());
    assert_eq!(recovered.code, Some(0), "{recovered:?}");
    let _alone = machines.start(&start, 1);
    assert_eq!(machines.done(1, &["get"]), "5\n");
}

#[test]
fn a_survivor_that_stores_nothing_is_recovered_as_the_page_says() {
    let commands: [Shown; 2] = commands("operate/by-hand.md#without-data-directories");
    let mut trio = Cluster::trio(&[]);
    trio.done(&["add", "5"]);
    trio[1].kill();
    trio[2].kill();
    let survivor = trio.server(0);
    let [status, recover] = commands.map(|it| it.command.replace("127.0.0.1:8001", &survivor));
    let shown = run(&arguments(&status));
    assert_eq!(shown.code, Some(0), "{shown:?}");
    assert!(shown.output.contains("\ncondition "), "{shown:?}");
    let mut asked = None;
    // As long as it leads, or has just heard a leader, there is nothing to recover.
    assert!(eventually(|| {
        let ended = run(&arguments(&recover));
        let code = ended.code;
        asked = Some(ended);
        code == Some(2)
    }));
    assert!(asked.as_ref().unwrap().output.contains("This starts a new cluster"), "{asked:?}");
    let recovered = run(&[&arguments(&recover)[..], &["--yes"]].concat());
    assert_eq!(recovered.code, Some(0), "{recovered:?}");
}

#[test]
fn the_nodes_of_the_exercise_do_what_its_page_shows() {
    let [_, _, _] = commands("use/exercises.md#raft-homework");
    let page = page("use/exercises.md#raft-homework");
    let page = with_ports(&page, &["8001", "8002", "8003"], free_ports::<3>().into_iter());
    run_steps(&steps(&page));
}

#[test]
fn an_idle_node_is_measured_by_the_commands_of_its_page() {
    // The next two tests run the first two.
    let [_, _, start, memory, written, processor] = commands("figures.md");
    let machines = Machines::new("idle-page");
    let there = ["127.0.0.1:9001", "127.0.0.1:9002", "127.0.0.1:9003"];
    let start = machines.here(&start.command, &there, "node-");
    let nodes = [1, 2, 3].map(|id| machines.start(&start, id));
    machines.done(1, &["get"]);
    for (Shown { command, .. }, name) in
        [(memory, "VmRSS:"), (written, "write_bytes:"), (processor, "")]
    {
        let command = command.replace("PID", &nodes[0].id().to_string());
        let output = Command::new("sh").args(["-c", &command]).output().unwrap();
        let output = String::from_utf8(output.stdout).unwrap();
        let number = output.strip_prefix(name).unwrap().split_whitespace().next().unwrap();
        assert!(number.parse::<u64>().is_ok(), "{command}: {output}");
    }
}

/// Runs a measurement with smaller counts, and holds all but its figures against the page.
#[track_caller]
fn measure(Shown { command, printed }: &Shown, smaller: &[(&str, &str)]) {
    let command = smaller.iter().fold(command.clone(), |command, (all, few)| {
        assert!(command.contains(all), "{command} has no {all}");
        command.replace(all, few)
    });
    let mut bench = Process::start(&arguments(&command));
    // Some need ten seconds of a processor, and share it with other tests.
    let has_ended = (0..10).any(|_| eventually(|| !bench.is_running()));
    assert!(has_ended && bench.status().success(), "{command}: {}", bench.errors());
    let lines: Vec<String> = bench.rest().lines().map(shape).collect();
    let expected: Vec<String> = printed.iter().map(|line| shape(line)).collect();
    assert_eq!(lines, expected, "{command}");
}

/// The page has 50 leaders killed, which takes a minute.
#[test]
fn the_failover_of_the_page_of_loss_is_measured_by_its_command() {
    let [failover] = commands("figures.md#leader-failover");
    measure(&failover, &[("--failover 50", "--failover 2")]);
}

/// The page measures for half a minute.
#[test]
fn snapshots_on_their_way_are_measured_by_the_commands_of_their_page() {
    let [shown] = commands("figures.md#snapshot-transfer");
    // A debug build is slow enough to lose its leader by a shorter timeout.
    let smaller = [("--snapshot 5", "--snapshot 1"), ("--seconds 5", "--seconds 1")];
    measure(&shown, &[&smaller[..], &[("1s..2s", "20s..30s")]].concat());
}

#[test]
fn a_directory_is_shown_as_on_the_page_of_storage() {
    let [inspect] = commands("design/storage.md");
    let folder = Folder::new("storage-page");
    let [port] = free_ports();
    let (directory, listen) = (folder.join("4"), format!("127.0.0.1:{port}"));
    // With so small a log there is a snapshot after a few commands.
    let own = ["node", "--id", "4", "--listen", &listen, "--log-entries", "32"];
    let mut node = Process::start(&[&own[..], &["--data-dir", &directory]].concat());
    for _command in 0..40 {
        node.send("add 1");
    }
    while !node.line().starts_with("* commit command: ")
        || node.output.matches("commit").count() < 40
    {}
    node.kill();
    let shown = run(&arguments(&inspect.command.replace("/var/lib/coracle/4", &directory)));
    assert_eq!(shown.code, Some(0), "{shown:?}");
    let output = shown.output.replace(&directory, "/var/lib/coracle/4");
    let lines: Vec<String> = output.lines().map(without_ids).collect();
    let expected: Vec<String> = inspect.printed.iter().map(|line| without_ids(line)).collect();
    assert_eq!(lines, expected);
}

/// The shape of a line in which every random number is the same.
fn without_ids(line: &str) -> String {
    let is_id = |word: &&str| word.len() == 16 && u64::from_str_radix(word, 16).is_ok();
    let words = line.split([' ', ',']).filter(is_id);
    shape(&words.fold(line.to_owned(), |line, id| line.replace(id, "0")))
}
