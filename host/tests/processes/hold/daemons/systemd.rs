//! The documented unit under systemd, which runs in namespaces and a control group of its own.

use std::fs;
use std::path::{Path, PathBuf};

use super::super::{Locks, child};
use super::{done, output};
use crate::kit::pages::page;
use crate::kit::{CORACLE, Process, Signal, awaited, eventually};

/// A service manager that knows only the test's units.
struct Systemd {
    unshare: Process,
    cgroup: PathBuf,
    locks: Locks,
}

impl Systemd {
    fn start(name: &str) -> Self {
        let locks = Locks::start(name);
        let folder = locks.folder.path();
        fs::create_dir(format!("{folder}/units")).unwrap();
        for target in ["basic", "default", "shutdown"] {
            fs::write(format!("{folder}/units/{target}.target"), "[Unit]\n").unwrap();
        }
        let own = fs::read_to_string("/proc/self/cgroup").unwrap();
        let own = own.lines().find_map(|line| line.strip_prefix("0::/")).unwrap();
        let mount = done(&["findmnt", "-nft", "cgroup2", "-o", "TARGET"]);
        let cgroup = Path::new(&mount).join(own).join(Path::new(folder).file_name().unwrap());
        fs::create_dir(&cgroup).unwrap();
        // Mounts are shared as on a booted machine, but only within the new namespace.
        let inside = "mount --make-rshared / && mount -t tmpfs run /run && \
                      mkdir -p /run/systemd/system && mount -t cgroup2 cgroup /sys/fs/cgroup && \
                      /lib/systemd/systemd --user; exit";
        let script = format!(
            "echo $$ >{}/cgroup.procs && exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin \
             HOME={folder} XDG_RUNTIME_DIR=/run SYSTEMD_UNIT_PATH={folder}/units \
             SYSTEMD_LOG_TARGET=console SYSTEMD_GENERATOR_PATH=/nonexistent \
             SYSTEMD_ENVIRONMENT_GENERATOR_PATH=/nonexistent \
             unshare --cgroup --mount --propagation private --pid --kill-child --mount-proc \
             sh -c '{inside}'",
            cgroup.display()
        );
        let unshare = Process::start_program("sh", &["-c", &script]);
        let socket = |first: &str| format!("/proc/{}/root/run/systemd/private", first.trim());
        let children = format!("/proc/{0}/task/{0}/children", unshare.id());
        let systemd = Self { unshare, cgroup, locks };
        let is_up = eventually(|| {
            let first = fs::read_to_string(&children).unwrap();
            // Until /run is replaced, such a socket would be the machine's.
            let manager = format!("/proc/{0}/task/{0}/children", first.trim());
            let name = fs::read_to_string(manager)
                .and_then(|manager| fs::read_to_string(format!("/proc/{}/comm", manager.trim())));
            name.is_ok_and(|name| name == "systemd\n") && Path::new(&socket(&first)).exists()
        });
        assert!(is_up, "{}", systemd.unshare.errors());
        systemd
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.locks.folder.path())
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    /// Writes the documented unit with these options for `hold`, this script as its command, and
    /// more settings. It holds the lock of its own name.
    fn install(&self, name: &str, options: &str, script: &str, settings: &str) {
        self.write(&format!("{name}.sh"), script);
        let page = page("use/hold.md");
        let unit = page.split_once("shop.service\n").unwrap().1.split_once("[Install]").unwrap().0;
        let command = format!("{options} {name} -- sh {}.sh", self.path(name));
        let unit = unit
            .replace("/usr/bin/coracle", CORACLE)
            .replace("shop -- /usr/local/bin/shop", &command);
        let (servers, log) = (self.locks.trio.servers(), self.path("log"));
        let unit = format!(
            "{unit}Environment=\nEnvironment=CORACLE_SERVERS={servers}\n\
             StandardOutput=append:{log}\nStandardError=inherit\n{settings}\n"
        );
        self.write(&format!("units/{name}.service"), &unit);
    }

    fn systemctl(&self, words: &[&str]) -> String {
        let first = child(self.unshare.id()).to_string();
        let enter = ["nsenter", "--target", &first, "--mount", "--pid", "--cgroup"];
        let systemctl = ["env", "-i", "XDG_RUNTIME_DIR=/run", "systemctl", "--user"];
        let output = output(&[&enter[..], &systemctl, words].concat());
        assert!(output.status.success(), "{words:?}: {output:?}\n{}", self.log());
        String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
    }

    fn property(&self, unit: &str, name: &str) -> String {
        self.systemctl(&["show", "--value", "--property", name, unit])
    }

    /// The output of all units, and then that of systemd.
    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default() + &self.unshare.errors()
    }

    #[track_caller]
    fn expect(&self, part: &str, count: usize) {
        let found = awaited(|| (self.log().matches(part).count() >= count).then_some(()));
        assert!(found.is_some(), "not {count} times {part:?}:\n{}", self.log());
    }
}

impl Drop for Systemd {
    fn drop(&mut self) {
        if self.unshare.is_running() {
            self.unshare.signal(Signal::KILL);
        }
        let cgroup = self.cgroup.to_str().unwrap();
        let remove = ["find", cgroup, "-type", "d", "-delete"];
        let is_removed = eventually(|| output(&remove).status.success());
        assert!(is_removed || std::thread::panicking(), "{cgroup} is still in use");
    }
}

#[test]
#[ignore = "needs root and systemd: run tests/run daemons"]
fn the_unit_outlasts_more_failed_starts_than_the_default_limit() {
    let systemd = Systemd::start("hold-start-limit");
    let needed = systemd.path("needed");
    let script = format!("test -e {needed} || {{ echo broken; exit 1; }}; echo up; sleep 100");
    // Even on a slow machine, the starts then fall within the default interval.
    systemd.install("shop", "", &script, "RestartSec=10ms");
    systemd.systemctl(&["start", "shop"]);
    systemd.expect("broken\n", 8);
    systemd.write("needed", "");
    systemd.expect("up\n", 1);
    systemd.systemctl(&["stop", "shop"]);
    assert_eq!(systemd.property("shop", "Result"), "success");
}

#[test]
#[ignore = "needs root and systemd: run tests/run daemons"]
fn hooks_start_and_stop_another_unit_even_after_the_holder_was_killed() {
    let systemd = Systemd::start("hold-systemctl");
    systemd.write("units/address.service", "[Service]\nExecStart=sleep 100\n");
    let hooks = "--ttl 3s --on-gain 'systemctl --user start address' \
                 --on-loss 'systemctl --user stop address && echo removed'";
    systemd.install("shop", hooks, "echo up; sleep 100", "");
    systemd.systemctl(&["start", "shop"]);
    systemd.expect("up\n", 1);
    assert_eq!(systemd.property("address", "ActiveState"), "active");
    systemd.systemctl(&["kill", "--signal=KILL", "shop"]);
    systemd.expect("removed\n", 1);
    systemd.expect("up\n", 2);
    systemd.systemctl(&["stop", "shop"]);
    assert_eq!(systemd.property("address", "ActiveState"), "inactive");
}

#[test]
#[ignore = "needs root and systemd: run tests/run daemons"]
fn a_hardened_unit_runs_its_command_and_stays_hardened() {
    let systemd = Systemd::start("hold-hardening");
    let script = "test -w /proc/sys/kernel/hostname && tunables=writable || tunables=protected
        read id rest </proc/self/stat
        test $id = $$ -a $PPID = 1 && echo $CORACLE_LOCK: $tunables, $(cat /proc/1/comm)
        sleep 100";
    for (name, settings, seen) in [
        ("plain", "", "writable, exe"),
        ("filtered", "SystemCallFilter=@system-service", "writable, sh"),
        ("protected", "ProtectKernelTunables=yes", "protected, sh"),
    ] {
        systemd.install(name, "", script, settings);
        systemd.systemctl(&["start", name]);
        systemd.expect(&format!("{name}: {seen}\n"), 1);
        systemd.systemctl(&["stop", name]);
        assert_eq!(systemd.property(name, "Result"), "success", "{}", systemd.log());
    }
}

#[test]
#[ignore = "needs root and systemd: run tests/run daemons"]
fn an_activated_service_gets_its_socket_and_is_killed_when_it_freezes() {
    let systemd = Systemd::start("hold-watchdog");
    let (fifo, frozen) = (systemd.path("fifo"), systemd.path("frozen"));
    systemd.write("units/shop.socket", &format!("[Socket]\nListenFIFO={fifo}\n"));
    let script = format!(
        "test $LISTEN_PID = $$ && read line <&3 && echo got $line
        until test -e {frozen}; do systemd-notify WATCHDOG=1; echo alive; sleep 0.5; done
        sleep 100"
    );
    let settings = "NotifyAccess=all\nWatchdogSec=4\nLimitCORE=0\nRestart=no";
    systemd.install("shop", "--pass-systemd", &script, settings);
    systemd.systemctl(&["start", "shop.socket"]);
    systemd.write("fifo", "request\n");
    systemd.expect("got request\n", 1);
    // That takes longer than the watchdog waits.
    systemd.expect("alive\n", 10);
    systemd.write("frozen", "");
    assert!(eventually(|| systemd.property("shop", "Result") == "watchdog"), "{}", systemd.log());
}
