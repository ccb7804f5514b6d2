//! Translates a path between two mount namespaces, by their `mountinfo` tables.

use std::path::{Path, PathBuf};

struct Mount<'a> {
    device: &'a str,
    /// The directory of the file system that is mounted.
    root: PathBuf,
    point: PathBuf,
}

fn mounts(table: &str) -> impl Iterator<Item = Mount<'_>> {
    table.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(2);
        let device = fields.next()?;
        let mut paths = fields.map(|field| PathBuf::from(field.replace("\\040", " ")));
        Some(Mount { device, root: paths.next()?, point: paths.next()? })
    })
}

/// The device of `path`, and its path within that file system.
fn locate<'a>(path: &Path, table: &'a str) -> Option<(&'a str, PathBuf)> {
    let above = mounts(table).filter(|mount| path.starts_with(&mount.point));
    let mount = above.max_by_key(|mount| mount.point.as_os_str().len())?;
    Some((mount.device, moved(path, &mount.point, &mount.root)?))
}

fn moved(path: &Path, from: &Path, to: &Path) -> Option<PathBuf> {
    Some(to.components().chain(path.strip_prefix(from).ok()?.components()).collect())
}

/// Our name for their `path`. `None` if none of our mounts shows it.
pub(super) fn translate(path: &Path, theirs: &str, ours: &str) -> Option<PathBuf> {
    let location = locate(path, theirs);
    if location == locate(path, ours) {
        return Some(path.to_owned());
    }

    let (device, inner) = location.as_ref()?;
    mounts(ours)
        .filter(|mount| mount.device == *device)
        .filter_map(|mount| moved(inner, &mount.root, &mount.point))
        .find(|candidate| locate(candidate, ours) == location)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_in_a_container_is_not_the_same_path_on_the_host() {
        let host = "1 0 8:1 / / rw\n2 1 8:2 / /srv rw";
        let sandbox = "3 0 8:1 / / ro\n4 3 8:1 /data /data rw";
        let container = "5 0 0:40 / / rw\n6 5 8:2 /zk\\0401 /data rw";

        for (path, theirs, ours, expected) in [
            ("/data/zk", host, sandbox, Some("/data/zk")),
            ("/data/zk", container, host, Some("/srv/zk 1/zk")),
            ("/etc/zoo.cfg", container, host, None),
        ] {
            assert_eq!(translate(path.as_ref(), theirs, ours), expected.map(PathBuf::from), "{path} in {theirs}");
        }
    }
}
