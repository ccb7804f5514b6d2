//! Renders zoo.cfg and the system properties for the admin commands, with secrets redacted.

use super::dynamic::put_line;
use super::families::AUTH_PROVIDER;
use super::keys::Entry;
use super::properties::{Properties, Property};
use super::servers::Ensemble;
use super::table::{Config, name};
use super::value::Reading;

/// The replacement for a secret value.
const HIDDEN: &str = "***";

impl Config {
    /// Returns the effective lines of zoo.cfg as it was loaded, with secrets redacted, or `None` if there was no file.
    ///
    /// Values of unknown keys are redacted too, because the key may be a misspelt password key. Comments are omitted,
    /// because they may contain old passwords.
    pub fn shown_text(&self) -> Option<String> {
        let text = self.more.text.as_ref()?.expose();
        let is_public = |key: &str| match Entry::find(key) {
            Some(entry) => !matches!(entry.key.reading, Reading::Secret),
            None => {
                Ensemble::owns(key)
                    || key.starts_with(AUTH_PROVIDER.prefix)
                    || self.more.super_users.contains_key(key)
                    || key == "version"
            }
        };
        let mut out = String::with_capacity(text.len());
        for Property { key, value, .. } in Properties::parse(text.as_bytes()).unwrap_or_default().entries {
            put_line(&key, if is_public(&key) { &value } else { HIDDEN }, &mut out);
        }
        Some(out)
    }

    /// Returns the explicitly set keys that are system properties in Apache ZooKeeper, as pairs of property name and
    /// value. Secrets are redacted.
    pub fn shown_properties(&self) -> Vec<(String, String)> {
        let explicit = self.effective().filter(|setting| setting.origin.is_some());
        let known = explicit.filter_map(|setting| {
            let name = setting.key.system_property()?.into_owned();
            let secret = matches!(setting.key.reading, Reading::Secret);
            Some((name, if secret { HIDDEN.to_owned() } else { setting.text }))
        });
        let named = |(key, value): (&String, &String)| (format!("zookeeper.{key}"), value.clone());
        let super_users = self.more.super_users.iter().map(named);
        // The value of an unknown key may be a secret.
        let unknown = self.more.unknown.keys().map(|key| (format!("zookeeper.{key}"), HIDDEN.to_owned()));
        known.chain(super_users).chain(unknown).collect()
    }

    /// Returns true if this is the built-in configuration and `admin.serverPort` was not set explicitly.
    pub fn is_embedded_admin_port(&self) -> bool {
        self.more.embedded && !self.is_said(name::admin_server_port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SystemProperties;
    use std::path::Path;

    fn parsed(text: &str) -> Config {
        Config::parse(text.as_bytes(), Path::new("zoo.cfg"), &SystemProperties::default()).unwrap()
    }

    #[test]
    fn secrets_are_hidden_however_they_are_written() {
        let text = "dataDir=/d\r# a remark\rssl.keyStore.password = hush\n#ssl.keyStore.password=hush\nssl.trustStore.password:hush\\\n   hush\n\
                    zookeeper.ssl.keyStore.password=hush\nssl.keystore.password=hush\nmetricsProvider.token=hush\ntickTime = 2000\n\
                    DigestAuthenticationProvider.superDigest super:hush\nssl.keyStore.password=hush\nsuperUser.a=bob\nserver.1=h:1:2";
        let config = parsed(text);
        let expected = "dataDir=/d\nssl.trustStore.password=***\nzookeeper.ssl.keyStore.password=***\nssl.keystore.password=***\n\
                        metricsProvider.token=***\ntickTime=2000\nDigestAuthenticationProvider.superDigest=***\n\
                        ssl.keyStore.password=***\nsuperUser.a=bob\nserver.1=h:1:2\n";
        assert_eq!(config.shown_text().unwrap(), expected);
        assert_eq!(Config::default().shown_text(), None);
    }

    #[test]
    fn explicitly_set_properties_are_listed() {
        let config = parsed("dataDir=/d\nsnapCount=7\nssl.keyStore.password=hush\nfoo=bar");
        let shown = config.shown_properties();
        let value = |name: &str| shown.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        assert_eq!(value("zookeeper.snapCount"), Some("7"));
        assert_eq!(value("zookeeper.ssl.keyStore.password"), Some("***"));
        assert_eq!(value("zookeeper.foo"), Some("***"));
        assert_eq!(value("dataDir"), None, "not a system property in Java");
    }
}
