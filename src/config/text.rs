//! The one reader of the text files that people edit. Editors save them with a byte order mark, in Latin-1 or UTF-16,
//! and with any kind of line end; all of these give the same text. Must not depend on the syntax of any file.

use std::collections::VecDeque;
use std::io::{self, BufRead, Read};
use std::path::Path;

/// The largest file, and the longest line of a stream. Anything larger is a device, or a log named by mistake.
pub(crate) const BYTES_MAX: u64 = 16 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    /// UTF-8, or Latin-1 for a line that is not valid UTF-8.
    Bytes,
    Utf16 {
        is_big_endian: bool,
    },
}

impl Encoding {
    /// The encoding of a file that begins with these bytes, and the length of its byte order mark.
    fn of(start: &[u8]) -> (Encoding, usize) {
        match start {
            [0xef, 0xbb, 0xbf, ..] => (Encoding::Bytes, 3),
            [0xff, 0xfe, ..] => (Encoding::Utf16 { is_big_endian: false }, 2),
            [0xfe, 0xff, ..] => (Encoding::Utf16 { is_big_endian: true }, 2),
            [1..=0x7f, 0, 1..=0x7f, 0, ..] | [1..=0x7f, 0] => (Encoding::Utf16 { is_big_endian: false }, 0),
            [0, 1..=0x7f, 0, 1..=0x7f, ..] | [0, 1..=0x7f] => (Encoding::Utf16 { is_big_endian: true }, 0),
            _ => (Encoding::Bytes, 0),
        }
    }

    fn unit_bytes(self) -> usize {
        if self == Encoding::Bytes { 1 } else { 2 }
    }

    fn unit(self, bytes: &[u8]) -> u16 {
        match (self, bytes) {
            (Encoding::Utf16 { is_big_endian: true }, [high, low]) | (_, [low, high]) => {
                u16::from_be_bytes([*high, *low])
            }
            _ => bytes[0].into(),
        }
    }

    fn decode(self, bytes: &[u8]) -> String {
        if self != Encoding::Bytes {
            return String::from_utf16_lossy(&Vec::from_iter(
                bytes.as_chunks::<2>().0.iter().map(|unit| self.unit(unit)),
            ));
        }
        let latin_1 = |line: &[u8]| line.iter().copied().map(char::from).collect();
        let lines = bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r'));
        lines.map(|line| str::from_utf8(line).map_or_else(|_| latin_1(line), str::to_owned)).collect()
    }
}

/// The text of a file, with its line ends as they are.
pub(crate) fn decode(bytes: &[u8]) -> String {
    let (encoding, mark) = Encoding::of(bytes);
    encoding.decode(&bytes[mark..])
}

/// Like [`decode`], but converts every line end to `\n`.
pub(crate) fn normalize(bytes: &[u8]) -> String {
    decode(bytes).replace("\r\n", "\n").replace('\r', "\n")
}

/// The bytes of a file of at most [`BYTES_MAX`].
pub(crate) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match std::fs::File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 {
        ..=BYTES_MAX => Ok(bytes),
        _ => Err(io::Error::new(io::ErrorKind::FileTooLarge, format!("the file is longer than {BYTES_MAX} bytes"))),
    }
}

/// The text of a file, with `\n` for every line end.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    read_bytes(path).map(|bytes| normalize(&bytes))
}

/// The lines of a stream, without their ends. Each is returned as soon as it is complete.
pub(crate) fn lines(mut input: impl BufRead) -> impl Iterator<Item = io::Result<String>> {
    let (mut encoding, mut follows_cr) = (None, false);
    let mut next = move || -> io::Result<Option<String>> {
        if encoding.is_none() {
            let (found, mark) = Encoding::of(input.fill_buf()?);
            input.consume(mark);
            encoding = Some(found);
        }
        let (encoding, mut line) = (encoding.unwrap_or(Encoding::Bytes), Vec::new());
        let unit = &mut [0; 2][..encoding.unit_bytes()];
        while line.len() as u64 <= BYTES_MAX {
            match input.read_exact(unit) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    return Ok((!line.is_empty()).then(|| encoding.decode(&line)));
                }
                read => read?,
            }
            let code = encoding.unit(unit);
            match (code, std::mem::replace(&mut follows_cr, code == 0x0d)) {
                (0x0a, true) => {}
                (0x0a | 0x0d, _) => return Ok(Some(encoding.decode(&line))),
                _ => line.extend_from_slice(unit),
            }
        }
        Err(io::Error::new(io::ErrorKind::FileTooLarge, format!("a line is longer than {BYTES_MAX} bytes")))
    };
    std::iter::from_fn(move || next().transpose())
}

/// Converts a stream of any size to UTF-8 without a byte order mark. Latin-1 is not recognized.
pub(crate) struct Utf8<R> {
    input: R,
    encoding: Encoding,
    /// The rest of a decoded character.
    pending: VecDeque<u8>,
}

impl<R: BufRead> Utf8<R> {
    pub fn new(mut input: R) -> io::Result<Self> {
        let (encoding, mark) = Encoding::of(input.fill_buf()?);
        input.consume(mark);
        Ok(Utf8 { input, encoding, pending: VecDeque::new() })
    }
}

impl<R: BufRead> Read for Utf8<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.encoding == Encoding::Bytes {
            return self.input.read(buffer);
        }
        if self.pending.is_empty() && !self.input.fill_buf()?.is_empty() {
            let mut units = [0; 4];
            self.input.read_exact(&mut units[..2])?;
            let length = if (0xd800..0xdc00).contains(&self.encoding.unit(&units[..2])) { 4 } else { 2 };
            self.input.read_exact(&mut units[2..length])?;
            self.pending.extend(self.encoding.decode(&units[..length]).bytes());
        }
        self.pending.read(buffer)
    }
}

/// Word processors and web pages substitute these for straight quotes. Java treats them as part of the value.
pub(crate) fn has_typographic_quotes(value: &str) -> bool {
    const QUOTES: [char; 8] = ['“', '”', '„', '‘', '’', '‚', '«', '»'];
    value.starts_with(QUOTES) && value.ends_with(QUOTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = "a=Zürich\n\nb=2\n";

    fn saved_in_every_way() -> Vec<Vec<u8>> {
        let mut files = Vec::new();
        for text in ["\n", "\r\n", "\r"].map(|end| CLEAN.replace('\n', end)) {
            files.push(text.chars().map(|letter| letter as u8).collect());
            for text in [format!("\u{feff}{text}"), text] {
                files.extend(
                    [u16::to_le_bytes, u16::to_be_bytes].map(|order| text.encode_utf16().flat_map(order).collect()),
                );
                files.push(text.into_bytes());
            }
        }
        files
    }

    #[test]
    fn files_and_streams_read_like_clean_ones() {
        for file in saved_in_every_way() {
            assert_eq!(normalize(&file), CLEAN, "{file:?}");
            assert_eq!(lines(&file[..]).map(Result::unwrap).collect::<Vec<_>>(), ["a=Zürich", "", "b=2"], "{file:?}");
        }
    }

    #[test]
    fn a_latin_1_comment_does_not_change_the_other_lines() {
        assert_eq!(decode(b"# f\xfcr\nZ\xc3\xbcrich"), "# für\nZürich");
    }

    #[test]
    fn endless_input_is_an_error() {
        assert_eq!(read(Path::new("/dev/zero")).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }
}
