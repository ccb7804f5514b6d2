//! krb5.conf, as MIT's documentation has it: the default realm, and where the KDCs of a realm are.

use crate::config::text;
use std::path::{Path, PathBuf};

/// How deep krb5.conf may include files that include files.
const INCLUDES_MAX: usize = 4;
/// Where a KDC listens, unless another port is named.
const PORT: u16 = 88;

#[derive(Default)]
pub struct Krb5Conf {
    /// In the order of the files, each with its section, its subsections and its name.
    values: Vec<(Vec<String>, String)>,
    /// The files that could not be read, and why.
    pub unread: Vec<(PathBuf, std::io::Error)>,
}

impl Krb5Conf {
    /// Reads a file with all that it includes.
    pub fn read(file: &Path) -> Self {
        let mut conf = Krb5Conf::default();
        conf.include(file, 0);
        conf
    }

    fn include(&mut self, file: &Path, depth: usize) {
        let read = if depth <= INCLUDES_MAX {
            text::read(file)
        } else {
            Err(std::io::Error::other("too many nested includes"))
        };
        let Ok(text) = read.map_err(|error| self.unread.push((file.to_owned(), error))) else { return };
        let mut place: Vec<String> = Vec::new();
        let mut lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])).peekable();
        while let Some(line) = lines.next() {
            match (line.split_once(char::is_whitespace), line.split_once('=')) {
                (Some(("include", file)), _) => self.include(file.trim().as_ref(), depth + 1),
                (Some(("includedir", folder)), _) => match included(folder.trim().as_ref()) {
                    Ok(files) => files.iter().for_each(|file| self.include(file, depth + 1)),
                    Err(error) => self.unread.push((folder.trim().into(), error)),
                },
                _ if line.starts_with('[') => {
                    place = line[1..].split(']').take(1).map(|name| name.trim().to_owned()).collect()
                }
                _ if line.starts_with('}') && place.len() > 1 => drop(place.pop()),
                (_, Some((name, value))) => {
                    let (name, value) = (name.trim().trim_end_matches('*').to_owned(), value.trim());
                    if value == "{" || value.is_empty() && lines.next_if_eq(&"{").is_some() {
                        place.push(name);
                    } else {
                        self.values.push(([&place[..], &[name]].concat(), value.trim_matches(['"', '\'']).to_owned()));
                    }
                }
                _ => {}
            }
        }
    }

    fn values(&self, place: &[&str]) -> Vec<&str> {
        self.values.iter().filter(|(at, _)| at == place).map(|(_, value)| value.as_str()).collect()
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
fn included(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let files = std::fs::read_dir(folder)?.flatten();
    let plain = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    let counts = |name: &str| plain(name) || name.ends_with(".conf") && !name.starts_with('.');
    let mut files: Vec<_> = files.filter(|file| file.file_name().to_str().is_some_and(counts)).collect();
    files.sort_by_key(|file| file.file_name());
    Ok(files.into_iter().map(|file| file.path()).collect())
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
    fn a_file_is_read_however_it_was_saved_or_it_is_reported() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"\xef\xbb\xbf[libdefaults]\r# f\xfcr\rdefault_realm* = A.COM\rinclude /nowhere\r")
            .unwrap();
        let conf = Krb5Conf::read(file.path());
        assert_eq!((conf.default_of("default_realm"), conf.unread[0].0.to_str()), (Some("A.COM"), Some("/nowhere")));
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
