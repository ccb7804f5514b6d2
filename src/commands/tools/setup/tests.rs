mod adopted;
mod outside_ca;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use openssl::x509::X509;
use tempfile::TempDir;

use super::install::{Host, Report};
use super::*;
use crate::survey::{SecretsReport, Session};

const HOSTS: [&str; 3] = ["zk1", "zk2.example.com", "fd00::3"];

/// What the running members answer.
#[derive(Clone, Default)]
struct Running {
    all_enforce: bool,
    stages: Vec<Option<u16>>,
    secrets: Vec<SecretsReport>,
    sessions: Vec<Session>,
    observed: Vec<String>,
}

impl Members for Running {
    fn enforcement(&self) -> Result<(), String> {
        if self.all_enforce { Ok(()) } else { Err("server.3 observes".into()) }
    }

    fn stages(&self) -> Result<BTreeMap<i64, Option<u16>>, String> {
        Ok((1..).zip(self.stages.clone()).collect())
    }

    fn secrets(&self) -> Result<BTreeMap<i64, SecretsReport>, String> {
        Ok((1..).zip(self.secrets.clone()).collect())
    }

    fn clients(&self) -> Result<(Vec<Session>, Vec<String>), String> {
        Ok((self.sessions.clone(), self.observed.clone()))
    }
}

/// A setup directory, one host, and the running members.
struct Site(TempDir, RefCell<Running>);

impl Site {
    fn new() -> Site {
        let site = Site(tempfile::tempdir().unwrap(), RefCell::default());
        Directory::create(&site.path("ensemble"), &HOSTS.map(String::from)).unwrap().publish().unwrap();
        site.edit("ensemble/zoo.cfg", "/var/lib/zookeeper", site.path("host/data").to_str().unwrap());
        site.refresh().unwrap();

        fs::create_dir_all(site.path("host/etc")).unwrap();
        site.write("host/default", "#OXKEEPER_LOG=info\nSERVER_JVMFLAGS=-Da=b\n");
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn edit(&self, name: &str, from: &str, to: &str) {
        assert!(self.read(name).contains(from), "{name} lacks {from}");
        self.write(name, &self.read(name).replace(from, to));
    }

    fn change(&self, change: impl FnOnce(&mut Directory)) -> Result<Vec<String>, Failure> {
        let mut directory = Directory::open(&self.path("ensemble"))?;
        change(&mut directory);
        directory.publish().map(Vec::from_iter)
    }

    fn refresh(&self) -> Result<Vec<String>, Failure> {
        self.change(|_| ())
    }

    fn add_application(&self, name: &str) -> Vec<String> {
        self.change(|it| drop(it.description.add_application(name, None, None).unwrap())).unwrap()
    }

    /// Runs `setup application` with these words.
    fn application(&self, words: &str) -> Result<Vec<String>, Failure> {
        let command = <Application as clap::Args>::augment_args(clap::Command::new("application"));
        let matches = command.get_matches_from(["application"].into_iter().chain(words.split(' ')));
        let args = <Application as clap::FromArgMatches>::from_arg_matches(&matches).unwrap();

        let mut directory = Directory::open(&self.path("ensemble"))?;
        let notes = application(&args, &mut directory.description)?;
        directory.publish().map(|_| notes)
    }

    /// The rules in a bundle, without the comments.
    fn rules(&self) -> Vec<String> {
        let rules = crate::security::auth::confinement::parse(&self.read("ensemble/hosts/zk1/confinement.rules"));
        rules.unwrap().iter().map(ToString::to_string).collect()
    }

    /// The values of a key in a zoo.cfg.
    fn values(&self, file: &str, key: &str) -> Vec<String> {
        let lines = files::settings(Path::new(file), &self.read(file)).unwrap().entries;
        lines.into_iter().filter(|line| line.key == key).map(|line| line.value).collect()
    }

    /// With the word `--all-enforce` among the flags, the running members enforce confinement.
    fn install_from(&self, bundle: &str, flags: &str) -> Result<Report, Failure> {
        let host = Host {
            config_dir: self.path("host/etc"),
            record_dir: self.path("host/record"),
            environment: self.path("host/default"),
            group: rustix::process::getegid().as_raw(),
        };
        let [new_ensemble, replace, force] =
            ["--new-ensemble", "--replace", "--force"].map(|flag| flags.contains(flag));
        let members = Running { all_enforce: flags.contains("--all-enforce"), ..self.1.borrow().clone() };
        install::install(
            &install::Args { bundle: self.path(bundle), new_ensemble, replace, force, json: false },
            &host,
            &members,
        )
    }

    fn install(&self, flags: &str) -> Report {
        self.install_from("ensemble/hosts/zk1", flags).unwrap()
    }

    /// The installation fails for this reason, and changes nothing.
    #[track_caller]
    fn assert_refused(&self, bundle: &str, flags: &str, reason: &str) {
        let before = content(&self.path("host"));
        let text = self.install_from(bundle, flags).unwrap_err().text;
        assert!(text.contains(reason), "{text}");
        assert_eq!(content(&self.path("host")), before);
    }

    fn save_bundle(&self, name: &str) {
        fs::create_dir(self.path(name)).unwrap();
        for (file, text) in content(&self.path("ensemble/hosts/zk1")) {
            fs::write(self.path(name).join(file.file_name().unwrap()), text).unwrap();
        }
    }

    /// Leaves the files that a server has after a reconfig.
    fn run_server(&self) {
        let _ = fs::remove_file(self.path("host/data/initialize"));
        self.write("host/data/version-2/snapshot.0", "data");
        self.write("host/etc/zoo.cfg.dynamic.5", "server.1=zk1:2888:3888");

        let text = self.read("host/etc/zoo.cfg");
        let settings = Vec::from_iter(text.lines().filter(|line| !line.starts_with("server."))).join("\n");
        let dynamic = self.path("host/etc/zoo.cfg.dynamic.5");
        self.write("host/etc/zoo.cfg", &format!("{settings}\ndynamicConfigFile={}\n", dynamic.display()));
    }
}

fn content(dir: &Path) -> BTreeMap<PathBuf, String> {
    let of_entry = |path: PathBuf| match path.is_dir() {
        true => content(&path),
        false => [(path.clone(), fs::read_to_string(path).unwrap())].into(),
    };
    fs::read_dir(dir).unwrap().flat_map(|entry| of_entry(entry.unwrap().path())).collect()
}

#[test]
fn a_second_run_changes_nothing() {
    let site = Site::new();
    assert_eq!(site.add_application("app").len(), 4);
    assert_eq!(site.install("--new-ensemble").data, "new");
    let before = content(site.0.path());

    assert!(Directory::create(&site.path("ensemble"), &HOSTS.map(String::from)).unwrap().publish().unwrap().is_empty());
    assert!(site.add_application("app").is_empty());
    assert!(site.install("--new-ensemble").changed.is_empty());
    assert_eq!(content(site.0.path()), before);
}

#[test]
fn a_bundle_has_only_its_own_key_and_an_application_only_its_own_password() {
    let site = Site::new();
    site.add_application("app");
    site.add_application("billing");
    site.change(|it| drop(it.description.admit_prometheus(None))).unwrap();
    let files = content(&site.path("ensemble"));
    let holders = |secret: &str| {
        let found = files.iter().filter(|(_, text)| text.contains(secret));
        Vec::from_iter(found.map(|(file, _)| file.strip_prefix(site.path("ensemble")).unwrap().to_str().unwrap()))
    };
    let key = |file: &str| site.read(file).lines().nth(2).unwrap().to_owned();

    for ca in ["members", "clients", "metrics"] {
        assert_eq!(holders(&key(&format!("ensemble/ca/{ca}.key"))), [format!("ca/{ca}.key")]);
    }
    assert_eq!(holders(&key("ensemble/hosts/zk1/host.pem")), ["certificates/hosts/zk1.pem", "hosts/zk1/host.pem"]);
    for secret in ["admin.password", "super.password", "session.secret", "billing.password"] {
        let found = holders(site.read(&format!("ensemble/secrets/{secret}")).trim());
        assert!(
            !found.iter().any(|it| it.starts_with("applications/app") || it.starts_with("prometheus")),
            "{found:?}"
        );
    }
    assert!(files.keys().all(|file| file.metadata().unwrap().mode() & 0o077 == 0));
}

#[test]
fn renewal_replaces_only_the_certificates() {
    let site = Site::new();
    let before = content(&site.path("ensemble"));
    site.change(|it| drop(it.renew(30).unwrap())).unwrap();

    for (file, text) in content(&site.path("ensemble")) {
        let is_renewed = file.starts_with(site.path("ensemble/certificates"))
            || ["host.pem", "bundle.json", "ensemble.json"].iter().any(|name| file.ends_with(name));
        assert_eq!(before[&file] != text, is_renewed, "{}", file.display());
    }
    assert_eq!(certificates::days_left(&site.read("ensemble/hosts/zk1/host.pem")), Some(30));
}

#[test]
fn a_change_of_the_ca_trusts_both_before_the_new_one_signs() {
    let site = Site::new();
    let key = certificates::new_key().unwrap();
    let next = certificates::new_authority(&key, "next").unwrap();
    let is_signed_by_next = || {
        let [own, ca] =
            [&site.read("ensemble/hosts/zk1/host.pem"), &next].map(|it| X509::from_pem(it.as_bytes()).unwrap());
        own.verify(&ca.public_key().unwrap()).unwrap_or(false)
    };

    site.write("ensemble/ca/members.pem", &(site.read("ensemble/ca/members.pem") + &next));
    site.refresh().unwrap();
    assert!(site.read("ensemble/hosts/zk1/client-port-ca.pem").contains(&next) && !is_signed_by_next());

    site.write("ensemble/ca/members.key", &key);
    site.refresh().unwrap();
    assert!(is_signed_by_next());
}

#[test]
fn a_missing_secret_or_an_edited_bundle_is_never_replaced() {
    let site = Site::new();
    site.add_application("app");
    for file in ["ca/members.key", "ca/clients.pem", "secrets/session.secret", "secrets/app.password", "zoo.cfg"] {
        let file = site.path("ensemble").join(file);
        fs::rename(&file, site.path("away")).unwrap();
        assert!(site.refresh().unwrap_err().text.contains("is missing") && !file.exists());
        fs::rename(site.path("away"), &file).unwrap();
    }

    site.edit("ensemble/hosts/zk1/zoo.cfg", "tickTime=2000", "tickTime=1000");
    let before = content(site.0.path());
    assert!(site.change(|it| drop(it.renew(30))).unwrap_err().text.contains("was edited"));
    assert_eq!(content(site.0.path()), before);

    fs::remove_file(site.path("ensemble/hosts/zk1/zoo.cfg")).unwrap();
    assert_eq!(site.refresh().unwrap(), ["hosts/zk1"]);
}

#[test]
fn a_mistyped_setting_reaches_no_bundle() {
    let site = Site::new();
    let (settings, bundles) = (site.read("ensemble/zoo.cfg"), content(&site.path("ensemble/hosts")));

    for (right, wrong, reason) in [
        ("sslQuorum=true", "sslQuorom=true", "did you mean sslQuorum?"),
        ("needClientAuth=true", "needClientAuth=yes", "would mean false"),
        ("mode=enforce", "mode=enfroce", "confinement.mode"),
        ("syncLimit=5", "syncLimit=5\nconfinement.file=/etc/rules", "Put your own rules into"),
        ("tickTime=2000", "tickTime=2s", "line 2"),
        ("syncLimit=5", "syncLimit=5\nsnapCount=many", "snapCount"),
        ("syncLimit=5", "syncLimit=5\nblockedClients=10.0.0.0/99", "blockedClients"),
        ("syncLimit=5", "syncLimit=5\nrequestRate.prefixes=app", "requestRate.prefixes"),
        ("syncLimit=5", "syncLimit=5\njute.maxbuffer=4000000", "-Djute.maxbuffer=4000000"),
        ("syncLimit=5", "syncLimit=5\nmetricsProvider.ssl.need.client.aut=false", "did you mean"),
        ("syncLimit=5", "syncLimit=5\ndataLogDir=/ssd/log  # fast disk", "after # is part of the value"),
        ("syncLimit=5", "syncLimit=5\ngroup.1=1:2:3", "setup defines the membership"),
    ] {
        site.write("ensemble/zoo.cfg", &settings.replace(right, wrong));
        let text = site.refresh().unwrap_err().text;
        assert!(text.contains(reason), "{text}");
        assert_eq!(content(&site.path("ensemble/hosts")), bundles);
    }
}

/// Release 1.4.0 has published such values, and a member may have its data in a directory of that name.
#[test]
fn a_mistyped_value_that_the_bundles_have_already_is_kept_with_a_warning() {
    let site = Site::new();
    let mistyped = "syncLimit=5\ndataLogDir=/ssd/log  # fast disk";
    site.edit("ensemble/zoo.cfg", "syncLimit=5", mistyped);
    site.edit("ensemble/hosts/zk1/zoo.cfg", "syncLimit=5", mistyped);

    site.refresh().unwrap();
    assert!(site.read("ensemble/hosts/zk2.example.com/zoo.cfg").contains(mistyped));
    let (_, _, warnings) = Directory::open(&site.path("ensemble")).unwrap().settings().unwrap();
    assert!(warnings.concat().contains("after # is part of the value"), "{warnings:?}");

    site.edit("ensemble/zoo.cfg", "fast disk", "faster disk");
    assert!(site.refresh().unwrap_err().text.contains("after # is part of the value"));
}

#[test]
fn a_host_name_in_a_setting_is_left_to_the_members() {
    let site = Site::new();
    site.write("ensemble/zoo.cfg", &format!("{}secureClientPortAddress=zk.invalid\n", site.read("ensemble/zoo.cfg")));

    site.refresh().unwrap();
    assert!(site.read("ensemble/hosts/zk1/zoo.cfg").contains("secureClientPortAddress=zk.invalid"));
}

#[test]
fn the_first_bundle_of_a_member_with_data_comes_with_a_warning() {
    let site = Site::new();
    site.install("--new-ensemble");
    site.run_server();
    fs::remove_file(site.path("host/record/bundle.json")).unwrap();
    site.write("host/etc/members-ca.pem", "a CA that was made by hand");

    site.assert_refused("ensemble/hosts/zk1", "", "cannot rejoin");
}

#[test]
fn other_hosts_and_other_files_stop_the_creation() {
    let site = Site::new();
    let error =
        |dir, hosts: [&str; 2]| Directory::create(&site.path(dir), &hosts.map(String::from)).err().unwrap().text;
    assert!(error("ensemble", ["zk1", "zk9"]).contains("setup member zk9"));
    assert!(error("host", ["zk1", "zk2"]).contains("has other files"));
    assert!(error("new", ["zk1", "ZK1"]).contains("named twice") && !site.path("new").exists());
}

#[test]
fn a_removed_member_or_application_leaves_no_file_and_no_id() {
    let site = Site::new();
    let before = Vec::from_iter(content(site.0.path()).into_keys());
    let add = |host| site.change(|it| assert!(it.description.add_member(host, &["10.0.0.4".into()]).is_ok())).unwrap();

    add("zk4");
    site.add_application("app");
    site.change(|it| {
        assert_eq!(it.description.remove_member("zk4"), Ok(Some(4)));
        assert!(it.description.remove_application("app"));
    })
    .unwrap();
    assert_eq!(Vec::from_iter(content(site.0.path()).into_keys()), before);
    assert!(
        !site.path("ensemble/hosts/zk4").exists() && !site.read("ensemble/hosts/zk1/jaas.conf").contains("user_app")
    );

    add("zk5");
    assert!(
        site.read("ensemble/hosts/zk5/zoo.cfg").ends_with("server.3=[fd00::3]:2888:3888\nserver.5=zk5:2888:3888\n")
    );
}

#[test]
fn names_that_would_break_a_file_are_refused() {
    for host in ["", "3", "zk1:2181", "10.0.0", "0.0.0.0", "../a", "a b", "zk1.", "*.a", "zké", "a\nb=c"] {
        assert!(parse_host(host).is_err(), "{host}");
    }
    assert_eq!(parse_host("[FD00:0::3]").unwrap(), "fd00::3");
    for name in ["", "admin", "super", "zookeeper", "a\"b", "a/b", "..", "a.b"] {
        assert!(parse_application(name).is_err(), "{name}");
    }
    for subtree in ["/", "app", "/app/", "/zookeeper", "/zookeeper/quota"] {
        assert!(parse_subtree(subtree).is_err(), "{subtree}");
    }
    assert!(["etc", "/a b", "/a'b", "/"].iter().all(|location| parse_location(location).is_err()));

    let mut description = Description::new(&["zk1".into()]).unwrap();
    description.add_application("app", Some("/a/b"), None).unwrap();
    let mut accepts = |subtree| description.add_application("other", Some(subtree), None).is_ok();
    assert_eq!(["/a", "/a/b", "/a/b/c", "/a/bc"].map(&mut accepts), [false, false, false, true]);
}

#[test]
fn a_mistyped_command_is_no_host() {
    let meant = |line: &str| mistyped_command(&Vec::from_iter(line.split(' ').map(String::from)));
    assert_eq!(["instal zk1", "renwe", "app kafka"].map(meant), ["install", "renew", "application"].map(Some));
    assert_eq!(["zk1", "member1 member2", "apple pear plum"].map(meant), [None; 3]);
}

#[test]
fn only_the_flag_founds_a_tree_and_never_on_a_former_member() {
    let site = Site::new();
    assert_eq!(site.install("").data, "from the leader");
    assert!(!site.path("host/data/initialize").exists() && site.read("host/data/myid") == "1\n");
    assert_eq!(site.install("--new-ensemble").data, "new");

    site.run_server();
    assert_eq!(site.install("--new-ensemble").data, "kept");
    assert!(!site.path("host/data/initialize").exists());

    fs::remove_dir_all(site.path("host/data")).unwrap();
    site.assert_refused("ensemble/hosts/zk1", "--new-ensemble --replace", "has been a member");
    assert_eq!(site.install("").data, "from the leader");
}

#[test]
fn an_installation_sets_the_permissions_and_keeps_other_variables() {
    let site = Site::new();
    site.install("");
    let mode = |name: &str| site.path(name).metadata().unwrap().mode() & 0o777;

    assert_eq!(["host/etc/zoo.cfg", "host/etc/host.pem", "host/record/super.auth"].map(mode), [0o640, 0o640, 0o600]);
    assert!(site.read("host/default").starts_with("#OXKEEPER_LOG=info\nSERVER_JVMFLAGS=-Da=b\n"));
    assert!(site.read("host/default").contains("\nBACKUP_SERVER=localhost:2281\n"));
}

#[test]
fn a_bundle_undoes_no_reconfig_no_rotation_and_no_later_bundle() {
    let site = Site::new();
    site.install("--new-ensemble");
    site.save_bundle("old");
    site.run_server();
    site.write("host/etc/session.secret", "rotated");
    site.edit("host/etc/zoo.cfg", "syncLimit=5", "syncLimit=7");
    let report = site.install("--replace");
    assert!(report.changed.is_empty() && report.kept.len() == 2, "{report:?}");

    site.edit("ensemble/zoo.cfg", "initLimit=10", "initLimit=20");
    site.add_application("app");
    assert_eq!(site.install("").changed.len(), 3);
    let zoo_cfg = site.read("host/etc/zoo.cfg");
    assert!(
        ["initLimit=20", "syncLimit=7", "dynamicConfigFile="].iter().all(|line| zoo_cfg.contains(line)),
        "{zoo_cfg}"
    );
    assert!(!zoo_cfg.contains("server.1") && site.read("host/etc/session.secret") == "rotated");

    site.assert_refused("old", "--replace", "not newer");
}

#[test]
fn a_conflict_needs_the_flag_which_keeps_a_copy() {
    let site = Site::new();
    site.install("");
    site.write("host/etc/jaas.conf", "edited");
    site.add_application("app");
    site.assert_refused("ensemble/hosts/zk1", "", "jaas.conf");

    site.install("--replace");
    assert!(site.read("host/etc/jaas.conf").contains("user_app"));
    assert_eq!(Vec::from_iter(content(&site.path("host/record/replaced")).into_values()), ["edited"]);
}

#[test]
fn a_foreign_configuration_is_replaced_only_on_request_and_as_a_whole() {
    let site = Site::new();
    site.write("host/etc/zoo.cfg", "clientPort=2181\n");
    site.assert_refused("ensemble/hosts/zk1", "", "zoo.cfg");
    site.install("--replace");
    assert_eq!(site.read("host/etc/zoo.cfg"), site.read("ensemble/hosts/zk1/zoo.cfg"));
}

#[test]
fn a_wrong_or_incomplete_bundle_is_refused() {
    let (site, other) = (Site::new(), Site::new());
    site.install("--new-ensemble");
    site.run_server();
    site.assert_refused("ensemble/hosts/fd00::3", "", "this one is for fd00::3");
    site.assert_refused("ensemble/hosts/fd00::3", "--replace", "its myid is not 3");
    site.assert_refused(other.path("ensemble/hosts/zk1").to_str().unwrap(), "", "another setup directory");
    site.assert_refused(other.path("ensemble/hosts/zk1").to_str().unwrap(), "--replace", "other data directories");
    site.assert_refused("ensemble", "", "no bundle.json");

    site.save_bundle("cut");
    site.write("cut/session.secret", &site.read("cut/session.secret")[..40]);
    site.assert_refused("cut", "", "incomplete");
}

#[test]
fn a_link_beside_zoo_cfg_is_not_followed() {
    let site = Site::new();
    site.write("host/private", "of root");
    symlink(site.path("host/private"), site.path("host/etc/host.pem")).unwrap();
    site.assert_refused("ensemble/hosts/zk1", "--replace", "not a regular file");
}

const BUNDLE_CFG: &str = "ensemble/hosts/zk1/zoo.cfg";

#[test]
fn a_new_directory_enforces_a_rule_for_each_subtree_and_share() {
    let site = Site::new();
    site.application("hbase").unwrap();
    let notes = site.application("reports --read /hbase --write /hbase/jobs").unwrap();
    site.write("ensemble/confinement.rules", "read /hbase ip:10.0.0.7");
    site.refresh().unwrap();

    assert_eq!(notes[..2], ["reports may also read /hbase", "reports may also write /hbase/jobs"]);
    assert_eq!(site.values(BUNDLE_CFG, "confinement.mode"), ["enforce"]);
    assert!(site.values(BUNDLE_CFG, "sessionRequireClientSASLAuth").is_empty());
    assert_eq!(
        site.rules(),
        [
            "write / sasl:admin",
            "write /hbase x509:CN=hbase",
            "write /reports x509:CN=reports",
            "read /hbase x509:CN=reports",
            "write /hbase/jobs x509:CN=reports",
            "read /hbase ip:10.0.0.7"
        ]
    );

    site.application("reports --unshare /hbase --read /hbase/jobs").unwrap();
    assert_eq!(site.rules()[3..], ["read /hbase/jobs x509:CN=reports", "read /hbase ip:10.0.0.7"]);
    assert!(site.application("reports --unshare /hbase").unwrap()[0].contains("has no share /hbase"));
}

#[test]
fn a_later_owner_learns_of_the_shares_in_its_subtree() {
    let site = Site::new();
    for words in ["old --subtree /data", "reports --read /data/public", "old --remove"] {
        site.application(words).unwrap();
    }

    assert_eq!(site.application("new --subtree /data").unwrap()[0], "reports may also read /data/public");
    assert_eq!(site.application("other").unwrap().len(), 1);
}

#[test]
fn a_wrong_share_or_rule_reaches_no_bundle() {
    let site = Site::new();
    site.application("hbase").unwrap();
    let before = content(&site.path("ensemble/hosts"));

    for (words, reason) in [
        ("reports --read /hbase2", "not in the subtree of another"),
        ("hbase --read /hbase/a", "not in the subtree of another"),
        ("reports --read /hbase --write /hbase", "only one of"),
        ("reports --read /hbase/*", "no wildcards"),
    ] {
        assert!(site.application(words).unwrap_err().text.contains(reason), "{words}");
    }
    site.write("ensemble/confinement.rules", "\nwrite /a CN=a\n");
    assert!(site.refresh().unwrap_err().text.contains("confinement.rules: line 2"));
    fs::remove_file(site.path("ensemble/confinement.rules")).unwrap();
    assert!(site.refresh().unwrap_err().text.contains("is missing"));

    assert_eq!(content(&site.path("ensemble/hosts")), before);
}

#[test]
fn no_subject_is_issued_twice_and_removed_ones_join_the_operators_blocks() {
    let site = Site::new();
    site.edit("ensemble/zoo.cfg", "syncLimit=5", "syncLimit=5\nblockedClients=10.0.0.7");
    let add = |name: &str| {
        site.application(name).unwrap();
        let pem = site.read(&format!("ensemble/applications/{name}/client.pem"));
        let certificate = X509::from_pem(pem.as_bytes()).unwrap();
        String::from_utf8_lossy(certificate.subject_name().entries().next().unwrap().data().as_slice()).into_owned()
    };

    assert_eq!(add("app"), "app");
    let first_key = site.read("ensemble/certificates/applications/app.pem");
    site.application("app --remove").unwrap();
    // An interrupted removal leaves the key.
    fs::create_dir_all(site.path("ensemble/certificates/applications")).unwrap();
    site.write("ensemble/certificates/applications/app.pem", &first_key);
    assert_eq!(add("app"), "app.2");
    site.application("app --remove").unwrap();
    assert_eq!([add("app"), add("app"), add("zk1")], ["app.3", "app.3", "zk1.2"]);

    assert_eq!(site.values(BUNDLE_CFG, "blockedClients"), ["10.0.0.7,x509:CN=app,x509:CN=app.2"]);
    assert_eq!(site.rules()[1], "write /app x509:CN=app.3");

    let long = "a".repeat(64);
    add(&long);
    site.application(&format!("{long} --remove")).unwrap();
    assert_eq!(add(&long), format!("{}.2", &long[..62]));
}

#[test]
fn a_member_with_the_name_of_a_removed_application_is_not_blocked() {
    let site = Site::new();
    site.application("zk4").unwrap();
    site.application("zk4 --remove").unwrap();
    site.change(|it| assert!(it.description.add_member("zk4", &[]).is_ok())).unwrap();

    assert!(site.values(BUNDLE_CFG, "blockedClients").is_empty());
    assert_eq!(site.rules(), ["write / sasl:admin"]);
}

#[test]
fn a_host_requires_sasl_until_its_bundle_and_all_members_enforce() {
    const KEY: &str = "sessionRequireClientSASLAuth";
    let site = Site::new();
    let set = |from: &str, to: &str| {
        site.edit("ensemble/zoo.cfg", from, to);
        site.refresh().unwrap();
    };
    let expect_kept = |flags: &str, reason: &str| {
        assert!(site.install(flags).warnings[0].contains(reason));
        assert_eq!(site.values("host/etc/zoo.cfg", KEY), ["true"]);
    };
    set("confinement.mode=enforce", &format!("{KEY}=true"));
    assert!(site.install("").warnings.is_empty());
    assert_eq!(site.values("host/etc/zoo.cfg", "confinement.mode"), ["observe"]);

    set(&format!("{KEY}=true"), "confinement.mode=observe");
    expect_kept("--all-enforce --replace", "the bundle does not enforce");
    set("=observe", "=enforce");
    expect_kept("--replace", "server.3 observes");
    assert_eq!(site.values("host/etc/zoo.cfg", "confinement.mode"), ["enforce"]);
    assert!(site.install("").changed.is_empty());

    assert!(site.install("--all-enforce").warnings.is_empty());
    assert!(site.values("host/etc/zoo.cfg", KEY).is_empty());

    // The host's own requirement is no bundle's to drop.
    site.write("host/etc/zoo.cfg", &format!("{}{KEY}=true\n", site.read("host/etc/zoo.cfg")));
    assert!(site.install("").warnings.is_empty() && site.install("--all-enforce").changed.is_empty());
}

#[test]
fn an_applications_variables_suit_a_unit() {
    let site = Site::new();
    site.application("app").unwrap();

    let file =
        crate::commands::environment_file::EnvironmentFile::parse(&site.read("ensemble/applications/app/client.env"));
    assert_eq!(Vec::from_iter(file.quoted().into_keys()), ["CLIENT_JVMFLAGS", "OXKEEPER_SERVER"]);
    assert!(file.mistakes().is_empty());
}

#[test]
fn kafka_without_a_chroot_gets_its_znodes_and_no_others() {
    let site = Site::new();
    site.application("kafka --kafka-without-chroot --own /manager").unwrap();

    let has = |path: &str| site.rules().contains(&format!("write {path} x509:CN=kafka"));
    assert_eq!(["/brokers", "/controller", "/manager", "/kafka", "/"].map(has), [true, true, true, false, false]);
    assert!(site.application("config").unwrap_err().text.contains("the subtree of kafka"));
    assert!(site.application("other --own /admin/x").unwrap_err().text.contains("the subtree of kafka"));
}

#[test]
fn people_get_digest_logins_and_no_way_into_the_quorum() {
    let site = Site::new();
    site.change(|it| it.description.add_person("alice", false).unwrap()).unwrap();
    site.change(|it| it.description.add_person("bob", true).unwrap()).unwrap();
    let digest = |name: &str| {
        crate::security::auth::Algorithm::default().identity(site.read(&format!("ensemble/people/{name}/login")).trim())
    };

    assert_eq!(site.values(BUNDLE_CFG, "operatorDigests"), [digest("alice")]);
    assert_eq!(site.values(BUNDLE_CFG, "readerDigests"), [digest("bob")]);
    assert_eq!(site.rules()[1..], [format!("read / digest:{}", digest("bob"))]);
    let trusts =
        |file: &str| site.read(&format!("ensemble/hosts/zk1/{file}")).contains(&site.read("ensemble/ca/people.pem"));
    assert_eq!(["admin-ca.pem", "client-port-ca.pem", "members-ca.pem"].map(trusts), [true, true, false]);
    assert!(site.application("bob").unwrap_err().text.contains("a person's login"));

    let listed = listing::rows(&Directory::open(&site.path("ensemble")).unwrap()).unwrap();
    let people = listed.iter().filter(|row| row.kind == "person").map(|row| (&*row.name, &*row.detail, row.days_left));
    assert_eq!(Vec::from_iter(people), [("alice", "operator", 365), ("bob", "reader", 365)]);

    site.edit("ensemble/zoo.cfg", "mode=enforce", "mode=observe");
    site.refresh().unwrap();
    assert_eq!(site.values(BUNDLE_CFG, "blockedClients"), ["x509:CN=bob"]);
    site.edit("ensemble/zoo.cfg", "mode=observe", "mode=enforce");

    site.change(|it| assert!(it.description.remove_person("bob"))).unwrap();
    assert!(
        site.values(BUNDLE_CFG, "readerDigests").is_empty() && !site.path("ensemble/secrets/bob.password").exists()
    );
    assert_eq!(site.values(BUNDLE_CFG, "blockedClients"), ["x509:CN=bob"]);
}

#[test]
fn a_host_refuses_a_step_of_a_rotation_that_would_end_sessions() {
    let site = Site::new();
    let rotate = |step| site.change(|it| drop(it.rotate(step).unwrap())).unwrap();
    let run_installed = || {
        let names = crate::security::auth::session_password::Passwords::parse(&site.read("host/etc/session.secret"));
        site.1.borrow_mut().secrets =
            vec![SecretsReport { accepted: names.unwrap().names(), ..SecretsReport::default() }];
    };
    site.install("");
    run_installed();

    rotate(1);
    site.install("");
    rotate(2);
    site.assert_refused("ensemble/hosts/zk1", "", "does not accept the new session secret");
    run_installed();
    site.install("");
    run_installed();

    let old = site.1.borrow().secrets[0].accepted[1].clone();
    site.1.borrow_mut().secrets[0].still_held.insert(old, 1);
    rotate(3);
    site.assert_refused("ensemble/hosts/zk1", "", "has clients with such passwords");
    run_installed();
    site.install("");
    assert_eq!(site.read("host/etc/session.secret").lines().count(), 1);
}
