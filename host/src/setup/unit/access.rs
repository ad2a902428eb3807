//! Lets the confined unit write to a data directory other than the default one.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::{PACKAGED, UNIT, is_hidden};
use crate::settings::config_file::{ConfigFile, SYSTEM_DATA};
use crate::setup::aside::is_in_use;
use crate::setup::site::{has_files, names_in};
use crate::system::files::{self, named};
use crate::system::systemd::{SYSTEM_FILE, Systemd, quote, unquote};
use crate::text::print::complain;

/// Writes the drop-in for the file's data directory, or removes the one for an earlier directory.
pub fn grant(systemd: &Systemd, file: &ConfigFile) -> io::Result<()> {
    if is_stale(systemd, file)? {
        let path = systemd.directory().join(DROP_IN);
        fs::remove_file(&path).map_err(named(&path))?;
    }
    // Another file's unit is confined only if its operator has configured that.
    let is_needed = match file.path == Path::new(SYSTEM_FILE) {
        true => file.data_dir != Path::new(SYSTEM_DATA),
        false => !is_writable(&unit_text(systemd, file)?, &file.data_dir),
    };
    if !is_needed {
        return Ok(());
    }
    let directory = quote(&file.data_dir);
    systemd
        .install(DROP_IN, &format!("{START}{directory}\n\n[Service]\nReadWritePaths={directory}\n"))
        .map(drop)
}

/// Reports a unit that could not start the file's node. That is only a warning on a machine that is yet
/// to be set up, since the set-up writes the drop-in.
pub fn check(file: &ConfigFile) -> io::Result<()> {
    let Some(systemd) = Systemd::find(&file.path).filter(|_| file.own().is_some()) else {
        return Ok(());
    };
    let enabled = names_in(&systemd.directory().join("multi-user.target.wants"))?;
    let is_enabled = enabled.iter().any(|name| name == UNIT);
    // Another unit runs the node, and the file only tells the commands where that is.
    let is_instance = |name: &String| name.starts_with("coracle@");
    if !is_enabled && (enabled.iter().any(is_instance) || is_in_use(&file.data_dir)) {
        return Ok(());
    }
    let (text, directory) = (unit_text(&systemd, file)?, file.data_dir.display());
    let fix = format!("run `coracle init --from-config{}`, which updates the unit", file.flag());
    let why = if file.path == Path::new(SYSTEM_FILE) && is_hidden(&file.data_dir) {
        format!("the unit could not access {directory}: choose another `data-dir`")
    } else if !is_writable(&text, &file.data_dir) {
        format!("{UNIT} may not write to {directory}: {fix}")
    } else if is_stale(&systemd, file)? {
        format!("{UNIT} still needs an earlier data directory than {directory}: {fix}")
    } else {
        return Ok(());
    };
    if is_enabled || has_files(&file.data_dir)? {
        return Err(io::Error::other(why));
    }
    complain(format_args!("warning: {why}"));
    Ok(())
}

/// The data directory that the unit was set up for, if the file now names another.
pub fn earlier_directory(file: &ConfigFile) -> io::Result<Option<PathBuf>> {
    let Some(systemd) = Systemd::find(&file.path) else { return Ok(None) };
    let mut directory = granted(&systemd)?.as_deref().map(unquote);
    if directory.is_none()
        && file.path == Path::new(SYSTEM_FILE)
        && !is_writable(&unit_text(&systemd, file)?, &file.data_dir)
    {
        directory = Some(SYSTEM_DATA.into());
    }
    Ok(directory.filter(|directory| !file.is_data_dir(directory)))
}

/// Whether [`grant`] has written a drop-in for another directory.
fn is_stale(systemd: &Systemd, file: &ConfigFile) -> io::Result<bool> {
    Ok(granted(systemd)?.is_some_and(|granted| granted != quote(&file.data_dir)))
}

/// The quoted directory in the drop-in that [`grant`] has written.
fn granted(systemd: &Systemd) -> io::Result<Option<String>> {
    let text = read_if_present(&systemd.directory().join(DROP_IN))?;
    Ok(text.strip_prefix(START).and_then(|rest| rest.lines().next()).map(str::to_owned))
}

/// The unit and then its drop-ins, as systemd applies them. It is empty if there is no unit yet.
fn unit_text(systemd: &Systemd, file: &ConfigFile) -> io::Result<String> {
    let is_packaged = !systemd.has(UNIT) && file.path == Path::new(SYSTEM_FILE);
    let unit = if is_packaged { PathBuf::from(PACKAGED) } else { systemd.directory().join(UNIT) };
    let folder = systemd.directory().join(format!("{UNIT}.d"));
    let mut drop_ins: Vec<_> = names_in(&folder)?.iter().map(|name| folder.join(name)).collect();
    drop_ins.retain(|path| path.extension().is_some_and(|extension| extension == "conf"));
    drop_ins.sort();
    let texts = [unit].into_iter().chain(drop_ins).map(|path| read_if_present(&path));
    Ok(texts.collect::<io::Result<Vec<_>>>()?.join("\n"))
}

fn read_if_present(path: &Path) -> io::Result<String> {
    match files::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        text => text,
    }
}

/// Whether a unit with this text may write to a directory.
fn is_writable(text: &str, directory: &Path) -> bool {
    let settings = text.lines().filter_map(|line| line.split_once('='));
    let settings: Vec<_> = settings.map(|(key, value)| (key.trim(), value.trim())).collect();
    let protection = settings.iter().rfind(|(key, _)| *key == "ProtectSystem");
    if protection.is_none_or(|(_, value)| *value != "strict") {
        return true;
    }
    let real = directory.canonicalize().unwrap_or_else(|_| directory.to_owned());
    let mut folders = directory.ancestors().chain(real.ancestors());
    folders.any(|folder| {
        settings.iter().any(|(key, value)| match *key {
            "ReadWritePaths" | "BindPaths" => lists(value, folder),
            "StateDirectory" => {
                folder.strip_prefix("/var/lib").is_ok_and(|state| lists(value, state))
            }
            _ => false,
        })
    })
}

/// Whether a setting's list of paths has this one.
fn lists(value: &str, path: &Path) -> bool {
    let quoted = quote(path);
    let mut words = value.split([' ', ':']).map(|word| word.trim_start_matches(['-', '+']));
    quoted.starts_with('"') && value.contains(&quoted)
        || words.any(|word| !word.is_empty() && Path::new(word.trim_matches('"')) == path)
}

const DROP_IN: &str = "coracle.service.d/data-dir.conf";
const START: &str = "[Unit]\nRequiresMountsFor=";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::unit::TEXT;

    #[test]
    fn an_operators_own_settings_count() {
        let allows =
            |drop_in: &str, path: &str| is_writable(&format!("{TEXT}{drop_in}"), Path::new(path));
        assert!(allows("", SYSTEM_DATA) && !allows("", "/var/lib/coracle/other"));
        assert!(
            allows("ReadWritePaths=/mnt -/srv/", "/srv/data")
                && !allows("ReadWritePaths=/sr", "/srv/data")
        );
        assert!(allows("ReadWritePaths=\"/srv/my data\"", "/srv/my data"));
        assert!(allows("ProtectSystem=full", "/srv/data"));
        assert!(!allows("#ReadWritePaths=/srv", "/srv/data"));
    }
}
