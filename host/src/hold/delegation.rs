//! Recognises commands that hand their work to a daemon or the kernel, where no kill reaches it.

use std::ffi::OsStr;
use std::mem;

use shlex::Shlex;

/// Work that outlives the command that has started it.
#[derive(Debug, PartialEq, Eq)]
pub struct Delegation {
    /// The program that hands it over.
    pub tool: &'static str,
    /// Whether that program returns while the work goes on.
    pub is_detached: bool,
}

impl Delegation {
    /// Examines a command line, and what it passes to a shell or another wrapper. It cannot see
    /// into a script's file.
    pub fn of(command: &[impl AsRef<OsStr>]) -> Option<Self> {
        let words: Vec<_> = command.iter().map(|it| it.as_ref().to_string_lossy().into()).collect();
        Self::of_call(&words)
    }

    /// Examines each command of a shell script.
    pub fn of_script(script: &str) -> Option<Self> {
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
            Self::of_call(&Shlex::new(command).skip_while(is_prefix).collect::<Vec<_>>())
        })
    }

    fn of_call(words: &[String]) -> Option<Self> {
        let (program, arguments) = words.split_first()?;
        let has = |words: &[&str]| arguments.iter().any(|word| words.contains(&&**word));
        let (tool, is_detached) = match file_name(program) {
            "systemctl" if has(&["start"]) || has(&["enable"]) && has(&["--now"]) => {
                ("systemctl", true)
            }
            wrapper if is_wrapper(wrapper) => return Self::of_wrapped(wrapper, arguments),
            "mount" if arguments.is_empty() => return None,
            "mount" | "systemd-run" => (tool(program)?, true),
            _ if has(&ATTACHED) => {
                (tool(program)?, arguments.iter().any(|it| is_detach_option(it)))
            }
            _ if has(&DETACHED) => (tool(program)?, true),
            _ => return None,
        };
        Some(Self { tool, is_detached })
    }

    /// Finds the command behind a wrapper's options. Any word after an option may be its value.
    fn of_wrapped(wrapper: &str, arguments: &[String]) -> Option<Self> {
        let mut has_operand = WRAPPERS_WITH_OPERAND.contains(&wrapper);
        let mut previous = "";
        for (place, word) in arguments.iter().enumerate() {
            let is_short_option = previous.starts_with('-') && !previous.starts_with("--");
            let found = match previous {
                "-u" | "-g" | "--user" | "--group" => None,
                _ if is_short_option && previous.ends_with('c') && word.contains(' ') => {
                    Self::of_script(word)
                }
                _ => Self::of_call(&arguments[place..]),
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
}

/// The name of this program, if a daemon or the kernel does its work.
pub fn tool(path: &str) -> Option<&'static str> {
    ENGINE_TOOLS.into_iter().chain(OTHER_TOOLS).find(|tool| *tool == file_name(path))
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn is_wrapper(name: &str) -> bool {
    WRAPPERS.contains(&name) || WRAPPERS_WITH_OPERAND.contains(&name)
}

fn is_detach_option(word: &str) -> bool {
    // These letters take no value, so another option may follow them in one word.
    let is_short =
        |letters: &str| letters.trim_start_matches(['i', 't', 'P', 'T', 'V']).starts_with('d');
    ["--detach", "--detach=true", "--wait"].contains(&word)
        || word.strip_prefix('-').is_some_and(is_short)
}

/// The command-line tools of container engines that have a daemon.
pub const ENGINE_TOOLS: [&str; 6] = ["ctr", "docker", "docker-compose", "incus", "lxc", "nerdctl"];
/// Further programs whose work is always done by a daemon or the kernel.
pub const OTHER_TOOLS: [&str; 4] = ["machinectl", "mount", "systemd-run", "virsh"];
/// Their subcommands that start work, and wait for it or not.
const ATTACHED: [&str; 4] = ["exec", "run", "shell", "up"];
/// `restart` is not among them: a lock that orders restarts is not meant to cover what runs.
const DETACHED: [&str; 2] = ["launch", "start"];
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

    fn of(line: &str) -> Option<(&'static str, bool)> {
        let words: Vec<_> = line.split(',').collect();
        Delegation::of(&words).map(|it| (it.tool, it.is_detached))
    }

    #[test]
    fn a_tool_that_starts_work_is_found_behind_wrappers() {
        for (line, tool, is_detached) in [
            ("docker,run,--rm,shop", "docker", false),
            ("/usr/bin/docker,--context,far,container,run,-itd,shop", "docker", true),
            ("sudo,-u,shop,docker,compose,up", "docker", false),
            ("sh,-c,cd /shop&&docker-compose up --detach", "docker-compose", true),
            ("timeout,1h,docker,exec,db,pg_dump", "docker", false),
            ("taskset,1,stdbuf,-oL,docker,run,-dp,80:80,shop", "docker", true),
            ("bash,-ec,if true; then A=1 exec docker run shop; fi", "docker", false),
            ("su,shop,-c,id=`docker run -d shop`", "docker", true),
            ("systemctl,enable,--now,shop", "systemctl", true),
            ("virsh,start,shop", "virsh", true),
            ("systemctl,--wait,start,shop", "systemctl", true),
            ("mount,/dev/sdb,/srv", "mount", true),
        ] {
            assert_eq!(of(line), Some((tool, is_detached)), "{line}");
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
