//! Decides which membership a server starts with. It never starts with an older one than its data holds: an outdated
//! server list can make it a quorum of its own, and the ensemble then has two leaders.
//!
//! An operator overrides this by creating [`RESET_FILE`], after quorum loss or to found a new ensemble.

use super::rules::with_hosts_of;
use super::saved::{Saved, addresses, read_text};
use super::{Membership, beside, parse};
use crate::config::{Config, Ensemble, Host, Member, dynamic};
use crate::consensus::zab::Voters;
use crate::disk::{Dirs, Disk, EpochFile, StoreError, read_epoch, replace_small};
use std::net::UdpSocket;
use std::path::PathBuf;

/// An empty file in `version-2` that makes the next start use the configured server list. That start removes it.
pub(crate) const RESET_FILE: &str = "resetMembership";
/// The file that records the highest membership version that the configured server list has overridden. Later starts
/// need it, because the log and the snapshots still hold the overridden memberships.
const OVERRIDDEN_FILE: &str = "membershipOverridden";
/// The files in `version-2` that a start needs to choose the membership.
pub(crate) const STATE_FILES: [&str; 2] = [super::saved::FILE, OVERRIDDEN_FILE];

/// Why a server does not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(
        "the configured server list is older than the membership in the data directory, and starting with it could give \
         the ensemble two leaders. The data holds: {}. If that ensemble still exists, configure these server lines. To \
         replace it on purpose (after quorum loss, or for a new ensemble), stop its other members, run `touch {}` and start again",
        .held.to_string().replace('\n', " "), crate::config::shell_word(.reset)
    )]
    Outdated { held: Box<Ensemble>, reset: PathBuf },
    #[error(
        "{} is damaged. Check that the configured server list is the ensemble's current one, delete that file and start again",
        .0.display()
    )]
    Damaged(PathBuf),
}

/// Returns the configuration to run with. `config_node` is the content of `/zookeeper/config` in the recovered data.
pub(crate) fn effective_config<D: Disk + Clone>(
    disk: &D,
    config: &Config,
    dirs: &Dirs,
    config_node: Option<&[u8]>,
) -> Result<Config, Refusal> {
    let (saved_path, reset) = (Saved::path(dirs), dirs.snapshots.join(RESET_FILE));
    let saved = read_text(disk, &saved_path)?.map(|text| Saved::parse(&text));
    let overridden = read_text(disk, &dirs.snapshots.join(OVERRIDDEN_FILE))?;
    let overridden = overridden.and_then(|text| i64::from_str_radix(text.trim(), 16).ok()).unwrap_or(0);
    let logged = config_node.and_then(|text| parse(text).ok());
    let logged = logged.filter(|logged| is_from_reconfig(logged) && logged.version > overridden);
    let is_damaged = saved == Some(None);
    // Until the first reconfig the operator maintains the list, and may edit it.
    let saved = saved.flatten().filter(|saved| logged.is_some() || is_from_reconfig(&saved.last_seen));
    let held = saved.iter().flat_map(|saved| [&saved.active, &saved.last_seen]).chain(&logged);
    let newest = held.clone().max_by_key(|held| held.version);
    let use_configured = || {
        discard_held(disk, dirs, newest.map_or(0, |newest| newest.version).max(overridden))?;
        Ok(config.clone())
    };
    if disk.is_file(&reset) {
        tracing::warn!("{RESET_FILE} found: the configured server list replaces the membership in the data directory");
        return use_configured();
    }
    if is_damaged {
        return Err(Refusal::Damaged(saved_path));
    }

    let configured = &config.more.ensemble;
    let next = config.more.next_ensemble.as_ref().filter(|_| config.reconfig_enabled);
    let known_version = next.map_or(0, |next| next.version).max(configured.version);
    let saved = saved.as_ref();
    let missed_a_commit = saved.is_some_and(|saved| saved.active.version > configured.version);
    let Some(newest) = newest.filter(|newest| newest.version > known_version || missed_a_commit) else {
        return Ok(config.clone());
    };
    if let Some(adopted) = saved.and_then(|saved| adopt(config, saved, logged.as_ref())) {
        return Ok(rewrite_files(disk, config, adopted)?);
    }
    let is_safe = match config.is_quorum() {
        true => held.filter(|held| held.version > configured.version).all(|held| quorums_intersect(config, held)),
        // Data without a `currentEpoch` is not a member's, even if it was restored from an ensemble's snapshot. A
        // standalone server may start with it.
        false => config.more.my_id.is_none() || read_epoch(disk, dirs, EpochFile::Current)?.is_none(),
    };
    match is_safe {
        true => use_configured(),
        false => Err(Refusal::Outdated { held: Box::new(newest.clone()), reset }),
    }
}

/// The newest membership that a reconfiguration has left in the data, unless an operator has overridden it. The
/// operator's tools use this.
pub(crate) fn reconfigured(
    disk: &impl Disk,
    dirs: &Dirs,
    config_node: Option<&[u8]>,
) -> Result<Option<Ensemble>, Refusal> {
    if let Some(path) = damaged_membership(disk, dirs) {
        return Err(Refusal::Damaged(path));
    }
    Ok(reconfigured_lists(disk, dirs, config_node)?.into_iter().max_by_key(|held| held.version))
}

/// The active and the proposed memberships in the data, except in a damaged file. Empty before the first reconfiguration.
pub(crate) fn reconfigured_lists(
    disk: &impl Disk,
    dirs: &Dirs,
    config_node: Option<&[u8]>,
) -> Result<Vec<Ensemble>, StoreError> {
    let saved = read_text(disk, &Saved::path(dirs))?.and_then(|text| Saved::parse(&text));
    let saved = saved.filter(|saved| is_from_reconfig(&saved.last_seen));
    let overridden = read_text(disk, &dirs.snapshots.join(OVERRIDDEN_FILE))?;
    let overridden = overridden.and_then(|text| i64::from_str_radix(text.trim(), 16).ok()).unwrap_or(0);
    let logged = config_node.and_then(|text| parse(text).ok());
    let logged = logged.filter(|logged| is_from_reconfig(logged) && logged.version > overridden);

    Ok(saved.into_iter().flat_map(|saved| [saved.active, saved.last_seen]).chain(logged).collect())
}

/// The path of the saved membership, if [`effective_config`] would refuse it.
pub(crate) fn damaged_membership(disk: &impl Disk, dirs: &Dirs) -> Option<PathBuf> {
    let path = Saved::path(dirs);
    matches!(read_text(disk, &path), Ok(Some(text)) if Saved::parse(&text).is_none()).then_some(path)
}

/// Whether the data has a later reconfiguration than the configured server list.
pub(crate) fn is_list_outdated(config: &Config, config_node: Option<&[u8]>) -> bool {
    let logged = config_node.and_then(|text| parse(text).ok());
    logged.is_some_and(|logged| is_from_reconfig(&logged) && logged.version > config.more.ensemble.version)
}

/// Whether a reconfig transaction created this configuration. If the counter of its version is 0, a leader has only
/// assigned the start of its epoch to the server list in the configuration files.
pub(crate) fn is_from_reconfig(ensemble: &Ensemble) -> bool {
    ensemble.version as u32 > 0
}

/// Whether the configured list has the voters of `held`, whatever their addresses. A server that waits for `reconfig
/// -add` also lists itself. That is safe, because with one additional voter every majority still overlaps every
/// majority of `held`.
fn quorums_intersect(config: &Config, held: &Ensemble) -> bool {
    let mut configured = config.more.ensemble.clone();
    configured.members.retain(|id, _| Some(*id) != config.more.my_id || held.members.contains_key(id));
    Voters::of(held) == Voters::of(&configured)
}

/// The hosts in these lines, without wildcard and loopback addresses.
fn machines<'a>(lines: impl IntoIterator<Item = &'a Member>) -> Vec<&'a Host> {
    let hosts = lines.into_iter().flat_map(|line| &line.addresses).map(|at| &at.host);
    hosts.filter(|host| host.identifies_a_machine()).collect()
}

/// Whether the server with the line `own` has saved this membership, and does not only have a copy of that server's data.
fn is_saved_by(own: &Member, configured: &Ensemble, saved: &Saved) -> bool {
    if !saved.own.contains(&addresses(own)) {
        return false;
    }
    if !machines([own]).is_empty() {
        return true;
    }

    // The copy may have the same wildcard or loopback address, so something else must show it.
    let here = machines(configured.members.values());
    let there = machines(saved.active.members.values().chain(saved.last_seen.members.values()));
    let is_on_one_machine = here.is_empty() && there.is_empty();
    let is_local = |host: &&Host| {
        UdpSocket::bind((host.as_str(), 0))
            .and_then(|socket| socket.local_addr())
            .is_ok_and(|at| !at.ip().is_loopback())
    };

    is_on_one_machine
        || here.iter().any(|host| there.contains(host))
        || machines(saved.active.members.get(&own.id)).iter().any(is_local)
}

/// The configuration with the saved membership, if this is the server that saved it and it is still a member.
fn adopt(config: &Config, saved: &Saved, logged: Option<&Ensemble>) -> Option<Config> {
    let me = config.more.my_id.filter(|_| config.reconfig_enabled && config.is_quorum())?;
    let own = config.more.ensemble.members.get(&me).filter(|own| is_saved_by(own, &config.more.ensemble, saved))?;
    let with_known_hosts = |list: &Ensemble| with_hosts_of(&config.more.ensemble, list.clone(), me);

    let mut adopted = config.clone();
    if saved.active.version > config.more.ensemble.version {
        let line = saved.active.members.get(&me)?;
        if let Some(client) = line.client.as_ref().filter(|_| line.client != own.client) {
            adopted.client_port = Some(client.port);
            adopted.client_port_address = if client.host.is_any() { None } else { Some(client.resolve().ok()?.ip()) };
        }
        if line.secure_client != own.secure_client {
            adopted.set_secure_client_address(line.secure_client.as_ref()).ok()?;
        }
        if own.client.is_some() && line.client.is_none() && line.secure_client.is_some() {
            (adopted.client_port, adopted.client_port_address) = (None, None);
        }
        adopted.peer_type = line.role;
        adopted.more.ensemble = with_known_hosts(&saved.active);
    }
    // The log does not say whether its last reconfiguration was committed, so that one counts as proposed.
    let proposed = config.more.next_ensemble.iter().chain([&saved.last_seen]).chain(logged);
    let proposed = proposed.filter(|next| next.version > adopted.more.ensemble.version);
    adopted.more.next_ensemble = proposed.max_by_key(|next| next.version).map(with_known_hosts);
    adopted.is_quorum().then_some(adopted)
}

/// Updates the configuration files if they are writable, because Apache ZooKeeper reads only those.
fn rewrite_files<D: Disk + Clone>(disk: &D, config: &Config, mut adopted: Config) -> Result<Config, StoreError> {
    let version = adopted.more.ensemble.version;
    let (Some(file), Some(me), true) = (&config.more.file, config.more.my_id, version > config.more.ensemble.version)
    else {
        return Ok(adopted);
    };
    adopted.more.uses_saved_list = !adopted.more.ensemble.is_same(&config.more.ensemble);
    if adopted.more.uses_saved_list {
        tracing::warn!(
            membership = adopted.more.ensemble.to_string().replace('\n', " "),
            "the configured server list is outdated; using the membership in the data directory. To replace it on \
             purpose, stop all members, edit the list and create version-2/{RESET_FILE} in dataDir"
        );
    }
    let membership = Membership::new(disk.clone(), &adopted, me);
    if config.dynamic_config_file.is_none() {
        membership.back_up()?;
    }
    membership.write(file, membership.active())?;
    adopted.dynamic_config_file = Some(beside(file, &dynamic::dynamic_ending(version)));
    Ok(adopted)
}

/// Makes this and later starts ignore the memberships up to `version`. The reset file is removed last, so the next
/// start repeats the reset after a crash.
fn discard_held(disk: &impl Disk, dirs: &Dirs, version: i64) -> Result<(), StoreError> {
    let path = dirs.snapshots.join(OVERRIDDEN_FILE);
    if version > 0 {
        let written = replace_small(disk, &path, format!("{version:x}\n").as_bytes());
        written.map_err(StoreError::io(&path, "reset the membership"))?;
    }
    for path in [Saved::path(dirs), dirs.snapshots.join(RESET_FILE)].iter().filter(|path| disk.is_file(path)) {
        let removed = disk.remove(path).and_then(|()| disk.sync_dir(&dirs.snapshots));
        removed.map_err(StoreError::io(path, "reset the membership"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SystemProperties;
    use crate::disk::{RealDisk, write_epoch};

    const ENABLED: &str = "reconfigEnabled=true\nstandaloneEnabled=false\n";
    const GROWN: i64 = 0x1_0000_0005;

    fn lines(ids: &[i64]) -> String {
        ids.iter().map(|id| format!("server.{id}=h{id}:2888:3888:participant;2181\n")).collect()
    }

    fn members(ids: &[i64], version: i64) -> Ensemble {
        parse(format!("{}version={version:x}", lines(ids)).as_bytes()).unwrap()
    }

    /// Server 1. Its configuration directory is missing during a reconfiguration, so nothing is saved there.
    struct Server {
        home: tempfile::TempDir,
        dirs: Dirs,
        logged: Option<Ensemble>,
    }

    impl Server {
        fn new() -> Server {
            let home = tempfile::tempdir().unwrap();
            let dirs = Dirs::new(home.path(), None);
            dirs.open(&RealDisk, true).unwrap();
            write_epoch(&RealDisk, &dirs, EpochFile::Current, 1).unwrap();
            std::fs::write(home.path().join("myid"), "1").unwrap();
            Server { home, dirs, logged: None }
        }

        /// A server that started as the only member and has a proposed reconfiguration to `next`.
        fn proposed(next: &Ensemble) -> (Server, Membership<RealDisk>) {
            let server = Server { logged: Some(next.clone()), ..Server::new() };
            let mut membership = Membership::new(RealDisk, &server.config(&format!("{ENABLED}{}", lines(&[1]))), 1);
            membership.activate(members(&[1], 1 << 32), Some(1)).unwrap();
            membership.propose(next.clone()).unwrap();
            (server, membership)
        }

        fn reconfigured(next: &Ensemble) -> Server {
            let (server, mut membership) = Server::proposed(next);
            membership.activate(next.clone(), Some(1)).unwrap();
            server
        }

        fn config(&self, text: &str) -> Config {
            let text = format!("dataDir={}\ninitLimit=5\nsyncLimit=5\n{text}", self.home.path().display());
            Config::parse(text.as_bytes(), &self.home.path().join("conf/zoo.cfg"), &SystemProperties::default())
                .unwrap()
        }

        fn start(&self, text: &str) -> Result<Config, Refusal> {
            let node = self.logged.as_ref().map(ToString::to_string);
            let config = self.config(text);
            std::fs::create_dir_all(self.home.path().join("conf")).unwrap();
            std::fs::write(self.home.path().join("conf/zoo.cfg"), config.more.text.as_ref().unwrap().expose()).unwrap();
            effective_config(&RealDisk, &config, &self.dirs, node.as_deref().map(str::as_bytes))
        }

        fn start_with(&self, ids: &[i64]) -> Result<Config, Refusal> {
            self.start(&format!("{ENABLED}{}", lines(ids)))
        }
    }

    fn is_outdated(started: Result<Config, Refusal>) -> bool {
        matches!(started, Err(Refusal::Outdated { .. }))
    }

    #[test]
    fn a_committed_membership_survives_an_outdated_server_list() {
        let three = members(&[1, 2, 3], GROWN);
        let server = Server::reconfigured(&three);
        for ids in [&[1][..], &[1, 2], &[1, 2, 3]] {
            let started = server.start_with(ids).unwrap();
            assert_eq!((&started.more.ensemble, started.more.next_ensemble), (&three, None));
        }
    }

    #[test]
    fn a_list_that_was_never_reconfigured_may_be_edited() {
        let server = Server::new();
        let mut membership = Membership::new(RealDisk, &server.config(&format!("{ENABLED}{}", lines(&[1]))), 1);
        membership.activate(members(&[1], 1 << 32), Some(1)).unwrap();
        assert_eq!(server.start_with(&[1, 2]).unwrap().more.ensemble, members(&[1, 2], 0));
        assert_eq!(server.start(&lines(&[1, 2, 3])).unwrap().more.ensemble, members(&[1, 2, 3], 0));
    }

    #[test]
    fn a_server_that_waits_to_be_added_may_restart() {
        let others = members(&[2, 3, 4], GROWN);
        assert!(is_outdated(Server::reconfigured(&others).start_with(&[1, 2, 3])));
        let started = Server::reconfigured(&others).start_with(&[1, 2, 3, 4]).unwrap();
        assert_eq!(started.more.ensemble, members(&[1, 2, 3, 4], 0));
    }

    #[test]
    fn a_proposed_membership_stays_proposed() {
        let three = members(&[1, 2, 3], GROWN);
        let started = Server::proposed(&three).0.start_with(&[1]).unwrap();
        assert_eq!((started.more.ensemble.version, started.more.next_ensemble), (1 << 32, Some(three)));
    }

    #[test]
    fn a_server_that_was_moved_starts_at_its_new_addresses() {
        let moved = parse(b"server.1=h9:1:2:participant;2199\nversion=100000005").unwrap();
        let started = Server::reconfigured(&moved).start_with(&[1]).unwrap();
        assert_eq!((started.more.ensemble, started.client_port), (moved, Some(2199)));
    }

    /// The lines of servers on these hosts, which are numbered from 1.
    fn lines_at(hosts: &[&str]) -> String {
        (1..).zip(hosts).map(|(id, host)| format!("server.{id}={host}:2888:3888:participant;2181\n")).collect()
    }

    fn members_at(hosts: &[&str], version: i64) -> Ensemble {
        parse(format!("{}version={version:x}", lines_at(hosts)).as_bytes()).unwrap()
    }

    /// A server that started with the first list, and has saved the second.
    fn saved_by(configured: &[&str], saved: &[&str]) -> Server {
        let server = Server::new();
        let config = server.config(&format!("{ENABLED}{}", lines_at(configured)));
        Membership::new(RealDisk, &config, 1).activate(members_at(saved, GROWN), Some(1)).unwrap();
        server
    }

    #[test]
    fn a_wildcard_or_loopback_line_does_not_make_a_copy_the_same_server() {
        for own in ["0.0.0.0", "[::]", "127.0.0.1", "localhost"] {
            let production = [own, "p2", "p3"];
            let start =
                |hosts: &[&str]| saved_by(&production, &production).start(&format!("{ENABLED}{}", lines_at(hosts)));

            assert_eq!(start(&[own, "s2", "s3"]).unwrap().more.ensemble, members_at(&[own, "s2", "s3"], 0));
            assert!(is_outdated(start(&[own])));
            assert_eq!(start(&[own, "p2"]).unwrap().more.ensemble, members_at(&production, GROWN));
        }
    }

    #[test]
    fn a_list_on_one_machine_survives_an_outdated_one() {
        let three = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
        let started = saved_by(&three[..1], &three).start(&format!("{ENABLED}{}", lines_at(&three[..1])));
        assert_eq!(started.unwrap().more.ensemble, members_at(&three, GROWN));
    }

    #[test]
    fn a_peers_line_for_itself_does_not_replace_its_known_host() {
        let known = ["h1", "h2", "h3"];
        for (third, expected) in [("0.0.0.0", "h3"), ("[::]", "h3"), ("localhost", "h3"), ("h9", "h9")] {
            let started = saved_by(&known, &["h1", "h2", third]).start_with(&[1, 2, 3]).unwrap();
            assert_eq!(started.more.ensemble, members_at(&["h1", "h2", expected], GROWN));
        }

        let tunnel = parse(b"server.1=0.0.0.0:2888:3888\nserver.2=localhost:2889:3889").unwrap();
        assert_eq!(with_hosts_of(&members_at(&known, 0), tunnel.clone(), 1), tunnel);
    }

    #[test]
    fn writable_files_are_updated() {
        let server = Server::reconfigured(&members(&[1, 2, 3], GROWN));
        let file = server.home.path().join("conf/zoo.cfg");
        server.start_with(&[1]).unwrap();
        assert_eq!(
            Config::load(&file, &SystemProperties::default()).unwrap().more.ensemble,
            members(&[1, 2, 3], GROWN)
        );
    }

    #[test]
    fn a_server_that_cannot_use_the_saved_membership_does_not_start() {
        let server = Server::reconfigured(&members(&[1, 2, 3], GROWN));
        let elsewhere = format!("{ENABLED}server.1=staging:2888:3888");
        for text in ["clientPort=2181", &lines(&[1]), &lines(&[1, 2]), &elsewhere] {
            assert!(is_outdated(server.start(text)), "{text}");
        }
        assert!(is_outdated(Server::reconfigured(&members(&[2, 3], GROWN)).start_with(&[1])), "it was removed");
    }

    #[test]
    fn the_log_alone_is_enough_to_refuse() {
        let mut server = Server { logged: Some(members(&[1, 2, 3], GROWN)), ..Server::new() };
        assert!(is_outdated(server.start_with(&[1])) && is_outdated(server.start("clientPort=2181")));
        for version in [0, 1 << 32] {
            server.logged = Some(members(&[1, 2, 3], version));
            assert!(server.start_with(&[1]).is_ok(), "a list that no reconfiguration made may be edited");
        }
    }

    #[test]
    fn data_may_move_to_the_same_voters_or_to_a_server_without_an_id() {
        let server = Server::reconfigured(&members(&[1, 2, 3], GROWN));
        let copy = format!("{ENABLED}{}", lines(&[1, 2, 3]).replace("=h", "=staging"));
        assert_eq!(server.start(&copy).unwrap().more.ensemble, server.config(&copy).more.ensemble);
        let server = Server::reconfigured(&members(&[1, 2, 3], GROWN));
        std::fs::remove_file(server.home.path().join("myid")).unwrap();
        assert!(server.start("clientPort=2181").is_ok());
    }

    #[test]
    fn a_reset_covers_later_starts_but_not_later_reconfigurations() {
        let mut server = Server::reconfigured(&members(&[1, 2, 3], GROWN));
        std::fs::write(server.dirs.snapshots.join(RESET_FILE), "").unwrap();
        assert_eq!(server.start_with(&[1]).unwrap().more.ensemble, members(&[1], 0));
        assert!(server.start("clientPort=2181").is_ok());
        server.logged = Some(members(&[1, 4, 5], 0x2_0000_0001));
        assert!(is_outdated(server.start_with(&[1])));
    }

    #[test]
    fn a_truncated_or_changed_file_is_reported() {
        let server = Server::reconfigured(&members(&[1, 2, 3], GROWN));
        let whole = std::fs::read(Saved::path(&server.dirs)).unwrap();
        let (text, without_checksum) = (str::from_utf8(&whole).unwrap(), whole.len() - "\n01234567\n".len());
        assert_eq!(Saved::parse(&text[..without_checksum]).unwrap(), Saved::parse(text).unwrap());
        for length in (0..whole.len()).filter(|length| *length != without_checksum) {
            std::fs::write(Saved::path(&server.dirs), &whole[..length]).unwrap();
            assert!(matches!(server.start_with(&[1]), Err(Refusal::Damaged(_))), "{length} bytes");
            let mut changed = whole.clone();
            changed[length] ^= 1;
            assert_eq!(Saved::parse(str::from_utf8(&changed).unwrap()), None, "byte {length}");
        }
    }

    #[test]
    fn a_proposal_that_cannot_be_saved_anywhere_is_an_error() {
        let (server, mut membership) = Server::proposed(&members(&[1, 2], GROWN));
        std::fs::remove_dir_all(&server.dirs.snapshots).unwrap();
        assert!(membership.propose(members(&[1, 2, 3], GROWN + 1)).is_err());
    }
}
