//! `coracle health` with real lock holders.

use serde_json::Value;

use crate::kit::{Cluster, Folder, Process, await_health, run};

#[test]
fn it_names_the_holder_of_a_lock_and_its_standby() {
    let (trio, folder) = (Cluster::steady(&[]), Folder::new("health-locks"));
    let servers = trio.servers();
    let hold = |who| {
        let directory = format!("{}/{who}", folder.path());
        let options = ["--servers", &servers, "--directory", &directory, "--who", who];
        Process::start(&[&["hold"], &options[..], &["shop"]].concat())
    };
    let _first = hold("A");
    await_health(&servers, 0, "\nlock shop: held by A (token ");
    let _second = hold("B");
    await_health(&servers, 0, "; waiting: B\n");
    let json: Value =
        serde_json::from_str(&run(&["health", "--json", "--servers", &servers]).output).unwrap();
    assert_eq!(
        (&json["locks"][0]["holder"], &json["locks"][0]["waiting"][0]),
        (&"A".into(), &"B".into())
    );
    assert_eq!((&json["voters"], &json["members"][2]["up"]), (&3.into(), &true.into()));
}
