//! ClickHouse can crash on an error code that it does not know. It gets the nearest code that all its releases since
//! 23.8 know, with or without the extensions.

use crate::reactor::statistics::HEADER;
use crate::wire::proto::{ErrorCode, OpCode};
use std::borrow::Cow;

/// One result of a failed multi: the type -1, the flag for the end, and the code twice.
const FAILURE_BYTES: usize = 13;
const FAILURE_START: [u8; 5] = [0xff, 0xff, 0xff, 0xff, 0];

/// Whether this is a request with which ClickHouse begins each connection. Its `<root>` may precede the path.
pub(in crate::reactor) fn is_greeting(op: OpCode, body: &[u8]) -> bool {
    op == OpCode::GET_DATA
        && body
            .split_last()
            .is_some_and(|(_, path)| path.ends_with(b"/keeper/feature_flags") || path.ends_with(b"/keeper/api_version"))
}

pub(in crate::reactor) fn known_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode(-9..=0 | -103..=-100 | -108 | -118..=-110) => error,
        // Only later releases ask for a read-only session or remove a watch, and they rely on these codes.
        ErrorCode::NOT_READ_ONLY | ErrorCode::NO_WATCHER => error,
        ErrorCode::QUOTA_EXCEEDED | ErrorCode::THROTTLED_OP => ErrorCode::OPERATION_TIMEOUT,
        ErrorCode::UNKNOWN_SESSION => ErrorCode::SESSION_EXPIRED,
        ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH => ErrorCode::AUTH_FAILED,
        ErrorCode::RECONFIG_DISABLED => ErrorCode::UNIMPLEMENTED,
        _ => ErrorCode::BAD_ARGUMENTS,
    }
}

/// Translates the codes in the reply frame of a write.
pub(in crate::reactor) fn with_known_errors(op: OpCode, frame: &[u8]) -> Cow<'_, [u8]> {
    let results = frame[HEADER..].as_chunks::<FAILURE_BYTES>().0.iter();
    let failures = results.take_while(|result| op == OpCode::MULTI && result.starts_with(&FAILURE_START)).count();
    let ends = (1..=failures).map(|count| HEADER + count * FAILURE_BYTES).flat_map(|end| [end - 4, end]);

    let mut translated = Cow::Borrowed(frame);
    for end in ends.chain([HEADER]) {
        let error = ErrorCode(i32::from_be_bytes(*frame[..end].last_chunk().expect("the header precedes it")));
        if known_error(error) != error {
            translated.to_mut()[end - 4..end].copy_from_slice(&known_error(error).0.to_be_bytes());
        }
    }
    translated
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_becomes_one_that_release_23_8_knows() {
        let known = [1, 2, 3, 4, 5, 6, 7, 8, 9, 100, 101, 102, 103, 108, 110, 111, 112, 113, 114, 115, 116, 117, 118];
        let unknown = (1..200).filter(|code| !known.contains(&-known_error(ErrorCode(-code)).0));

        assert_eq!(Vec::from_iter(unknown), [119, 121], "23.8 cannot cause these two");
        assert!(known.iter().all(|code| known_error(ErrorCode(-code)).0 == -code));
    }

    #[test]
    fn the_greeting_may_have_a_root() {
        for (path, expected) in
            [("/keeper/api_version", true), ("/a/keeper/feature_flags", true), ("/zookeeper/feature_flags", false)]
        {
            assert_eq!(is_greeting(OpCode::GET_DATA, format!("\0\0\0\0{path}\0").as_bytes()), expected, "{path}");
        }
    }
}
