//! The certificates in a server's stores, for the commands that examine a configuration. It reveals no key.

use super::{Flaw, Settings};
use openssl::x509::X509;

impl Settings<'_> {
    /// Those of the trust store, if there is one.
    pub(crate) fn trusted_certificates(&self) -> Result<Vec<X509>, Flaw> {
        let trusted = self.trust.as_ref().map(|store| store.trusted()).transpose().map_err(|why| self.error(why))?;
        Ok(trusted.into_iter().flatten().map(|certificate| certificate.x509).collect())
    }

    /// The chain of the first key in the key store, if there is one.
    pub(crate) fn own_chain(&self) -> Result<Vec<X509>, Flaw> {
        let found = self.key.as_ref().map(|store| store.identities()).transpose().map_err(|why| self.error(why))?;
        Ok(found.into_iter().flatten().take(1).flat_map(|identity| identity.chain).map(|it| it.x509).collect())
    }
}
