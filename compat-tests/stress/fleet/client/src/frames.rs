//! Splits a byte stream into frames, and keeps only the beginning of a large one.

const PREFIX_BYTES: usize = 4;
const HEAD_BYTES: usize = 256;

pub struct Frame {
    /// The length on the wire, without the prefix.
    pub length: usize,
    pub head: Vec<u8>,
}

#[derive(Default)]
pub struct Frames {
    /// Keep all of the next large frame.
    pub keeps_next: bool,
    pub complete: Vec<Frame>,
    kept: Vec<u8>,
    body: Option<Body>,
}

struct Body {
    length: usize,
    to_keep: usize,
    to_discard: usize,
}

impl Frames {
    /// How many of the next bytes need not be read.
    pub fn discardable(&self) -> usize {
        self.body.as_ref().filter(|body| body.to_keep == self.kept.len()).map_or(0, |body| body.to_discard)
    }

    pub fn feed(&mut self, mut bytes: &[u8]) {
        loop {
            let wanted = self.body.as_ref().map_or(PREFIX_BYTES, |body| body.to_keep);
            let count = bytes.len().min(wanted - self.kept.len());
            self.kept.extend_from_slice(&bytes[..count]);
            bytes = &bytes[count..];
            if self.kept.len() < wanted {
                return;
            }

            let Some(body) = &mut self.body else {
                self.begin_body();
                continue;
            };
            let count = bytes.len().min(body.to_discard);
            body.to_discard -= count;
            bytes = &bytes[count..];
            if body.to_discard > 0 {
                return;
            }

            self.complete.push(Frame { length: body.length, head: std::mem::take(&mut self.kept) });
            self.body = None;
        }
    }

    fn begin_body(&mut self) {
        let length = self.kept.drain(..).fold(0, |length, byte| length << 8 | usize::from(byte));
        let to_keep = if self.keeps_next { length } else { length.min(HEAD_BYTES) };
        self.keeps_next &= length <= HEAD_BYTES;
        self.body = Some(Body { length, to_keep, to_discard: length - to_keep });
    }
}
