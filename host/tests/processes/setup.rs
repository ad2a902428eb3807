//! `coracle init` with a real node and `hold`. `tests/failover/install` adds systemd.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use rustix::io::ioctl_fionread;

use crate::kit::machine::{Machine, succeeded};
use crate::kit::terminal::Pty;
use crate::kit::{CORACLE, Ended, eventually};

#[test]
fn a_new_cluster_grants_its_first_lock_at_once() {
    let (a, _) = Machine::first("a");
    a.await_vote();
    let hold = ["hold", "--directory", &a.folder.join("run"), "--try", "shop"];
    let token = a.done(&[&hold[..], &["--", "sh", "-c", "echo $CORACLE_TOKEN"]].concat());
    // As in any cluster, so that tokens keep growing if this one is ever restored.
    assert!(token.trim().parse::<u64>().unwrap() >> 20 > 1_700_000_000, "{token}");
}

#[test]
fn a_wrapped_invitation_is_read_whole_and_without_echo() {
    let ((_a, invitation), b) = (Machine::first("a"), Machine::new("b"));
    let Pty { controller: mut keyboard, terminal, .. } = Pty::open();
    let mut join = Command::new(CORACLE)
        .args(["join", "--timeout", "30s", "--name", b.name, "--address", &b.address])
        .env("CORACLE_CONFIG", b.path("coracle.toml"))
        .stdin(terminal.try_clone().unwrap())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    join.stderr.as_mut().unwrap().read_exact(&mut [0; "Invitation".len()]).unwrap();
    let (front, back) = invitation.trim().split_at(40);
    write!(keyboard, "\nPaste this:\n{front}\n{back}\nRegards\n").unwrap();
    let ended = join.wait_with_output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    let unread = [&terminal, &keyboard].map(|side| ioctl_fionread(side).unwrap());
    assert_eq!(unread, [0, 0], "left for the shell, and echoed");
}

#[cfg(feature = "http")]
#[test]
fn config_check_refuses_what_the_node_would() {
    let a = Machine::new("a");
    assert_eq!(a.set_up(&["init"], "").code, Some(0));
    let valid = a.read("coracle.toml");
    let check = |option: &str| {
        fs::write(a.path("coracle.toml"), valid.replace("[node]", &format!("[node]\n{option}")))
            .unwrap();
        a.run(&["config", "check"], "")
    };
    assert_eq!(check("http = \"0.0.0.0:8080\"\nhttp-plain = true").code, Some(0));
    for (option, named) in [
        ("http = 8080", "8080"),
        ("listen = 9000", "9000"),
        ("http = \":8080\"\nhttp-plain = true\nhttp-token-file = \"absent\"", "absent"),
        ("http = \":8080\"\nhttp-cert = \"absent\"\nhttp-key = \"absent\"", "absent"),
    ] {
        let ended = check(option);
        assert!(ended.code == Some(1) && ended.errors.contains(named), "{option}: {ended:?}");
    }
}

#[test]
fn each_step_of_a_key_rotation_waits_for_all_members() {
    let (first, invitation) = Machine::first("a");
    let [second, witness] = [("b", &[][..]), ("w", &["--witness"])]
        .map(|(name, options)| Machine::joined(name, &invitation, options));
    first.await_members("1 a, 2 b, 3 w");
    let machines = [first, second, witness];
    let [a, b, w] = &machines;
    let key = a.done(&["key", "add", "--new"]);
    let names = a.done(&["key", "name"]);
    let [old, new] = [0, 1].map(|line| &names.lines().nth(line).unwrap()["member ".len()..]);
    assert_refused(&b.run(&["key", "add"], "member 0f"), "not a key");
    assert_refused(&b.run(&["key", "switch", new], ""), "run `coracle key add` first");
    succeeded(b.run(&["key", "add"], &key));
    assert_refused(&a.run(&["key", "switch", new], ""), "w is down, or does not answer to key");
    let limited = a.folder.write("client.key", &a.done(&["key", "client"]));
    let pasted = a.done(&["key", "new"]);
    assert_refused(&a.run(&["key", "add", "--key-file", &limited], &pasted), "all rights");
    succeeded(w.run(&["key", "add"], &key));
    assert_refused(&a.run(&["key", "retire", old], ""), "this machine seals with key");
    a.done(&["key", "switch", new]);
    assert_refused(&a.run(&["key", "retire", old], ""), "b is down, or seals with key");
    for (step, machines) in [("switch", &[a, b, w][..]), ("retire", &[a, w])] {
        let name = if step == "switch" { new } else { old };
        machines.iter().for_each(|machine| drop(machine.done(&["key", step, name])));
        w.done(&["client", "set", "k", step]);
    }
    let forgotten = format!("node 2 (b): it uses key {new}, and also accepts key {old}: a key rot");
    assert!(eventually(|| {
        let health = a.run(&["health"], "");
        health.code == Some(1)
            && health.output.contains(&forgotten)
            && health.output.matches("accepts").count() == 1
    }));
    let again = a.run(&["key", "retire", old], "");
    let unknown = format!("This machine has no key {old}, only {new}; nothing was changed.\n");
    assert_eq!((again.code, again.errors), (Some(0), unknown));
    let commented = |text: &str| text.replace('\n', " # mine\n");
    fs::write(b.path("cluster.key"), commented(&b.read("cluster.key"))).unwrap();
    b.done(&["key", "retire", old]);
    assert_eq!(
        machines.each_ref().map(|it| it.read("cluster.key")),
        [key.clone(), commented(&key), key]
    );
    assert!(eventually(|| a.run(&["health"], "").code == Some(0)));
}

#[cfg(feature = "http")]
#[test]
fn certificates_replaces_only_its_own_files() {
    let a = Machine::new("a");
    succeeded(a.set_up(&["init", "--force"], ""));
    let issue = |name: &str| {
        a.run(&["certificates", a.folder.path(), "--client", "first", "--client", name], "")
    };
    let key = a.read("cluster.key");
    a.folder.write("theirs.crt", "a certificate");
    for (name, file) in [("cluster", "cluster.key"), ("theirs", "theirs.crt")] {
        assert_refused(
            &issue(name),
            &format!("{file} exists, and this command has not written it"),
        );
    }
    assert!(a.read("cluster.key") == key && !fs::exists(a.path("ca.key")).unwrap());
    succeeded(issue("app"));
    let first = a.read("app.key");
    succeeded(issue("app"));
    assert_ne!(a.read("app.key"), first);
}

#[test]
fn the_node_runs_while_recover_asks() {
    let (mut a, _) = Machine::first("a");
    a.await_vote();
    a.node = None;
    let script = "#!/bin/sh\necho $1 >>\"$0.log\"\n[ $1 != show ] || echo active\n";
    fs::set_permissions(a.folder.write("systemctl", script), Permissions::from_mode(0o755))
        .unwrap();
    let Pty { controller: _keyboard, terminal, .. } = Pty::open();
    let mut recover = Command::new(CORACLE)
        .arg("recover")
        .envs([("CORACLE_CONFIG", &a.path("coracle.toml")), ("CORACLE_UNIT_DIR", &a.path("units"))])
        .env("PATH", a.folder.path())
        .stdin(terminal)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(recover.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().starts_with("Type yes")));
    recover.kill().unwrap();
    recover.wait().unwrap();
    assert_eq!(a.read("systemctl.log"), "show\nstop\nstart\n");
}

#[test]
#[ignore = "needs root: run tests/run disks"]
fn config_check_refuses_a_key_that_the_nodes_user_cannot_read() {
    const NOBODY: Option<u32> = Some(65534);
    let a = Machine::new("a");
    succeeded(a.set_up(&["init", "--force"], ""));
    fs::set_permissions(a.folder.path(), Permissions::from_mode(0o755)).unwrap();
    chown(a.path("data"), NOBODY, NOBODY).unwrap();
    let refusal = format!("user nobody cannot read {}", a.path("cluster.key"));
    assert_refused(&a.run(&["config", "check"], ""), &refusal);
    chown(a.path("cluster.key"), None, NOBODY).unwrap();
    fs::set_permissions(a.path("cluster.key"), Permissions::from_mode(0o640)).unwrap();
    a.done(&["config", "check"]);
}

#[test]
#[ignore = "needs root: run tests/run disks"]
fn invite_asks_the_node_for_a_user_who_cannot_read_the_data_directory() {
    const NOBODY: u32 = 65534;
    let (a, _) = Machine::first("a");
    a.await_vote();
    fs::set_permissions(a.folder.path(), Permissions::from_mode(0o755)).unwrap();
    for file in ["coracle.toml", "cluster.key"] {
        chown(a.path(file), Some(NOBODY), None).unwrap();
    }
    // The build may be in a private folder.
    fs::copy(CORACLE, a.path("coracle")).unwrap();
    let mut invite = Command::new(a.path("coracle"));
    invite.arg("invite").env("CORACLE_CONFIG", a.path("coracle.toml")).uid(NOBODY).gid(NOBODY);
    let ended = invite.output().unwrap();
    let errors = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success() && ended.stdout.starts_with(b"coracle1-"), "{errors}");
    assert!(!errors.contains("warning"), "{errors}");
}

#[test]
#[ignore = "needs root: run tests/run disks"]
fn root_founds_a_cluster_for_the_owner_of_its_place() {
    const NOBODY: u32 = 65534;
    let a = Machine::new("a");
    fs::create_dir(a.path("home")).unwrap();
    chown(a.path("home"), Some(NOBODY), Some(NOBODY)).unwrap();
    let flags = ["--id", "1", "--listen", &a.address, "--data-dir", &a.path("home/new/node")];
    let ended = Command::new(CORACLE).args(["node", "--found"]).args(flags).output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    for path in ["home/new", "home/new/node", "home/new/node/state"] {
        assert_eq!(fs::metadata(a.path(path)).unwrap().uid(), NOBODY, "{path}");
    }
}

#[track_caller]
fn assert_refused(ended: &Ended, why: &str) {
    assert!(ended.code == Some(1) && ended.errors.contains(why), "{ended:?}");
}
