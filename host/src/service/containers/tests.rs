use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::thread;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;

/// A stand-in for Docker's daemon. Without a list of containers, it answers nothing.
struct Daemon {
    containers: Arc<Mutex<Value>>,
    folder: TempDir,
}

impl Daemon {
    /// Starts with two containers of the project `books`, `tin`, and one of another project.
    fn start() -> (Self, Containers) {
        let container = |name: &str, project: &str| {
            json!({
                "Id": format!("id-{name}"), "Names": [format!("/{name}")], "State": "running",
                "Labels": {"com.docker.compose.project": project}, "Policy": "unless-stopped",
            })
        };
        let all = [("web", "books"), ("orphan", "books"), ("tin", ""), ("other", "books2")];
        let all = all.into_iter().map(|(name, project)| container(name, project)).collect();
        let daemon =
            Self { containers: Arc::new(Mutex::new(all)), folder: TempDir::new().unwrap() };
        let socket = daemon.folder.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let containers = Arc::clone(&daemon.containers);
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut request = [0; 1024];
                let length = stream.read(&mut request).unwrap();
                let request = str::from_utf8(&request[..length]).unwrap();
                if let Some(body) = answer(&mut lock(&containers), request) {
                    write!(stream, "HTTP/1.0 200 OK\r\n\r\n{body}").unwrap();
                }
            }
        });
        let agent = daemon.agent();
        (daemon, agent)
    }

    fn agent(&self) -> Containers {
        agent_in(self.folder.path())
    }

    fn set(&self, place: usize, field: &str, value: Value) {
        lock(&self.containers)[place][field] = value;
    }

    /// The places of the containers with this value.
    fn having(&self, field: &str, value: &str) -> Vec<usize> {
        (0..4).filter(|place| lock(&self.containers)[*place][field] == value).collect()
    }
}

fn answer(containers: &mut Value, request: &str) -> Option<String> {
    let (path, body) = (request.split(' ').nth(1)?, request.split_once("\r\n\r\n")?.1);
    let all = containers.as_array_mut()?;
    if path.starts_with("/events?") {
        // Only the first container gets signals.
        let event = json!({"Actor": {"Attributes": {"signal": all[0]["Signal"]}}});
        return Some(if all[0]["Signal"].is_null() { String::new() } else { event.to_string() });
    }
    let path = path.strip_prefix("/containers/")?.replace("?force=1&v=1", "/remove");
    let Some((id, verb)) = path.split_once('/') else {
        return Some(containers.to_string());
    };
    let container = all.iter_mut().find(|container| container["Id"] == id)?;
    match verb {
        "json" => {}
        "update" => {
            let policy = &serde_json::from_str::<Value>(body).unwrap()["RestartPolicy"];
            container["Policy"] = policy["Name"].clone();
            container["Limit"] = policy["MaximumRetryCount"].clone();
        }
        "start" => container["State"] = json!("running"),
        "remove" => container["State"] = json!("dead"),
        _ if container["State"] == "created" && container["IsStarting"] != true => {}
        _ => container["State"] = json!("exited"),
    }
    let policy = json!({"Name": container["Policy"], "MaximumRetryCount": container["Limit"]});
    let host = json!({"RestartPolicy": policy, "AutoRemove": container["Rm"]});
    let state = json!({
        "ExitCode": container["ExitCode"], "Status": container["State"],
        "Running": container["State"] == "running",
        "StartedAt": container["StartedAt"], "FinishedAt": container["FinishedAt"],
    });
    Some(json!({"HostConfig": host, "State": state}).to_string())
}

fn books() -> BTreeSet<Selector> {
    [Selector::Project { name: "books".into(), services: Vec::new() }].into()
}

#[test]
fn only_the_named_containers_lose_their_policy_and_are_stopped() {
    let (daemon, containers) = Daemon::start();
    assert!(!containers.stop("unit").unwrap());
    containers.name("unit", &books());
    assert_eq!(containers.supervise("unit", || Stage::Up).unwrap(), None);
    assert_eq!(daemon.having("Policy", "no"), [0, 1]);
    assert!(containers.stop("unit").unwrap());
    assert_eq!(daemon.having("State", "exited"), [0, 1]);
}

#[test]
fn a_container_that_was_renamed_is_still_stopped() {
    let (daemon, containers) = Daemon::start();
    containers.name("unit", &[Selector::Name("tin".into())].into());
    containers.supervise("unit", || Stage::Up).unwrap();
    daemon.set(2, "Names", json!(["/can"]));
    assert!(containers.stop("unit").unwrap());
    assert_eq!(daemon.having("State", "exited"), [2]);
}

#[test]
fn a_container_whose_client_was_killed_neither_starts_later_nor_keeps_its_name() {
    for (field, state) in [("IsStarting", "exited"), ("Rm", "dead"), ("Other", "created")] {
        let (daemon, containers) = Daemon::start();
        daemon.set(2, "State", json!("created"));
        daemon.set(2, field, json!(true));
        containers.name("unit", &[Selector::Name("tin".into())].into());
        assert!(containers.stop("unit").unwrap());
        assert_eq!(daemon.having("State", state), [2], "{field}");
    }
}

#[test]
fn a_container_can_be_named_by_its_short_id() {
    let (daemon, containers) = Daemon::start();
    daemon.set(2, "Id", json!("db0123456789abcdef"));
    for (name, stopped) in [("db", &[][..]), ("db0123456789", &[2])] {
        containers.name("unit", &[Selector::Name(name.into())].into());
        assert!(containers.stop("unit").unwrap());
        assert_eq!(daemon.having("State", "exited"), stopped);
    }
}

/// An agent that has started the project, and may restart its containers.
fn started(daemon: &Daemon) -> Containers {
    let containers = daemon.agent();
    containers.begin("unit");
    containers.name("unit", &books());
    containers.allow_restarts(Some(Duration::MAX));
    containers
}

/// Ends the first container, which has started after any part.
fn exit(daemon: &Daemon, status: i32) {
    daemon.set(0, "State", json!("exited"));
    daemon.set(0, "ExitCode", json!(status));
    daemon.set(0, "StartedAt", json!("2200-01-01T00:00:00.5Z"));
    daemon.set(0, "FinishedAt", json!("2200-01-01T00:00:01Z"));
}

fn restart(containers: &Containers) -> Vec<String> {
    containers.restart("unit", || Stage::Up).unwrap()
}

#[test]
fn a_container_that_was_never_seen_running_is_restarted_as_its_policy_says() {
    for (policy, status, finished, state, has_crashed) in [
        ("unless-stopped", 0, "00:00:01", "running", false),
        ("always", 0, "00:00:11", "running", false),
        ("on-failure", 1, "01:00:00", "running", true),
        ("on-failure", 0, "00:00:01", "exited", false),
        ("no", 1, "00:00:01", "exited", false),
    ] {
        let (daemon, _) = Daemon::start();
        daemon.set(0, "Policy", json!(policy));
        exit(&daemon, status);
        daemon.set(0, "FinishedAt", json!(format!("2200-01-01T{finished}Z")));
        // A later agent finds the policy turned off.
        assert_eq!(started(&daemon).supervise("unit", || Stage::Up).unwrap(), None);
        assert_eq!(restart(&started(&daemon)), Vec::from_iter(has_crashed.then_some("web")));
        assert!(daemon.having("State", state).contains(&0), "{policy} after {status}");
    }
}

#[test]
fn a_container_that_has_not_run_since_the_start_is_left_alone() {
    for time in ["0001-01-01T00:00:00Z", "2020-02-29T23:59:59.123456789Z"] {
        let (daemon, _) = Daemon::start();
        exit(&daemon, 1);
        daemon.set(0, "FinishedAt", json!(time));
        assert_eq!(restart(&started(&daemon)), [""; 0]);
        assert_eq!(daemon.having("State", "exited"), [0]);
    }
}

#[test]
fn a_container_that_ran_before_the_start_is_restarted_even_after_a_step_of_the_clock() {
    for (is_seen, finished) in [(false, "2200-01-01T00:00:00Z"), (true, "2020-01-01T00:00:01Z")] {
        let (daemon, _) = Daemon::start();
        let containers = started(&daemon);
        daemon.set(0, "StartedAt", json!("2020-01-01T00:00:00Z"));
        if is_seen {
            containers.supervise("unit", || Stage::Up).unwrap();
        }
        daemon.set(0, "State", json!("exited"));
        daemon.set(0, "ExitCode", json!(1));
        daemon.set(0, "FinishedAt", json!(finished));
        assert_eq!(restart(&containers), ["web"]);
    }
}

#[test]
fn a_container_that_ended_before_a_start_by_hand_is_left_alone() {
    let (daemon, _) = Daemon::start();
    let containers = started(&daemon);
    daemon.set(0, "StartedAt", json!("2020-01-01T00:00:00Z"));
    containers.supervise("unit", || Stage::Up).unwrap();
    daemon.set(0, "State", json!("exited"));
    daemon.set(0, "ExitCode", json!(1));
    daemon.set(0, "FinishedAt", json!("2020-01-01T00:00:01Z"));
    containers.begin("unit");
    assert_eq!(containers.supervise("unit", || Stage::Up).unwrap(), None);
    assert_eq!(restart(&containers), [""; 0]);
}

#[test]
fn nothing_is_restarted_without_the_lock_or_while_the_unit_starts_or_stops() {
    let (past, ever) = (Some(Duration::ZERO), Some(Duration::MAX));
    for (until, stage) in
        [(None, Stage::Up), (past, Stage::Up), (ever, Stage::Down), (ever, Stage::Starting)]
    {
        let (daemon, _) = Daemon::start();
        let containers = started(&daemon);
        exit(&daemon, 1);
        containers.allow_restarts(until);
        assert_eq!(containers.restart("unit", || stage).unwrap(), [""; 0]);
        assert_eq!(daemon.having("State", "exited"), [0]);
    }
}

#[test]
fn a_container_that_docker_was_told_to_stop_or_that_has_reached_its_limit_is_a_failure() {
    for (field, value, restarts) in
        [("Signal", json!("15"), 0), ("Limit", json!(2), 2), ("Signal", json!("1"), 5)]
    {
        let (daemon, _) = Daemon::start();
        daemon.set(0, field, value);
        let containers = started(&daemon);
        let crashes = (0..5).flat_map(|_| {
            exit(&daemon, 1);
            restart(&containers)
        });
        assert_eq!(crashes.count(), restarts);
        assert_eq!(
            containers.supervise("unit", || Stage::Up).unwrap().as_deref(),
            (restarts < 5).then_some("web")
        );
    }
}

#[test]
fn docker_has_the_policies_only_until_a_start_ends_or_a_stop_begins() {
    let (daemon, _) = Daemon::start();
    daemon.set(1, "Policy", json!("on-failure"));
    daemon.set(1, "Limit", json!(4));
    let ends: [fn(&Containers); 3] = [
        |agent| assert_eq!(restart(agent), [""; 0]),
        |agent| agent.disable_policies("unit"),
        |agent| {
            agent.allow_restarts(None);
            agent.supervise("unit", || Stage::Starting).unwrap();
        },
    ];
    for end in ends {
        let containers = started(&daemon);
        containers.supervise("unit", || Stage::Down).unwrap();
        containers.supervise("unit", || Stage::Starting).unwrap();
        assert_eq!(daemon.having("Policy", "no"), [0; 0]);
        assert_eq!(lock(&daemon.containers)[1]["Limit"], 4);
        end(&containers);
        assert_eq!(daemon.having("Policy", "no"), [0, 1]);
    }
}

#[test]
fn a_container_that_is_removed_without_a_successor_is_a_failure() {
    for (name, stage, is_maintained, is_failure) in [
        ("/new", Stage::Up, false, true),
        ("/new", Stage::Up, true, false),
        ("/web", Stage::Up, false, false),
        ("/new", Stage::Starting, false, false),
    ] {
        let (daemon, _) = Daemon::start();
        let containers = started(&daemon);
        let ended = |stage| containers.supervise("unit", || stage).unwrap();
        assert_eq!(ended(Stage::Up), None);
        containers.allow_restarts((!is_maintained).then_some(Duration::MAX));
        daemon.set(0, "Id", json!("id-new"));
        daemon.set(0, "Names", json!([name]));
        containers.allow_restarts(Some(Duration::MAX));
        assert_eq!(ended(stage), None);
        for needed in lock(&containers.known).get_mut("unit").unwrap().needed.values_mut() {
            needed.missing_since = needed.missing_since.map(|at| at - Duration::from_secs(10));
        }
        assert_eq!(ended(Stage::Up).as_deref(), is_failure.then_some("web"));
    }
}

#[test]
fn a_silent_engine_confirms_no_stop() {
    let (daemon, containers) = Daemon::start();
    containers.name("unit", &books());
    containers.supervise("unit", || Stage::Up).unwrap();
    *lock(&daemon.containers) = Value::Null;
    assert!(containers.stop("unit").is_err());
    fs::remove_file(daemon.folder.path().join("socket")).unwrap();
    assert!(containers.stop("unit").is_err());
}

#[test]
fn a_sweep_changes_nothing_unless_the_machine_is_a_standby() {
    let (daemon, containers) = Daemon::start();
    for (is_standby, changed) in [(false, &[][..]), (true, &[0, 1])] {
        containers.set_standby(is_standby);
        let strays = ["web", "orphan"].map(|name| (name.to_owned(), is_standby));
        assert_eq!(containers.sweep(&books()).unwrap(), strays);
        assert_eq!(daemon.having("State", "exited"), changed);
        assert_eq!(daemon.having("Policy", "no"), changed);
    }
    assert_eq!(containers.sweep(&books()).unwrap(), []);
}

/// The selectors of a unit with these settings, as text.
fn named(settings: &str) -> String {
    named_by(&agent_in(TempDir::new().unwrap().path()), settings, Ask::Never)
}

fn agent_in(folder: &Path) -> Containers {
    Containers::new(Engine::new(folder.join("socket")), &folder.join("shop"), Vec::new())
}

fn named_by(agent: &Containers, settings: &str, ask: Ask) -> String {
    let line = |line: &str| match line.split_once('=') {
        Some((list, command)) if list.starts_with("Exec") => {
            format!("{list}={{ path=/bin/x ; argv[]={command} ; ignore_errors=no ; pid=0 }}\n")
        }
        _ => format!("{line}\n"),
    };
    let unit = Properties::parse(&settings.lines().map(line).collect::<String>());
    let texts = agent.of_unit(&unit, ask).selectors.into_iter().map(|selector| match selector {
        Selector::Name(name) => name,
        Selector::Project { name, services } => format!("{name}/{}", services.join(",")),
        Selector::Directory { path, .. } => path.display().to_string(),
    });
    texts.collect::<Vec<_>>().join(" ")
}

#[test]
fn the_commands_of_a_unit_name_its_containers() {
    for (settings, expected) in [
        ("ExecStart=/usr/bin/docker run --rm -it -p80:80 -e A=b --name tin image", "tin"),
        ("ExecStart=docker -D container run -dv /a:/b --name=tin image", "tin"),
        ("ExecStart=docker run --rm image program --name other", ""),
        ("ExecStart=docker start --attach tin", "tin"),
        ("ExecStartPre=docker stop other\nExecStart=docker start -a tin", "tin"),
        ("ExecStart=/opt/start\nExecStop=docker stop -t 5 tin can --signal INT", "can tin"),
        ("ExecStop=sh -c docker rm -f tin >/dev/null || true", "tin"),
        ("ExecStop=sh -c docker rm -f $(docker ps -q)", ""),
        ("Environment=A=1 N=tin\nExecStart=docker run --name ${N}-${A} image", "tin-1"),
        ("ExecStart=docker run --name ${UNKNOWN} image", ""),
        ("ExecStart=docker -H tcp://far run --name tin image", ""),
        ("ExecStart=docker logs -f tin", ""),
        ("ExecStart=docker compose -p Books up -d --pull always web db", "books/web,db"),
        ("Environment=COMPOSE_PROJECT_NAME=books\nExecStop=docker-compose down -v", "books/"),
        ("WorkingDirectory=/not/mounted\nExecStart=docker compose up -d", ""),
        ("ExecStart=docker -\nExecStart=docker run -é\nExecStop=docker compose -p", ""),
    ] {
        assert_eq!(named(settings), expected, "{settings}");
    }
}

#[test]
fn a_container_that_a_unit_only_needs_or_reloads_is_not_its_own() {
    for (settings, expected) in [
        ("ExecStartPre=docker start shared", "tin"),
        ("ExecStartPost=docker compose -p shared up -d", "tin"),
        ("ExecStopPost=docker kill --signal SIGHUP shared", "tin"),
        ("ExecStopPost=docker compose -p shared kill -s usr1", "tin"),
        ("ExecStartPre=docker start db\nExecStopPost=docker kill -s TERM db", "db tin"),
        ("ExecStartPre=docker run -d --name db image", "db tin"),
    ] {
        let unit = format!("ExecStart=docker start -a tin\n{settings}");
        assert_eq!(named(&unit), expected, "{settings}");
    }
}

#[test]
fn the_usual_engine_is_not_asked_about_the_containers_of_another_context() {
    let folder = TempDir::new().unwrap();
    let (home, file) = (folder.path().display(), folder.path().join(".docker/config.json"));
    fs::create_dir(folder.path().join(".docker")).unwrap();
    for (context, settings, expected) in [
        ("default", format!("HOME={home}"), "tin"),
        ("rootless", format!("HOME={home}"), ""),
        ("rootless", format!("DOCKER_CONFIG={home}/.docker"), ""),
        ("rootless", format!("HOME={home} DOCKER_CONTEXT=default"), "tin"),
    ] {
        fs::write(&file, json!({"currentContext": context}).to_string()).unwrap();
        let unit = format!("Environment={settings}\nExecStart=docker start -a tin");
        assert_eq!(named(&unit), expected, "{unit} with {context}");
    }
    for (option, expected) in [("", ""), ("--context default", "books/")] {
        let unit =
            format!("Environment=HOME={home}\nExecStart=docker {option} compose -p books up");
        assert_eq!(named(&unit), expected, "{unit}");
    }
}

/// A unit whose Compose is this script, and its folder.
fn composed_by(script: &str) -> (TempDir, String) {
    let folder = TempDir::new().unwrap();
    let (shown, user) = (folder.path().display(), nix::unistd::geteuid());
    // A file that this process has just written may be too busy to run, so the shell reads it.
    std::os::unix::fs::symlink("/bin/sh", folder.path().join("docker")).unwrap();
    fs::write(folder.path().join("compose"), script).unwrap();
    let unit = format!(
        "User={user}\nWorkingDirectory={shown}\nEnvironment=\"STAGE=a b\"\n\
         ExecStart={shown}/docker compose --env-file a --env-file b up -d web"
    );
    (folder, unit)
}

#[test]
fn compose_is_asked_for_the_name_as_the_unit_runs_it() {
    let asked = r#"test "$STAGE: $*" = "a b: --env-file a --env-file b"#;
    for script in [
        format!(r#"{asked} config --format json" && echo '{{"name": "my-books"}}'"#),
        format!(
            r#"{asked} config --format json --no-interpolate" && echo '{{"name": "my-books"}}'"#
        ),
        format!(
            r#"{asked} --verbose ps --quiet" || exec echo Usage
            echo "['com.docker.compose.project=my-books'] ['com.docker.compose.project=mybooks']" >&2"#
        ),
    ] {
        let (folder, unit) = composed_by(&script);
        let agent = agent_in(folder.path());
        assert_eq!(named_by(&agent, &unit, Ask::Never), "");
        assert_eq!(named_by(&agent, &unit, Ask::IfUnknown), "my-books/web", "{script}");
    }
}

#[test]
fn only_the_name_under_which_a_project_has_run_outlasts_the_agent() {
    let (folder, unit) = composed_by("cat answer");
    let answer = folder.path().join("answer");
    let agent = agent_in(folder.path());
    for (name, ask, expected) in [
        ("old", Ask::UnlessRemembered, "old/web"),
        ("books", Ask::UnlessRemembered, "old/web"),
        ("books", Ask::AndRemember, "books/web"),
        ("partial", Ask::IfUnknown, "books/web"),
        ("partial", Ask::Again, "books/web partial/web"),
        ("partial", Ask::UnlessRemembered, "books/web partial/web"),
        ("books", Ask::AndRemember, "books/web"),
    ] {
        fs::write(&answer, json!({"name": name}).to_string()).unwrap();
        assert_eq!(named_by(&agent, &unit, ask), expected);
        if ask != Ask::Again {
            assert_eq!(named_by(&agent_in(folder.path()), &unit, Ask::Never), expected);
        }
    }
    fs::remove_file(answer).unwrap();
    assert_eq!(named_by(&agent_in(folder.path()), &unit, Ask::AndRemember), "books/web");
}

#[test]
fn compose_is_not_asked_in_a_volume_that_is_not_mounted() {
    let (folder, unit) = composed_by(r#"echo '{"name": "books"}'"#);
    for (volume, expected) in [(folder.path(), ""), (Path::new("/"), "books/web")] {
        let engine = Engine::new(folder.path().join("socket"));
        let agent = Containers::new(engine, &folder.path().join("shop"), vec![volume.into()]);
        assert_eq!(named_by(&agent, &unit, Ask::Again), expected);
    }
}

#[test]
fn a_project_that_compose_cannot_name_is_found_by_its_directory() {
    let (daemon, containers) = Daemon::start();
    for (place, project, directory) in
        [(0, "books", "/absent/books"), (1, "books", "/srv/books"), (3, "trial", "/absent/books")]
    {
        let labels = json!({
            "com.docker.compose.project": project, "com.docker.compose.project.working_dir": directory,
        });
        daemon.set(place, "Labels", labels);
    }
    let unit = Properties::parse(
        "WorkingDirectory=/absent\nExecStart={ path=/x ; argv[]=docker-compose -f books/a.yml up ; ignore_errors=no }",
    );
    assert!(containers.of_unit(&unit, Ask::Never).selectors.is_empty());
    let naming = containers.of_unit(&unit, Ask::Again);
    assert!(naming.is_incomplete() && naming.lacks_answer);
    containers.name("unit", &naming.selectors);
    containers.stop("unit").unwrap();
    assert_eq!(daemon.having("State", "exited"), [0]);
}
