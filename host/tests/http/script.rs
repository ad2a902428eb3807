//! The Python client of the HTTP page, against nodes that fail.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpListener;
use std::process::{Command, Output};
use std::thread;

use crate::kit::{Cluster, free_port};
use crate::web::get;

fn run(nodes: &[String]) -> Output {
    let (_, rest) =
        include_str!("../../../docs/use/http.md").split_once("```python add.py\n").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("add.py");
    fs::write(&path, rest.split("```").next().unwrap()).unwrap();
    Command::new("python3").arg(path).args(nodes).output().expect("python3")
}

#[test]
#[ignore = "needs python3: run tests/run http"]
fn the_python_client_skips_a_dead_node_and_never_repeats_an_unanswered_change() {
    let nodes = Cluster::of(1).serve();
    let alive = format!("http://{}", nodes.web[0]);

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let dying = format!("http://{}", listener.local_addr().unwrap());
    let dies = thread::spawn(move || {
        // It reads the request, with its body `1`, and closes the connection.
        let mut request = BufReader::new(listener.accept().unwrap().0);
        request
            .by_ref()
            .lines()
            .take_while(|line| !line.as_ref().unwrap().is_empty())
            .for_each(drop);
        request.read_exact(&mut [0]).unwrap();
    });
    let output = run(&[dying, alive.clone()]);
    dies.join().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("UnknownOutcome"), "{output:?}");
    assert_eq!(get(nodes.web[0], "/v1/kv").text(), "[]\n");

    let output = run(&[format!("http://127.0.0.1:{}", free_port()), alive]);
    assert_eq!(output.stdout, b"2\n", "{output:?}");
}
