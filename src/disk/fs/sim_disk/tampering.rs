//! What operators and failing hardware do to a [`SimDisk`] behind the server's back. These changes are durable at once, and
//! no injected fault affects them.

use super::{Entry, SimDisk, apply_names};
use std::path::{Path, PathBuf};

impl SimDisk {
    /// Writes back all that is cached, as the kernel does after a while.
    pub(crate) fn write_back(&self) {
        let state = &mut *self.lock();
        state.name_changes.drain(..).for_each(|change| apply_names(&mut state.durable_names, change));
        state.inodes.values_mut().for_each(|inode| inode.sync());
    }

    /// The files in a directory and its subdirectories.
    pub(crate) fn files_below(&self, dir: &Path) -> Vec<PathBuf> {
        self.lock().names.files().filter(|(path, _)| path.starts_with(dir)).map(|(path, _)| path.into()).collect()
    }

    /// The files that a power cut could remove, or replace with earlier files of the same names.
    pub(crate) fn unsynced_names(&self) -> Vec<PathBuf> {
        let state = self.lock();
        let changed = state.name_changes.iter().flat_map(|change| &change.after);
        let current = changed.filter(|(path, entry)| entry.is_some() && state.names.get(path) == entry.as_ref());
        current.map(|(path, _)| path.clone()).collect()
    }

    /// Removes a file, or a directory with all that it holds.
    pub(crate) fn erase(&self, path: &Path) {
        self.write_back();
        let state = &mut *self.lock();
        state.names.0.retain(|other, _| !Path::new(other).starts_with(path));
        state.durable_names = state.names.clone();
    }

    /// Replaces a top-level directory with that of another disk. The files keep their identities.
    pub(crate) fn mount(&self, dir: &Path, image: &SimDisk) {
        self.erase(dir);
        let (state, image) = (&mut *self.lock(), image.lock());
        for (path, entry) in image.names.0.iter().filter(|(path, _)| Path::new(path).starts_with(dir)) {
            let entry = match entry {
                Entry::Dir => Entry::Dir,
                Entry::File(id) => {
                    let mut inode = *image.inodes[id].clone();
                    (inode.durable, inode.is_unreadable) = (inode.content.clone(), false);
                    inode.identity.get_or_insert(*id);
                    Entry::File(state.new_inode(inode))
                }
            };
            state.names.set(path, Some(entry));
        }
        state.durable_names = state.names.clone();
    }

    /// Changes the bytes of a file in place.
    pub(crate) fn overwrite(&self, path: &Path, content: Vec<u8>) {
        let id = self.file_id(path).expect("the file exists");
        self.lock().inodes.entry(id).and_modify(|inode| (inode.durable, inode.content) = (content.clone(), content));
    }

    /// Makes the reads of this file fail, and those of all others succeed.
    pub(crate) fn set_unreadable(&self, path: Option<&Path>) {
        let unreadable = path.and_then(|path| self.file_id(path).ok());
        self.lock().inodes.iter_mut().for_each(|(id, inode)| inode.is_unreadable = Some(*id) == unreadable);
    }

    /// Whether any file that `counts` contains these bytes.
    pub(crate) fn holds(&self, bytes: &[u8], counts: impl Fn(&Path) -> bool) -> bool {
        let state = self.lock();
        state
            .names
            .files()
            .any(|(path, id)| counts(path) && state.inodes[&id].content.windows(bytes.len()).any(|part| part == bytes))
    }
}
