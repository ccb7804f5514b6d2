//! Parses and verifies one log record, for recovery and for scrubbing. [`check_frame`] leaves the record in the buffer,
//! and [`skip_frame`] consumes it in constant memory. [`super::torn_tail`] classifies the invalid records.

use std::io::{self, Read};
use std::sync::Arc;

use simd_adler32::Adler32;

use super::log_framing::{BODY_MIN, Behind, END_OF_RECORD, FRAME_HEAD, checksum, zxid_of};
use super::read_buffer::ReadBuffer;
use crate::disk::fs::{DiskFile, FileStream};
use crate::wire::jute::Reader;
use crate::wire::proto::Zxid;

/// Why the records of a log stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// The file ends.
    EndOfFile,
    /// The length field is zero.
    Padding,
    /// The file ends inside a record.
    Partial,
    /// The byte after the body is not the end marker.
    NoMark { byte: u8, end: u64, body_is_good: bool },
    /// The body does not match its checksum.
    Checksum { stored: i64, computed: i64, end: u64 },
    /// The length is impossible.
    Length(i32),
}

impl StopReason {
    /// A description for the operator. `later` are the valid records after the invalid one.
    pub(crate) fn describe(self, later: Option<Behind>) -> String {
        let mut text = match self {
            StopReason::EndOfFile => "the file ends".to_owned(),
            StopReason::Padding => "the records end in zeros".to_owned(),
            StopReason::Partial => "the file ends inside a record".to_owned(),
            StopReason::NoMark { byte, .. } => format!("a record ends in {byte:#04x} instead of its end marker"),
            StopReason::Checksum { stored, computed, .. } => {
                format!("a record has checksum {stored:#x}, but the checksum of its content is {computed:#x}")
            }
            StopReason::Length(length) => format!("a record claims the length {length}"),
        };
        if let Some(later) = later {
            text += &format!(", and {} good records follow from offset {} on", later.records, later.first);
        }
        text
    }
}

/// The fields that precede the body of a record.
struct Head {
    checksum: i64,
    body_bytes: usize,
    /// The offset after the record's end marker.
    end: u64,
}

impl Head {
    /// Parses the head at the start of `input`, and does not consume it.
    fn peek(input: &mut ReadBuffer<impl Read>) -> io::Result<Result<Head, StopReason>> {
        if !input.ensure(FRAME_HEAD)? {
            let clean = input.bytes().iter().all(|byte| *byte == 0);
            return Ok(Err(if clean { StopReason::EndOfFile } else { StopReason::Partial }));
        }

        let mut fields = Reader::unlimited(input.bytes());
        let (Ok(checksum), Ok(length)) = (fields.long(), fields.int()) else { return Ok(Err(StopReason::Partial)) };
        Ok(match usize::try_from(length) {
            Ok(0) => Err(StopReason::Padding),
            Ok(body_bytes) => {
                Ok(Head { checksum, body_bytes, end: input.position() + (FRAME_HEAD + body_bytes + 1) as u64 })
            }
            Err(_) => Err(StopReason::Length(length)),
        })
    }

    /// Verifies the record, given the checksum of its body and the byte after the body.
    fn verify(&self, computed: i64, byte: u8) -> Result<(), StopReason> {
        match (byte == END_OF_RECORD, computed == self.checksum) {
            (true, true) => Ok(()),
            (true, false) => Err(StopReason::Checksum { stored: self.checksum, computed, end: self.end }),
            (false, body_is_good) => Err(StopReason::NoMark { byte, end: self.end, body_is_good }),
        }
    }
}

/// Returns the length of the valid frame at the start of `input`, or the reason why there is none. A body longer than
/// `body_max` is accepted only if it is valid, which is checked before it is buffered.
pub(super) fn check_frame<F: DiskFile>(
    input: &mut ReadBuffer<FileStream<F>>,
    file: &Arc<F>,
    body_max: usize,
) -> io::Result<Result<usize, StopReason>> {
    let head = match Head::peek(input)? {
        Ok(head) => head,
        Err(stop) => return Ok(Err(stop)),
    };
    let is_long = head.body_bytes > body_max;
    let bad_length = StopReason::Length(head.body_bytes as i32);
    if is_long && !is_valid_frame(file, input.position(), head.end)? {
        return Ok(Err(bad_length));
    }

    let total = FRAME_HEAD + head.body_bytes + 1;
    if !input.ensure(total)? {
        return Ok(Err(StopReason::Partial));
    }
    let frame = input.bytes();
    Ok(match head.verify(checksum(&frame[FRAME_HEAD..total - 1]), frame[total - 1]) {
        Ok(()) => Ok(total),
        Err(_) if is_long => Err(bad_length),
        Err(stop) => Err(stop),
    })
}

/// Verifies the frame from `start` to `end` in constant memory.
fn is_valid_frame<F: DiskFile>(file: &Arc<F>, start: u64, end: u64) -> io::Result<bool> {
    // The end marker exposes most damaged lengths without a read of the body.
    let mut marker = [0];
    file.read_full_at(&mut marker, end - 1)?;
    if marker != [END_OF_RECORD] {
        return Ok(false);
    }

    let mut input = ReadBuffer::new(FileStream::new(file.clone(), start), start);
    Ok(skip_frame(&mut input)?.is_ok() && input.position() == end)
}

/// Verifies and consumes the frame at the start of `input`, in constant memory. Returns its zxid, or `None` if the body
/// is too short for a transaction header. Consumes nothing if the frame has no valid length.
pub(crate) fn skip_frame(input: &mut ReadBuffer<impl Read>) -> io::Result<Result<Option<Zxid>, StopReason>> {
    let head = match Head::peek(input)? {
        Ok(head) => head,
        Err(stop) => return Ok(Err(stop)),
    };
    input.consume(FRAME_HEAD);
    let has_header = head.body_bytes >= BODY_MIN && input.ensure(BODY_MIN)?;
    let zxid = if has_header { zxid_of(input.bytes()) } else { None };

    let mut computed = Adler32::new();
    let mut remaining = head.body_bytes;
    while remaining > 0 {
        let piece = input.take_up_to(remaining)?;
        if piece.is_empty() {
            return Ok(Err(StopReason::Partial));
        }
        computed.write(piece);
        remaining -= piece.len();
    }

    let Some([marker]) = input.array()? else { return Ok(Err(StopReason::Partial)) };
    Ok(head.verify(computed.finish().into(), marker).map(|()| zxid))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, SimDisk};

    #[test]
    fn a_long_record_is_buffered_only_if_it_is_valid() {
        let (disk, body) = (SimDisk::new(0), vec![END_OF_RECORD; 4 << 20]);
        for (change, expected) in [(0, Ok(FRAME_HEAD + body.len() + 1)), (1, Err(StopReason::Length(4 << 20)))] {
            let (sum, length) = (checksum(&body) ^ change, body.len() as i32);
            disk.install("/log".as_ref(), [&sum.to_be_bytes()[..], &length.to_be_bytes(), &body, b"B"].concat());
            let file = Arc::new(disk.open("/log".as_ref()).unwrap());
            let mut input = ReadBuffer::new(FileStream::new(file.clone(), 0), 0);
            assert_eq!(check_frame(&mut input, &file, 1024).unwrap(), expected);
            assert_eq!(input.bytes().len() > body.len() / 2, expected.is_ok());
        }
    }

    #[test]
    fn skipping_and_buffering_agree_on_every_flipped_or_truncated_frame() {
        let body = Vec::from_iter(1..=40);
        let frame = [&checksum(&body).to_be_bytes()[..], &40i32.to_be_bytes(), &body, b"B"].concat();
        let truncated = (0..=frame.len()).map(|length| frame[..length].to_vec());
        let flipped = (0..frame.len()).map(|offset| {
            let mut bytes = frame.clone();
            bytes[offset] ^= 0x80;
            bytes
        });

        for bytes in truncated.chain(flipped) {
            let disk = SimDisk::new(0);
            disk.install("/log".as_ref(), bytes.clone());
            let file = Arc::new(disk.open("/log".as_ref()).unwrap());
            let input = || ReadBuffer::new(FileStream::new(file.clone(), 0), 0);

            let buffered = check_frame(&mut input(), &file, usize::MAX).unwrap();
            assert_eq!(buffered.is_ok(), bytes == frame);
            assert_eq!(skip_frame(&mut input()).unwrap(), buffered.map(|_| zxid_of(&body)));
        }
    }
}
