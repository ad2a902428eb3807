use super::options::node_words;
use super::*;

const FROZEN: &str = include_str!("../../../tests/configs/version-1.toml");

fn parse(text: &str) -> Result<ConfigFile, String> {
    let source = Source { path: Path::new("/site/coracle.toml"), text };
    ConfigFile::parse(&source).map_err(|error| error.to_string())
}

/// The node's arguments beside these flags.
fn words(file: &ConfigFile, flags: &[(&str, &str)]) -> String {
    let given = |key: &str| flags.iter().find(|it| it.0 == key).map(|it| it.1.to_owned());
    node_words(file, given).unwrap().join(" ")
}

#[test]
fn version_1_keeps_its_meaning() {
    let file = parse(FROZEN).unwrap();
    assert_eq!(file.key_file.as_deref(), Some(Path::new("/site/cluster.key")));
    assert_eq!(file.servers(), ["b.example:9000", "10.0.0.1:9000"]);
    assert!(file.machine("w").unwrap().witness);
    assert_eq!(
        words(&file, &[]),
        "--clock-drift=10% --heartbeat=200ms --lease --log=info --priority=50 --profile=wan \
         --store-bytes=1GiB --id=2 --no-console --data-dir=/srv/coracle --listen=b.example:9000 \
         --join=10.0.0.1:9000"
    );
}

#[test]
#[cfg(feature = "etcd")]
fn a_progress_interval_may_have_an_earlier_spelling() {
    let file = parse(&FROZEN.replace("priority = 50", "etcd-progress = \"1 500millis\"")).unwrap();
    assert_eq!(file.option("etcd-progress"), Some("1.5s"));
}

#[test]
fn a_file_may_be_saved_on_windows() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("coracle.toml");
    let read = |bytes: Vec<u8>| std::fs::write(&path, bytes).and_then(|()| ConfigFile::read(&path));
    let plain = read(FROZEN.into()).unwrap();
    let text = format!("\u{feff}{}", FROZEN.replace('\n', "\r\n"));
    assert_eq!(read(text.clone().into()).unwrap(), plain);
    assert_eq!(read(text.encode_utf16().flat_map(u16::to_le_bytes).collect()).unwrap(), plain);
    let error = read(text.replace("priority", "priorty").into()).unwrap_err().to_string();
    assert!(error.contains("coracle.toml:10: "), "{error}");
    assert!(ConfigFile::read(Path::new("/dev/zero")).is_err());
}

#[test]
fn an_error_names_its_line_and_what_was_meant() {
    for (old, new, expected) in [
        ("key-file", "keyfile", "4: unknown key `keyfile`; did you mean `key-file`?"),
        ("key-file", "KEY_FILE", "4: unknown key `KEY_FILE`; did you mean `key-file`?"),
        ("key-file", "colour", "4: unknown key `colour`; the keys here are version, name,"),
        ("key-file", "data-dir", "4: `data-dir` belongs in the table [node]"),
        ("[node]", "[nodes]", "6: unknown key `nodes`; did you mean `node`?"),
        ("heartbeat", "hartbeat", "9: unknown key `hartbeat`; did you mean `heartbeat`?"),
        ("heartbeat", "name", "9: `name` belongs at the top"),
        ("never-lead", "first-start", "11: `first-start` works only as a flag"),
        ("never-lead", "witness", "11: `witness` belongs to this machine's entry"),
        ("witness =", "witnes =", "24: unknown key `witnes`; did you mean `witness`?"),
        ("\"200ms\"", "200", "9: invalid value \"200\" for `heartbeat`: \"200\" needs a unit"),
        ("\"200ms\"", "0.2", "9: `heartbeat` must be a string or a whole number"),
        ("\"wan\"", "\"fast\"", "8: invalid value \"fast\" for `profile`: it must be one of lan,"),
        ("\"wan\"", "wan", "8: text needs quotes: write \"wan\""),
        ("\"b.example:9000\"", "10.0.0.2:9000", "19: text needs quotes: write \"10.0.0.2:9000\""),
        ("priority =", "priority\u{a0}=", "10: the line has a no-break space (U+00A0)"),
        ("\"wan\"", "\u{201c}wan\u{201d}", "8: the line has typographic quotes"),
        ("/srv/coracle", "~/data", "7: ~ is not expanded in ~/data"),
        ("cluster.key", "~/key", "4: ~ is not expanded in ~/key"),
        ("= 50", "= 101", "10: invalid value \"101\" for `priority`: 101 is not in 0..=100"),
        ("lease = true", "lease = \"yes\"", "12: `lease` must be true or false"),
        ("\"/srv/coracle\"", "\"\"", "7: `data-dir` is empty"),
        ("name = \"b\"", "name = \"c\"", "3: no machine is named `c`; the machines are a, b, w"),
        ("id = 2", "id = 1", "19: `b` has the id of `a`"),
        ("id = 2, ", "", "19: the key `id` is missing"),
        ("b.example", "10.0.0.1", "19: `b` has the address of `a`"),
        ("b.example:9000", "b.example", "19: \"b.example\" needs a port"),
        ("b.example", "0.0.0.0", "19: \"0.0.0.0:9000\" is not an address at which"),
        ("machines.w", "machines.3", "21: \"3\" cannot be a machine's name"),
        ("version = 1\n", "version = 2\nnew = 1\n", "2: the file has version 2, and this program"),
        ("version = 1\n", "version = \"1\"\n", "2: write `version = 1`"),
        ("version = 1\n", "", "1: the key `version` is missing"),
    ] {
        assert!(FROZEN.contains(old), "{old}");
        let error = parse(&FROZEN.replacen(old, new, 1)).unwrap_err();
        assert!(error.starts_with(&format!("/site/coracle.toml:{expected}")), "{new}: {error}");
    }
    assert!(parse("version = 1").unwrap_err().contains("lists no server"));
}

#[test]
fn an_existing_folder_named_tilde_keeps_its_meaning() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("~")).unwrap();
    let (path, text) = (folder.path().join("coracle.toml"), FROZEN.replace("/srv", "~"));
    let file = ConfigFile::parse(&Source { path: &path, text: &text }).unwrap();
    assert_eq!(file.data_dir, folder.path().join("~/coracle"));
    assert_eq!(file.tilde_warnings().count(), 1);
}

#[test]
fn a_file_lists_at_most_as_many_machines_as_a_cluster_has() {
    let file = |count: usize| {
        let lines =
            (1..=count).map(|id| format!("m{id} = {{ id = {id}, address = \"m{id}:1\" }}\n"));
        parse(&format!("version = 1\n[machines]\n{}", lines.collect::<String>()))
    };
    assert_eq!(file(MAX_NODES).unwrap().servers().len(), MAX_NODES);
    assert!(file(MAX_NODES + 1).unwrap_err().ends_with(":35: a cluster has at most 32 machines"));
}

#[test]
fn a_node_forms_a_cluster_only_with_the_flag_for_it() {
    let standalone = "version = 1\nname = 'a'\nmachines.a = { id = 1, address = 'a:1' }";
    assert!(words(&parse(standalone).unwrap(), &[]).ends_with(" --wait-to-be-added"));
    let first = words(&parse(FROZEN).unwrap(), &[("first-start", "true")]);
    assert!(first.ends_with(" --peer=1=10.0.0.1:9000 --peer=3=10.0.0.3:9000"), "{first}");
}

#[test]
fn flags_override_the_file() {
    let flags = [("profile", "lan"), ("data-dir", "d"), ("listen", ":9000"), ("join", "c:1")];
    let words = words(&parse(FROZEN).unwrap(), &flags);
    assert!(flags.iter().all(|(key, _)| !words.contains(key)), "{words}");
    assert!(words.ends_with(" --advertise=b.example:9000"), "{words}");
}

#[test]
fn the_members_that_the_node_saw_supersede_those_in_the_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = ConfigFile { data_dir: folder.path().to_owned(), ..parse(FROZEN).unwrap() };
    let seen = [("2", 2), ("3", 3), ("c", 4), ("5", 5)].map(|(name, id)| Machine {
        name: name.to_owned(),
        id,
        address: format!("10.0.1.{id}:9000"),
        witness: id == 3,
        typed: (id < 5).then(|| format!("host-{id}:9000")),
    });
    cache::write(folder.path(), &seen, None).unwrap();
    assert!(file.names().into_values().eq(["b", "w", "c"]));
    assert_eq!(
        file.servers(),
        ["b.example:9000", "10.0.1.4:9000", "10.0.1.5:9000", "10.0.0.1:9000"]
    );
    let joined = "host-4:9000,10.0.1.4:9000,10.0.1.5:9000,10.0.0.1:9000,host-3:9000";
    assert_eq!(file.joined().as_deref(), Some(joined));
    std::fs::write(folder.path().join(".machines"), "[{").unwrap();
    assert_eq!(file.machines(), file.listed);
}

#[test]
fn commands_reach_their_own_node_where_it_listens() {
    for (listen, own) in [
        ("", "b.example:9000"),
        ("listen = ':7'", "127.0.0.1:7"),
        ("listen = '0.0.0.0:7'", "127.0.0.1:7"),
        ("listen = '[::]:7'", "[::1]:7"),
        ("listen = '172.17.0.2:7'", "172.17.0.2:7"),
    ] {
        let file = parse(&FROZEN.replace("[node]", &format!("[node]\n{listen}"))).unwrap();
        assert_eq!(file.list_from_here(&file.servers()), format!("{own},10.0.0.1:9000"));
    }
}

#[test]
fn a_suggested_path_survives_the_shell() {
    let quoted = |path| for_shell(Path::new(path));
    assert_eq!(quoted("/etc/a-1/coracle.toml"), "/etc/a-1/coracle.toml");
    assert_eq!(quoted("/ann's $HOME/100%"), r"'/ann'\''s $HOME/100%'");
}
