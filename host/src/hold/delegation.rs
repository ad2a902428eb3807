//! Recognises commands that hand their work to a daemon or the kernel, where no kill reaches it.

use std::ffi::OsStr;
use std::mem;

use shlex::Shlex;

/// The program that hands over the work of a command line, also behind a shell or another wrapper.
/// This cannot see into a script's file.
pub fn in_command(command: &[impl AsRef<OsStr>]) -> Option<&'static str> {
    let words: Vec<_> = command.iter().map(|it| it.as_ref().to_string_lossy().into()).collect();
    in_call(&words)
}

/// The same for each command of a shell script.
pub fn in_script(script: &str) -> Option<&'static str> {
    let mut quote = None;
    let is_separator = |letter: char| {
        match quote {
            None if "\"'".contains(letter) => quote = Some(letter),
            Some(open) if open == letter => quote = None,
            _ => {}
        }
        quote.is_none() && ";&|()`\n".contains(letter)
    };
    script.split(is_separator).find_map(|command| {
        let is_prefix = |word: &String| word.contains('=') || KEYWORDS.contains(&&**word);
        in_call(&Shlex::new(command).skip_while(is_prefix).collect::<Vec<_>>())
    })
}

fn in_call(words: &[String]) -> Option<&'static str> {
    let (program, arguments) = words.split_first()?;
    let has = |words: &[&str]| arguments.iter().any(|word| words.contains(&&**word));
    match file_name(program) {
        "systemctl" => {
            (has(&["start"]) || has(&["enable"]) && has(&["--now"])).then_some("systemctl")
        }
        "service" => has(&["start"]).then_some("service"),
        "mount" | "systemd-run" => tool(program).filter(|_| !arguments.is_empty()),
        name if WRAPPERS.contains(&name) => in_wrapped(arguments, false),
        name if WRAPPERS_WITH_OPERAND.contains(&name) => in_wrapped(arguments, true),
        _ => tool(program).filter(|_| has(&STARTS)),
    }
}

/// Finds the command behind a wrapper's options. Any word after an option may be its value.
fn in_wrapped(arguments: &[String], mut has_operand: bool) -> Option<&'static str> {
    let mut previous = "";
    for (place, word) in arguments.iter().enumerate() {
        let is_short_option = previous.starts_with('-') && !previous.starts_with("--");
        let found = match previous {
            "-u" | "-g" | "--user" | "--group" => None,
            _ if is_short_option && previous.ends_with('c') && word.contains(' ') => {
                in_script(word)
            }
            _ => in_call(&arguments[place..]),
        };
        let is_setting = word.starts_with('-')
            || word.contains('=')
            || previous.starts_with('-') && previous != "--";
        if found.is_some() || !is_setting && !mem::take(&mut has_operand) {
            return found;
        }
        previous = word;
    }
    None
}

/// The name of this program, if a daemon or the kernel does its work.
pub fn tool(path: &str) -> Option<&'static str> {
    ENGINE_TOOLS.into_iter().chain(OTHER_TOOLS).find(|tool| *tool == file_name(path))
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The command-line tools of container engines that have a daemon.
pub const ENGINE_TOOLS: [&str; 6] = ["ctr", "docker", "docker-compose", "incus", "lxc", "nerdctl"];
/// Further programs whose work is always done by a daemon or the kernel.
pub const OTHER_TOOLS: [&str; 4] = ["machinectl", "mount", "systemd-run", "virsh"];
/// Their subcommands that start work. `restart` is not one: a lock that orders restarts is not meant to
/// cover what runs.
const STARTS: [&str; 7] = ["deploy", "exec", "launch", "run", "shell", "start", "up"];
/// Programs that run their arguments.
const WRAPPERS: [&str; 19] = [
    "bash",
    "chronic",
    "dash",
    "doas",
    "env",
    "exec",
    "ionice",
    "nice",
    "nohup",
    "runuser",
    "setpriv",
    "setsid",
    "sh",
    "stdbuf",
    "sudo",
    "systemd-cat",
    "systemd-inhibit",
    "time",
    "zsh",
];
/// Those that take one operand before the command.
const WRAPPERS_WITH_OPERAND: [&str; 5] = ["chrt", "flock", "su", "taskset", "timeout"];
/// Words of the shell that may precede a command.
const KEYWORDS: [&str; 9] = ["!", "{", "do", "elif", "else", "if", "then", "until", "while"];

#[cfg(test)]
mod tests {
    use super::*;

    fn of(line: &str) -> Option<&'static str> {
        in_command(&line.split(',').collect::<Vec<_>>())
    }

    #[test]
    fn a_tool_that_starts_work_is_found_behind_wrappers() {
        for (line, tool) in [
            ("docker,run,--rm,shop", "docker"),
            ("/usr/bin/docker,--context,far,container,run,-itd,shop", "docker"),
            ("sudo,-u,shop,docker,compose,up", "docker"),
            ("sh,-c,cd /shop&&docker-compose up --detach", "docker-compose"),
            ("timeout,1h,docker,exec,db,pg_dump", "docker"),
            ("taskset,1,stdbuf,-oL,docker,run,-dp,80:80,shop", "docker"),
            ("bash,-ec,if true; then A=1 exec docker run shop; fi", "docker"),
            ("su,shop,-c,id=`docker run -d shop`", "docker"),
            ("systemctl,enable,--now,shop", "systemctl"),
            ("virsh,start,shop", "virsh"),
            ("systemctl,--wait,start,shop", "systemctl"),
            ("mount,/dev/sdb,/srv", "mount"),
        ] {
            assert_eq!(of(line), Some(tool), "{line}");
        }
    }

    #[test]
    fn other_commands_may_mention_one() {
        for line in [
            "",
            "docker,system,prune",
            "echo,docker,run",
            "podman,run,shop",
            "systemctl,restart,shop",
            "nice,ls,/mnt/mount,/srv",
            "sudo,-u,docker,backup,run",
            "sh,-c,rsync -a /srv/data/ /mnt/mount",
            "sh,-c,test -d /srv || echo 'it fails; mount it'",
            "sh,-c,mount | grep -q srv && echo backup",
            "sh,-c,systemctl is-active db && echo start",
            "sh,-c,docker image prune -f && echo run finished",
        ] {
            assert_eq!(of(line), None, "{line}");
        }
    }
}
