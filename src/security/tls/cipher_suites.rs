//! The cipher suites and key exchange groups. Records are encrypted by ring. Must not depend on stores or settings.

use super::signatures::failed;
use openssl::bn::BigNumContext;
use openssl::derive::Deriver;
use openssl::ec::{EcGroup, EcKey, EcPoint, PointConversionForm};
use openssl::error::ErrorStack;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use rustls::crypto::{ActiveKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup, ring};
use rustls::{CipherSuiteCommon, Error, NamedGroup, PeerMisbehaved, SupportedCipherSuite, Tls12CipherSuite};
use std::sync::LazyLock;

/// The number of records that one side may encrypt with AES-GCM in TLS 1.2, which never renews a key. By default,
/// rustls closes the connection after 2^24 records, which busy members reach within hours. That default keeps the
/// probability of distinguishing full-length records from random data below 2^-60 (draft-irtf-cfrg-aead-limits, 5.1.1).
/// With this limit it is 2^-44, and lower for short records. NIST allows 2^32 records even with random nonces, and sets
/// no limit for counter nonces, which rustls uses (SP 800-38D, 8.3).
const RECORDS_MAX: u64 = 1 << 32;

/// The cipher suites in order of preference. For TLS 1.2, ChaCha20-Poly1305 is first, because it has no record limit.
static SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| {
    let mut suites = ring::DEFAULT_CIPHER_SUITES.to_vec();
    for suite in &mut suites {
        if let SupportedCipherSuite::Tls12(of) = *suite
            && of.common.confidentiality_limit < RECORDS_MAX
        {
            let common = CipherSuiteCommon { confidentiality_limit: RECORDS_MAX, ..of.common };
            *suite = SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common, ..*of })));
        }
    }
    let has_record_limit = |suite: &SupportedCipherSuite| matches!(suite, SupportedCipherSuite::Tls12(of) if of.common.confidentiality_limit == RECORDS_MAX);
    suites.sort_by_key(has_record_limit);
    suites
});

/// All supported suites and groups.
#[expect(deprecated)]
pub(super) fn algorithms() -> CryptoProvider {
    let mut provider = CryptoProvider { cipher_suites: SUITES.clone(), ..ring::default_provider() };
    provider.kx_groups.push(&P521);
    provider
}

/// In TLS 1.2, a server may present a P-521 certificate only to a client that offers this group (RFC 8422, 5.3).
#[derive(Debug)]
struct P521;

struct Exchange {
    group: EcGroup,
    private: PKey<Private>,
    public: Vec<u8>,
}

impl SupportedKxGroup for P521 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let start = || -> Result<Exchange, ErrorStack> {
            let (group, mut numbers) = (EcGroup::from_curve_name(Nid::SECP521R1)?, BigNumContext::new()?);
            let key = EcKey::generate(&group)?;
            let public = key.public_key().to_bytes(&group, PointConversionForm::UNCOMPRESSED, &mut numbers)?;
            Ok(Exchange { group, private: key.try_into()?, public })
        };
        Ok(Box::new(start().map_err(failed)?))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let derive = || -> Result<Vec<u8>, ErrorStack> {
            let mut numbers = BigNumContext::new()?;
            let point = EcPoint::from_bytes(&self.group, peer, &mut numbers)?;
            let peer = PKey::from_ec_key(EcKey::from_public_key(&self.group, &point)?)?;
            let mut deriver = Deriver::new(&self.private)?;
            // This validates the point.
            deriver.set_peer(&peer)?;
            deriver.derive_to_vec()
        };
        Ok(derive().map_err(|_| PeerMisbehaved::InvalidKeyShare)?.into())
    }

    fn pub_key(&self) -> &[u8] {
        &self.public
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// By default, rustls closes the connection after 2^24 records.
    #[test]
    fn tls_1_2_prefers_suites_without_a_record_limit_and_raises_the_limit_of_the_others() {
        let suites = algorithms().cipher_suites;
        let of_tls12 = suites.iter().filter_map(|suite| match suite {
            SupportedCipherSuite::Tls12(of) => Some(of.common.confidentiality_limit),
            SupportedCipherSuite::Tls13(_) => None,
        });
        let limits: Vec<u64> = of_tls12.collect();
        assert_eq!(limits, [u64::MAX, u64::MAX, 1 << 32, 1 << 32, 1 << 32, 1 << 32]);
        assert!(suites[0].tls13().is_some(), "the newer version renews its keys");
    }

    #[test]
    fn both_sides_of_a_p521_exchange_derive_one_secret() {
        let one = P521.start().unwrap();
        let other = P521.start_and_complete(one.pub_key()).unwrap();
        assert_eq!(one.complete(&other.pub_key).unwrap().secret_bytes(), other.secret.secret_bytes());
        assert!([&[0][..], &[4; 133]].iter().all(|point| P521.start_and_complete(point).is_err()));
    }
}
