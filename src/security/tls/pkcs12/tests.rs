//! Stores that OpenSSL, keytool and Bouncy Castle have written.

use super::*;
use crate::security::tls::testing::{CA, request};
use openssl::hash::MessageDigest;
use openssl::pkcs12::Pkcs12;
use openssl::stack::Stack;

/// A store with one key, its certificate and its CA.
fn store(scheme: Nid, mac: MessageDigest, password: &str) -> Vec<u8> {
    LazyLock::force(&LEGACY_CIPHERS);
    let own = request("own", "").by(&request("root", CA).self_signed());
    let (mut builder, mut issuers) = (Pkcs12::builder(), Stack::new().unwrap());
    issuers.push(own.chain[1].clone()).unwrap();
    builder.name("own").pkey(&own.key).cert(&own.chain[0]).ca(issuers);
    builder.key_algorithm(scheme).cert_algorithm(scheme).key_iter(3).mac_md(mac).mac_iter(3);
    builder.build2(password).unwrap().to_der().unwrap()
}

#[test]
fn every_encryption_scheme_is_read_with_its_password_only() {
    let schemes = [
        Nid::AES_128_CBC,
        Nid::AES_256_CBC,
        Nid::DES_EDE3_CBC,
        Nid::RC2_CBC,
        Nid::PBE_WITHSHA1AND3_KEY_TRIPLEDES_CBC,
        Nid::PBE_WITHSHA1AND2_KEY_TRIPLEDES_CBC,
        Nid::PBE_WITHSHA1AND128BITRC2_CBC,
        Nid::PBE_WITHSHA1AND40BITRC2_CBC,
        Nid::PBE_WITHSHA1AND128BITRC4,
        Nid::PBE_WITHSHA1AND40BITRC4,
        Nid::PBEWITHMD5ANDDES_CBC,
        Nid::PBEWITHMD5ANDRC2_CBC,
        Nid::PBEWITHSHA1ANDDES_CBC,
        Nid::PBEWITHSHA1ANDRC2_CBC,
    ];
    let macs = [MessageDigest::sha1(), MessageDigest::sha256(), MessageDigest::sha512()];
    for (scheme, mac) in schemes.into_iter().zip(macs.into_iter().cycle()) {
        for password in ["", "sesame", &"grün".repeat(20)] {
            let bytes = store(scheme, mac, password);
            let Contents { identities, trusted } = read(&bytes, password).unwrap();
            let [Identity { key, chain }] = &identities[..] else { panic!("{scheme:?}: {identities:?}") };
            assert!(chain[0].x509.public_key().unwrap().public_eq(key));
            assert_eq!((chain.len(), trusted.len()), (2, 0));
            assert_eq!(read(&bytes, "other").err().unwrap(), WRONG_PASSWORD);
        }
    }
}

/// Keytool wrote the file with the algorithms of Java 8. The CA of the first key has an alias.
#[test]
fn all_keys_are_read_and_only_certificate_entries_are_trusted() {
    let contents = read(include_bytes!("../testdata/two-keys.p12"), "password").unwrap();
    let names = |chain: &[Certificate]| Vec::from_iter(chain.iter().map(Certificate::name)).join(" ").replace('"', "");
    assert_eq!(Vec::from_iter(contents.identities.iter().map(|one| names(&one.chain))), ["CN=own CN=ca", "CN=second"]);
    assert_eq!(names(&contents.trusted), "CN=10.0.0.1");
}

#[test]
fn a_flipped_bit_is_detected_or_harmless() {
    let whole = store(Nid::AES_256_CBC, MessageDigest::sha256(), "sesame");
    let chain = |bytes: &[u8]| read(bytes, "sesame").ok().map(|mut contents| contents.identities.remove(0).chain);
    let expected = chain(&whole).unwrap();
    for at in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[at] ^= 1 << (at % 8);
        assert!(chain(&bytes).is_none_or(|found| found == expected), "{at}");
    }
}

#[test]
fn an_excessive_iteration_count_is_refused() {
    // pbeWithSHAAnd3-KeyTripleDES-CBC with an empty salt and 2^24 iterations.
    let algorithm = b"\x30\x16\x06\x0a\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01\x03\x30\x08\x04\0\x02\x04\x01\0\0\0";
    let result = Password::new("sesame").decrypt(&Value::parse(algorithm).unwrap(), &[0; 8]);
    assert!(matches!(result, Err(Error::TooCostly)), "{result:?}");
}
