//! ClickHouse does not know Apache ZooKeeper's codes for limits, and treats one as a bug of its own. It gets the nearest
//! of Keeper's codes instead, with or without the extensions.

use crate::reactor::statistics::HEADER;
use crate::wire::proto::{ErrorCode, OpCode};
use std::borrow::Cow;

/// What Keeper answers above its own memory limit.
const OUT_OF_MEMORY: ErrorCode = ErrorCode(-10);
/// One result of a failed multi: the type -1, the flag for the end, and the code twice.
const FAILURE_BYTES: usize = 13;
const FAILURE_START: [u8; 5] = [0xff, 0xff, 0xff, 0xff, 0];

/// Whether this is a request with which ClickHouse begins each connection.
pub(in crate::reactor) fn is_greeting(op: OpCode, body: &[u8]) -> bool {
    op == OpCode::GET_DATA
        && matches!(body.get(4..body.len().saturating_sub(1)), Some(b"/keeper/feature_flags" | b"/keeper/api_version"))
}

pub(in crate::reactor) fn known_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::QUOTA_EXCEEDED => OUT_OF_MEMORY,
        ErrorCode::THROTTLED_OP => ErrorCode::OPERATION_TIMEOUT,
        other => other,
    }
}

/// Translates the codes in the reply frame of a write.
pub(in crate::reactor) fn with_known_errors(op: OpCode, frame: &[u8]) -> Cow<'_, [u8]> {
    let results = frame[HEADER..].chunks_exact(FAILURE_BYTES);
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
