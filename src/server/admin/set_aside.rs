//! Tells the operator about writes that a member has given up. The directories are the only record, so the notice ends
//! when they are removed.

use crate::config::ANY_CONFIG_FILE;
use crate::disk::procedures::disaster_recovery::{ChosenCopy, lost_choice_advice};
use crate::disk::{Dirs, RealDisk};

/// A sentence without its subject, about these `kept-N` directories.
pub(super) fn warning(all: &[Dirs]) -> Option<String> {
    let names = Vec::from_iter(all.iter().filter_map(|kept| kept.snapshots.file_name()?.to_str())).join(", ");

    let notice =
        format!("holds writes that the ensemble may not serve, set aside in {names}; run oxkeeper doctor on its host");

    let lost = all.iter().rev().find_map(|kept| ChosenCopy::read(&RealDisk, &kept.snapshots));
    let Some(name) = lost.as_ref().and_then(|copy| copy.dir.file_name()?.to_str()) else {
        return (!all.is_empty()).then_some(notice);
    };
    // Any client may read this, so it has no path of this host.
    let advice = lost_choice_advice(&format!("DATA_DIR/version-2/{name}"), ANY_CONFIG_FILE);
    Some(format!(
        "{notice}. A recovery or restore chose the data in {name}, but the ensemble took other data. {advice}"
    ))
}
