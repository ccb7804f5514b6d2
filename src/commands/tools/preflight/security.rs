//! The security advice of `oxkeeper check`. The default configuration gets it in every run, so it must stay short.

use base64::prelude::{BASE64_STANDARD, Engine};

use super::super::log_check::{Finding, Level};
use super::note;
use crate::config::{ClientAuth, Config};
use crate::security::jaas;
use crate::security::tls::{SharedCa, ca_of_clients_and_members};
use crate::server::provider_of;
use crate::telemetry::metrics::Provider;

/// The ways in which a client can get past the ACLs. `has_open_root` is `None` if the data was not loaded.
pub(super) fn warnings(config: &Config, has_open_root: Option<bool>, has_protected_znodes: bool) -> Vec<Finding> {
    open_root(config, has_open_root, has_protected_znodes)
        .into_iter()
        .chain(open_quorum(config))
        .chain(second_ca(config))
        .collect()
}

/// `path` is a znode of the quotas that any client may change. A quota that is not enforced stops no write.
pub(super) fn open_quota(config: &Config, path: &str) -> Option<Finding> {
    let text = format!("{path} has an open ACL, so any client can change a quota, and stop another's writes");
    let remedy = "Run setAcl -R /zookeeper/quota ACL, and again after each setquota of Apache's zkCli.sh";
    (config.enforce_quota && !config.skip_acl).then(|| warning(text, remedy))
}

fn warning(text: impl Into<String>, remedy: &str) -> Finding {
    Finding::new(Level::Warning, text).remedy(remedy)
}

/// No setting of the admin port helps while `/` is open, because a client can add itself to that ACL.
fn open_root(config: &Config, has_open_root: Option<bool>, has_protected_znodes: bool) -> Option<Finding> {
    if config.skip_acl {
        return Some(warning("skipACL is on, so every client can read and write every znode", ""));
    }

    let Some(is_open) = has_open_root else {
        return Some(note("the data was not loaded, so / may still have its open ACL"));
    };
    let consequence = match remote_admin_port(config).filter(|_| has_protected_znodes) {
        Some(admin) => {
            format!("name itself there, and then download or replace the protected znodes below it through {admin}")
        }
        None => "change that ACL, and make itself an administrator".into(),
    };
    is_open
        .then(|| warning(format!("/ has an open ACL, so any client can {consequence}"), "Set an ACL on / with setAcl"))
}

/// A member receives every znode. To keep clients out, either TLS or SASL between members is enough.
fn open_quorum(config: &Config) -> Option<Finding> {
    if !config.is_quorum() {
        return None;
    }

    let (cause, remedy) = match config.quorum_auth_server_require_sasl {
        true => gap_in_tls(config).and_then(|_| gap_in_sasl(config))?,
        false => gap_in_tls(config)?,
    };
    Some(warning(format!("a client can join as a member and receive all data, because {cause}"), remedy))
}

/// Why TLS does not keep a client out of the quorum ports, and what to do.
fn gap_in_tls(config: &Config) -> Option<(String, &'static str)> {
    if !config.ssl_quorum {
        let remedy = "Use a firewall, sslQuorum or quorum.auth.serverRequireSasl";
        return Some(("the quorum and election ports accept any peer".into(), remedy));
    }
    if config.port_unification {
        let remedy = "Once all members use TLS, set portUnification=false";
        return Some(("the quorum and election ports also accept plaintext".into(), remedy));
    }
    if config.ssl_quorum_client_auth != ClientAuth::Need {
        return Some(("members need no certificate".into(), "Set ssl.quorum.clientAuth=need"));
    }

    let SharedCa::OfClients(ca) = shared_ca(config)? else { return None };
    let remedy =
        "Give the members a CA that signs no client's certificate, and put only that CA into ssl.quorum.trustStore";
    Some((format!("the members accept certificates from {ca}, which is a CA of the clients"), remedy))
}

fn shared_ca(config: &Config) -> Option<SharedCa> {
    let has_client_certificates = config.may_serve_tls() && config.ssl_client_auth != ClientAuth::None;
    has_client_certificates.then(|| ca_of_clients_and_members(config))?
}

/// The stores do not show whether such a CA signs clients, or is the members' next or previous one.
fn second_ca(config: &Config) -> Option<Finding> {
    let relies_on_tls = config.is_quorum() && config.ssl_quorum && !config.quorum_auth_server_require_sasl;
    let SharedCa::Undecided(ca) = relies_on_tls.then(|| shared_ca(config))?? else { return None };

    let text = format!("the members also accept certificates from {ca}, which has not signed this member's");
    let remedy = "That is right during a change of the members' CA. Otherwise remove it from ssl.quorum.trustStore, \
                  because each holder of such a certificate could join and receive all data";
    Some(note(text).remedy(remedy))
}

/// Why SASL does not keep a client out of the quorum ports, and what to do.
fn gap_in_sasl(config: &Config) -> Option<(String, &'static str)> {
    let logins = |section: &str| {
        let modules = jaas::section_with_warnings(config, section, &mut Vec::new()).ok()??;
        let options = modules.into_iter().flat_map(|module| module.options);
        Some(Vec::from_iter(options.filter(|(option, _)| option.starts_with(jaas::USER))))
    };
    let of_clients = logins(&config.sasl_server_config)?;
    let of_members = logins(&config.quorum_auth_server_login_context)?;

    let (option, _) = of_members.iter().find(|login| of_clients.contains(login))?;
    let cause = format!("the JAAS login {option} has the same password for clients and for members");
    Some((cause, "Give the members a login of their own"))
}

/// The admin port, if other hosts can reach it.
pub(super) fn remote_admin_port(config: &Config) -> Option<String> {
    let address = &config.admin_server_address;
    let is_local = address == "localhost" || address.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    (config.admin_enable_server && !is_local).then(|| format!("the admin port {address}:{}", config.admin_server_port))
}

/// Remarks on unusual settings, and on what a Java server that Oxkeeper is about to replace does not expose.
pub(super) fn notes(config: &Config, replaces_java: bool) -> Vec<Finding> {
    let admin = remote_admin_port(config);
    let (is_open, admin) = (admin.is_some(), admin.unwrap_or_default());
    let has_super_user = config.super_digest.is_some()
        || config.x509_super_user.is_some()
        || config.sasl_super_password.is_some()
        || !config.more.super_users.is_empty();
    let cases = [
        (
            config.admin_enable_server && has_super_user && !config.admin_require_administrator,
            "there is a super user, but admin.requireAdministrator is off".into(),
            "To restrict the admin port's privileged commands, set admin.requireAdministrator=true. The super user logs in \
             there only by superDigest",
        ),
        (
            !config.admin_enable_server || !is_open && config.is_quorum(),
            "other hosts cannot reach the admin port, so session, rebalance, reload, move-leader and log-level reach this \
             server only from its own host".into(),
            "Run them there as root or as the server's user. A change of admin.enableServer or admin.serverAddress needs a restart",
        ),
        (
            replaces_java && is_open && config.admin_page_enabled,
            format!("{admin} serves a web page with the znodes that a visitor may read; Apache ZooKeeper has none"),
            "To restrict it, set admin.page.enabled=false or admin.serverAddress=127.0.0.1",
        ),
        (
            replaces_java && config.reports_status(),
            "the client port tells oxkeeper status the server list, digests and free disk space without authentication"
                .into(),
            "To turn that off, set statusReport.enabled=false",
        ),
        (
            provider_of(config) != Provider::Prometheus
                && ["metricsProvider.httpPort", "metricsProvider.httpsPort"].iter().any(|key| config.is_said(key)),
            "the metrics port stays closed, because metricsProvider.className does not name the provider for Prometheus".into(),
            "Set it to org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        ),
        (
            config.super_digest.as_ref().is_some_and(|digest| !is_digest(digest.expose())),
            "superDigest is not a user name and a hash, so no client can log in as the super user".into(),
            "Set it to USER:HASH, where HASH is the Base64 digest of USER:PASSWORD",
        ),
    ];
    cases.into_iter().filter(|(applies, ..)| *applies).map(|(_, text, remedy)| note(text).remedy(remedy)).collect()
}

/// Whether the text can be an id of the scheme `digest`, with any algorithm.
fn is_digest(text: &str) -> bool {
    const HASH_BYTES_MIN: usize = 16;

    let hash = text.split_once(':').and_then(|(_, hash)| BASE64_STANDARD.decode(hash).ok());
    hash.is_some_and(|hash| hash.len() >= HASH_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SystemProperties;
    use crate::security::tls::testing::{CA, config, request, stores};

    #[test]
    fn a_password_is_no_super_digest() {
        assert!(is_digest("super:D/InIHSb7yEEbrWz8b9l71RjZJU="));
        assert!(!is_digest("super:password"));
        assert!(!is_digest("D/InIHSb7yEEbrWz8b9l71RjZJU="));
    }

    #[test]
    fn no_setting_ends_the_warning_about_an_open_root() {
        for lines in [
            "clientPort=1",
            "clientPort=1\nadmin.requireAdministrator=true",
            "clientPort=1\nadmin.serverAddress=::1",
            "clientPort=1\nadmin.enableServer=false",
            "clientPort=1\nenforce.auth.enabled=true\nenforce.auth.schemes=digest",
            "secureClientPort=1",
        ] {
            let level = |has_open_root| open_root(&config(lines), has_open_root, true).map(|finding| finding.level);
            let levels = [Some(true), Some(false), None].map(level);
            assert_eq!(levels, [Some(Level::Warning), None, Some(Level::Fine)], "{lines}");
        }
        assert!(open_root(&config("clientPort=1\nskipACL=yes"), Some(false), true).unwrap().text.contains("skipACL"));

        let names_znodes =
            |any| open_root(&config("clientPort=1"), Some(true), any).unwrap().text.contains("protected znodes");
        assert_eq!([true, false].map(names_znodes), [true, false]);
    }

    #[test]
    fn clients_can_join_unless_the_members_have_their_own_ca_or_login() {
        const SASL: &str =
            "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\nquorum.auth.serverRequireSasl=true\n";
        let home = tempfile::tempdir().unwrap();
        let jaas_file = home.path().join("jaas.conf");
        std::fs::write(home.path().join("myid"), "1").unwrap();
        std::fs::write(&jaas_file, "Server { a.B required user_a=x; }; QuorumServer { a.B required user_a=y; };")
            .unwrap();
        let mut system = SystemProperties::default();
        system.set("java.security.auth.login.config", jaas_file.to_str().unwrap(), "the test");

        let [members, clients] = ["members", "clients"].map(|name| request(name, CA).self_signed());
        let own = request("zk1", "").by(&members);
        let tls = format!("sslQuorum=true\n{}", stores(home.path(), "ssl.quorum.", &own, &[&members]));
        let one_ca = format!("{tls}{}", stores(home.path(), "ssl.", &own, &[&members]));
        let two_cas = format!("{one_ca}{}", stores(home.path(), "ssl.server.", &own, &[&clients]));
        let one_login = format!("{SASL}quorum.auth.server.saslLoginContext=Server\n");

        for (lines, cause) in [
            (String::new(), Some("accept any peer")),
            (format!("{one_ca}secureClientPort=2"), Some("CN=members")),
            (format!("{one_ca}client.portUnification=true"), Some("CN=members")),
            (format!("{two_cas}portUnification=true"), Some("plaintext")),
            (format!("{two_cas}ssl.quorum.clientAuth=want"), Some("no certificate")),
            (one_login.clone(), Some("user_a")),
            (one_ca.clone(), None),
            (format!("{one_ca}secureClientPort=2\nssl.clientAuth=none"), None),
            (format!("{one_ca}{SASL}secureClientPort=2"), None),
            (format!("{two_cas}secureClientPort=2"), None),
            (format!("{two_cas}{one_login}secureClientPort=2"), None),
            (SASL.into(), None),
        ] {
            let servers = "initLimit=5\nsyncLimit=5\nserver.1=a:3:4\nserver.2=b:3:4\nserver.3=c:3:4";
            let text = format!("dataDir={}\nclientPort=1\n{servers}\n{lines}", home.path().display());
            let found = open_quorum(&Config::parse(text.as_bytes(), "zoo.cfg".as_ref(), &system).unwrap());
            let has_cause = found.as_ref().map(|it| cause.is_some_and(|cause| it.text.contains(cause)));
            assert_eq!(has_cause, cause.map(|_| true), "{lines}: {found:?}");
        }
        assert_eq!(open_quorum(&config("clientPort=1")), None);
    }

    #[test]
    fn a_second_ca_of_the_members_gets_a_note_and_no_warning() {
        let home = tempfile::tempdir().unwrap();
        std::fs::write(home.path().join("myid"), "1").unwrap();
        let [members, next, clients] = ["members", "next", "clients"].map(|name| request(name, CA).self_signed());
        let own = request("zk1", "").by(&members);
        let text = format!(
            "dataDir={}\ninitLimit=5\nsyncLimit=5\nserver.1=a:3:4\nserver.2=b:3:4\nsecureClientPort=2\nsslQuorum=true\n{}{}",
            home.path().display(),
            stores(home.path(), "ssl.quorum.", &own, &[&members, &next]),
            stores(home.path(), "ssl.", &own, &[&members, &next, &clients])
        );

        let config = Config::parse(text.as_bytes(), "zoo.cfg".as_ref(), &SystemProperties::default()).unwrap();
        let [found] = &warnings(&config, Some(false), false)[..] else { panic!("expected one finding") };
        assert!(found.level == Level::Fine && found.text.contains("CN=next"), "{found:?}");
    }

    #[test]
    fn the_defaults_get_notes_only_beside_a_java_server() {
        assert_eq!([false, true].map(|replaces_java| notes(&config("clientPort=1"), replaces_java).len()), [0, 2]);
    }

    #[test]
    fn a_super_user_and_a_disabled_admin_port_get_advice() {
        for (lines, expected) in [
            ("", [false, false]),
            ("DigestAuthenticationProvider.superDigest=a:b", [true, false]),
            ("superUser=a", [true, false]),
            ("superUser=a\nadmin.requireAdministrator=true", [false, false]),
            ("superUser=a\nadmin.enableServer=false", [false, true]),
        ] {
            let config = config(&format!("clientPort=1\n{lines}"));
            let advises = |key| notes(&config, false).iter().any(|finding| finding.remedy.contains(key));
            assert_eq!(["requireAdministrator", "enableServer"].map(advises), expected, "{lines}");
        }
    }
}
