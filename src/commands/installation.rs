//! Finds the installed server: its zoo.cfg, and the settings of its systemd unit. Must not depend on a command.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::environment_file::EnvironmentFile;
use crate::config::{Config, ConfigError, SystemProperties, belongs_to_member, text};

/// The path that the manual and the units use.
const STANDARD_CONFIG: &str = "/etc/zookeeper/zoo.cfg";
const DEBIAN_CONFIG: &str = "/etc/zookeeper/conf/zoo.cfg";
const SERVICE_CONFIG_DIR: &str = "/etc/zookeeper";
/// The `dataDir` of a server that was started without arguments.
const QUICK_START_DATA: &str = "./data";
/// The systemd unit reads this file.
pub(crate) const SERVICE_ENVIRONMENT: &str = "/etc/default/oxkeeper";
const UNIT: &str = "oxkeeper.service";
/// A file in a later directory replaces one of the same name in an earlier one.
const UNIT_DIRS: [&str; 3] = ["/usr/lib/systemd/system", "/run/systemd/system", "/etc/systemd/system"];

/// The zoo.cfg of a command that names none.
pub(crate) fn default_config() -> PathBuf {
    let chosen = std::env::var_os("ZOOCFGDIR").map(|dir| Path::new(&dir).join("zoo.cfg"));
    chosen.filter(|file| may_exist(file)).unwrap_or_else(installed_config)
}

/// The data of a command that names none: the default zoo.cfg, or else that of a server without a configuration.
pub(crate) fn default_source() -> PathBuf {
    let config = default_config();
    if !may_exist(&config) && is_quick_start(QUICK_START_DATA.as_ref()) { QUICK_START_DATA.into() } else { config }
}

/// Whether this is the data of a server without a configuration.
pub(crate) fn is_quick_start(path: &Path) -> bool {
    path == Path::new(QUICK_START_DATA) && path.join("version-2").is_dir() && !belongs_to_member(path)
}

/// Loads a zoo.cfg, or the built-in configuration for its data directory.
pub(crate) fn load_config(path: &Path, system: &SystemProperties) -> Result<Config, ConfigError> {
    if is_quick_start(path) { Config::embedded(system) } else { Config::load(path, system) }
}

/// Parses a path argument. Where the standard zoo.cfg does not exist, its path stands for the installed one.
pub(crate) fn parse_path(text: &str) -> Result<PathBuf, &'static str> {
    match text {
        "" => Err("the path is empty"),
        STANDARD_CONFIG if !may_exist(text.as_ref()) => Ok(installed_config()),
        _ => Ok(text.into()),
    }
}

/// Whether an argument for a directory to create names a configuration file instead, perhaps a missing one.
pub(crate) fn names_config(path: &Path) -> bool {
    path.is_file() || path.ends_with("zoo.cfg") && !path.is_dir()
}

fn installed_config() -> PathBuf {
    let mut candidates = unit_config().into_iter().chain([STANDARD_CONFIG, DEBIAN_CONFIG].map(PathBuf::from));
    candidates.find(|file| may_exist(file)).unwrap_or_else(|| STANDARD_CONFIG.into())
}

/// A file that this user cannot reach must cause an error, and not the choice of another server's file.
fn may_exist(file: &Path) -> bool {
    file.try_exists().unwrap_or(true)
}

/// Whether a zoo.cfg is meant for the systemd unit.
pub(crate) fn is_service(file: &Path) -> bool {
    std::path::absolute(file).is_ok_and(|file| file.starts_with(SERVICE_CONFIG_DIR)) || is_unit_config(file)
}

/// The variables that the unit gives its server. Empty if `config` is not meant for the unit, or this user cannot read them.
pub(crate) fn service_environment(config: &Path) -> EnvironmentFile {
    let bytes = is_service(config).then(|| text::read_bytes(SERVICE_ENVIRONMENT.as_ref()).ok()).flatten();
    EnvironmentFile::parse(&String::from_utf8_lossy(&bytes.unwrap_or_default()))
}

pub(crate) fn is_unit_config(file: &Path) -> bool {
    unit_config().is_some_and(|started| resolved(&started) == resolved(file))
}

/// Follows the symbolic links in the part of the path that exists.
fn resolved(path: &Path) -> PathBuf {
    let through = |part: &Path| Some(part.canonicalize().ok()?.join(path.strip_prefix(part).ok()?));
    path.ancestors().find_map(through).unwrap_or_else(|| path.into())
}

/// Whether the unit's sandbox certainly forbids writing to `dir`.
pub(crate) fn is_read_only_for_unit(dir: &Path) -> bool {
    const OTHER_GRANTS: [&str; 5] =
        ["ReadWriteDirectories", "BindPaths", "StateDirectory", "LogsDirectory", "RuntimeDirectory"];
    let lines = unit_values(&UNIT_DIRS, "ReadWritePaths");
    // An empty value resets the list.
    let listed = lines.rsplit(String::is_empty).next().unwrap_or_default().join(" ");

    let is_understood = unit_setting(&UNIT_DIRS, "ProtectSystem").is_some_and(|value| value == "strict")
        && OTHER_GRANTS.iter().all(|key| unit_setting(&UNIT_DIRS, key).is_none())
        && !listed.contains(['"', '\'', '\\', '%']);
    let mut writable = listed.split_whitespace().map(|path| path.trim_start_matches(['-', '+'])).chain(["/dev"]);
    is_understood && dir.is_absolute() && !writable.any(|path| resolved(dir).starts_with(resolved(path.as_ref())))
}

/// The configuration that the unit starts.
fn unit_config() -> Option<PathBuf> {
    let command = unit_setting(&UNIT_DIRS, "ExecStart")?;
    let mut arguments = command.split_whitespace().skip_while(|word| !word.ends_with("oxkeeper")).skip(1);
    arguments.find(|word| word.starts_with('/')).map(PathBuf::from)
}

/// The user of the unit, if that is installed.
pub(crate) fn unit_user() -> Option<String> {
    unit_setting(&UNIT_DIRS, "User").map(|name| if name.is_empty() { "root".into() } else { name })
}

fn unit_setting(dirs: &[impl AsRef<Path>], key: &str) -> Option<String> {
    unit_values(dirs, key).pop()
}

/// The values of `key` in the unit and its drop-in files, in the order in which they apply.
fn unit_values(dirs: &[impl AsRef<Path>], key: &str) -> Vec<String> {
    let unit = dirs.iter().map(|dir| dir.as_ref().join(UNIT)).rfind(|file| file.exists());
    let entries = dirs.iter().flat_map(|dir| fs::read_dir(dir.as_ref().join(format!("{UNIT}.d")))).flatten().flatten();
    let by_name = BTreeMap::from_iter(entries.map(|entry| (entry.file_name(), entry.path())));
    let drop_ins = by_name.into_values().filter(|file| file.extension().is_some_and(|it| it == "conf"));

    let texts = Vec::from_iter(unit.into_iter().chain(drop_ins).flat_map(fs::read_to_string));
    let text = texts.join("\n").replace("\\\n", " ");
    let settings = text.lines().filter_map(|line| line.split_once('='));
    settings.filter(|(name, _)| name.trim() == key).map(|(_, value)| value.trim().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drop_in_files_apply_in_the_order_of_their_names() {
        let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
        assert_eq!(unit_setting(&dirs, "User"), None);

        for (dir, name, text, expected) in [
            (0, "", "User=zookeeper\n#User=other", "zookeeper"),
            (0, ".d/b.conf", "User = kafka", "kafka"),
            (1, ".d/a.conf", "User=earlier", "kafka"),
            (1, ".d/c.conf.bak", "User=unused", "kafka"),
            (1, ".d/b.conf", "", "earlier"),
        ] {
            let file = dirs[dir].path().join(format!("{UNIT}{name}"));
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
            assert_eq!(unit_setting(&dirs, "User").unwrap(), expected);
        }
    }
}
