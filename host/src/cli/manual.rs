//! Generates shell completions and man pages from the command-line definition.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Command, CommandFactory as _};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};

use crate::cli::Cli;
use crate::text::print::give_bytes;

/// `coracle completions`.
#[derive(Args)]
pub struct CompletionsArguments {
    /// The shell to generate completions for
    shell: Shell,
}

/// `coracle manual`.
#[derive(Args)]
pub struct ManualArguments {
    /// An existing directory
    directory: PathBuf,
}

/// Prints the completion script.
pub fn complete(arguments: &CompletionsArguments) -> ExitCode {
    give_bytes(&script(arguments.shell))
}

fn script(shell: Shell) -> Vec<u8> {
    // Leave out hidden commands, which would otherwise be completed.
    let all = Cli::command();
    let shown = all.get_subcommands().filter(|command| !command.is_hide_set());
    let mut command = Command::new("coracle")
        .version(env!("CARGO_PKG_VERSION"))
        .args(all.get_arguments())
        .subcommands(shown);
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "coracle", &mut script);
    script
}

/// Writes `coracle.1`, and a page such as `coracle-node.1` for each subcommand.
///
/// # Errors
/// When a page cannot be written.
pub fn write(arguments: &ManualArguments) -> io::Result<()> {
    let mut command = Cli::command().disable_help_subcommand(true);
    command.build();
    let version = format!("coracle {}", command.get_version().unwrap_or_default());
    write_all(&command, &version, &arguments.directory)
}

fn write_all(command: &Command, version: &str, directory: &Path) -> io::Result<()> {
    for command in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        write_all(command, version, directory)?;
    }
    let man = Man::new(command.clone()).source(version).manual("coracle");
    fs::write(directory.join(man.get_filename()), page(&man, command)?)
}

fn page(man: &Man, command: &Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.get_subcommands().any(|command| !command.is_hide_set()) {
        man.render_subcommands_section(&mut page)?;
    }
    // Subcommands state their exit statuses in their descriptions.
    if let Some(status) = command.get_after_help() {
        let mut end = Roff::new();
        end.control("SH", ["EXIT STATUS"]);
        end.text([roman(status.to_string().trim_start_matches("Exit status: "))]);
        end.control("SH", ["FILES"]);
        for (file, what) in FILES {
            end.control("TP", []);
            end.text([bold(file)]);
            end.text([roman(what)]);
        }
        end.to_writer(&mut page)?;
    }
    Ok(page)
}

/// The files used by the packaged systemd units (`host/package`).
const FILES: [(&str, &str); 5] = [
    ("/etc/coracle/coracle.toml", "This machine's configuration; see coracle-config(1)"),
    ("/etc/coracle/cluster.key", "The cluster's key, identical on all of its machines"),
    ("/var/lib/coracle/node", "The data of coracle.service"),
    ("/etc/coracle/nodes", "The nodes of a cluster without coracle.toml; coracle@1 runs node1"),
    ("/etc/default/coracle", "Extra options for the units coracle@N"),
];

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::Action;

    #[test]
    fn every_command_that_is_shown_has_a_page() {
        let folder = tempfile::tempdir().unwrap();
        write(&ManualArguments { directory: folder.path().to_owned() }).unwrap();
        let page = |name: &str| fs::read_to_string(folder.path().join(name)).unwrap();
        for command in Cli::command().get_subcommands() {
            let name = format!("coracle-{}.1", command.get_name());
            assert_eq!(folder.path().join(&name).exists(), !command.is_hide_set(), "{name}");
        }
        let whole = page("coracle.1");
        for part in ["EXIT STATUS", "FILES", "coracle\\-node(1)", "/etc/coracle/nodes"] {
            assert!(whole.contains(part), "{part}: {whole}");
        }
        assert!(page("coracle-member-add.1").contains("\\-\\-witness"));
    }

    #[test]
    fn a_shell_completes_options_and_no_hidden_command() {
        for shell in [Shell::Bash, Shell::Fish, Shell::Zsh] {
            let script = String::from_utf8(script(shell)).unwrap();
            assert!(script.contains("data-dir") && script.contains("is-leader"), "{shell}");
            // Its name, or its first words where commands are described.
            let is_hidden =
                |it: &str| it.contains("coracle,floor") || it.contains("baseline process");
            assert!(!is_hidden(&script), "{shell}");
        }
    }

    /// `host/package/coracle@.service`
    #[test]
    fn the_unit_of_the_packages_is_understood() {
        let unit = include_str!("../../package/coracle@.service");
        let line = unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/")).unwrap();
        for options in ["", " --witness"] {
            let line = line.replace(" $OPTIONS", options).replace("%i", "2");
            let cli = Cli::try_parse_from(line.split(' ')).unwrap();
            let Action::Node(node) = cli.action else { panic!("{line}") };
            assert!(node.is_service() && node.data_dir().is_some(), "{line}");
            assert_eq!(node.is_witness(), !options.is_empty());
        }
    }
}
