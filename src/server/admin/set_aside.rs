//! Tells the operator about writes that a member has given up. The directories are the only record, so the notice ends
//! when they are removed.

use crate::disk::{Dirs, RealDisk, kept};

/// The number of `kept-N` directories.
pub(super) fn count(dirs: &Dirs) -> usize {
    kept(&RealDisk, dirs).len()
}

/// A sentence without its subject.
pub(super) fn warning(dirs: &Dirs) -> Option<String> {
    let all = kept(&RealDisk, dirs);
    let names = Vec::from_iter(all.iter().filter_map(|kept| kept.snapshots.file_name()?.to_str())).join(", ");

    (!all.is_empty()).then(|| {
        format!("holds writes that the ensemble may not serve, set aside in {names}; run oxkeeper doctor on its host")
    })
}
