//! Finds the entry of `requestRate.identities` for a client, without a scan of all entries.

use super::client_pattern::{ClientPattern, bits};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Requests per second. The keys are canonical.
#[derive(Debug)]
pub(crate) struct ClientRates(BTreeMap<ClientPattern, u32>);

impl ClientRates {
    /// Of two entries for the same client, the later one counts.
    pub(crate) fn new(rates: impl IntoIterator<Item = (String, u32)>) -> Self {
        ClientRates(rates.into_iter().map(|(name, rate)| (ClientPattern::of_rate(&name).canonical(), rate)).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn of_identity(&self, name: &str) -> Option<u32> {
        self.0.get(&ClientPattern::Identity(name.to_owned()).canonical()).copied()
    }

    /// The rate of the smallest network that contains the address.
    pub(crate) fn of_address(&self, address: IpAddr) -> Option<u32> {
        (0..=bits(address).1)
            .find_map(|host_bits| self.0.get(&ClientPattern::Network(address, host_bits).canonical()))
            .copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_and_a_block_cover_the_same_clients() {
        for (entry, address, name, expected) in [
            ("10.9.0.4", "10.9.0.4", "", true),
            ("ip:10.9.0.4", "10.9.0.5", "", false),
            ("ip:10.9.0.4/24", "::ffff:10.9.0.200", "", true),
            ("10.9.0.0/24", "10.9.1.0", "", false),
            ("0.0.0.0/0", "::1", "", false),
            ("::/0", "fd00::1", "", true),
            ("ip:::1", "0:0:0:0:0:0:0:1", "", true),
            ("x509:CN = a, O = b", "::1", "x509:CN=a,O=b", true),
            ("x509:O=Acme\\,Inc.", "::1", "x509:O=Acme\\, Inc.", true),
            ("x509:CN=a b", "::1", "x509:CN=ab", false),
            ("sasl:a, b", "::1", "sasl:a,b", false),
        ] {
            let address = address.parse().unwrap();
            let rates = ClientRates::new([(entry.to_owned(), 5)]);

            assert_eq!(rates.of_identity(name).or(rates.of_address(address)).is_some(), expected, "{entry}");
            assert_eq!(ClientPattern::parse(entry).unwrap().matches(address, &[name.into()]), expected, "{entry}");
        }
    }
}
