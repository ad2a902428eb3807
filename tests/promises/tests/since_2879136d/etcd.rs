//! A program that serves etcd's API for its own member.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use coracle_etcd::Options;
use coracle_http::{Gateway, Settings};
use coracle_machines::Number;
use coracle_server::Server;
use coracle_store::{STANDARD_CAPACITY, Store};
use serde_json::{Value, json};

fn post(to: SocketAddr, path: &str, body: Value) -> Value {
    let (mut stream, body) = (TcpStream::connect(to).unwrap(), body.to_string());
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let head = format!("POST /v3/{path} HTTP/1.0\r\nhost: {to}\r\ncontent-length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[test]
fn a_program_serves_the_api_of_etcd() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let member = Server::new(Store::new(Number::ZERO, STANDARD_CAPACITY))
        .id(1)
        .listen(address)
        .socket(socket)
        .start()
        .unwrap();
    let mut options = Options::new("http://127.0.0.1:2379".to_owned(), Duration::from_secs(1));
    options.election_timeout *= 2;
    let Options { url: _, election_timeout: _, .. } = &options;
    let settings = Settings::new("127.0.0.1:0".parse().unwrap());
    let gateway: Gateway = coracle_etcd::start(&settings, member.clone(), options).unwrap();

    let put = post(gateway.address(), "kv/put", json!({"key": "YQ==", "value": "MQ=="}));
    let range = post(gateway.address(), "kv/range", json!({"key": "YQ=="}));
    assert_eq!(range["kvs"][0]["value"], "MQ==", "{put} {range}");
    assert_eq!(range["kvs"][0]["mod_revision"], put["header"]["revision"]);
    drop(gateway);
    member.stop().unwrap();
}
