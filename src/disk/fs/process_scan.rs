//! Scans `/proc` for other processes that use the data directories, as far as this user may inspect them. Apache
//! ZooKeeper takes no lock, so its directories are identified from its command line, configuration and open files.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::dirs::Dirs;
use crate::config::Properties;

/// The most bytes that are read of a command line or configuration file.
const TEXT_MAX: u64 = 1 << 20;

/// Describes a running Apache ZooKeeper server that is configured for one of the directories, if there is one.
pub fn apache_server(dirs: &Dirs) -> Option<String> {
    let matcher = DirectoryMatcher::new(dirs);
    // Skip the ancestors: the command line of sudo or of a container's init process contains that of this process.
    let own: Vec<_> = lineage(std::process::id()).collect();
    processes().filter(|pid| !own.contains(pid)).find_map(|pid| {
        let config = matcher.configured_for(pid)?;
        Some(format!("process {pid} runs Apache's server with {config}, which names it"))
    })
}

/// Describes a process that has a file in the directories open for writing, if there is one. Readers, such as tools,
/// are ignored.
pub fn writer(dirs: &Dirs) -> Option<String> {
    let matcher = DirectoryMatcher::new(dirs);
    processes().find_map(|pid| Some(format!("process {pid} has {} open", matcher.open_file(pid)?.display())))
}

/// Whether a process runs Apache ZooKeeper or Oxkeeper.
pub fn is_server(pid: u32) -> bool {
    command_line(pid).is_some_and(|arguments| {
        arguments.iter().any(|argument| is_server_class(argument) || argument.contains("oxkeeper"))
    })
}

/// Whether a process has the effective user id 0. The owner of its /proc entries does not tell, because root also owns
/// those of a process that cannot be dumped.
pub(crate) fn runs_as_root(pid: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status.lines().find_map(|line| line.strip_prefix("Uid:")?.split_whitespace().nth(1)) == Some("0")
}

/// The id and the command line of the Apache ZooKeeper server that is configured for these directories.
pub(crate) fn apache_process(dirs: &Dirs) -> Option<(u32, Vec<String>)> {
    let (matcher, own) = (DirectoryMatcher::new(dirs), lineage(std::process::id()).collect::<Vec<_>>());
    command_lines().find(|(pid, _)| !own.contains(pid) && matcher.configured_for(*pid).is_some())
}

/// The id and the command line of every other process.
pub(crate) fn command_lines() -> impl Iterator<Item = (u32, Vec<String>)> {
    processes().filter_map(|pid| Some((pid, command_line(pid)?)))
}

/// The process that listens on a TCP port, if this user may inspect it.
pub(crate) fn listener(port: u16) -> Option<u32> {
    const LISTEN: &str = "0A";
    let tables = ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default());
    let sockets = tables.iter().flat_map(|table| table.lines()).filter_map(|line| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let listens = fields.get(1)?.ends_with(&format!(":{port:04X}")) && *fields.get(3)? == LISTEN;
        fields.get(9).filter(|_| listens).map(|inode| PathBuf::from(format!("socket:[{inode}]")))
    });
    let sockets: Vec<_> = sockets.collect();
    processes().find(|pid| {
        let mut descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        descriptors.any(|entry| fs::read_link(entry.path()).is_ok_and(|target| sockets.contains(&target)))
    })
}

/// The ids of all processes except this one.
fn processes() -> impl Iterator<Item = u32> {
    let names = fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.filter_map(|name| name.to_str()?.parse().ok()).filter(|pid| *pid != std::process::id())
}

/// A process, its parent, and so on.
fn lineage(pid: u32) -> impl Iterator<Item = u32> {
    let parent = |pid: &u32| {
        let status = small_file(Path::new(&format!("/proc/{pid}/status")))?;
        let status = String::from_utf8_lossy(&status);
        status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok().filter(|parent| *parent > 0)
    };
    std::iter::successors(Some(pid), parent)
}

/// The device and inode of a file or directory. Paths cannot be compared, because in a container the same path may name
/// another directory.
fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|found| (found.dev(), found.ino()))
}

struct DirectoryMatcher<'a> {
    directories: [&'a Path; 2],
}

impl<'a> DirectoryMatcher<'a> {
    fn new(dirs: &'a Dirs) -> Self {
        DirectoryMatcher { directories: [&dirs.snapshots, &dirs.logs] }
    }

    fn open_file(&self, pid: u32) -> Option<PathBuf> {
        for entry in fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten() {
            let Ok(target) = fs::read_link(entry.path()) else { continue };
            let (Some(name), true) = (target.file_name(), target.is_absolute()) else { continue };
            let ours = self.directories.iter().filter_map(|directory| identity(&directory.join(name)));
            if ours.into_iter().any(|file| Some(file) == identity(&entry.path()))
                && writes(pid, &entry.file_name().to_string_lossy())
            {
                return Some(target);
            }
        }
        None
    }

    fn configured_for(&self, pid: u32) -> Option<String> {
        let command = command_line(pid)?;
        let class = command.iter().position(|argument| is_server_class(argument))?;
        let arguments = &command[class + 1..];
        // Resolves a path against the root and the working directory of that process.
        let resolve = |path: &str| match path.strip_prefix('/') {
            Some(path) => Path::new(&format!("/proc/{pid}/root")).join(path),
            None => Path::new(&format!("/proc/{pid}/cwd")).join(path),
        };
        let names = |dir: &str| {
            let named = identity(&resolve(dir).join("version-2"));
            named.is_some() && self.directories.iter().any(|directory| identity(directory) == named)
        };
        // `ZooKeeperServerMain` also accepts `port dataDir` instead of a configuration file.
        if let Some(dir) = arguments.get(1).filter(|dir| names(dir)) {
            return Some(format!("the data directory {dir}"));
        }
        let file = arguments.first()?;
        let config = Properties::parse(&small_file(&resolve(file))?).ok()?;
        let mut dirs = ["dataDir", "dataLogDir"].into_iter().filter_map(|key| config.get(key));
        dirs.any(|dir| names(&dir.value)).then(|| file.clone())
    }
}

fn writes(pid: u32, descriptor: &str) -> bool {
    let info = small_file(Path::new(&format!("/proc/{pid}/fdinfo/{descriptor}"))).unwrap_or_default();
    let info = String::from_utf8_lossy(&info);
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    // The flags are octal. The lowest two bits are the access mode, 0 for read-only. Unreadable flags count as writing.
    flags.and_then(|flags| u32::from_str_radix(flags.trim(), 8).ok()).is_none_or(|flags| flags & 3 != 0)
}

fn is_server_class(argument: &str) -> bool {
    matches!(argument.rsplit('.').next(), Some("QuorumPeerMain" | "ZooKeeperServerMain"))
}

fn command_line(pid: u32) -> Option<Vec<String>> {
    let text = small_file(Path::new(&format!("/proc/{pid}/cmdline")))?;
    Some(
        String::from_utf8_lossy(&text).split('\0').filter(|argument| !argument.is_empty()).map(str::to_owned).collect(),
    )
}

fn small_file(path: &Path) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(TEXT_MAX).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FolderLock;
    use std::io::BufRead;
    use std::process::{Command, Stdio};

    /// Starts a process with the command line of an Apache ZooKeeper server. It exits when its stdin closes.
    fn fake_java_server(directory: &Path, arguments: &[&str]) -> std::process::Child {
        let mut server = Command::new("sh")
            .args(["-c", "echo ready; read -r _", "org.apache.zookeeper.server.quorum.QuorumPeerMain"])
            .args(arguments)
            .current_dir(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        std::io::BufReader::new(server.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
        server
    }

    /// Under `docker run --init IMAGE … QuorumPeerMain /conf/zoo.cfg`, the server must not mistake its parent for
    /// another server.
    #[test]
    fn the_ancestors_of_a_process_are_listed() {
        let directory = tempfile::tempdir().unwrap();
        let mut server = fake_java_server(directory.path(), &["zoo.cfg"]);
        let found: Vec<_> = lineage(server.id()).collect();
        drop(server.stdin.take());
        server.wait().unwrap();
        assert_eq!(found[..3], [server.id(), std::process::id(), std::os::unix::process::parent_id()]);
    }

    #[test]
    fn a_directory_of_a_running_java_server_cannot_be_locked() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        fs::create_dir_all(data.join("version-2")).unwrap();
        fs::create_dir_all(directory.path().join("other/version-2")).unwrap();
        let dirs = Dirs::new(&data, None);
        fs::write(directory.path().join("near.cfg"), "tickTime=2000\ndataDir = ./data\n").unwrap();
        fs::write(directory.path().join("far.cfg"), format!("dataDir=/x\ndataLogDir={}\n", data.display())).unwrap();
        fs::write(directory.path().join("other.cfg"), "dataDir=other\n").unwrap();
        // The working directory of a server must not count as its data directory.
        std::os::unix::fs::symlink(data.join("version-2"), directory.path().join("version-2")).unwrap();
        for (arguments, held) in [
            (vec!["near.cfg"], true),
            (vec!["far.cfg"], true),
            (vec!["2181", "data"], true),
            (vec!["other.cfg"], false),
            (vec!["2181", "other"], false),
            (vec!["data/version-2/zoo.cfg"], false),
            (vec!["missing.cfg"], false),
        ] {
            let mut server = fake_java_server(directory.path(), &arguments);
            let taken = FolderLock::take(&dirs).map_err(|error| error.to_string());
            drop(server.stdin.take());
            server.wait().unwrap();
            let sign = format!("process {} runs Apache's server", server.id());
            match taken {
                Ok(_) => assert!(!held, "{arguments:?}"),
                Err(error) => assert!(held && error.contains(&sign), "{arguments:?}: {error}"),
            }
        }
        FolderLock::take(&dirs).unwrap();
    }
}
