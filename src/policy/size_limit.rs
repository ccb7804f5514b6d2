//! When a size is near `jute.maxbuffer`, for the warnings about packets and about the tree. Must not refuse anything.

/// A longer path is truncated in the log.
const PATH_BYTES_MAX: usize = 1_024;

/// From 80 % of the limit, as in the alert `OxkeeperSizeNearLimit`.
#[inline]
pub(crate) fn is_near(bytes: usize, limit: usize) -> bool {
    bytes >= limit - limit / 5
}

pub(crate) fn ratio(bytes: usize, limit: usize) -> f64 {
    bytes as f64 / limit.max(1) as f64
}

/// The part of a path that a warning shows.
pub(crate) fn shortened(path: &str) -> &str {
    &path[..path.floor_char_boundary(PATH_BYTES_MAX)]
}
