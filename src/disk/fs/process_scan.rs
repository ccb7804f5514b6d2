//! Looks for other processes that use the data directories, as far as this user may inspect them. Apache
//! ZooKeeper takes no lock, so its directories are identified from its command line, configuration and open files.

use std::path::Path;

use super::dirs::Dirs;
use crate::config::Properties;
use crate::os::platform::{self, command_line, identity, processes, small_file};
pub(crate) use crate::os::platform::{listener, runs_as_root};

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
    let (pid, file) = platform::writer(&[&dirs.snapshots, &dirs.logs])?;
    Some(format!("process {pid} has {} open", file.display()))
}

/// Whether a process runs Apache ZooKeeper or Oxkeeper.
pub fn is_server(pid: u32) -> bool {
    command_line(pid).is_some_and(|arguments| {
        arguments.iter().any(|argument| is_server_class(argument) || argument.contains("oxkeeper"))
    })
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

/// A process, its parent, and so on.
fn lineage(pid: u32) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(pid), |pid| platform::parent(*pid))
}

struct DirectoryMatcher<'a> {
    directories: [&'a Path; 2],
}

impl<'a> DirectoryMatcher<'a> {
    fn new(dirs: &'a Dirs) -> Self {
        DirectoryMatcher { directories: [&dirs.snapshots, &dirs.logs] }
    }

    fn configured_for(&self, pid: u32) -> Option<String> {
        let command = command_line(pid)?;
        let class = command.iter().position(|argument| is_server_class(argument))?;
        let arguments = &command[class + 1..];
        let resolve = |path: &str| platform::path_as_seen_by(pid, path);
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

fn is_server_class(argument: &str) -> bool {
    matches!(argument.rsplit('.').next(), Some("QuorumPeerMain" | "ZooKeeperServerMain"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FolderLock;
    use std::fs;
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
