//! Recognises commands that hand their work to a daemon or the kernel, where no kill reaches it.

use std::ffi::OsStr;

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
        let command: Vec<_> = command.iter().map(|word| word.as_ref().to_string_lossy()).collect();
        let is_between = |letter: char| letter.is_whitespace() || ";&|()\"'".contains(letter);
        let words: Vec<&str> = command.iter().flat_map(|word| word.split(is_between)).collect();
        let programs = if WRAPPERS.contains(&file_name(words.first()?)) { words.len() } else { 1 };
        (0..programs).find_map(|place| Self::of_call(words[place], &words[place + 1..]))
    }

    fn of_call(program: &str, arguments: &[&str]) -> Option<Self> {
        let has = |words: &[&str]| arguments.iter().any(|word| words.contains(word));
        if file_name(program) == "systemctl" {
            return has(&["start"]).then_some(Self { tool: "systemctl", is_detached: true });
        }
        let tool = tool(program)?;
        let is_detached = match tool {
            "mount" | "systemd-run" => true,
            _ if !has(&ATTACHED) && !has(&DETACHED) => return None,
            _ => !has(&ATTACHED) || arguments.iter().any(|word| is_detach_option(word)),
        };
        Some(Self { tool, is_detached })
    }
}

/// The name of this program, if a daemon or the kernel does its work.
pub fn tool(path: &str) -> Option<&'static str> {
    ENGINE_TOOLS.into_iter().chain(OTHER_TOOLS).find(|tool| *tool == file_name(path))
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn is_detach_option(word: &str) -> bool {
    let is_short =
        |letters: &str| letters.contains('d') && letters.trim_matches(['d', 'i', 't']).is_empty();
    ["--detach", "--detach=true", "--wait"].contains(&word)
        || word.strip_prefix('-').is_some_and(is_short)
}

/// The command-line tools of container engines that have a daemon.
pub const ENGINE_TOOLS: [&str; 6] = ["ctr", "docker", "docker-compose", "incus", "lxc", "nerdctl"];
/// Further programs whose work is always done by a daemon or the kernel.
pub const OTHER_TOOLS: [&str; 4] = ["machinectl", "mount", "systemd-run", "virsh"];
/// Their subcommands that start work, and wait for it or not.
const ATTACHED: [&str; 4] = ["exec", "run", "shell", "up"];
const DETACHED: [&str; 3] = ["launch", "restart", "start"];
/// Programs that run their arguments.
const WRAPPERS: [&str; 16] = [
    "bash", "chronic", "dash", "doas", "env", "flock", "ionice", "nice", "nohup", "runuser",
    "setpriv", "setsid", "sh", "su", "sudo", "timeout",
];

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
            "systemctl,reload,shop",
        ] {
            assert_eq!(of(line), None, "{line}");
        }
    }
}
