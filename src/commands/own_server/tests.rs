use std::fs;

use super::*;
use crate::commands::environment_file::EnvironmentFile;

const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/security/tls/testdata/server.jks");
const TRUST_STORE: &str = "zookeeper.ssl.trustStore.location";
/// Addresses for documentation, so that no name is resolved.
const MEMBERS: &str = "server.1=192.0.2.1:2888:3888\nserver.2=192.0.2.2:2888:3888\nserver.3=127.0.0.3:2888:3888\n";

struct Site {
    home: tempfile::TempDir,
    installed: Installed,
    is_default_open: bool,
}

impl Site {
    /// The host of server.3, with these lines in zoo.cfg and the environment of a bundle.
    fn new(lines: &str) -> Site {
        let flags = format!(
            "JVMFLAGS=-D{JAAS_FILE}=/server.jaas\nCLIENT_JVMFLAGS='-D{JAAS_FILE}=HOME/jaas.conf -D{SECURE}=true \
             -D{TRUST_STORE}={STORE} -Dzookeeper.ssl.trustStore.password=password'"
        );
        Site::with_environment(lines, &flags)
    }

    fn with_environment(lines: &str, environment: &str) -> Site {
        let home = tempfile::tempdir().unwrap();
        let at_home = |text: &str| text.replace("HOME", home.path().to_str().unwrap());
        for (name, text) in [
            ("zoo.cfg", format!("dataDir=HOME\n{lines}")),
            ("zoo.cfg.dynamic", MEMBERS.replace("3:2888:3888", "3:2888:3888;;2283")),
            ("myid", "3\n".into()),
            ("jaas.conf", "Client { a.DigestLoginModule required username=admin password=x; };".into()),
        ] {
            fs::write(home.path().join(name), at_home(&text)).unwrap();
        }

        let environment = EnvironmentFile::parse(&at_home(environment));
        let mut installed = Installed::read(&home.path().join("zoo.cfg"), &environment).unwrap();
        installed.super_user_file = Some(home.path().join("super.auth"));
        Site { home, installed, is_default_open: false }
    }

    fn access(&self, named: Option<&str>, own: &[(&str, &str)]) -> Result<Access, String> {
        self.installed.complete(named, SystemProperties::of(own.iter().copied()), || self.is_default_open)
    }

    /// The servers, and what the connection uses.
    fn reach(&self, named: Option<&str>, own: &[(&str, &str)]) -> String {
        let Access { servers, system, super_user, .. } = self.access(named, own).unwrap();
        let has_login = system.get(JAAS_FILE).is_some_and(|file| file.value.ends_with("jaas.conf"));
        let uses =
            [(wants_tls(&system) == Some(true), " tls"), (has_login, " login"), (super_user.is_some(), " super")];
        uses.iter().filter(|(is_used, _)| *is_used).fold(servers.unwrap_or("default".into()), |all, (_, it)| all + it)
    }
}

fn secured() -> Site {
    Site::new(&format!("secureClientPort=2281\n{MEMBERS}"))
}

#[test]
fn a_command_without_a_server_finds_the_installed_one() {
    for (lines, expected) in [
        (format!("secureClientPort=2281\n{MEMBERS}"), "127.0.0.3:2281 tls login super"),
        ("secureClientPort=2281".into(), "localhost:2281 tls login super"),
        ("secureClientPort=2281\nsecureClientPortAddress=192.0.2.9".into(), "192.0.2.9:2281 tls login super"),
        ("dynamicConfigFile=HOME/zoo.cfg.dynamic".into(), "127.0.0.3:2283 tls login super"),
        // The name of the server line leads to another machine.
        ("secureClientPort=2281\nserver.3=192.0.2.3:2888:3888".into(), "localhost:2281 tls login super"),
        // The stages of securing a running ensemble.
        (format!("clientPort=2181\n{MEMBERS}"), "default super"),
        (format!("clientPort=2181\nsecureClientPort=2281\n{MEMBERS}"), "127.0.0.3:2181 login super"),
        ("clientPort=2182".into(), "localhost:2182 super"),
        ("clientPort=2181\nclientPortAddress=[2001:db8::1]".into(), "[2001:db8:0:0:0:0:0:1]:2181 super"),
        ("clientPort=0\nserver.1=broken".into(), "default"),
    ] {
        assert_eq!(Site::new(&lines).reach(None, &[]), expected, "{lines}");
    }
}

#[test]
fn the_other_members_are_known_in_case_the_own_one_is_down() {
    assert_eq!(secured().access(None, &[]).unwrap().other_members, ["192.0.2.1:2281", "192.0.2.2:2281"]);
}

#[test]
fn only_the_secure_ports_of_the_ensemble_get_the_credentials() {
    let site = secured();
    for (named, expected) in [
        ("192.0.2.1:2281", "192.0.2.1:2281 tls login super"),
        ("192.0.2.1, 192.0.2.2", "192.0.2.1:2281,192.0.2.2:2281 tls login super"),
        ("localhost", "localhost:2281 tls login super"),
        ("::1", "[::1]:2281 tls login super"),
    ] {
        assert_eq!(site.reach(Some(named), &[]), expected);
    }
    for foreign in
        ["192.0.2.9", "192.0.2.9:2281", "192.0.2.1:2181", "localhost:2282", "192.0.2.1,192.0.2.9", ",", "a:b"]
    {
        assert_eq!(site.reach(Some(foreign), &[]), foreign);
    }

    let both = Site::new(&format!("clientPort=2181\nsecureClientPort=2281\n{MEMBERS}"));
    assert_eq!(both.reach(Some("192.0.2.1"), &[]), "192.0.2.1");
    assert_eq!(both.reach(Some("192.0.2.1:2281"), &[]), "192.0.2.1:2281 tls login super");
}

#[test]
fn a_missing_dynamic_file_is_named() {
    let site = Site::new("secureClientPort=2281\ndynamicConfigFile=HOME/missing");
    assert_eq!(site.reach(None, &[]), "localhost:2281 tls login super");
    assert!(site.access(Some("192.0.2.1"), &[]).err().unwrap().contains("/missing"));
}

#[test]
fn another_server_on_the_default_address_stays_the_default() {
    let site = Site { is_default_open: true, ..secured() };
    assert_eq!(site.reach(None, &[]), "default");
    assert_eq!(site.reach(Some("localhost"), &[]), "localhost");
    assert_eq!(site.reach(Some("localhost:2281"), &[]), "localhost:2281 tls login super");
}

#[test]
fn a_caller_with_its_own_identity_gets_no_other() {
    let site = secured();
    assert_eq!(site.reach(None, &[(TRUST_STORE, "app.pem")]), "127.0.0.3:2281 tls");
    assert_eq!(site.reach(None, &[(JAAS_FILE, "app.jaas")]), "127.0.0.3:2281 tls");
    assert_eq!(site.reach(None, &[(SECURE, "false")]), "default");
    assert_eq!(site.reach(Some("localhost:2281"), &[(SECURE, "false")]), "localhost:2281");

    let system = site.access(None, &[("zookeeper.sasl.client", "false")]).unwrap().system;
    assert!(Login::of(&system).unwrap().is_none());
}

#[test]
fn without_client_flags_the_stores_of_the_server_are_used() {
    let stores = |name| format!("ssl.{name}.location={STORE}\nssl.{name}.password=password\n");
    let own = format!("secureClientPort=2281\n{}ssl.trustStore.location=HOME/missing.pem\n", stores("keyStore"));
    let why = Site::with_environment(&own, "").access(None, &[]).err().unwrap();
    assert!(why.contains("port 2281 needs TLS") && why.contains("missing.pem"), "{why}");

    let shared = format!("{own}{}{}", stores("quorum.keyStore"), stores("quorum.trustStore"));
    assert_eq!(Site::with_environment(&shared, "").reach(None, &[]), "localhost:2281 tls super");
}

#[test]
fn the_super_user_is_one_digest_login_for_the_members() {
    let site = secured();
    let super_user = site.access(None, &[]).unwrap().super_user.unwrap();
    let hosts = ["192.0.2.1:8080", "localhost:8080", "192.0.2.9:8080"];
    assert_eq!(hosts.map(|server| super_user.is_known_to(server)), [true, true, false]);
    assert!(super_user.credentials().unwrap_err().contains("super.auth"));

    let read = |text: &str| {
        fs::write(site.home.path().join("super.auth"), text).unwrap();
        super_user.credentials()
    };
    for text in ["digest:super:secret", "\u{feff}digest:super:secret\r\n\r\n"] {
        assert_eq!(read(text), Ok(("digest".into(), "super:secret".into())));
    }
    for text in ["", "secret", "super:secret", "digest:secret", "digest:super:secret\ndigest:a:b"] {
        assert!(!read(text).unwrap_err().contains("secret"), "{text}");
    }
}
