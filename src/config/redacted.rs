//! What a running server shows of its configuration: the text of zoo.cfg and what would be Java's system properties, both
//! without passwords. Knows no server and no socket.

use super::dynamic::put_line;
use super::families::AUTH_PROVIDER;
use super::keys::Entry;
use super::properties::{Properties, Property};
use super::servers::Ensemble;
use super::table::{Config, name};
use super::value::Reading;

/// Stands for a secret.
const HIDDEN: &str = "***";

impl Config {
    /// What zoo.cfg said at the start, a line for each key that counts; `None` without a file. A value is shown only where its key says
    /// that it is no secret: keys that nobody knows may be misspelled ones, and remarks may be old lines.
    pub fn shown_text(&self) -> Option<String> {
        let text = self.more.text.as_ref()?.expose();
        let is_open = |key: &str| match Entry::find(key) {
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
            put_line(&key, if is_open(&key) { &value } else { HIDDEN }, &mut out);
        }
        Some(out)
    }

    /// Keys that are system properties in the original and that somebody has said, with their values; secrets hidden.
    pub fn shown_properties(&self) -> Vec<(String, String)> {
        let said = self.effective().filter(|setting| setting.origin.is_some());
        let known = said.filter_map(|setting| {
            let name = setting.key.system_property()?.into_owned();
            let secret = matches!(setting.key.reading, Reading::Secret);
            Some((name, if secret { HIDDEN.to_owned() } else { setting.text }))
        });
        let named = |(key, value): (&String, &String)| (format!("zookeeper.{key}"), value.clone());
        let super_users = self.more.super_users.iter().map(named);
        // Nobody knows whether these are secrets.
        let unknown = self.more.unknown.keys().map(|key| (format!("zookeeper.{key}"), HIDDEN.to_owned()));
        known.chain(super_users).chain(unknown).collect()
    }

    /// Whether the port of the admin server was chosen by nobody: the server was told nothing at its start.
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
    fn properties_are_those_that_were_said() {
        let config = parsed("dataDir=/d\nsnapCount=7\nssl.keyStore.password=hush\nfoo=bar");
        let shown = config.shown_properties();
        let value = |name: &str| shown.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        assert_eq!(value("zookeeper.snapCount"), Some("7"));
        assert_eq!(value("zookeeper.ssl.keyStore.password"), Some("***"));
        assert_eq!(value("zookeeper.foo"), Some("***"));
        assert_eq!(value("dataDir"), None, "no property in the original");
    }
}
