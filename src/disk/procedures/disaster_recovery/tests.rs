//! Cuts the power at every step of both procedures.

use super::*;
use crate::config::Config;
use crate::disk::SimDisk;
use crate::disk::markers::Phase;
use crate::disk::procedures::Storage;
use crate::wire::proto::Zxid;

const LAST: Zxid = Zxid(0x2_0000_0005);

/// Checks a member with a snapshot and a damaged log after each interrupted and then repeated run of `procedure`.
fn after_each_power_cut(procedure: impl Fn(&Storage<SimDisk>) -> bool, check: impl Fn(&Storage<SimDisk>)) {
    let config = Config { data_dir: "/data".into(), data_log_dir: "/logs".into(), ..Config::default() };
    for fuse in 0.. {
        let disk = SimDisk::new(fuse);
        let (storage, mut tree) = (Storage::new(disk.clone(), &config, || 0), history::new_tree());
        let dirs = storage.dirs();
        dirs.open(&disk, true).unwrap();
        tree.replace_at(LAST);
        storage.write_snapshot(&tree, false).unwrap();
        storage.write_epoch(EpochFile::Accepted, 7).unwrap();
        disk.install(&dirs.log_path(LAST.next()), vec![1; 100]);
        disk.burn_fuse(fuse);
        let is_done = procedure(&storage);
        disk.power_cut();
        assert!(
            !dirs.list_snapshots(&disk).unwrap().is_empty()
                || storage.markers().state.is_some()
                || storage.open(|_| Ok(())).is_err()
        );
        assert!(is_done || procedure(&storage), "fuse {fuse}");
        assert!(!is_interrupted(&disk, dirs) && disk.is_file(&dirs.logs.join(aside_at(1)).join("log.200000006")));
        check(&storage);
        if is_done {
            return assert!(fuse > 10);
        }
    }
}

#[test]
fn a_choice_survives_a_power_cut_at_any_step() {
    after_each_power_cut(
        |storage| matches!(storage.choose_own_data(1), Ok(Some(LAST))),
        |storage| {
            let state = storage.markers().state.unwrap();
            assert_eq!((state.phase, state.accepted), (Phase::Chosen { rolls_back: false }, 7..=7));
            assert_eq!(storage.load().unwrap().tree.zxid(), LAST);
        },
    );
}

#[test]
fn a_rejoin_survives_a_power_cut_at_any_step() {
    after_each_power_cut(
        |storage| storage.rejoin(1).is_ok(),
        |storage| {
            assert_eq!(storage.markers().state.unwrap().phase, Phase::Rejoining);
            assert_eq!(storage.dirs.list_snapshots(&storage.disk).unwrap(), []);
        },
    );
}

#[test]
fn the_snapshot_of_an_interrupted_sync_stays_marked_through_repeated_choices() {
    for is_interrupted in [false, true] {
        let config = Config { data_dir: "/data".into(), data_log_dir: "/data".into(), ..Config::default() };
        let storage = Storage::new(SimDisk::new(0), &config, || 0);
        storage.dirs.open(&storage.disk, true).unwrap();

        let mut tree = history::new_tree();
        tree.replace_at(LAST);
        if is_interrupted {
            storage.install_snapshot(LAST, &tree, &Default::default()).unwrap();
        } else {
            storage.write_snapshot(&tree, false).unwrap();
        }

        for wall_ms in [1, 2] {
            assert_eq!(storage.choose_own_data(wall_ms).unwrap(), Some(LAST));
            assert_eq!(storage.markers().state.unwrap().is_salvaged, is_interrupted);
        }
    }
}
