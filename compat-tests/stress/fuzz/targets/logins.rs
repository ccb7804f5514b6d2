//! Kerberos tickets and KDC replies (also behind their encryption), keytabs, ticket caches, krb5.conf and JAAS files.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| oxkeeper::fuzz_logins(bytes));
