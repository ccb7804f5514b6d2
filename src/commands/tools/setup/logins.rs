//! The JAAS files of the bundles. No I/O.

use std::collections::BTreeMap;

use crate::config::LoginModule;
use crate::config::jaas::Sections;
use crate::security::jaas::{DIGEST, USER};

/// The section with the clients' logins, in the file of an adopted ensemble and by default.
pub(super) const SERVER: &str = "Server";

fn adopted_users(adopted: &Sections) -> impl Iterator<Item = (&str, &String)> {
    let options = adopted.get(SERVER).into_iter().flatten().flat_map(|module| &module.options);
    options.filter_map(|(option, password)| Some((option.strip_prefix(USER)?, password)))
}

pub(super) fn adopted_password(adopted: &Sections, user: &str) -> Option<String> {
    adopted_users(adopted).find(|(name, _)| *name == user).map(|(_, password)| password.clone())
}

fn section(name: &str, class: &str, options: impl Iterator<Item = (String, String)>) -> String {
    let escaped =
        |value: &str| value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n").replace('\r', r"\r");
    let options = String::from_iter(options.map(|(option, value)| format!("\n    {option}=\"{}\"", escaped(&value))));
    format!("{name} {{\n  {class} required{options};\n}};\n")
}

/// Apache ZooKeeper reads the options of all modules of a section, so one module has them here.
pub(super) fn render(sections: &Sections) -> String {
    let of_section = |(name, modules): (&String, &Vec<LoginModule>)| {
        section(name, DIGEST, modules.iter().flat_map(|module| module.options.clone()))
    };
    sections.iter().map(of_section).collect()
}

/// The sections of a server: that of its clients, which it knows by `name`, and the adopted ones for the members.
pub(super) fn of_server(name: &str, passwords: &BTreeMap<String, String>, adopted: &Sections) -> String {
    let own = passwords.iter().map(|(user, password)| (user.as_str(), password));
    let users = BTreeMap::from_iter(adopted_users(adopted).chain(own));
    let options = users.into_iter().map(|(user, password)| (format!("{USER}{user}"), password.clone()));

    let mut others = adopted.clone();
    others.retain(|other, _| other != SERVER && other != name);
    section(name, DIGEST, options) + &render(&others)
}

pub(super) fn of_client(user: &str, password: &str) -> String {
    let options = [("username", user), ("password", password)];
    section("Client", DIGEST, options.into_iter().map(|(option, value)| (option.into(), value.into())))
}
