//! An address, a network or an identity that the operator has blocked.

use std::fmt;
use std::net::IpAddr;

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
fn bits(address: IpAddr) -> (u128, u32) {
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

    /// Parses a list that was split at its commas, which the name in a certificate has too.
    pub(crate) fn parse_list(items: &[String]) -> Result<Vec<Self>, String> {
        let mut patterns = Vec::new();
        for item in items {
            match (Self::parse(item), patterns.last_mut()) {
                (Err(_), Some(ClientPattern::Identity(name))) if name.starts_with(X509) && item.contains('=') => {
                    name.extend([",", item])
                }
                (pattern, _) => patterns.push(pattern?),
            }
        }
        Ok(patterns)
    }

    pub(crate) fn matches(&self, address: IpAddr, identities: &[String]) -> bool {
        match self {
            ClientPattern::Identity(name) => identities.contains(name),
            ClientPattern::Network(network, host_bits) => {
                let [ours, theirs] = [*network, address].map(bits);
                ours.1 == theirs.1 && (ours.0 ^ theirs.0).unbounded_shr(*host_bits) == 0
            }
        }
    }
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
