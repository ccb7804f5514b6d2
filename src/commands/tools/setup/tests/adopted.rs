use super::*;
use crate::config::{Config, SystemProperties};
use crate::security::tls::testing::{CA, request, stores};

const SERVERS: &str =
    "server.1=zk1:2999:3999;2181\nserver.2=zk2:2999:3999;2181\nserver.7=zk7:2999:3999:observer;2181\n";
const HOST_CFG: &str = "host/etc/zoo.cfg";

impl Site {
    /// A host that runs Java with these further lines, and has no setup directory yet.
    fn of_java(lines: &str) -> Site {
        let site = Site(tempfile::tempdir().unwrap(), RefCell::default());
        for dir in ["host/etc", "host/java", "host/data/version-2"] {
            fs::create_dir_all(site.path(dir)).unwrap();
        }
        site.write("host/data/myid", "1");
        site.write("host/data/version-2/snapshot.0", "data");

        let text = format!("dataDir={}\ninitLimit=7\nsyncLimit=3\n{SERVERS}{lines}", site.path("host/data").display());
        site.write("host/java/zoo.cfg", &text);
        site
    }

    fn adopt(&self, options: &[(&str, &str)]) -> Result<Vec<String>, Failure> {
        let (file, system) = (self.path("host/java/zoo.cfg"), SystemProperties::of(options.iter().copied()));
        let config = Config::load(&file, &system).unwrap();
        let adopted = adopt::adopt(&file, &config, &system, plan::Items::new(), &self.path("host/etc"))?;
        Directory::adopt(&self.path("ensemble"), &adopted)?.publish().map(|_| adopted.notes)
    }

    /// Writes the bundles of a stage, while all members run another.
    fn set_stage(&self, stage: u16, running: u16) {
        self.change(|it| it.description.set_stage(stage).unwrap()).unwrap();
        self.1.borrow_mut().stages = vec![Some(running); 3];
    }

    fn go_to(&self, stage: u16, from: u16) {
        self.set_stage(stage, from);
        assert_eq!(self.install("").new_stage, Some(stage));
    }

    /// The host's values of these keys, with `-` for a missing one.
    fn host_values(&self, keys: &str) -> String {
        let value = |key| self.values(HOST_CFG, key).pop().unwrap_or("-".into());
        Vec::from_iter(keys.split(' ').map(value)).join(" ")
    }
}

fn session(port: u16, identities: &[&str]) -> Session {
    let identities = identities.iter().map(ToString::to_string).collect();
    Session { address: Some("10.0.0.9:40000".into()), port: Some(port), identities, ..Session::default() }
}

#[test]
fn each_stage_holds_back_what_its_neighbours_need_and_can_be_undone() {
    const KEYS: &str =
        "clientPort secureClientPort sslQuorum portUnification confinement.mode reconfigEnabled admin.forceHttps";
    let site = Site::of_java("clientPort=2181\nmaxClientCnxns=7\nnoSuchKey=1\n");
    assert!(site.adopt(&[]).unwrap()[0].contains("noSuchKey is left out"));
    site.assert_refused("ensemble/hosts/zk1", "--new-ensemble", "has its tree already");
    assert_eq!(site.install("").new_stage, Some(1));

    let stages = [
        ("2181 - - - - - -", [true, false]),
        ("2181 2281 - true observe - -", [true, false]),
        ("2181 2281 true true observe true -", [false, true]),
        ("- 2281 true - enforce true true", [false, false]),
    ];
    for (from, to) in [(1, 2), (2, 3), (3, 2), (2, 1), (1, 0), (0, 1)] {
        site.go_to(to, from);
        let secret = site.read("host/etc/session.secret");
        let is_stock = [0, 1].map(|line| secret.lines().nth(line) == Some("zookeeper"));

        assert_eq!((&*site.host_values(KEYS), is_stock), stages[usize::from(to)], "stage {to}");
        assert_eq!(site.host_values("initLimit maxClientCnxns autopurge.purgeInterval"), "7 7 -");
        assert_eq!(site.host_values("server.7"), "zk7:2999:3999:observer;2181");
        assert!(site.install("").changed.is_empty() && !site.path("host/data/initialize").exists());
    }
}

#[test]
fn a_host_keeps_the_settings_in_which_it_differs_from_the_adopted_member() {
    let site = Site::of_java("clientPort=2181\nmaxClientCnxns=7\nsnapCount=500\n");
    site.adopt(&[]).unwrap();
    site.edit("host/java/zoo.cfg", "maxClientCnxns=7\nsnapCount=500", "maxClientCnxns=8\nclientPortAddress=10.0.0.1");
    let values = || site.host_values("maxClientCnxns snapCount clientPortAddress");

    site.install("");
    site.go_to(2, 1);
    assert_eq!(values(), "8 - 10.0.0.1");
    site.go_to(3, 2);
    assert_eq!(values(), "8 - -");

    site.edit("ensemble/zoo.cfg", "maxClientCnxns=7", "maxClientCnxns=9");
    site.go_to(2, 3);
    assert_eq!(values(), "9 - 10.0.0.1");
}

#[test]
fn a_host_keeps_its_own_value_of_an_option() {
    let items = |value: &str| plan::Items::from([("ssl.keyStore.location".into(), value.into())]);
    let adoption = adoption::Adoption { option_settings: items("/zk1.jks"), ..Default::default() };

    for (system, expected) in [(Some(("zookeeper.ssl.keyStore.location", "/zk2.jks")), "/zk2.jks"), (None, "/zk1.jks")]
    {
        let mut settings = items("/zk1.jks");
        adoption.localize(&mut settings, &adoption.own_settings(&plan::Items::new(), &SystemProperties::of(system)));
        assert_eq!(settings, items(expected));
    }
}

#[test]
fn logins_options_and_the_super_user_carry_over() {
    let site = Site::of_java("");
    site.write(
        "host/java/jaas",
        r#"Server { a.Plain required user_admin="a" user_kafka="p\"w"; }; KafkaServer { a.B required; };"#,
    );
    let jaas = site.path("host/java/jaas");
    site.adopt(&[
        ("java.security.auth.login.config", jaas.to_str().unwrap()),
        ("zookeeper.DigestAuthenticationProvider.superDigest", "super:D/InIHSb7yEEbrWz8b9l71RjZJU="),
        ("jute.maxbuffer", "4000000"),
        ("com.sun.management.jmxremote", ""),
    ])
    .unwrap();
    site.application("kafka").unwrap();
    site.install("");

    assert_eq!(site.host_values("DigestAuthenticationProvider.superDigest"), "super:D/InIHSb7yEEbrWz8b9l71RjZJU=");
    assert!(site.host_values("operatorDigests").starts_with("super:"));
    assert!(site.read("host/default").contains("SERVER_JVMFLAGS=-Djute.maxbuffer=4000000\n"));
    assert_eq!(site.rules()[0], "write / sasl:oxkeeper-admin");

    let options =
        |file: &str, section: &str| crate::config::jaas::parse(&site.read(file)).unwrap()[section][0].options.clone();
    let server = options("host/etc/jaas.conf", "Server");
    assert_eq!([&server["user_admin"], &server["user_kafka"]], ["a", "p\"w"]);
    assert_eq!(options("ensemble/applications/kafka/jaas.conf", "Client")["password"], "p\"w");
}

#[test]
fn an_ensemble_with_tls_keeps_its_files_and_its_clients_trust() {
    let site = Site::of_java("");
    let ca = request("old", CA).self_signed();
    let own = request("zk1", "").by(&ca);
    let stores = ["ssl.", "ssl.quorum."].map(|prefix| stores(&site.path("host/java"), prefix, &own, &[&ca])).concat();
    site.write(
        "host/java/zoo.cfg",
        &format!("{}sslQuorum=true\nsecureClientPort=3181\n{stores}", site.read("host/java/zoo.cfg")),
    );
    site.write("host/etc/members-ca.pem", "the site's own");
    site.adopt(&[]).unwrap();
    site.install("");

    let old_ca = site.read("ensemble/ca/adopted-members.pem");
    let state = || {
        let is_old = |key| site.host_values(key).contains("/host/java/");
        let trusts_old = |name: &str| site.read(&format!("host/etc/setup-{name}")).contains(&old_ca);
        let stores = ["ssl.quorum.keyStore.location", "ssl.keyStore.location"].map(is_old);
        (
            stores,
            ["members-ca.pem", "client-port-ca.pem"].map(trusts_old),
            site.host_values("portUnification secureClientPort"),
        )
    };
    assert_eq!(state(), ([true, true], [true, true], "- 3181".into()));
    site.go_to(2, 1);
    assert_eq!(state(), ([false, true], [true, true], "- 3181".into()));
    site.go_to(3, 2);
    assert_eq!(state(), ([false, true], [false, true], "- 3181".into()));
    assert_eq!(site.read("host/etc/members-ca.pem"), "the site's own");
}

#[test]
fn what_cannot_be_taken_is_refused_before_any_file_is_written() {
    for (lines, jaas, reason) in [
        ("server.3=zk2:4999:5999\n", "Other", "zk2 has several members"),
        ("server.3=0.0.0.0:4999:5999\n", "Other", "quorumListenOnAllIPs"),
        ("group.1=1:2\n", "Other", "groups and weights"),
        ("dataLogDir=/logs # fast\n", "Other", "Correct that on all members first"),
        ("", "Server", "its clients log in with Kerberos"),
        ("quorum.auth.enableSasl=true\n", "QuorumServer", "its members log in with Kerberos"),
    ] {
        let site = Site::of_java(lines);
        site.write("host/java/jaas", &format!("{jaas} {{ {} required; }};", crate::security::jaas::KERBEROS));
        let file = site.path("host/java/jaas");

        let text = site.adopt(&[("java.security.auth.login.config", file.to_str().unwrap())]).unwrap_err().text;
        assert!(text.contains(reason) && !site.path("ensemble").exists(), "{text}");
    }
}

#[test]
fn no_member_skips_a_stage_and_only_the_way_back_is_open_while_one_is_down() {
    let site = Site::of_java("");
    site.adopt(&[]).unwrap();
    site.install("");
    assert!(Directory::open(&site.path("ensemble")).unwrap().description.set_stage(3).is_err());

    site.set_stage(2, 0);
    site.assert_refused("ensemble/hosts/zk1", "", "server.1 runs stage 0");
    site.1.borrow_mut().stages = vec![Some(1), Some(2), None];
    site.assert_refused("ensemble/hosts/zk1", "", "server.3 does not respond");
    site.install("--force");

    site.set_stage(1, 3);
    site.assert_refused("ensemble/hosts/zk1", "", "First bring all members to stage 2");
    site.1.borrow_mut().stages = vec![Some(2), None, None];
    assert_eq!(site.install("").new_stage, Some(1));
}

#[test]
fn the_last_stage_names_each_client_that_it_would_cut_off() {
    let site = Site::of_java("");
    site.adopt(&[]).unwrap();
    site.application("app").unwrap();
    site.write("ensemble/confinement.rules", "write /old digest:old:D/InIHSb7yEEbrWz8b9l71RjZJU=");
    site.install("");
    site.go_to(2, 1);
    site.set_stage(3, 2);
    // The first two were observed before the application had its certificate.
    let observed = ["write /x ip:10.0.0.9", "write /app/a sasl:app", "read /other sasl:curious"];
    site.1.borrow_mut().observed = observed.map(String::from).to_vec();

    for (client, reason) in [
        (session(2181, &["sasl:app"]), "10.0.0.9 (sasl:app) uses port 2181"),
        (session(2281, &["x509:CN=other"]), "(x509:CN=other) has no subtree"),
        (session(2281, &["x509:CN=app", "sasl:curious"]), "has used /other"),
    ] {
        site.1.borrow_mut().sessions = vec![client];
        site.assert_refused("ensemble/hosts/zk1", "", reason);
    }

    let ready =
        [&["x509:CN=app", "sasl:app"][..], &["digest:old"], &["super:", "digest:super"]].map(|it| session(2281, it));
    site.1.borrow_mut().sessions = [&ready[..], &[session(2181, &["sasl:admin"])]].concat();
    assert_eq!(site.install("").new_stage, Some(3));
}
