//! Bytes between a socket and the reactor, in either direction.

/// Capacity that is kept while nothing waits.
const KEEP: usize = 512;
/// Capacity that is worth giving back while something waits.
const SPARE_MAX: usize = 8 << 10;

/// Bytes that are taken off the front. What was taken stays there until it is half of all: a long backlog goes in many small pieces,
/// and to move the rest behind each would keep everybody waiting.
#[derive(Debug, Default)]
pub struct Buffer {
    bytes: Vec<u8>,
    taken: usize,
}

impl Buffer {
    /// What is yet to be taken.
    pub fn waiting(&self) -> &[u8] {
        &self.bytes[self.taken..]
    }

    /// How much that is.
    pub fn len(&self) -> usize {
        self.bytes.len() - self.taken
    }

    /// The bytes in memory, including those that are taken and not yet removed: less than twice its length.
    pub(super) fn footprint(&self) -> usize {
        self.bytes.len()
    }

    /// Whether everything is taken.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// To write behind what is there. Its length says where a frame begins, and not how much waits.
    pub fn end(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// Nobody takes it any more.
    pub fn clear(&mut self) {
        *self = Buffer::default();
    }

    /// So many bytes are taken. Bounds count what waits, so a small rest does not keep the memory of a long backlog (BOUNDED).
    pub(super) fn took(&mut self, count: usize) {
        self.taken += count;
        if self.taken >= self.bytes.len() / 2 {
            self.bytes.drain(..self.taken);
            self.taken = 0;
            match self.bytes.len() {
                0 if self.bytes.capacity() > KEEP => self.clear(),
                rest if self.bytes.capacity() > 2 * rest + SPARE_MAX => self.bytes.shrink_to(2 * rest),
                _ => {}
            }
        }
    }
}

/// Bytes of all spare buffers of a reactor, and of one.
const SPARES_MAX: (usize, usize) = (16 << 20, 64 << 10);

/// Empty buffers, kept from one watch event to the next. An event may need a buffer for each of thousands of connections at once. The
/// allocator does not reuse that much freed memory for small blocks, so allocating them for each event would take ten times the memory.
#[derive(Debug, Default)]
pub(super) struct Spares {
    buffers: Vec<Vec<u8>>,
    bytes: usize,
    was_used: bool,
}

impl Spares {
    /// Takes the memory of a buffer whose content is sent, if it is worth keeping. Returns whether it did.
    pub(super) fn keep(&mut self, buffer: &mut Buffer) -> bool {
        let ((all_max, one_max), capacity) = (SPARES_MAX, buffer.bytes.capacity());
        let is_kept = capacity > KEEP && capacity <= one_max && self.bytes + capacity <= all_max;
        if is_kept {
            self.bytes += capacity;
            self.buffers.push(std::mem::take(buffer).bytes);
        }
        is_kept
    }

    /// Gives memory to an empty buffer that is about to get this many bytes.
    pub(super) fn lend(&mut self, buffer: &mut Buffer, wanted: usize) {
        if wanted > KEEP
            && buffer.is_empty()
            && let Some(mut bytes) = self.buffers.pop()
        {
            (self.bytes, self.was_used) = (self.bytes - bytes.capacity(), true);
            bytes.clear();
            *buffer = Buffer { bytes, taken: 0 };
        }
    }

    /// Frees them, unless one was needed since the last call.
    pub(super) fn free_unused(&mut self) {
        if !std::mem::take(&mut self.was_used) {
            *self = Spares::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spare_buffer_is_reused_empty_and_freed_once_it_is_not_needed() {
        let (mut spares, mut sent, mut next) = (Spares::default(), Buffer::default(), Buffer::default());
        sent.end().resize(10_000, 7);
        assert!(spares.keep(&mut sent) && sent.is_empty());
        spares.lend(&mut next, 10_000);
        assert!(next.is_empty() && next.bytes.capacity() >= 10_000 && spares.keep(&mut next));
        spares.free_unused();
        assert_eq!(spares.buffers.len(), 1);
        spares.free_unused();
        assert_eq!((spares.buffers.len(), spares.bytes), (0, 0));
    }

    #[test]
    fn a_long_backlog_is_moved_less_often_than_it_is_taken() {
        let all: Vec<u8> = (0..100_000u32).map(|n| n as u8).collect();
        let mut buffer = Buffer::default();
        buffer.end().extend_from_slice(&all);
        let (mut taken, mut moved) = (0, 0);
        while taken < all.len() {
            assert_eq!((buffer.waiting(), buffer.len()), (&all[taken..], all.len() - taken));
            buffer.took(100);
            taken += 100;
            moved += if buffer.taken == 0 { buffer.len() } else { 0 };
        }
        assert!(buffer.is_empty() && moved <= all.len(), "{moved} bytes were moved");
    }

    #[test]
    fn bounded_a_small_rest_does_not_keep_the_memory_of_a_long_backlog() {
        let mut buffer = Buffer::default();
        buffer.end().resize(10 << 20, 7);
        buffer.took((10 << 20) - 3);
        assert_eq!(buffer.waiting(), [7; 3]);
        assert!(buffer.bytes.capacity() <= SPARE_MAX);
    }
}
