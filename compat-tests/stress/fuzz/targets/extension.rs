//! Oxkeeper's extension of the election and quorum protocols.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| oxkeeper::fuzz_extension(bytes));
