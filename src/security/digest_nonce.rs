//! Random nonces for `auth::digest_md5`, which must not use randomness itself.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

pub(crate) fn nonce() -> String {
    STANDARD.encode(rand::random::<[u8; 30]>())
}
