//! The password-based MACs and encryption schemes of PKCS12 stores (RFC 7292, RFC 8018). OpenSSL supplies the hashes,
//! the ciphers, PBKDF2 and scrypt.

use super::ber::Value;
use super::{Error, ITERATIONS_MAX};
use crate::security::hash::{constant_time_eq, hmac};
use openssl::cipher::Cipher;
use openssl::cipher_ctx::CipherCtx;
use openssl::error::ErrorStack;
use openssl::hash::{Hasher, MessageDigest};
use openssl::nid::Nid;
use openssl::pkcs5::{pbkdf2_hmac, scrypt};

/// The limit for the sum of all iteration counts in a store, which may have any number of encrypted parts.
const TOTAL_ITERATIONS_MAX: u32 = 10 * ITERATIONS_MAX;
const SCRYPT_BYTES_MAX: u64 = 1 << 30;
const KEY_BYTES_MAX: usize = 256;
const SCRYPT: &str = "1.3.6.1.4.1.11591.4.11";

/// The ID byte of the PKCS12 key derivation (RFC 7292, B.3).
#[derive(Clone, Copy)]
enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// A cipher with its key and its initialization vector.
type Decryption = (Cipher, Vec<u8>, Vec<u8>);

/// The password of one store, in the encodings of PKCS5 and of PKCS12.
pub(super) struct Password<'a> {
    utf8: &'a [u8],
    utf16: Vec<u8>,
    iterations_left: u32,
}

impl<'a> Password<'a> {
    pub fn new(text: &'a str) -> Self {
        let utf16 = text.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect();
        Password { utf8: text.as_bytes(), utf16, iterations_left: TOTAL_ITERATIONS_MAX }
    }

    /// The empty password without its terminator, as some programs encode it.
    pub fn absent() -> Self {
        Password { utf16: Vec::new(), ..Self::new("") }
    }

    /// Checks an iteration count against both limits.
    fn spend(&mut self, iterations: u32) -> Result<u32, Error> {
        let left = self.iterations_left.checked_sub(iterations).filter(|_| iterations <= ITERATIONS_MAX);
        self.iterations_left = left.ok_or(Error::TooCostly)?;
        if iterations == 0 { Err(Error::Damaged) } else { Ok(iterations) }
    }

    /// Verifies the `MacData` of a store.
    pub fn verify(&mut self, mac_data: &Value<'_>, content: &[u8]) -> Result<(), Error> {
        let (digest_info, salt) = (mac_data.child(0)?, mac_data.child(1)?.octets()?);
        let (algorithm, expected) = (digest_info.child(0)?, digest_info.child(1)?.octets()?);
        let (hash, key) = if algorithm.type_nid()? == Nid::PBMAC1 {
            let parameters = algorithm.child(1)?;
            let hash = hash_of(&parameters.child(1)?)?;
            (hash, self.derive_pkcs5(&parameters.child(0)?, hash.size())?)
        } else {
            let hash = hash_of(&algorithm)?;
            let iterations = self.spend(mac_data.optional(2)?.map_or(Ok(1), |count| count.integer())?)?;
            (hash, self.derive_pkcs12(hash, &salt, iterations, Purpose::Mac, hash.size())?)
        };
        let found = hmac(hash, &key, &[content]).ok_or_else(|| unsupported(&algorithm))?;
        if constant_time_eq(&found, &expected) { Ok(()) } else { Err(Error::WrongPassword) }
    }

    /// Decrypts a key or a group of bags with the scheme that `algorithm` identifies.
    pub fn decrypt(&mut self, algorithm: &Value<'_>, ciphertext: &[u8]) -> Result<Vec<u8>, Error> {
        let parameters = &algorithm.child(1)?;
        let (cipher, key, iv) = match algorithm.type_nid()? {
            Nid::PBES2 => self.pbes2(parameters),
            Nid::PBE_WITHSHA1AND3_KEY_TRIPLEDES_CBC => self.pkcs12_pbe(parameters, "DES-EDE3-CBC"),
            Nid::PBE_WITHSHA1AND2_KEY_TRIPLEDES_CBC => self.pkcs12_pbe(parameters, "DES-EDE-CBC"),
            Nid::PBE_WITHSHA1AND128BITRC2_CBC => self.pkcs12_pbe(parameters, "RC2-CBC"),
            Nid::PBE_WITHSHA1AND40BITRC2_CBC => self.pkcs12_pbe(parameters, "RC2-40-CBC"),
            Nid::PBE_WITHSHA1AND128BITRC4 => self.pkcs12_pbe(parameters, "RC4"),
            Nid::PBE_WITHSHA1AND40BITRC4 => self.pkcs12_pbe(parameters, "RC4-40"),
            Nid::PBEWITHMD5ANDDES_CBC => self.pbes1(parameters, MessageDigest::md5(), "DES-CBC"),
            Nid::PBEWITHMD5ANDRC2_CBC => self.pbes1(parameters, MessageDigest::md5(), "RC2-64-CBC"),
            Nid::PBEWITHSHA1ANDDES_CBC => self.pbes1(parameters, MessageDigest::sha1(), "DES-CBC"),
            Nid::PBEWITHSHA1ANDRC2_CBC => self.pbes1(parameters, MessageDigest::sha1(), "RC2-64-CBC"),
            _ => Err(unsupported(algorithm)),
        }?;
        // OpenSSL's bindings panic on a short key or IV. Key wrap ciphers have no IV in their parameters.
        let iv = Some(&iv[..]).filter(|iv| !iv.is_empty());
        if key.len() != cipher.key_length() || iv.is_some_and(|iv| iv.len() != cipher.iv_length()) {
            return Err(Error::Damaged);
        }
        let (mut context, mut plaintext) = (CipherCtx::new()?, Vec::new());
        context.decrypt_init(Some(&cipher), Some(&key), iv)?;
        context.cipher_update_vec(ciphertext, &mut plaintext).map_err(|_| Error::WrongPassword)?;
        context.cipher_final_vec(&mut plaintext).map_err(|_| Error::WrongPassword)?;
        Ok(plaintext)
    }

    /// RFC 8018, 6.1.
    fn pbes1(&mut self, parameters: &Value<'_>, hash: MessageDigest, cipher: &str) -> Result<Decryption, Error> {
        let (salt, iterations) = (parameters.child(0)?.octets()?, self.spend(parameters.child(1)?.integer()?)?);
        let derived = hash_repeatedly(hash, &[self.utf8, &salt].concat(), iterations)?;
        Ok((fetch(cipher)?, derived[..8].to_vec(), derived[8..16].to_vec()))
    }

    /// RFC 8018, 6.2.
    fn pbes2(&mut self, parameters: &Value<'_>) -> Result<Decryption, Error> {
        let (derivation, scheme) = (parameters.child(0)?, parameters.child(1)?);
        let (name, iv) = match (scheme.type_nid()?, scheme.optional(1)?) {
            (Nid::UNDEF, _) => return Err(unsupported(&scheme)),
            // The version of RC2 encodes its key size (RFC 8018, B.2.3).
            (Nid::RC2_CBC, Some(rc2)) => match rc2.child(0)?.integer()? {
                160 => ("RC2-40-CBC", rc2.optional(1)?),
                120 => ("RC2-64-CBC", rc2.optional(1)?),
                _ => ("RC2-CBC", rc2.optional(1)?),
            },
            (_, Some(other)) if other.is_sequence() => return Err(unsupported(&scheme)),
            (nid, iv) => (nid.short_name()?, iv),
        };
        let cipher = fetch(name)?;
        let key = self.derive_pkcs5(&derivation, cipher.key_length())?;
        Ok((cipher, key, iv.map_or(Ok(Vec::new()), |iv| iv.octets())?))
    }

    /// RFC 7292, appendix C.
    fn pkcs12_pbe(&mut self, parameters: &Value<'_>, cipher: &str) -> Result<Decryption, Error> {
        let (salt, iterations) = (parameters.child(0)?.octets()?, self.spend(parameters.child(1)?.integer()?)?);
        let derive = |purpose, length| self.derive_pkcs12(MessageDigest::sha1(), &salt, iterations, purpose, length);
        let cipher = fetch(cipher)?;
        let (key, iv) = (derive(Purpose::Key, cipher.key_length())?, derive(Purpose::Iv, cipher.iv_length())?);
        Ok((cipher, key, iv))
    }

    /// Runs PBKDF2 or scrypt. The key has `length` bytes, unless the parameters of PBKDF2 give a length.
    fn derive_pkcs5(&mut self, algorithm: &Value<'_>, mut length: usize) -> Result<Vec<u8>, Error> {
        let parameters = algorithm.child(1)?;
        let (salt, cost) = (parameters.child(0)?.octets()?, parameters.child(1)?.integer()?);
        if algorithm.type_id()? == SCRYPT {
            let (block_size, lanes) = (parameters.child(2)?.integer()?, parameters.child(3)?.integer()?);
            self.spend(cost.saturating_mul(block_size).saturating_mul(lanes))?;
            let mut key = vec![0; length];
            scrypt(self.utf8, &salt, cost.into(), block_size.into(), lanes.into(), SCRYPT_BYTES_MAX, &mut key)?;
            return Ok(key);
        }
        if algorithm.type_nid()? != Nid::ID_PBKDF2 {
            return Err(unsupported(algorithm));
        }
        let mut hash = MessageDigest::sha1();
        for option in parameters.children().skip(2) {
            match option? {
                function if function.is_sequence() => hash = hash_of(&function)?,
                key_length => length = key_length.integer()? as usize,
            }
        }
        if !(1..=KEY_BYTES_MAX).contains(&length) {
            return Err(Error::Damaged);
        }
        let mut key = vec![0; length];
        pbkdf2_hmac(self.utf8, &salt, self.spend(cost)? as usize, hash, &mut key)?;
        Ok(key)
    }

    /// The key derivation of RFC 7292, B.2, which OpenSSL's bindings do not expose.
    fn derive_pkcs12(
        &self,
        hash: MessageDigest,
        salt: &[u8],
        iterations: u32,
        purpose: Purpose,
        length: usize,
    ) -> Result<Vec<u8>, ErrorStack> {
        let block = hash.block_size();
        let fill_blocks =
            |bytes: &[u8]| Vec::from_iter(bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block)));
        let mut input = [vec![purpose as u8; block], fill_blocks(salt), fill_blocks(&self.utf16)].concat();
        let mut key = Vec::new();
        while key.len() < length {
            let output = hash_repeatedly(hash, &input, iterations)?;
            // Add the repeated output plus one to each block of the salt and the password, as big-endian numbers.
            for number in input[block..].chunks_mut(block) {
                let mut carry = 1;
                for (at, byte) in number.iter_mut().enumerate().rev() {
                    let sum = u16::from(*byte) + u16::from(output[at % output.len()]) + carry;
                    (*byte, carry) = (sum as u8, sum >> 8);
                }
            }
            key.extend(output);
        }
        key.truncate(length);
        Ok(key)
    }
}

fn hash_repeatedly(hash: MessageDigest, input: &[u8], iterations: u32) -> Result<Vec<u8>, ErrorStack> {
    let mut hasher = Hasher::new(hash)?;
    hasher.update(input)?;
    for _ in 1..iterations {
        let output = hasher.finish()?;
        hasher.update(&output)?;
    }
    Ok(hasher.finish()?.to_vec())
}

/// The hash function of an identifier such as `sha256` or `hmacWithSHA256`. It must have a fixed output size.
fn hash_of(algorithm: &Value<'_>) -> Result<MessageDigest, Error> {
    let hash = MessageDigest::from_name(algorithm.type_nid()?.long_name()?.trim_start_matches("hmacWith"));
    let has_sizes =
        |hash: &MessageDigest| [hash.size(), hash.block_size()].iter().all(|size| (1..=KEY_BYTES_MAX).contains(size));
    hash.filter(has_sizes).ok_or_else(|| unsupported(algorithm))
}

fn fetch(name: &str) -> Result<Cipher, Error> {
    Cipher::fetch(None, name, None).map_err(|_| Error::MissingCipher(name.to_owned()))
}

fn unsupported(algorithm: &Value<'_>) -> Error {
    algorithm.type_id().map_or(Error::Damaged, Error::Unsupported)
}
