//! The program beside a server that runs another state machine.

use coracle::{BadSnapshot, Full, Sink, Source, StateMachine};
use coracle_server::Server;

use crate::kit::{Folder, free_ports, run};

/// Counts its commands, which are encoded as the store's `del KEY` is.
struct Stock(u32);

impl StateMachine for Stock {
    type Command<'a> = (u8, &'a str);
    type Response = ();
    type Query = ();
    type Answer<'a> = ();

    fn apply(&mut self, _: (u8, &str)) {
        self.0 += 1;
    }

    fn query(&self, (): &()) {}

    fn snapshot<K: Sink>(&self, _: &mut K) -> Result<(), Full> {
        Ok(())
    }

    fn restore<K: Source>(&mut self, _: &mut K) -> Result<(), BadSnapshot> {
        Ok(())
    }
}

#[test]
fn the_program_neither_commands_nor_joins_an_unnamed_machine_but_operates_it() {
    let folder = Folder::new("machines");
    let [address, other] = free_ports().map(|port| format!("127.0.0.1:{port}"));
    let server = Server::new(Stock(0)).id(1).listen(&address).data_dir(folder.join("1"));
    let member = server.start().unwrap();
    member.command(&(5, "nuts")).unwrap();
    for words in [
        &["client", "del", "bolts"][..],
        &["client", "add", "5"],
        &["client", "get"],
        &["hold", "--list"],
        &["hold", "a", "--directory", &folder.join("run")],
        &["backup", &folder.join("backup")],
    ] {
        let ended = run(&[words, &["--servers", &address]].concat());
        let why = "the cluster runs a state machine of its own";
        assert!(ended.code == Some(1) && ended.errors.contains(why), "{words:?}: {ended:?}");
    }
    let node = ["node", "--no-console", "--id", "2", "--listen", &other, "--join", &address];
    let ended = run(&[&node[..], &["--data-dir", &folder.join("2")]].concat());
    assert!(ended.errors.contains("only one of that cluster and this node"), "{ended:?}");
    assert_eq!(member.read(|stock| stock.0), Ok(1));

    assert_eq!(run(&["member", "list", "--servers", &address]).code, Some(0));
    let health = run(&["health", "--json", "--servers", &address]).output;
    assert!(health.contains("verdict") && !health.contains("read_failed"), "{health}");
}
