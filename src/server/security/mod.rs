//! Transport security and authentication: TLS, SASL and Kerberos.

pub(super) mod credentials;
pub(super) mod kerberos;
pub(super) mod logins;
pub(super) mod tls;

#[cfg(test)]
mod tests;
