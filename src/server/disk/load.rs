//! Getting the data back at a start, or after the files were changed under a member, with what an operator has to hear about it. The
//! rules are those of [`crate::store`]; what is served of it is the caller's.

use crate::config::Config;
use crate::server::ServerError;
use crate::server::admin::monitor::LoadTimes;
use crate::state::engine::Replay;
use crate::state::tree::{OwnerRules, Tree};
use crate::store::{self, Dirs, EpochFile, FolderLock, Fresh, RealDisk, StoreError};
use crate::wire::proto::Zxid;
use std::time::Duration;

/// Makes the folders where they are missing, and keeps others away. Folders that are refused stay as they were.
pub fn open_folders(config: &Config, dirs: &Dirs) -> Result<FolderLock, StoreError> {
    if let Some(lost) = dirs.lost_logs(&RealDisk)? {
        // The others have what came after the snapshot.
        if !config.is_quorum() {
            return Err(lost);
        }
        tracing::error!("{lost}");
        dirs.check(&RealDisk, config.datadir_autocreate)?;
        // Once there is a folder, no later start would know.
        let _lock = FolderLock::take(&Dirs::new(&config.data_dir, None))?;
        store::forget_logs(&RealDisk, dirs)?;
    }
    dirs.open(&RealDisk, config.datadir_autocreate)?;
    FolderLock::take(dirs)
}

/// Reads the files into a tree.
pub fn load(
    config: &Config,
    dirs: &Dirs,
    owners: OwnerRules,
    field_max: usize,
) -> Result<(Tree, Fresh, LoadTimes), ServerError> {
    let accept_damage = config.accept_damage && !config.is_quorum();
    if config.accept_damage && !accept_damage {
        tracing::error!(
            "{}=true does not accept a damaged or missing log on a member of an ensemble, because the other members could then lose \
             the same transactions. {}",
            store::ACCEPT_DAMAGE,
            store::MEMBER_REMEDY
        );
    }
    let options = store::RecoverOptions {
        autocreate_dirs: config.datadir_autocreate,
        autocreate_db: config.db_autocreate,
        trust_empty: config.snapshot_trust_empty,
        read: store::ReadOptions { body_max: field_max, accept_damage },
    };
    let mut replay = Replay::new(Tree::new(owners, config.digest_enabled));
    let recovered = store::recover(&RealDisk, dirs, &options, &mut replay)?;
    for (file, why) in &recovered.skipped {
        tracing::error!(file, why, "skipping an invalid snapshot; loading an older snapshot and the logs after it");
    }
    if !recovered.superseded.is_empty() {
        tracing::warn!(
            files = ?recovered.superseded,
            "this member was stopped during a SNAP sync, or has lost its logs: older files that may belong to another \
             history were renamed to superseded-*"
        );
    }
    for end in &recovered.ends {
        let (path, offset, found) = (end.path.display(), end.offset, &end.what);
        if end.unsynced {
            tracing::warn!(%path, offset, found, "truncated a torn tail of the transaction log, as a crash leaves it");
        } else {
            tracing::error!(%path, offset, found, "transactions are lost; continuing because {}=true", store::ACCEPT_DAMAGE);
        }
    }
    // The log ends inside the fuzzy range of such a snapshot, where digests cannot agree.
    if store::is_incomplete(&RealDisk, dirs)? {
        replay.digest_mismatches = 0;
    } else {
        check_fuzzy_range(config, dirs, &recovered)?;
        check_digests(config, dirs, &replay)?;
    }
    let mut tree = replay.tree;
    for path in tree.restore_done() {
        tracing::error!(
            path,
            "the ACL of this znode is missing from the snapshot and the logs: only a super user can access it. Set a \
             new ACL as a super user"
        );
    }
    if tree.has_unread_ttls() {
        tracing::error!(
            "the data has TTL nodes, but extendedTypesEnabled is off: they look like ephemeral nodes and never \
             expire. Set extendedTypesEnabled=true in zoo.cfg, or -Dzookeeper.extendedTypesEnabled=true"
        );
    }
    // An uninitialized database has seen less than any client: it refuses them all.
    tree.set_zxid(recovered.last_zxid.max(tree.zxid()));
    if recovered.fresh == Fresh::Uninitialized {
        tree.set_zxid(Zxid(-1));
    }
    tracing::info!(
        nodes = tree.node_count(),
        sessions = tree.sessions().len(),
        zxid = %tree.zxid(),
        replayed = recovered.replayed,
        snapshot_ms = recovered.snapshot_time.as_millis() as u64,
        replay_ms = recovered.replay_time.as_millis() as u64,
        "data loaded"
    );
    let ms = |time: Duration| time.as_millis() as i64;
    let loaded = LoadTimes {
        snapshot_ms: ms(recovered.snapshot_time),
        replay: (recovered.snapshot.is_some() || recovered.replayed > 0)
            .then_some((ms(recovered.replay_time), recovered.replayed as i64)),
        digest_mismatches: replay.digest_mismatches as i64,
    };
    Ok((tree, recovered.fresh, loaded))
}

/// Refuses logs that end before the last transaction that the snapshot has seen: the tree has parts of the missing ones.
fn check_fuzzy_range(config: &Config, dirs: &Dirs, recovered: &store::Recovered) -> Result<(), StoreError> {
    let seen = recovered.snapshot.as_ref().and_then(|(_, summary)| Some(summary.digest?.0));
    // The start of an epoch is not a transaction.
    let Some(seen) = seen.filter(|seen| *seen > recovered.last_zxid && seen.counter() > 0) else { return Ok(()) };
    let what = format!(
        "the logs end before the last transaction in the snapshot ({} and {seen}), so some transactions are applied only in part",
        recovered.last_zxid
    );
    // With forceSync=no the operator has accepted that a power failure loses the end of the log.
    if config.accept_damage || !config.force_sync {
        tracing::error!("{what}; continuing because {}=true or forceSync=no", store::ACCEPT_DAMAGE);
        return Ok(());
    }
    let why = format!(
        "{what}. A log is missing, or the files were copied from a running server. {}. On a standalone server, restore the \
         files from a backup, or accept the data as it is with {}=true",
        store::MEMBER_REMEDY,
        store::ACCEPT_DAMAGE
    );
    Err(StoreError::Folder { path: dirs.logs.clone(), why })
}

/// Refuses a tree that is not the one that the log was written for. A member may accept it too: all members can have the same
/// mismatch, and then none is left to synchronize with.
fn check_digests(config: &Config, dirs: &Dirs, replay: &Replay) -> Result<(), StoreError> {
    match (replay.diverged_at(), replay.first_mismatch) {
        (Some(zxid), _) if !config.accept_damage => return Err(StoreError::diverged(&RealDisk, dirs, zxid)),
        (Some(zxid), _) => tracing::error!(
            %zxid,
            "digest mismatch: transactions may be missing or changed; continuing because {}=true. Keep the setting until the next \
             snapshot has been written",
            store::ACCEPT_DAMAGE
        ),
        (None, Some(first)) => tracing::warn!(
            count = replay.digest_mismatches,
            %first,
            "digest mismatch during replay, of a kind that healthy Java servers also produce; to be sure, compare this server's data \
             with another member's (oxkeeper snapshot compare)"
        ),
        (None, None) => {}
    }
    Ok(())
}

/// Standalone on the data of a member: the original starts there, too, and the operator may have given up the ensemble. Most often,
/// though, this is not the member's own zoo.cfg.
pub fn warn_of_ensemble(config: &Config, dirs: &Dirs) {
    if let Ok(Some(epoch @ 1..)) = store::read_epoch(&RealDisk, dirs, EpochFile::Current)
        && !config.is_quorum()
    {
        let data = dirs.snapshots.display();
        tracing::warn!(
            %data,
            epoch,
            "this server is standalone, because zoo.cfg lists no other servers, but its data belongs to a member of \
             an ensemble. If the ensemble still exists, stop this server now: the other members never receive its \
             writes. Then start it with the member's zoo.cfg"
        );
    }
}

/// A member was stopped while it got in step with a leader.
pub fn warn_of_incomplete(config: &Config, dirs: &Dirs) {
    let data = dirs.snapshots.display();
    if config.is_quorum() {
        tracing::warn!(%data, "the snapshot comes from an interrupted SNAP sync and contains partly applied transactions: clients are \
             not served until this member has synchronized with a leader");
    } else {
        tracing::error!(
            %data,
            "the snapshot comes from an interrupted SNAP sync and contains partly applied transactions. Use the data \
             of another member, or this server's earlier data: the files whose names begin with superseded-"
        );
    }
}

/// Whether a start writes a snapshot of what it has replayed. A member does not: the end of its log may never be committed,
/// and a server of Apache's that is told to take it back cuts the log alone (`org.apache.zookeeper.server.ZKDatabase`).
pub fn saves_replayed(config: &Config, dirs: &Dirs) -> Result<bool, StoreError> {
    // Logs without any snapshot are read by this one start because somebody has allowed it.
    Ok(!config.is_quorum() || dirs.list_snapshots(&RealDisk)?.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Ensemble;
    use crate::store::{LogOptions, LogWriter};
    use crate::wire::proto::OpCode;
    use crate::wire::proto::txn::{DIGEST_VERSION, Txn, TxnDigest, TxnHeader, TxnRecord};

    /// dataLogDir was new in zoo.cfg, and the logs were still in dataDir. Apache's server did not start there any more.
    #[test]
    fn a_member_that_is_refused_keeps_its_epoch() {
        let folder = tempfile::tempdir().unwrap();
        let mut config = Config {
            data_dir: folder.path().join("data"),
            data_log_dir: folder.path().join("logs"),
            ..Config::default()
        };
        config.more.ensemble = Ensemble::parse_text("server.1=a:1:2\nserver.2=b:1:2", true, false).unwrap();
        let dirs = Dirs::new(&config.data_dir, Some(&config.data_log_dir));
        Dirs::new(&config.data_dir, None).open(&RealDisk, true).unwrap();
        for (name, text) in [("snapshot.400000007", ""), ("log.500000001", ""), ("currentEpoch", "5")] {
            std::fs::write(dirs.snapshots.join(name), text).unwrap();
        }
        let epoch = || store::read_epoch(&RealDisk, &dirs, EpochFile::Current).unwrap();
        assert!(open_folders(&config, &dirs).unwrap_err().to_string().contains("swapped"));
        assert_eq!((epoch(), dirs.logs.exists()), (Some(5), false));
        std::fs::remove_file(dirs.snapshots.join("log.500000001")).unwrap();
        config.datadir_autocreate = false;
        assert!(open_folders(&config, &dirs).unwrap_err().to_string().contains("datadir.autocreate"));
        assert_eq!(epoch(), Some(5));
        config.datadir_autocreate = true;
        open_folders(&config, &dirs).unwrap();
        assert_eq!(epoch(), Some(4), "the logs are lost");
    }

    #[test]
    fn a_digest_mismatch_is_refused_until_it_is_accepted() {
        let directory = tempfile::tempdir().unwrap();
        let dirs = Dirs::new(directory.path(), None);
        dirs.open(&RealDisk, true).unwrap();
        let header = TxnHeader { client_id: 7, cxid: 0, zxid: 1, time_ms: 0, op: OpCode::CREATE_SESSION.0 };
        let digest = Some(TxnDigest { version: DIGEST_VERSION, tree_digest: 5 });
        let mut body = Vec::new();
        TxnRecord { header, txn: Txn::CreateSession { timeout_ms: 5000 }, digest }.encode(&mut body);
        let mut log = LogWriter::new(&RealDisk, &dirs, LogOptions::default());
        log.append(Zxid(1), &body);
        log.roll().unwrap();
        let mut config = Config { snapshot_trust_empty: true, ..Config::default() };
        config.more.ensemble = Ensemble::parse_text("server.1=a:1:2\nserver.2=b:1:2", true, false).unwrap();
        let loads = |config: &Config| load(config, &dirs, OwnerRules::default(), 1 << 20).map(drop);
        let error = loads(&config).unwrap_err().to_string();
        assert!(error.contains("log.1: offset 16: digest mismatch") && error.contains(store::ACCEPT_DAMAGE), "{error}");
        loads(&Config { accept_damage: true, ..config.clone() }).unwrap();
        loads(&Config { digest_enabled: false, ..config }).unwrap();
    }

    #[test]
    fn logs_that_end_inside_the_snapshot_are_refused_until_that_is_accepted() {
        let directory = tempfile::tempdir().unwrap();
        let dirs = Dirs::new(directory.path(), None);
        dirs.open(&RealDisk, true).unwrap();
        let none = store::Compression::None;
        let mut snapshot = store::SnapshotWriter::begin(&RealDisk, &dirs, Zxid(5), none, &[], [].into_iter()).unwrap();
        snapshot.node("", None, -1, &Default::default()).unwrap();
        snapshot.finish(Some((Zxid(9), TxnDigest { version: DIGEST_VERSION, tree_digest: 1 })), None).unwrap();
        let loads = |config: Config| load(&config, &dirs, OwnerRules::default(), 1 << 20).map(drop);
        let error = loads(Config::default()).unwrap_err().to_string();
        assert!(error.contains("(0x5 and 0x9)") && error.contains(store::ACCEPT_DAMAGE), "{error}");
        loads(Config { accept_damage: true, ..Config::default() }).unwrap();
        loads(Config { force_sync: false, ..Config::default() }).unwrap();
    }

    /// It won the next election, and the others took its data.
    #[test]
    fn a_member_gives_up_nothing_that_its_log_has_lost() {
        let folder = tempfile::tempdir().unwrap();
        let dirs = Dirs::new(folder.path(), None);
        dirs.open(&RealDisk, true).unwrap();
        let mut log = LogWriter::new(&RealDisk, &dirs, LogOptions::default());
        for zxid in [1, 5] {
            let header = TxnHeader { client_id: 7, cxid: 0, zxid, time_ms: 0, op: OpCode::CREATE_SESSION.0 };
            let mut body = Vec::new();
            TxnRecord { header, txn: Txn::CreateSession { timeout_ms: 5000 }, digest: None }.encode(&mut body);
            log.append(Zxid(zxid), &body);
        }
        log.commit().unwrap();
        let mut config = Config { snapshot_trust_empty: true, accept_damage: true, ..Config::default() };
        let loads = |config: &Config| load(config, &dirs, OwnerRules::default(), 1 << 20).is_ok();
        assert!(loads(&config), "alone");
        config.more.ensemble = Ensemble::parse_text("server.1=a:1:2\nserver.2=b:1:2", true, false).unwrap();
        assert!(config.is_quorum() && !loads(&config));
    }
}
