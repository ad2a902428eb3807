//! Replays the questions that `tests/promises/record` has asked a release, one per line of JSON.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use crate::kit::{PATIENCE, run_in};

/// Asks the questions in this file, with this environment for commands, and compares the answers.
pub fn replay(file: &str, environment: &[(&str, &str)], etcd: Option<&str>) {
    let text = fs::read_to_string(file).unwrap();
    assert!(!text.is_empty(), "{file}");
    for line in text.lines() {
        let mut question: Value = serde_json::from_str(line).unwrap();
        let expected = question["output"].take();
        let output = match question["post"].as_str() {
            Some(path) => vec![post(etcd.unwrap(), path, &question["body"])],
            None => run(&question["run"], environment),
        };
        if !expected.is_null() {
            compare(&expected, &output.into(), &format!("{file}: {question}: output"));
        }
    }
}

/// Returns the lines that a command prints, each as a JSON object or a string.
fn run(words: &Value, environment: &[(&str, &str)]) -> Vec<Value> {
    let mut words: Vec<_> = words.as_array().unwrap().iter().filter_map(Value::as_str).collect();
    if words[0] == "client" {
        words.splice(1..1, ["--timeout", "25s"]);
    }
    let ended = run_in(&words, environment);
    assert_eq!(ended.code, Some(0), "{words:?}: {ended:?}");
    let parse = |line| serde_json::from_str(line).ok().filter(Value::is_object);
    ended.output.lines().map(|line| parse(line).unwrap_or_else(|| line.into())).collect()
}

fn post(to: &str, path: &str, body: &Value) -> Value {
    let (mut stream, body) = (TcpStream::connect(to).unwrap(), body.to_string());
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = format!("POST /v3/{path} HTTP/1.0\r\nhost: {to}\r\ncontent-length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// Objects may have more fields than were recorded. All else must be equal, except for `<any>` and
/// the remaining life of a key.
fn compare(expected: &Value, found: &Value, place: &str) {
    match (expected, found) {
        (Value::Object(expected), Value::Object(_)) => {
            for (name, value) in expected {
                compare(value, &found[name], &format!("{place}.{name}"));
            }
        }
        (Value::Array(expected), Value::Array(found)) => {
            for (index, (expected, found)) in expected.iter().zip(found).enumerate() {
                compare(expected, found, &format!("{place}[{index}]"));
            }
            assert_eq!(found.len(), expected.len(), "the length of {place}");
        }
        _ if expected == "<any>" => assert!(!found.is_null(), "{place} is missing"),
        (Value::Number(expected), Value::Number(found)) if place.ends_with(".ttl_ms") => {
            let difference = expected.as_u64().unwrap().abs_diff(found.as_u64().unwrap());
            assert!(difference < 600_000, "{place} is {found}, not about {expected}");
        }
        _ => assert!(
            expected == found,
            "{place} is {:.200}, not {:.200}",
            found.to_string(),
            expected.to_string()
        ),
    }
}
