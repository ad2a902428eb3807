//! The exercise's node that speaks HTTP, as its users' scripts run it.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::thread;
use std::time::Duration;

use coracle_udp::Stopwatch;

use crate::kit::{CORACLE, Cluster, Process, Signal, eventually, free_ports, until};
use crate::web::{Answer, ask, get};

/// Starts three nodes with these initial values.
fn start(inits: [&str; 3]) -> Cluster {
    let mut trio = Cluster::of(3).legacy().http();
    start_in_shells(&mut trio, inits);
    trio
}

/// Starts the nodes as scripts do, with an empty or closed standard input, and waits for a leader.
fn start_in_shells(trio: &mut Cluster, inits: [&str; 3]) {
    for (place, init) in inits.into_iter().enumerate() {
        let (port, input) = (trio.web[place].port(), ["</dev/null", "<&-", ""][place]);
        let [own, one, two] = [0, 1, 2].map(|more| trio.ports[(place + more) % 3]);
        let ports = [
            format!("-p {port} -m {own} -o {one} {two}"),
            format!("--my_http_port {port} --my_raft_port {own} --others_raft_port {one} {two}"),
        ];
        let command = format!("exec {CORACLE} node -i {init} {} {input}", ports[place % 2]);
        trio.adopt(place, Process::start_program("sh", &["-c", &command]));
    }
    trio[2].end_input();
    for at in &trio.web {
        assert!(eventually(|| TcpStream::connect(at).is_ok() && get(*at, "/get").status == 200));
    }
}

fn value(at: SocketAddr) -> String {
    let answer = get(at, "/get");
    assert_eq!(answer.status, 200, "{answer:?}");
    answer.text().to_owned()
}

fn post(at: SocketAddr, verb: &str, form: &str) -> Answer {
    let kind = "content-type: application/x-www-form-urlencoded";
    ask(at, &format!("POST /{verb}"), &[kind], form.as_bytes())
}

/// The output of curl: the body, followed by the status.
fn curl(words: &[&str]) -> String {
    let output = Command::new("curl").args(["-s", "-w", " %{http_code}"]).args(words).output();
    String::from_utf8(output.expect("curl is missing: install it").stdout).unwrap()
}

#[test]
fn each_node_applies_all_commands_to_its_own_initial_value() {
    let trio = start(["0", "4", "0"]);
    let url =
        |place: usize, path: &str| format!("http://localhost:{}{path}", trio.web[place].port());
    assert_eq!(curl(&["-d", "value=10", &url(0, "/add")]), "commited 200");
    assert_eq!(curl(&["-F", "value=-5", &url(1, "/add")]), "commited 200");
    assert_eq!(post(trio.web[2], "sub", "value=-1").text(), "commited");
    assert_eq!([0, 1, 2].map(|place| value(trio.web[place])), ["6", "10", "6"]);
    assert_eq!(curl(&[&url(1, "/get")]), "10 200");
    // 2 to the 4,000th, and exactly.
    let power = "1".to_owned() + &"0".repeat(600);
    assert_eq!(post(trio.web[0], "mul", &format!("value={power}")).status, 200);
    assert_eq!(value(trio.web[1]), format!("10{}", "0".repeat(600)));
    assert_eq!(post(trio.web[0], "mul", "value=0").status, 200);
    assert_eq!([0, 1, 2].map(|place| value(trio.web[place])), ["0", "0", "0"]);
}

#[test]
fn what_is_wrong_has_the_status_that_scripts_expect_and_changes_nothing() {
    let mut trio = start(["7", "7", "7"]);
    for (form, status) in [
        ("", 400),
        ("values=1", 400),
        ("value=", 500),
        ("value=ten", 500),
        ("value=1.5", 500),
        ("value=1+2", 500),
        ("value=1%0Aadd+2", 500),
    ] {
        assert_eq!(post(trio.web[0], "add", form).status, status, "{form}");
    }
    let huge = format!("value={}", "9".repeat(1300));
    assert_eq!(post(trio.web[0], "mul", &huge).status, 500, "it has more than 4096 bits");
    for path in ["/add", "/sub", "/mul"] {
        assert_eq!(get(trio.web[0], path).status, 405);
    }
    assert_eq!(post(trio.web[0], "get", "value=1").status, 405);
    let kind = "content-type: application/x-www-form-urlencoded";
    let foreign = [kind, "origin: http://another.example"];
    assert_eq!(ask(trio.web[0], "POST /add", &foreign, b"value=1").status, 403, "another site");
    assert_eq!(get(trio.web[0], "/nothing").status, 404);
    assert_eq!(value(trio.web[0]), "7");
    let status = get(trio.web[0], "/get_status");
    assert!(
        status.status == 200 && status.text().contains("\ncondition     ready\n"),
        "{status:?}"
    );
    let page = get(trio.web[0], "/");
    assert!(page.header("content-type").unwrap().starts_with("text/html"));
    assert!(page.text().contains("fetch(\"/get\")"));
    assert!((0..3).all(|place| trio[place].is_running()), "their standard input has ended");
}

#[test]
fn without_a_majority_there_is_an_answer_within_five_seconds_and_a_signal_ends_a_node_at_once() {
    let mut trio = start(["1", "2", "3"]);
    assert_eq!(post(trio.web[0], "add", "value=1").status, 200);
    trio[1].kill();
    trio[2].kill();
    let at = trio.web[0];
    let timed = |ask: &dyn Fn() -> Answer| {
        let begun = Stopwatch::start();
        (ask().status, begun.elapsed())
    };
    thread::scope(|scope| {
        let waits = scope.spawn(move || timed(&|| post(at, "add", "value=1")));
        let reads = scope.spawn(move || timed(&|| get(at, "/get")));
        until("the write ends", || {
            let (status, elapsed) = timed(&|| get(at, "/get_status"));
            assert!(status == 200 && elapsed < Duration::from_secs(2), "it waited for {elapsed:?}");
            waits.is_finished()
        });
        for (status, elapsed) in [waits.join().unwrap(), reads.join().unwrap()] {
            assert!(
                [503, 504].contains(&status) && elapsed < Duration::from_secs(5),
                "{elapsed:?}"
            );
        }
    });
    let ended = |node: &mut Process| {
        let begun = Stopwatch::start();
        node.signal(Signal::TERM);
        assert!(node.status().success());
        begun.elapsed()
    };
    // A client that waits for its answer does not hold it up.
    let mut waits = TcpStream::connect(at).unwrap();
    waits.write_all(b"GET /get HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
    // Connections are accepted in order.
    assert_eq!(get(at, "/get_status").status, 200);
    let elapsed = ended(&mut trio[0]);
    assert!(elapsed < Duration::from_secs(2), "{elapsed:?}");
    // The same command starts it again, at the same ports.
    start_in_shells(&mut trio, ["1", "2", "3"]);
    assert_eq!(value(trio.web[0]), "1");
}

#[test]
fn the_lines_of_the_page_run_in_a_script() {
    let page = include_str!("../../../docs/use/exercises.md");
    let (_, script) = page.split_once("```text\n").unwrap();
    let mut script = script.split("```").next().unwrap().replace("coracle", CORACLE);
    let ports = free_ports::<6>();
    let shown = ["5001", "5002", "5003", "8001", "8002", "8003"];
    // One port may have the digits of another in it.
    for (place, shown) in shown.iter().enumerate() {
        script = script.replace(shown, &format!("{{{place}}}"));
    }
    for (place, port) in ports.iter().enumerate() {
        script = script.replace(&format!("{{{place}}}"), &port.to_string());
    }
    // Its nodes go with it.
    let script = format!("trap 'kill $(jobs -p); wait' EXIT\n{script}");
    let output = Command::new("timeout").args(["60", "bash", "-c", &script]).output().unwrap();
    let output = String::from_utf8(output.stdout).unwrap();
    assert!(output.ends_with("\n0commited14"), "{output}");
}
