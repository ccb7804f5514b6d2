//! An address, a network or an identity that the operator blocks or limits.

use super::subject;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const X509: &str = "x509:";
const SCHEMES: [&str; 3] = ["sasl:", "digest:", X509];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClientPattern {
    /// An address, and how many of its last bits may differ.
    Network(IpAddr, u32),
    /// As `top` shows it, such as `sasl:bob`.
    Identity(String),
}

/// The bits of an address, and their number.
pub(super) fn bits(address: IpAddr) -> (u128, u32) {
    match address.to_canonical() {
        IpAddr::V4(address) => (address.to_bits().into(), 32),
        IpAddr::V6(address) => (address.to_bits(), 128),
    }
}

impl ClientPattern {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if SCHEMES.iter().any(|scheme| text.strip_prefix(scheme).is_some_and(|name| !name.is_empty())) {
            return Ok(ClientPattern::Identity(text.to_owned()));
        }

        Self::network(text.strip_prefix("ip:").unwrap_or(text)).ok_or_else(|| {
            format!("{text:?} is not an IP address without a port, a network such as 10.1.0.0/16, or a sasl:, digest: or x509: name")
        })
    }

    fn network(text: &str) -> Option<Self> {
        let (address, prefix) = text.split_once('/').map_or((text, None), |(address, prefix)| (address, Some(prefix)));
        let address = address.parse::<IpAddr>().ok()?.to_canonical();
        let host_bits = prefix.map_or(Some(0), |prefix| bits(address).1.checked_sub(prefix.parse().ok()?))?;
        Some(ClientPattern::Network(address, host_bits))
    }

    /// A rate also takes the rare names that `top` can show, such as `super:`.
    pub(crate) fn of_rate(text: &str) -> Self {
        Self::parse(text).unwrap_or_else(|_| ClientPattern::Identity(text.to_owned()))
    }

    /// Parses a list that was split at its commas.
    pub(crate) fn parse_list(items: &[String]) -> Result<Vec<Self>, String> {
        join_subjects(items, |_, next| Self::parse(next).is_ok()).iter().map(|entry| Self::parse(entry)).collect()
    }

    /// The entries `client=rate` of a list that was split at its commas.
    pub(crate) fn rate_entries(items: &[String]) -> Vec<String> {
        join_subjects(items, |last, next| {
            let has_rate = last.rsplit_once('=').is_some_and(|(name, rate)| {
                rate.trim().parse::<u32>().is_ok() && !subject::is_attribute_type(name.trim_start_matches(X509).trim())
            });
            let is_client = |(name, value): (&str, &str)| Self::parse(name.trim()).is_ok() && !value.starts_with('#');
            has_rate || next.split_once('=').is_some_and(is_client)
        })
    }

    /// The same value for all patterns that match the same clients.
    pub(crate) fn canonical(self) -> Self {
        match self {
            ClientPattern::Network(address, host_bits) => {
                let (bits, width) = bits(address);
                let first = bits.unbounded_shr(host_bits).unbounded_shl(host_bits);
                let address = if width == 32 {
                    Ipv4Addr::from_bits(first as u32).into()
                } else {
                    Ipv6Addr::from_bits(first).into()
                };
                ClientPattern::Network(address, host_bits)
            }
            ClientPattern::Identity(name) if name.starts_with(X509) => {
                ClientPattern::Identity(subject::significant(&name).collect())
            }
            identity => identity,
        }
    }

    /// Why this pattern is almost surely a mistake that matches no client.
    pub(crate) fn flaw(&self) -> Option<&'static str> {
        match self {
            ClientPattern::Network(address, 0) if address.is_unspecified() || address.is_multicast() => {
                Some("no client has this address; a network needs its length, as in 10.1.0.0/16")
            }
            ClientPattern::Network(..) => None,
            ClientPattern::Identity(name) => identity_flaw(name),
        }
    }

    pub(crate) fn matches(&self, address: IpAddr, identities: &[String]) -> bool {
        match self {
            ClientPattern::Identity(name) if name.starts_with(X509) => {
                identities.iter().any(|identity| subject::significant(identity).eq(subject::significant(name)))
            }
            ClientPattern::Identity(name) => identities.contains(name),
            ClientPattern::Network(network, host_bits) => {
                let [ours, theirs] = [*network, address].map(bits);
                ours.1 == theirs.1 && (ours.0 ^ theirs.0).unbounded_shr(*host_bits) == 0
            }
        }
    }
}

/// Puts the subjects of certificates together again, which have commas too. `is_boundary` says whether an entry ends
/// between two items.
fn join_subjects(items: &[String], is_boundary: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    let mut last = "";

    for item in items {
        let may_continue = item.contains('=') || last.ends_with('\\');
        match entries.last_mut() {
            Some(entry) if entry.starts_with(X509) && may_continue && !is_boundary(last, item) => {
                entry.extend([",", item])
            }
            _ => entries.push(item.clone()),
        }
        last = item;
    }
    entries
}

fn identity_flaw(identity: &str) -> Option<&'static str> {
    let words = identity.split(|letter: char| letter.is_whitespace() || ";|，".contains(letter));
    if words.skip(1).any(|word| ClientPattern::parse(word).is_ok()) {
        return Some("separate entries by commas");
    }

    let is_invisible =
        |letter: char| letter.is_control() || matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}');
    Some(match identity.split_once(':').unwrap_or((identity, "")) {
        _ if identity == "digest" || identity.starts_with("super:") || identity.starts_with("key:") => return None,
        _ if ClientPattern::parse(identity).is_err() => {
            "write an IP address without a port, a network such as 10.1.0.0/16, or a sasl:, digest: or x509: name"
        }
        (_, name) if name.starts_with(char::is_whitespace) || name.contains(is_invisible) => {
            "remove the blank or invisible character"
        }
        ("x509", name) if subject::is_possible(name) => return None,
        ("x509", _) => {
            "write the whole subject as oxkeeper session shows it, such as x509:CN=a,O=b; in zoo.cfg, double each backslash"
        }
        ("digest", name) if name.contains(':') => "write only the user, without a password or a hash",
        (_, name) if name.contains(['*', '?']) => "there are no wildcards",
        (_, name) if name.starts_with(['"', '\'', '“', '„', '‘']) => "remove the quotes",
        (_, name) if name.contains(';') => "separate entries by commas",
        (_, name) if name.rsplit_once('=').is_some_and(|(_, rate)| rate.parse::<u32>().is_ok()) => {
            "a rate is not part of a name"
        }
        _ => return None,
    })
}

impl fmt::Display for ClientPattern {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClientPattern::Identity(name) => out.write_str(name),
            ClientPattern::Network(address, 0) => address.fmt(out),
            ClientPattern::Network(address, host_bits) => write!(out, "{address}/{}", bits(*address).1 - host_bits),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_matches_its_networks_and_names_and_nothing_else() {
        let items = ["10.1.0.0/16", "x509:CN=a", "O=b", "ip:::1", "sasl:bob"].map(String::from);
        let patterns = ClientPattern::parse_list(&items).unwrap();

        for (address, name, expected) in [
            ("::ffff:10.1.2.3", "", true),
            ("::1", "", true),
            ("10.2.0.0", "x509:CN=a,O=b", true),
            ("10.2.0.0", "x509:CN=a", false),
            ("0.0.0.1", "digest:bob", false),
        ] {
            let is_match = patterns.iter().any(|one| one.matches(address.parse().unwrap(), &[name.into()]));
            assert_eq!(is_match, expected, "{address} {name}");
        }
        for text in ["", "bob", "sasl:", "10.0.0.1/33", "10.0.0.1:5000"] {
            assert!(ClientPattern::parse(text).is_err(), "{text}");
        }
    }
}
