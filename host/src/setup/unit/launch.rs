//! The command line and the environment with which systemd starts a node.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use crate::system::{files, systemd};

/// What the next start of a unit runs.
#[derive(Debug, PartialEq, Eq)]
pub struct Launch {
    /// The program and its arguments. systemd does not show which of them were quoted.
    pub words: Vec<String>,
    pub environment: BTreeMap<String, String>,
    pub user: Option<String>,
    /// The groups that the unit adds to those of its user.
    pub groups: Vec<String>,
    pub directory: PathBuf,
}

impl Launch {
    /// Asks systemd about a unit. `None` if it runs nothing, or does not exist.
    ///
    /// # Errors
    /// If systemd does not answer, or one of the unit's environment files cannot be read.
    pub fn of(unit: &str) -> io::Result<Option<Self>> {
        let properties = "--property=ExecStart,Environment,EnvironmentFiles,User,Group,\
                          SupplementaryGroups,WorkingDirectory";
        Self::parse(&systemd::run("systemctl", &["show", properties, "--", unit])?)
    }

    fn parse(shown: &str) -> io::Result<Option<Self>> {
        let values = |name| {
            let all = shown.lines().filter_map(|line| line.split_once('='));
            all.filter(move |(key, _)| *key == name).map(|(_, value)| value)
        };
        let command = values("ExecStart").find_map(|it| it.split_once(" ; argv[]="));
        let Some((command, _)) = command.and_then(|(_, it)| it.split_once(" ; ignore_errors="))
        else {
            return Ok(None);
        };
        let mut environment: BTreeMap<_, _> =
            values("Environment").flat_map(split).filter_map(|it| assignment(&it)).collect();
        for file in values("EnvironmentFiles").filter_map(|it| it.rsplit_once(" (ignore_errors=")) {
            match files::read(Path::new(file.0)) {
                Err(error) if error.kind() == ErrorKind::NotFound && file.1 == "yes)" => {}
                text => {
                    environment.extend(text?.replace("\\\n", "").lines().filter_map(assignment));
                }
            }
        }
        let words = command.split(' ').flat_map(|word| expand(word, &environment)).collect();
        let user = values("User").find(|it| !it.is_empty()).map(str::to_owned);
        let groups = values("Group").chain(values("SupplementaryGroups")).flat_map(split).collect();
        // systemd shows `!` before a directory that may be missing.
        let mut directories = values("WorkingDirectory").map(|it| Path::new(it.trim_prefix('!')));
        let directory = directories.find(|it| it.is_dir()).unwrap_or(Path::new("/")).to_owned();
        Ok(Some(Self { words, environment, user, groups, directory }))
    }
}

fn assignment(line: &str) -> Option<(String, String)> {
    let (name, value) = line.trim().split_once('=').filter(|it| !it.0.starts_with(['#', ';']))?;
    let value = value.trim();
    let unquoted = ['"', '\''].iter().find_map(|it| value.strip_circumfix(*it, *it));
    Some((name.trim().to_owned(), unquoted.unwrap_or(value).to_owned()))
}

/// `$NAME` becomes any number of words, and `${NAME}` a part of one.
fn expand(word: &str, environment: &BTreeMap<String, String>) -> Vec<String> {
    if let Some(name) = word.strip_prefix('$').filter(|name| !name.starts_with('{')) {
        return environment.get(name).map_or_default(|value| split(value));
    }
    let replace =
        |word: String, (name, value): (_, &String)| word.replace(&format!("${{{name}}}"), value);
    vec![environment.iter().fold(word.to_owned(), replace)]
}

fn split(text: &str) -> Vec<String> {
    shlex::Shlex::new(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_override_the_unit_and_fill_its_command_line() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("options");
        let text = "# A=0\r\nOPTIONS=--witness \\\n --http-host 'a b'\r\n B = \"2\"\n";
        std::fs::write(&file, text).unwrap();
        let shown = format!(
            "ExecStart={{ path=/bin/coracle ; argv[]=/bin/coracle node $OPTIONS $NONE --id=${{B}} ; \
             ignore_errors=no ; pid=0 }}\nEnvironment=B=1 \"C=x y\"\n\
             EnvironmentFiles={0} (ignore_errors=no)\nEnvironmentFiles={0}.none (ignore_errors=yes)",
            file.display()
        );
        let Launch { words, environment, .. } = Launch::parse(&shown).unwrap().unwrap();
        assert_eq!(words, ["/bin/coracle", "node", "--witness", "--http-host", "a b", "--id=2"]);
        assert!(environment.keys().eq(["B", "C", "OPTIONS"]) && environment["C"] == "x y");
        assert!(Launch::parse(&shown.replace("=yes", "=no")).is_err());
        assert_eq!(Launch::parse("Environment=").unwrap(), None);
    }
}
