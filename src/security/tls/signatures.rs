//! Makes and verifies the signatures of a handshake with OpenSSL. Must not depend on stores or on trust.

use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{HasPublic, Id, PKey, Private};
use openssl::rsa::Padding;
use openssl::sign::{RsaPssSaltlen, Signer, Verifier};
use openssl::x509::X509;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::sign::SigningKey;
use rustls::{CertificateError, DigitallySignedStruct, Error, ProtocolVersion, SignatureAlgorithm, SignatureScheme};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Method {
    Ecdsa(Nid),
    EdDsa,
    Pss,
    Pkcs1,
}

/// A signature scheme of TLS, with its type of key and its hash.
#[derive(Debug)]
struct Scheme(SignatureScheme, Id, Method, fn() -> MessageDigest);

/// In the order of preference. Rustls has no names for the schemes of RSA-PSS keys, and allows them only in TLS 1.3.
const SCHEMES: &[Scheme] = &[
    Scheme(SignatureScheme::ECDSA_NISTP256_SHA256, Id::EC, Method::Ecdsa(Nid::X9_62_PRIME256V1), MessageDigest::sha256),
    Scheme(SignatureScheme::ECDSA_NISTP384_SHA384, Id::EC, Method::Ecdsa(Nid::SECP384R1), MessageDigest::sha384),
    Scheme(SignatureScheme::ECDSA_NISTP521_SHA512, Id::EC, Method::Ecdsa(Nid::SECP521R1), MessageDigest::sha512),
    Scheme(SignatureScheme::ED25519, Id::ED25519, Method::EdDsa, MessageDigest::null),
    Scheme(SignatureScheme::ED448, Id::ED448, Method::EdDsa, MessageDigest::null),
    Scheme(SignatureScheme::RSA_PSS_SHA256, Id::RSA, Method::Pss, MessageDigest::sha256),
    Scheme(SignatureScheme::RSA_PSS_SHA384, Id::RSA, Method::Pss, MessageDigest::sha384),
    Scheme(SignatureScheme::RSA_PSS_SHA512, Id::RSA, Method::Pss, MessageDigest::sha512),
    Scheme(SignatureScheme::Unknown(0x0809), Id::RSA_PSS, Method::Pss, MessageDigest::sha256),
    Scheme(SignatureScheme::Unknown(0x080a), Id::RSA_PSS, Method::Pss, MessageDigest::sha384),
    Scheme(SignatureScheme::Unknown(0x080b), Id::RSA_PSS, Method::Pss, MessageDigest::sha512),
    Scheme(SignatureScheme::RSA_PKCS1_SHA256, Id::RSA, Method::Pkcs1, MessageDigest::sha256),
    Scheme(SignatureScheme::RSA_PKCS1_SHA384, Id::RSA, Method::Pkcs1, MessageDigest::sha384),
    Scheme(SignatureScheme::RSA_PKCS1_SHA512, Id::RSA, Method::Pkcs1, MessageDigest::sha512),
];

/// The schemes that are offered to peers. SHA-1 is never accepted in a handshake signature. It is listed because a Java
/// peer would otherwise withhold a certificate that is signed with it, and no log would give the reason.
pub(super) fn offered() -> Vec<SignatureScheme> {
    let for_certificates = [SignatureScheme::RSA_PKCS1_SHA1, SignatureScheme::ECDSA_SHA1_Legacy];
    SCHEMES.iter().map(|scheme| scheme.0).chain(for_certificates).collect()
}

pub(super) fn failed(error: ErrorStack) -> Error {
    Error::General(error.to_string())
}

impl Scheme {
    /// Whether TLS 1.3 would allow the type and the curve of the key. In TLS 1.2, the curve does not matter.
    fn fits(&self, key: &PKey<impl HasPublic>) -> bool {
        let curve = || key.ec_key().ok()?.group().curve_name();
        key.id() == self.1 && !matches!(self.2, Method::Ecdsa(wanted) if curve() != Some(wanted))
    }

    fn signer(&self, key: &PKey<Private>) -> Result<Signer<'static>, ErrorStack> {
        let mut signer = Signer::new(self.3(), key)?;
        if self.2 == Method::Pss {
            signer.set_rsa_padding(Padding::PKCS1_PSS)?;
            signer.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        Ok(signer)
    }
}

/// Verifies that the holder of the certificate has signed the handshake.
pub(super) fn verify(
    version: ProtocolVersion,
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let key = X509::from_der(certificate).and_then(|certificate| certificate.public_key());
    let key = key.map_err(|_| CertificateError::BadEncoding)?;
    let is_allowed = |scheme: &&Scheme| match version {
        ProtocolVersion::TLSv1_2 => key.id() == scheme.1,
        _ => scheme.fits(&key) && scheme.2 != Method::Pkcs1,
    };
    let scheme = SCHEMES.iter().find(|scheme| scheme.0 == signed.scheme).filter(is_allowed);
    let scheme = scheme.ok_or(rustls::PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    let is_valid = || {
        let mut verifier = Verifier::new(scheme.3(), &key)?;
        if scheme.2 == Method::Pss {
            verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
            verifier.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        verifier.verify_oneshot(signed.signature(), message)
    };
    match is_valid() {
        Ok(true) => Ok(HandshakeSignatureValid::assertion()),
        _ => Err(CertificateError::BadSignature.into()),
    }
}

/// A private key, with the schemes that it can sign.
#[derive(Debug)]
pub(super) struct Key(Vec<Signing>);

#[derive(Debug, Clone)]
struct Signing(&'static Scheme, PKey<Private>);

impl Key {
    /// `None` if TLS has no scheme for the key.
    pub(super) fn new(key: &PKey<Private>) -> Option<Key> {
        // An RSA-PSS key may be restricted to one hash.
        let schemes = SCHEMES.iter().filter(|scheme| scheme.fits(key) && scheme.signer(key).is_ok());
        Some(Key(schemes.map(|scheme| Signing(scheme, key.clone())).collect())).filter(|key| !key.0.is_empty())
    }
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn rustls::sign::Signer>> {
        Some(Box::new(self.0.iter().find(|signing| offered.contains(&signing.0.0))?.clone()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.0[0].0.1 {
            Id::EC => SignatureAlgorithm::ECDSA,
            Id::ED25519 => SignatureAlgorithm::ED25519,
            Id::ED448 => SignatureAlgorithm::ED448,
            _ => SignatureAlgorithm::RSA,
        }
    }
}

impl rustls::sign::Signer for Signing {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.0.signer(&self.1).and_then(|mut signer| signer.sign_oneshot_to_vec(message)).map_err(failed)
    }

    fn scheme(&self) -> SignatureScheme {
        self.0.0
    }
}
