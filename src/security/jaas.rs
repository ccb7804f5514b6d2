//! Loads one section of the JAAS file (`java.security.auth.login.config`). The syntax is in `config::jaas`.

use crate::config::{Config, LoginModule, Secret, jaas, text};
use crate::telemetry::admin::environment::{Environment, NOTHING};
use std::path::PathBuf;

/// The module that has names and passwords as options.
pub(crate) const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
/// The module for Kerberos.
pub(crate) const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule";
/// The prefix of an option that defines a user.
pub(crate) const USER: &str = "user_";

/// The path of the JAAS file. As in Java, the property may be a `file:` URL, and may begin with `=` (use only this
/// file).
pub(crate) fn file(config: &Config) -> Option<PathBuf> {
    let written = config.jaas_config_file.as_ref()?.to_string_lossy();
    let location = written.strip_prefix('=').unwrap_or(&written);
    let path = location.strip_prefix("file:").map(|path| path.strip_prefix("//").unwrap_or(path));
    Some(path.unwrap_or(location).into())
}

/// The modules of a section; `None` without a file, or without the section in it.
pub(crate) fn section(config: &Config, name: &str) -> Result<Option<Vec<LoginModule>>, String> {
    let Some(file) = file(config) else { return Ok(None) };
    let invalid = |why: String| format!("the JAAS file {}: {why}", file.display());
    let text = text::read(&file).map_err(|error| invalid(error.to_string()))?;
    let mut sections = jaas::parse(&text).map_err(|line| {
        invalid(format!("syntax error in the section that begins on line {line}; expected `Name {{ Module required name=\"value\"; }};`"))
    })?;
    let Some(mut modules) = sections.remove(name) else { return Ok(None) };
    // The properties that a JVM predefines, such as `user.home` and `java.io.tmpdir`.
    let machine = Environment::of_this_process().entries;
    let predefined = |name: &str| machine.iter().find(|(key, value)| *key == name && value != NOTHING);
    let property = |name: &str| {
        let given = config.more.system.get(name).map(Secret::expose);
        given.or_else(|| predefined(name).map(|(_, value)| value.as_str()))
    };
    for (option, value) in modules.iter_mut().flat_map(|module| &mut module.options) {
        if has_typographic_quotes(value) {
            tracing::warn!(?file, option, "the typographic quotes are part of the value; replace them with \"");
        }
        *value = jaas::expand(value, property).map_err(|named| {
            invalid(format!("cannot expand {named}: the system property is empty or not set (-Dname=value)"))
        })?;
    }
    // Apache ZooKeeper reads names and passwords from the options of any module, such as Kafka's PlainLoginModule.
    let has_passwords =
        |module: &LoginModule| module.options.keys().any(|name| name.starts_with(USER) || name == "password");
    match modules.iter().find(|module| ![DIGEST, KERBEROS].contains(&module.class.as_str()) && !has_passwords(module)) {
        Some(other) => Err(invalid(format!(
            "the section {name} uses the unsupported login module {}; use {KERBEROS}, or any module with {USER}NAME options",
            other.class
        ))),
        None => Ok(Some(modules)),
    }
}

/// Word processors and web pages substitute these for straight quotes. Java treats them as part of the value.
fn has_typographic_quotes(value: &str) -> bool {
    value.starts_with(['“', '”', '„', '‘']) && value.ends_with(['”', '“', '’'])
}

/// The Kerberos module of a section.
pub(crate) fn kerberos(modules: &[LoginModule]) -> Option<&LoginModule> {
    modules.iter().find(|module| module.class == KERBEROS)
}

/// The options `username` and `password`, with which a client or a learner logs in.
pub(crate) fn password(modules: &[LoginModule]) -> Option<(String, String)> {
    modules
        .iter()
        .find_map(|module| Some((module.options.get("username")?.clone(), module.options.get("password")?.clone())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typographic_quotes_are_kept_and_recognized() {
        let sections = jaas::parse("Server { a.B required user_a=“hush” user_b=\"it’s\"; };").unwrap();
        let found =
            Vec::from_iter(sections["Server"][0].options.values().map(|it| (&**it, has_typographic_quotes(it))));
        assert_eq!(found, [("“hush”", true), ("it’s", false)]);
    }
}
