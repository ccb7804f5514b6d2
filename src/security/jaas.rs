//! Loads one section of the JAAS file (`java.security.auth.login.config`). The syntax is in `config::jaas`.

use crate::config::jaas::SyntaxError;
use crate::config::text::has_typographic_quotes;
use crate::config::{Config, LoginModule, Secret, jaas, text};
use crate::telemetry::admin::environment::{Environment, NOTHING};
use std::path::PathBuf;

/// The module that has names and passwords as options.
pub(crate) const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
/// The module for Kerberos.
pub(crate) const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule";
/// The prefix of an option that defines a user.
pub(crate) const USER: &str = "user_";
/// The system property that names the file.
pub(crate) const PROPERTY: &str = "java.security.auth.login.config";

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
    let mut warnings = Vec::new();
    let modules = section_with_warnings(config, name, &mut warnings);
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    modules
}

/// Like [`section`], but logs nothing.
pub(crate) fn section_with_warnings(
    config: &Config,
    name: &str,
    warnings: &mut Vec<String>,
) -> Result<Option<Vec<LoginModule>>, String> {
    let Some(file) = file(config) else { return Ok(None) };
    let invalid = |why: String| format!("the JAAS file {}: {why}", file.display());
    let text = text::read(&file).map_err(|error| invalid(error.to_string()))?;
    let mut sections = jaas::parse_explained(&text).map_err(|SyntaxError { section_line, line, expected }| {
        invalid(format!(
            "syntax error on line {line}, in the section that begins on line {section_line}: expected {expected}"
        ))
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
        let of_option = |why: &str| invalid(format!("section {name}, option {}: {why}", option.escape_debug()));
        warnings.extend(mistake(value).map(of_option));

        *value = jaas::expand(value, property).map_err(|named| {
            let is_public = ["keyTab", "principal", "ticketCache", "username"].contains(&option.as_str());
            let named = if is_public { &named } else { "its ${...}" };
            of_option(&format!("cannot expand {named}: the system property is empty or not set (-Dname=value)"))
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

/// Why a value is probably not what was meant.
fn mistake(value: &str) -> Option<&'static str> {
    if has_typographic_quotes(value) {
        Some("the typographic quotes are part of the value; replace them with \"")
    } else if value.contains(char::is_control) {
        Some("a line break or control character is part of the value; keep it on one line, and double each backslash")
    } else {
        None
    }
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
