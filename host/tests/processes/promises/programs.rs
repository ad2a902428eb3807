//! The Rust programs of the latest release's manual that need nodes of the program. The others are in
//! `tests/promises/tests/manual`.

use std::error::Error;
use std::time::Duration;

use coracle_server::Session;
use coracle_server::address::{any_address, server};
use coracle_store::lock::{LockOptions, LockStatus, Place};
use coracle_store::{Change, Client};
use coracle_testing::{Faults, UdpCluster};

use crate::kit::{CORACLE as PROGRAM, Cluster};

fn connect(cluster: &Cluster) -> Result<Client, Box<dyn Error>> {
    let servers = [any_address(&cluster.server(0)).map(server)?];
    Ok(Client::new(Session::new(&servers)?))
}

/// The readme of `coracle-store`.
#[test]
fn a_client_changes_lists_and_watches_the_store() -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::of(1).form();
    let mut client = connect(&cluster)?;
    client.change(&Change::new().if_absent("job/7").set("job/7", "ann").delete("queue/7"))?;
    let jobs = client.list("job/", |_| {})?;
    cluster.done(&["set", "job/8", "bob"]);
    let change = client.watch("job/", true, Some(jobs.next()))?.next().ok_or("the watch ends")?;
    println!("{:?}", change?);

    assert_eq!(client.value("job/7")?.as_deref(), Some(&b"ann"[..]));
    assert!(client.read("job/8")?.is_some());
    client.page("job/", None, 1)?;
    client.outline("job/", |_| {})?;
    client.usage()?;
    assert!(client.token().is_none() && client.retry().is_err());
    let _lease = client.hold(Duration::from_secs(10))?;
    _ = (Client::keep, Client::lines, Client::lease_keeper, Client::lock_driver);
    Ok(())
}

/// The example `leader` of `coracle-store`.
#[test]
fn a_program_is_elected() -> Result<(), Box<dyn Error>> {
    let cluster = Cluster::of(1).form();
    let wish = LockOptions::new().who("ann").span(Duration::from_secs(10));
    let place: Place = connect(&cluster)?.stand_in_line("leader", &wish)?;
    let token: u64 = loop {
        match place.next(Duration::MAX).ok_or("it has left the line")? {
            LockStatus::Held(held) => break held.token,
            LockStatus::Waiting { .. } => println!("ann waits"),
            LockStatus::Closed { longest } => println!("ann waits for {longest:.0?}"),
            other => println!("ann: {other:?}"),
        }
    };
    assert!(place.left() > Duration::ZERO);
    let listed = cluster.ask(&["hold", "--list"]).output;
    assert_eq!(listed, format!("leader: held by ann, token {token}\n"));
    Ok(())
}

/// The readmes of `coracle-http` and `coracle-etcd`.
#[cfg(feature = "etcd")]
#[test]
fn a_gateway_serves_the_store_of_a_member() -> Result<(), Box<dyn Error>> {
    use std::io::{self, Read, Write};
    use std::net::{SocketAddr, TcpStream};
    use std::sync::Arc;

    use coracle::Server;
    use coracle_http::{Backend, Gateway, Settings};

    /// The member at this address.
    struct Member(SocketAddr);

    impl Backend for Member {
        fn session(&self) -> io::Result<Session> {
            Session::new(&[Server { address: self.0, id: None }])
        }
    }

    let cluster = Cluster::of(1).form();
    cluster.done(&["set", "mode", "on"]);
    let address = SocketAddr::from(([127, 0, 0, 1], crate::kit::free_port()));
    let gateway = Gateway::start(&Settings::new(address), Arc::new(Member(cluster.address(0))))?;
    assert!(gateway.link().contains(&address.to_string()));
    let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
    write!(stream, "GET /v1/kv/mode HTTP/1.0\r\nhost: {address}\r\n\r\n")?;
    stream.read_to_string(&mut response)?;
    assert!(response.ends_with("\r\n\r\non"), "{response}");

    let _: Option<coracle_server::Handle<coracle_store::Store>> = Member(address).member();
    _ = coracle_etcd::start;
    Ok(())
}

/// `docs/use/loss.md`.
#[test]
fn the_value_survives_a_restart_of_all() -> Result<(), Box<dyn Error>> {
    let mut cluster = UdpCluster::processes(3, |id, relay, directory| {
        let mut node = std::process::Command::new(PROGRAM);
        node.args(["node", "--no-console", &format!("--id={id}")]);
        node.arg(format!("--data-dir={}", directory.display()));
        node.arg(format!("--listen={}", relay.listen_address(id)));
        node.arg(format!("--advertise={}", relay.address(id)));
        for peer in (1..=3).filter(|peer| *peer != id) {
            node.arg(format!("--peer={peer}={}", relay.address(peer)));
        }
        node
    })?;
    cluster.relay().set_faults(Faults::new().loss(0.2));
    let servers = [1, 2, 3].map(|id| cluster.relay().address(id).to_string()).join(",");
    let options = ["client", "--timeout=30s", "--servers", &servers];
    let client = |words| std::process::Command::new(PROGRAM).args(options).args(words).output();

    assert!(client(vec!["add", "5"])?.status.success());
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=3).try_for_each(|id| cluster.restart(id))?;
    assert_eq!(String::from_utf8(client(vec!["get"])?.stdout)?, "5\n", "the value is lost");
    Ok(())
}
