//! krb5.conf, as MIT's documentation has it: the default realm, and where the KDCs of a realm are.

use std::path::{Path, PathBuf};

/// How deep krb5.conf may include files that include files.
const INCLUDES_MAX: usize = 4;
/// Where a KDC listens, unless another port is named.
const PORT: u16 = 88;

/// Values in the order of the files, each with its section, the groups that it stands in, and its name.
pub struct Krb5Conf(Vec<(Vec<String>, String)>);

impl Krb5Conf {
    /// With all that it includes. What cannot be read says nothing.
    pub fn read(file: &Path) -> Self {
        let mut conf = Krb5Conf(Vec::new());
        conf.include(file, 0);
        conf
    }

    fn include(&mut self, file: &Path, depth: usize) {
        let Some(text) = std::fs::read_to_string(file).ok().filter(|_| depth <= INCLUDES_MAX) else { return };
        let mut place: Vec<String> = Vec::new();
        let mut lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])).peekable();
        while let Some(line) = lines.next() {
            match (line.split_once(char::is_whitespace), line.split_once('=')) {
                (Some(("include", file)), _) => self.include(file.trim().as_ref(), depth + 1),
                (Some(("includedir", folder)), _) => {
                    included(folder.trim().as_ref()).iter().for_each(|file| self.include(file, depth + 1));
                }
                _ if line.starts_with('[') => place = line[1..].split(']').take(1).map(str::to_owned).collect(),
                _ if line.starts_with('}') && place.len() > 1 => drop(place.pop()),
                (_, Some((name, value))) => {
                    let (name, value) = (name.trim().to_owned(), value.trim());
                    if value == "{" || value.is_empty() && lines.next_if_eq(&"{").is_some() {
                        place.push(name);
                    } else {
                        self.0.push(([&place[..], &[name]].concat(), value.trim_matches(['"', '\'']).to_owned()));
                    }
                }
                _ => {}
            }
        }
    }

    fn values(&self, place: &[&str]) -> Vec<&str> {
        self.0.iter().filter(|(at, _)| at == place).map(|(_, value)| value.as_str()).collect()
    }

    /// The first value of `[libdefaults]`.
    pub fn default_of(&self, name: &str) -> Option<&str> {
        self.values(&["libdefaults", name]).first().copied()
    }

    /// Hosts and ports of the KDCs of a realm; not those behind a proxy for HTTPS.
    pub fn kdcs(&self, realm: &str) -> Vec<(String, u16)> {
        let values = self.values(&["realms", realm, "kdc"]);
        let named = values.iter().filter_map(|value| value.split('#').next());
        named.flat_map(|value| value.split([' ', '\t', ','])).filter_map(kdc).collect()
    }
}

/// `host`, `host:port` or `[address]:port`, by Heimdal's custom also behind `tcp/`.
pub fn kdc(text: &str) -> Option<(String, u16)> {
    let text = text.strip_prefix("tcp/").unwrap_or(text);
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => (host, port.parse().ok()?),
        _ => (text, PORT),
    };
    (!host.is_empty() && !host.contains('/')).then(|| (host.trim_matches(['[', ']']).to_owned(), port))
}

/// The files of a folder that MIT's library includes: not those that editors and packages leave behind.
fn included(folder: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let plain = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    let counts = |name: &str| plain(name) || name.ends_with(".conf") && !name.starts_with('.');
    let mut files: Vec<_> = files.filter(|file| file.file_name().to_str().is_some_and(counts)).collect();
    files.sort_by_key(|file| file.file_name());
    files.into_iter().map(|file| file.path()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_realm_is_that_of_the_libraries() {
        let text = "[logging]\ndefault_realm = NO\n[libdefaults]\n # x\n  default_realm = A.COM\n[realms]\n dns = x";
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        assert_eq!(Krb5Conf::read(file.path()).default_of("default_realm"), Some("A.COM"));
        assert_eq!(Krb5Conf::read(file.path()).default_of("dns"), None);
    }

    #[test]
    fn the_default_realm_may_stand_in_an_included_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        std::fs::create_dir(path("d")).unwrap();
        let realm = |name: &str| format!("[libdefaults]\ndefault_realm = {name}");
        for name in ["a.conf~", ".b.conf", "c.rpmsave", "d.conf", "e"] {
            std::fs::write(path("d").join(name), realm(name)).unwrap();
        }
        let read = |text: String| {
            std::fs::write(path("krb5.conf"), text).unwrap();
            Krb5Conf::read(&path("krb5.conf")).default_of("default_realm").map(str::to_owned)
        };
        assert_eq!(read(format!("includedir {}\n[libdefaults]", path("d").display())).as_deref(), Some("d.conf"));
        assert_eq!(read(format!("include {}", path("d/e").display())).as_deref(), Some("e"));
        let itself = format!("include {}\n{}", path("krb5.conf").display(), realm("A.COM"));
        assert_eq!(read(itself).as_deref(), Some("A.COM"), "an end is found");
    }

    #[test]
    fn kdcs_are_those_of_the_realm_in_their_order() {
        let text = "[realms]\n A.COM = {\n  kdc = 'one'\n  # kdc = none\n  names = {\n   kdc = none\n  }\n  \
                    kdc = tcp/two:750, [::1]:89 ::2 # none\n  kdc = https://proxy:443/KdcProxy\n }\n \
                    B.COM =\n {\n  kdc = other\n }\n[logging]\n kdc = FILE:/var/log/kdc";
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let conf = Krb5Conf::read(file.path());
        let expected = [("one", 88), ("two", 750), ("::1", 89), ("::2", 88)];
        assert_eq!(conf.kdcs("A.COM"), expected.map(|(host, port)| (host.to_owned(), port)));
        assert_eq!(conf.kdcs("B.COM"), [("other".to_owned(), 88)]);
        assert_eq!(conf.kdcs("C.COM"), []);
    }
}
