//! PostgreSQL as Debian packages it. It listens only on a socket in its data directory.

use std::fs;

use super::super::{Locks, exists, guard};
use super::{done, output};
use crate::kit::{Process, Signal, eventually, signal_process};

/// A database whose TLS key belongs to root, as Debian's does.
struct Database {
    locks: Locks,
    programs: String,
    data: String,
}

impl Database {
    fn create(name: &str) -> Self {
        let locks = Locks::start(name);
        let version = fs::read_dir("/usr/lib/postgresql").unwrap().next().unwrap().unwrap();
        let programs = format!("{}/bin", version.path().display());
        let data = locks.folder.join("data");
        let script = format!(
            "set -e; install -d -o postgres -m 700 {data}
            runuser -u postgres -- {programs}/initdb --no-sync --no-locale -A trust -D {data}
            cd {data}
            openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -keyout server.key -out server.crt
            chown root:postgres server.key server.crt; chmod 640 server.key server.crt
            printf '%s\\n' ssl=on fsync=off shared_buffers=2MB dynamic_shared_memory_type=mmap \
                \"listen_addresses=''\" \"unix_socket_directories='{data}'\" >>postgresql.conf"
        );
        done(&["sh", "-c", &script]);
        Self { locks, programs, data }
    }

    fn program(&self, name: &str) -> String {
        format!("{}/{name}", self.programs)
    }

    /// Starts `hold` with `words`, the program, and its options. A killed server's shared memory
    /// goes away with the IPC namespace.
    fn hold(&self, words: &[&str], program: &str, options: &[&str]) -> Process {
        let program = self.program(program);
        let words = [words, &[&program, "-D", &self.data], options].concat();
        self.locks.start_within(&["unshare", "--ipc"], &words)
    }

    fn psql(&self) -> [String; 7] {
        let psql = self.program("psql");
        [&psql, "-XAtq", "-w", "-U", "postgres", "-h", &self.data].map(str::to_owned)
    }

    /// The result of a query, if the server answers.
    fn ask(&self, query: &str) -> Option<String> {
        let psql = self.psql();
        let psql = psql.each_ref().map(String::as_str);
        let output = output(&[&psql[..], &["-c", query]].concat());
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap().trim().to_owned())
    }

    #[track_caller]
    fn expect_up(&self, hold: &Process) {
        assert!(eventually(|| self.ask("select 1").is_some()), "{}", hold.errors());
    }

    /// The process in its pid file.
    fn server(&self) -> u32 {
        let text = fs::read_to_string(format!("{}/postmaster.pid", self.data)).unwrap();
        text.lines().next().unwrap().parse().unwrap()
    }

    /// Stops `hold` while a client is connected, which SIGTERM would make the server wait for.
    #[track_caller]
    fn expect_clean_stop(&self, hold: &mut Process) {
        let psql = self.psql();
        let mut client = Process::start_program(&psql[0], &psql[1..]);
        client.send("select 1;");
        client.expect("1");
        hold.signal(Signal::TERM);
        assert_eq!(hold.status().code(), Some(0), "{}", hold.errors());
        let control = done(&["env", "LC_ALL=C", &self.program("pg_controldata"), &self.data]);
        assert!(control.contains(" shut down\n"), "{control}");
    }
}

const AS_POSTGRES: [&str; 6] = ["--user", "postgres", "--stop-signal", "INT", "db", "--"];
const RUNUSER: [&str; 4] = ["runuser", "-u", "postgres", "--"];

#[test]
#[ignore = "needs root and PostgreSQL: run tests/run daemons"]
fn postgres_reloads_by_its_pid_file_restarts_after_a_kill_and_stops_cleanly() {
    let database = Database::create("hold-postgres");
    let mut first = database.hold(&AS_POSTGRES, "postgres", &[]);
    database.expect_up(&first);
    database.ask("alter system set work_mem = '7MB'").unwrap();
    // Checked first, so that a failure sends no signal to a stranger.
    let name = fs::read_to_string(format!("/proc/{}/cmdline", database.server())).unwrap();
    assert!(name.contains(&database.data), "{name}");
    done(&[&RUNUSER[..], &[&database.program("pg_ctl"), "reload", "-D", &database.data]].concat());
    assert!(eventually(|| database.ask("show work_mem").as_deref() == Some("7MB")));

    let mut second = database.hold(&AS_POSTGRES, "postgres", &[]);
    second.expect_error("waiting behind 1");
    signal_process(guard(&first), Signal::KILL);
    assert_eq!(first.status().code(), Some(2));
    database.expect_up(&second);
    second.expect_error("automatic recovery in progress");
    database.expect_clean_stop(&mut second);
}

#[test]
#[ignore = "needs root and PostgreSQL: run tests/run daemons"]
fn pg_ctl_start_is_reported_or_kept() {
    let database = Database::create("hold-pg-ctl");
    let mut killed = database.hold(&AS_POSTGRES, "pg_ctl", &["start"]);
    assert_eq!(killed.status().code(), Some(0), "{}", killed.errors());
    killed.expect_error("use --forking");

    let stop = format!("{} stop -D {}", database.program("pg_ctl"), database.data);
    let words = ["--forking", "--stop-command", &stop, "--user", "postgres", "db", "--"];
    let mut hold = database.hold(&words, "pg_ctl", &["start"]);
    while !hold.line().contains("server started") {}
    assert_eq!(database.locks.ended(&["--try", "db", "--", "true"]).code, Some(5));
    database.expect_clean_stop(&mut hold);
}

#[test]
#[ignore = "needs root and PostgreSQL: run tests/run daemons"]
fn postgres_under_runuser_ends_before_the_next_holder_starts_and_stops_cleanly() {
    let database = Database::create("hold-postgres-runuser");
    let words = [&["--no-namespace", "--stop-signal", "INT", "db", "--"][..], &RUNUSER].concat();
    let first = database.hold(&words, "postgres", &[]);
    database.expect_up(&first);
    let server = database.server();
    let mut second = database.hold(&words, "postgres", &[]);
    second.expect_error("waiting behind 1");
    // Neither can do anything to end the server.
    signal_process(server, Signal::STOP);
    first.signal(Signal::STOP);
    second.expect_error("held, with token");
    assert!(!exists(server));
    database.expect_up(&second);
    database.expect_clean_stop(&mut second);
}

#[test]
#[ignore = "needs root and PostgreSQL: run tests/run daemons"]
fn a_key_that_postgres_rejects_only_under_an_unprivileged_hold_is_explained() {
    let database = Database::create("hold-postgres-key");
    let words = ["db", "--", &database.program("postgres"), "-D", &database.data];
    let mut hold = database.locks.start_as("postgres", &words);
    assert_eq!(hold.status().code(), Some(1), "{}", hold.errors());
    hold.expect_error("must be owned by the database user or root");
    hold.expect_error("the cause may be its user namespace");
}
