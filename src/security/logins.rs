//! Builds a server's SASL credentials, passwords or Kerberos, from the JAAS file (`java.security.auth.login.config`).

use super::kerberos::service::{self as kerberos, Tickets};
use crate::config::{Config, LoginModule, Secret};
use crate::security::auth::Policy;
use crate::security::auth::sasl::{Logins, Mechanism};
use crate::security::jaas::{self, USER};
use crate::security::kerberos::protocol::Surroundings;
use std::collections::HashMap;
use std::sync::Arc;

/// Why the credentials cannot be loaded. The message names the setting or the file.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct LoginError(pub String);

/// Names and passwords of a section, as `user_name="password"`.
fn users(modules: Vec<LoginModule>) -> HashMap<String, String> {
    let options = modules.into_iter().flat_map(|module| module.options);
    options.filter_map(|(name, password)| Some((name.strip_prefix(USER)?.to_owned(), password))).collect()
}

/// How this server authenticates other members (`quorum.auth.server.saslLoginContext`).
pub(crate) enum Admission {
    /// DIGEST-MD5, with the passwords by user name.
    Passwords(HashMap<String, String>),
    /// Kerberos. The peer needs a ticket for this server, and its principal must name a host of the ensemble.
    Tickets(Box<dyn Surroundings>),
}

/// How this server authenticates to other members (`quorum.auth.learner.saslLoginContext`).
pub(crate) enum Identity {
    /// A name and its password.
    Password(String, String),
    /// A Kerberos principal and its service tickets.
    Tickets(Box<Tickets>),
}

/// Loads the credentials for both directions of quorum authentication.
pub(crate) fn of_members(config: &Config) -> Result<(Admission, Option<Identity>), LoginError> {
    let modules_of = |name: &String| {
        section(config, name)?.ok_or_else(|| {
            LoginError(format!(
                "quorum.auth.enableSasl needs a section {name} in the JAAS file (-Djava.security.auth.login.config)"
            ))
        })
    };
    let modules = modules_of(&config.quorum_auth_server_login_context)?;
    let admission = match jaas::kerberos(&modules) {
        Some(module) => Admission::Tickets(kerberos::of_members(config, module)?),
        None => Admission::Passwords(users(modules)),
    };
    let modules = modules_of(&config.quorum_auth_learner_login_context)?;
    let identity = match jaas::kerberos(&modules) {
        // A member that does not authenticate to others needs no KDC.
        Some(_) if !config.quorum_auth_learner_require_sasl => None,
        Some(module) => Some(Identity::Tickets(Tickets::new(config, module)?.into())),
        None => jaas::password(&modules).map(|(user, password)| Identity::Password(user, password)),
    };
    if matches!(&admission, Admission::Passwords(users) if users.is_empty()) && config.quorum_auth_server_require_sasl {
        let section = &config.quorum_auth_server_login_context;
        tracing::error!(section, "no member can log in: the JAAS section has no {USER}NAME option");
    }
    if identity.is_none() && config.quorum_auth_learner_require_sasl {
        let section = &config.quorum_auth_learner_login_context;
        tracing::error!(section, "this member cannot log in: the JAAS section lacks the options username and password");
    }
    Ok((admission, identity))
}

fn section(config: &Config, name: &str) -> Result<Option<Vec<LoginModule>>, LoginError> {
    jaas::section(config, name).map_err(LoginError)
}

/// Loads the credentials for authenticating clients. Returns `None` if SASL is not configured.
pub(crate) fn of_clients(config: &Config) -> Result<Option<Arc<Logins>>, LoginError> {
    let Some(modules) = section(config, &config.sasl_server_config)? else {
        if let Some(file) = jaas::file(config) {
            tracing::warn!(
                ?file,
                section = config.sasl_server_config,
                "SASL authentication of clients is disabled: the JAAS file has no such section"
            );
        }
        let enforces_sasl = config.enforce_auth_enabled && config.enforce_auth_schemes == ["sasl"];
        if config.session_require_sasl || enforces_sasl {
            tracing::error!(
                section = config.sasl_server_config,
                "no client can log in: SASL is required, but no JAAS file has this section; pass \
                 -Djava.security.auth.login.config=FILE to this server, for example in SERVER_JVMFLAGS"
            );
        }
        return Ok(None);
    };
    let tolerant = config.allow_sasl_failed_clients;
    if let Some(module) = jaas::kerberos(&modules) {
        return Ok(Some(Arc::new(Logins::new(kerberos::mechanism(config, module)?, tolerant))));
    }
    let mut users = users(modules);
    // As in Java, `superPassword` applies only if the section defines the user `super`.
    if let (Some(password), Some(own)) = (&config.sasl_super_password, users.get_mut("super")) {
        password.expose().clone_into(own);
    }
    if users.is_empty() {
        tracing::error!(
            section = config.sasl_server_config,
            "no client can log in: the JAAS section has no {USER}NAME option"
        );
    }
    if config.fips_mode && config.is_said("fips-mode") {
        tracing::warn!(
            "DIGEST-MD5 is not approved by FIPS; unlike Apache ZooKeeper 3.9.7, this server offers it with fips-mode=true"
        );
    }
    tracing::info!(users = users.len(), "SASL DIGEST-MD5 authentication is enabled");
    Ok(Some(Arc::new(Logins::new(Mechanism::Passwords { users, seed: rand::random() }, tolerant))))
}

/// A policy with the super users and the readers of this configuration.
pub(crate) fn with_digests(policy: &Policy, config: &Config) -> Arc<Policy> {
    let list = |digests: &Option<Secret>| {
        let entries = digests.iter().flat_map(|text| text.expose().split(',')).map(str::trim);
        entries.filter(|entry| !entry.is_empty()).map(String::from).collect()
    };

    Arc::new(Policy {
        super_digest: config.super_digest.as_ref().map(|digest| digest.expose().to_owned()),
        operator_digests: list(&config.operator_digests),
        reader_digests: list(&config.reader_digests),
        ..policy.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SystemProperties;
    use crate::security::jaas::{DIGEST, KERBEROS};

    fn logins(text: &str, more: &str) -> Result<Option<Arc<Logins>>, String> {
        logins_at("", text, more)
    }

    fn logins_at(prefix: &str, text: &str, more: &str) -> Result<Option<Arc<Logins>>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let text = format!("dataDir=/d\nclientPort=1\n{more}");
        let mut config = Config::parse(text.as_bytes(), "zoo.cfg".as_ref(), &SystemProperties::default()).unwrap();
        config.jaas_config_file = Some(format!("{prefix}{}", file.path().display()).into());
        of_clients(&config).map_err(|error| error.to_string())
    }

    #[test]
    fn users_are_those_of_the_section() {
        let digest = format!("{DIGEST} required user_bob=\"b\" other=\"c\";");
        let found = logins(&format!("Server {{ {digest} }};"), "").unwrap().unwrap();
        assert!(format!("{found:?}").contains("users: Some(1)"));
        let found = logins(&format!("Server {{ {digest} }};"), "SASLAuthenticationProvider.superPassword=s").unwrap();
        assert!(format!("{found:?}").contains("users: Some(1)"), "superPassword does not add a user");
        let plain = logins("Server { org.example.PlainLoginModule required user_bob=\"b\"; };", "").unwrap();
        assert!(format!("{plain:?}").contains("users: Some(1)"), "the class does not matter");
        assert!(logins("", "").unwrap().is_none(), "no section, no SASL");
        assert!(logins(&format!("Zk {{ {digest} }};"), "sasl.serverconfig=Zk").unwrap().is_some());
    }

    #[test]
    fn a_password_may_be_a_system_property_and_is_never_its_name() {
        let text = format!("Server {{ {DIGEST} required user_bob=\"${{bob.password}}\"; }};");
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let path = file.path().to_str().unwrap();
        let users_with = |more: &[(&str, &str)]| {
            let system = [("java.security.auth.login.config", path)].into_iter().chain(more.iter().copied());
            let config = Config::embedded(&SystemProperties::of(system)).unwrap();
            section(&config, "Server").map(|modules| users(modules.unwrap())["bob"].clone())
        };
        assert_eq!(users_with(&[("bob.password", "hush")]).unwrap(), "hush");
        let error = users_with(&[]).unwrap_err().to_string();
        assert!(error.contains("option user_bob") && !error.contains("bob.password"), "{error}");
    }

    #[test]
    fn the_path_may_have_the_prefixes_that_java_accepts() {
        let text = format!("Server {{ {DIGEST} required user_bob=\"b\"; }};");
        for prefix in ["", "=", "file:", "file://", "=file:"] {
            assert!(logins_at(prefix, &text, "").unwrap().is_some(), "{prefix}");
        }
    }

    #[test]
    fn an_unusable_section_is_rejected_at_startup() {
        let kerberos = |more: &str| logins(&format!("Server {{ {KERBEROS} required keyTab=\"/none\" {more}; }};"), "");
        assert!(kerberos("principal=\"zookeeper/h@A.COM\"").unwrap_err().contains("/none"));
        for unnamed in ["", "principal=\"*\""] {
            assert!(kerberos(unnamed).unwrap_err().contains("must name the service"));
        }
        assert!(logins("Server { com.acme.Login required; };", "").unwrap_err().contains("com.acme.Login"));
        assert!(logins("Server {", "").unwrap_err().contains("line 1"));
    }
}
