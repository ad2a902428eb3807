//! Recognises commands that hand their work to a daemon or the kernel, where no kill reaches it.

use std::ffi::OsStr;
use std::mem;
use std::str::Chars;

use shlex::Shlex;

/// The program that hands over the work of a command line, also behind a shell or another wrapper.
/// This cannot see into a script's file.
pub fn in_command(command: &[impl AsRef<OsStr>]) -> Option<&'static str> {
    let words: Vec<_> = command.iter().map(|it| it.as_ref().to_string_lossy().into()).collect();
    in_call(&words)
}

/// Like [`in_command`], for each command of a shell script.
pub fn in_script(script: &str) -> Option<&'static str> {
    let mut commands = Vec::new();
    split(&mut script.chars(), None, &mut commands);
    commands.iter().find_map(|command| {
        let is_prefix = |word: &String| word.contains('=') || KEYWORDS.contains(&&**word);
        let words = Shlex::new(command).skip_while(is_prefix);
        let is_redirection = |word: &String| word.trim_start_matches(['1', '2']).starts_with('>');
        in_call(&words.take_while(|word| !is_redirection(word)).collect::<Vec<_>>())
    })
}

/// Collects the commands up to `end`. Those of a substitution are cut out of the command around it.
fn split(chars: &mut Chars<'_>, end: Option<char>, commands: &mut Vec<String>) {
    let (mut command, mut quote) = (String::new(), None);
    while let Some(character) = chars.next().filter(|it| quote.is_some() || Some(*it) != end) {
        match (character, quote) {
            ('\'' | '"', None) | (_, Some('\'')) | ('"', Some(_)) => {
                quote = if quote == Some(character) { None } else { quote.or(Some(character)) };
                command.push(character);
            }
            ('\\', _) => command.extend([character].into_iter().chain(chars.next())),
            ('`', _) => split(chars, Some('`'), commands),
            ('(', _) if quote.is_none() || command.ends_with('$') => {
                split(chars, Some(')'), commands);
            }
            (';' | '&' | '|' | ')' | '\n', None) => commands.push(mem::take(&mut command)),
            _ => command.push(character),
        }
    }
    commands.push(command);
}

fn in_call(words: &[String]) -> Option<&'static str> {
    let (program, arguments) = words.split_first()?;
    let has = |words: &[&str]| arguments.iter().any(|word| words.contains(&&**word));
    match file_name(program) {
        "systemctl" => {
            (has(&["start"]) || has(&["enable"]) && has(&["--now"])).then_some("systemctl")
        }
        "service" => has(&["start"]).then_some("service"),
        // Without a device or directory, it only lists.
        "mount" if arguments.is_empty() || arguments.len() == 2 && arguments[0] == "-t" => None,
        "mount" | "systemd-run" => tool(program),
        name if WRAPPERS.contains(&name) => in_wrapped(arguments, false),
        name if WRAPPERS_WITH_OPERAND.contains(&name) => in_wrapped(arguments, true),
        _ => tool(program).filter(|_| has(&START_SUBCOMMANDS)),
    }
}

/// Finds the command after a wrapper's options. Any word after an option may be its value.
fn in_wrapped(arguments: &[String], mut has_operand: bool) -> Option<&'static str> {
    let (mut previous, mut has_script) = ("", false);
    for (position, word) in arguments.iter().enumerate() {
        let found = match previous {
            "-u" | "-g" | "--user" | "--group" => None,
            _ if has_script && word.contains(' ') => in_script(word),
            _ => in_call(&arguments[position..]),
        };
        let is_setting = word.starts_with('-')
            || word.contains('=')
            || previous.starts_with('-') && previous != "--";
        if found.is_some() || !is_setting && !mem::take(&mut has_operand) {
            return found;
        }
        let is_short_option = word.starts_with('-') && !word.starts_with("--");
        has_script |= is_short_option && word.ends_with('c') || word == "--command";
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
const START_SUBCOMMANDS: [&str; 7] = ["deploy", "exec", "launch", "run", "shell", "start", "up"];
/// Programs that run their arguments.
const WRAPPERS: [&str; 20] = [
    "bash",
    "chronic",
    "command",
    "dash",
    "doas",
    "env",
    "exec",
    "ionice",
    "nice",
    "nohup",
    "setpriv",
    "setsid",
    "sh",
    "stdbuf",
    "sudo",
    "systemd-cat",
    "systemd-inhibit",
    "time",
    "xargs",
    "zsh",
];
/// Wrappers that take one operand before the command.
const WRAPPERS_WITH_OPERAND: [&str; 6] = ["chrt", "flock", "runuser", "su", "taskset", "timeout"];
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
            ("sh,-c,docker compose -f $(pwd)/c.yml \\\n up -d", "docker"),
            ("sh,-c,--,id=\"$(docker run -d shop)\"", "docker"),
            ("sh,-c,echo \"a \\\" b\"; (ls | xargs docker start)", "docker"),
            ("runuser,shop,--command,docker run shop", "docker"),
            ("runuser,-u,shop,--,docker,run,shop", "docker"),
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
            "sh,-c,mount -t nfs 2>/dev/null | grep srv",
            "sh,-c,echo '$(docker run shop)' \"(mount it)\"",
            "sh,-c,mount | grep -q srv && echo backup",
            "sh,-c,systemctl is-active db && echo start",
            "sh,-c,docker image prune -f && echo run finished",
        ] {
            assert_eq!(of(line), None, "{line}");
        }
    }
}
