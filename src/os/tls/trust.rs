//! Whom TLS trusts, by the rules of Java's trust manager: who is in the trust store itself, and whom somebody in it has signed for.
//! Paths are checked by webpki. It knows no certificates of version 1, which `openssl x509 -req` makes as a rule and Java takes:
//! their paths are checked here.

use super::element;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use std::collections::HashSet;
use std::sync::Arc;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{BasicConstraints, ParsedExtension};
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

/// Judges the certificates of clients.
#[derive(Debug)]
pub struct Trust {
    /// `None` where nobody in the store may sign for others.
    paths: Option<Arc<dyn ClientCertVerifier>>,
    /// Who may.
    roots: Arc<RootCertStore>,
    /// Everybody: a client chooses its certificate by these names.
    hints: Vec<DistinguishedName>,
    trusted: HashSet<Vec<u8>>,
    algorithms: WebPkiSupportedAlgorithms,
    /// Whether a client without a certificate is sent away.
    mandatory: bool,
}

fn refused(why: CertificateError) -> Error {
    Error::InvalidCertificate(why)
}

fn parse<'a>(certificate: &'a [u8]) -> Result<X509Certificate<'a>, Error> {
    let parsed = X509Certificate::from_der(certificate);
    parsed.map(|(_, certificate)| certificate).map_err(|_| refused(CertificateError::BadEncoding))
}

/// Whether a certificate of the trust store stands for those that it has signed. The first versions cannot say.
fn may_sign(issuer: &X509Certificate<'_>) -> bool {
    let may = || issuer.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
    issuer.version() != X509Version::V3 || issuer.is_ca() && may()
}

/// The same of one that a client brought, with so many others between the two. What limits it in any other way is not understood here.
fn may_sign_between(issuer: &X509Certificate<'_>, between: usize) -> bool {
    let is_far_enough =
        |constraints: &BasicConstraints| constraints.path_len_constraint.is_none_or(|most| between <= most as usize);
    issuer.is_ca()
        && may_sign(issuer)
        && issuer.basic_constraints().is_ok_and(|found| found.is_some_and(|found| is_far_enough(found.value)))
        && issuer.extensions().iter().all(|extension| match extension.parsed_extension() {
            ParsedExtension::BasicConstraints(_) | ParsedExtension::KeyUsage(_) => true,
            ParsedExtension::NameConstraints(_) | ParsedExtension::ExtendedKeyUsage(_) => false,
            _ => !extension.critical,
        })
}

/// webpki ignores keyUsage (RFC 5280 6.1.4, RFC 8446 4.4.2.2). Returns those of `chain` that may sign certificates.
fn check_key_usage<'a>(certificate: &[u8], chain: &[CertificateDer<'a>]) -> Result<Vec<CertificateDer<'a>>, Error> {
    if !parse(certificate)?.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.digital_signature())) {
        return Err(refused(CertificateError::InvalidPurpose));
    }
    Ok(chain.iter().filter(|issuer| parse(issuer).is_ok_and(|issuer| may_sign(&issuer))).cloned().collect())
}

fn has_signed(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    issuer.subject().as_raw() == certificate.issuer().as_raw()
        && certificate.verify_signature(Some(issuer.public_key())).is_ok()
}

impl Trust {
    /// By the certificates of a trust store.
    pub fn new(
        trusted: Vec<CertificateDer<'static>>,
        mandatory: bool,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        let (mut all, mut roots) = (RootCertStore::empty(), RootCertStore::empty());
        // One that cannot be read vouches for nobody.
        let (taken, _) = all.add_parsable_certificates(trusted.iter().cloned());
        if taken == 0 {
            return Err("the trust store contains no readable certificate".into());
        }
        // A client that stands in the store itself must not make others: webpki would let it.
        roots.add_parsable_certificates(
            trusted.iter().filter(|one| parse(one).is_ok_and(|one| may_sign(&one))).cloned(),
        );
        let roots = Arc::new(roots);
        let paths = (!roots.is_empty())
            .then(|| WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build())
            .transpose();
        Ok(Trust {
            roots,
            hints: all.subjects(),
            paths: paths.map_err(|error| error.to_string())?,
            trusted: trusted.into_iter().map(|certificate| certificate.to_vec()).collect(),
            algorithms: provider.signature_verification_algorithms,
            mandatory,
        })
    }

    /// Whether somebody in the store has signed for a certificate of version 1, which says nothing of what it is for: at once, or
    /// through the chain that came with it.
    fn verify_old(&self, certificate: &[u8], chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Error> {
        let now = ASN1Time::from_timestamp(i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
        let now = now.map_err(|_| refused(CertificateError::BadEncoding))?;
        let unknown = || refused(CertificateError::UnknownIssuer);
        let mut certificate = parse(certificate)?;
        for between in 0.. {
            if now < certificate.validity().not_before {
                return Err(refused(CertificateError::NotValidYet));
            }
            if now > certificate.validity().not_after {
                return Err(refused(CertificateError::Expired));
            }
            let mut trusted = self.trusted.iter().filter_map(|issuer| parse(issuer).ok());
            if trusted.any(|issuer| may_sign(&issuer) && has_signed(&issuer, &certificate)) {
                break;
            }
            let issuer = parse(chain.get(between).ok_or_else(unknown)?)?;
            if !may_sign_between(&issuer, between) || !has_signed(&issuer, &certificate) {
                return Err(unknown());
            }
            certificate = issuer;
        }
        Ok(())
    }

    /// Whether a handshake of TLS 1.2 was signed with the key of a certificate of version 1.
    fn verify_with_key(&self, message: &[u8], key: &[u8], signed: &DigitallySignedStruct) -> Result<(), Error> {
        let bad = || refused(CertificateError::BadSignature);
        let (method, bits) = element(key, 0x30).and_then(|(key, _)| element(key, 0x30)).ok_or_else(bad)?;
        // In front of the bits stands how many of the last byte do not count: none.
        let bits = element(bits, 0x03).and_then(|(bits, _)| bits.strip_prefix(&[0])).ok_or_else(bad)?;
        let scheme = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        // The scheme leaves open which curve it is.
        let mut algorithms = scheme.into_iter().flat_map(|(_, algorithms)| *algorithms);
        let is_valid = algorithms.any(|algorithm| {
            algorithm.public_key_alg_id().as_ref() == method
                && algorithm.verify_signature(bits, message, signed.signature()).is_ok()
        });
        if is_valid { Ok(()) } else { Err(bad()) }
    }

    fn verify_1_2(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match is_old(certificate) {
            true => {
                self.verify_with_key(message, parse(certificate)?.public_key().raw, signed)?;
                Ok(HandshakeSignatureValid::assertion())
            }
            false => verify_tls12_signature(message, certificate, signed, &self.algorithms),
        }
    }

    fn verify_1_3(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match is_old(certificate) {
            true => {
                let certificate = parse(certificate)?;
                let key = SubjectPublicKeyInfoDer::from(certificate.public_key().raw);
                verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
            }
            false => verify_tls13_signature(message, certificate, signed, &self.algorithms),
        }
    }
}

fn is_old(certificate: &CertificateDer<'_>) -> bool {
    parse(certificate).is_ok_and(|certificate| certificate.version().0 == 0)
}

impl ClientCertVerifier for Trust {
    fn client_auth_mandatory(&self) -> bool {
        self.mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.trusted.contains(&certificate[..]) {
            return Ok(ClientCertVerified::assertion());
        }
        match is_old(certificate) {
            true => self.verify_old(certificate, chain, now).map(|()| ClientCertVerified::assertion()),
            false => match &self.paths {
                Some(paths) => paths.verify_client_cert(certificate, &check_key_usage(certificate, chain)?, now),
                None => Err(refused(CertificateError::UnknownIssuer)),
            },
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_1_2(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_1_3(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The side that dials judges who was dialled. Whether he is who he should be is asked behind the handshake: a member may have several
/// names.
impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.trusted.contains(&certificate[..]) {
            match is_old(certificate) {
                true => self.verify_old(certificate, chain, now)?,
                false => {
                    let (parsed, chain) =
                        (ParsedCertificate::try_from(certificate)?, &check_key_usage(certificate, chain)?);
                    verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, self.algorithms.all)?;
                }
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_1_2(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_1_3(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::super::algorithms;
    use super::*;
    use rustls::pki_types::pem::PemObject;
    use std::time::Duration;

    /// Made by openssl: a root; one between; a client of version 1 signed by that; a client that signed itself and may sign for nobody;
    /// another for whom it did.
    fn certificates() -> Vec<CertificateDer<'static>> {
        let read: Result<_, _> = CertificateDer::pem_slice_iter(include_bytes!("testdata/paths.pem")).collect();
        read.unwrap()
    }

    fn takes(trust: &Trust, certificate: &CertificateDer<'_>, chain: &[&CertificateDer<'static>]) -> bool {
        let chain: Vec<_> = chain.iter().map(|one| (*one).clone()).collect();
        let now = UnixTime::since_unix_epoch(Duration::from_secs(2_000_000_000));
        trust.verify_client_cert(certificate, &chain, now).is_ok()
    }

    #[test]
    fn a_client_in_the_store_vouches_for_nobody_else() {
        let [root, _, _, lone, minted] = &certificates()[..] else { panic!() };
        for store in [vec![lone.clone()], vec![root.clone(), lone.clone()]] {
            let trust = Trust::new(store.clone(), true, &Arc::new(algorithms())).unwrap();
            assert!(takes(&trust, lone, &[]));
            assert!(!takes(&trust, minted, &[]) && !takes(&trust, minted, &[lone]));
            assert_eq!(trust.hints.len(), store.len(), "it finds its name among those asked for");
        }
    }

    #[test]
    fn a_key_is_used_only_as_its_certificate_allows() {
        let read: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(include_bytes!("testdata/key-usage.pem")).collect();
        let [root, signer, crl_signer, client, by_crl_signer, for_key_agreement] = &read.unwrap()[..] else { panic!() };
        let trust = Trust::new(vec![root.clone()], true, &Arc::new(algorithms())).unwrap();
        assert!(takes(&trust, client, &[crl_signer, signer]));
        assert!(!takes(&trust, by_crl_signer, &[crl_signer]) && !takes(&trust, for_key_agreement, &[signer]));
    }

    #[test]
    fn paths_of_version_1_are_followed_through_the_clients_chain() {
        let [root, between, old, lone, _] = &certificates()[..] else { panic!() };
        let trust = Trust::new(vec![root.clone()], true, &Arc::new(algorithms())).unwrap();
        assert!(takes(&trust, old, &[between]) && takes(&trust, old, &[between, root]));
        assert!(!takes(&trust, old, &[]) && !takes(&trust, old, &[lone]) && !takes(&trust, old, &[lone, between]));
        let other = Trust::new(vec![lone.clone()], true, &Arc::new(algorithms())).unwrap();
        assert!(!takes(&other, old, &[between, root]));
    }
}
