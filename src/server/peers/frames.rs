//! Checksums on a quorum link. Must not depend on sockets or on the state of the protocol.
//!
//! A learner puts a checksum into the `authinfo` of its first packet, which other servers ignore. If LEADERINFO has one
//! too, all later bytes travel in frames, in both directions and including a snapshot. Packets that are written together
//! share a frame, so a checksum is computed for each write and not for each packet.
//!
//! ```text
//! frame = length:u32 crc32(payload):u32 crc32(these eight bytes):u32 payload
//! ```

use crate::consensus::zab::Packet;
use crate::wire::proto::acl::Id;
use bytes::{Buf, Bytes, BytesMut};
use std::io::{self, Write};

/// The scheme of the `authinfo` entry. Its id is the CRC-32 of the packet without that entry.
const SCHEME: &str = "oxkeeper-crc32";
const HEADER: usize = 12;
/// No packet is read before its frame is complete, so a slow link needs short frames.
const PAYLOAD_MAX: usize = 16 << 10;

/// Bytes were changed between two members.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("wrong checksum: data was changed in transit; check the network and the memory of both machines")]
pub(super) struct WrongChecksum;

fn checksum_entry(packet: &Packet) -> Id {
    Id::new(SCHEME, format!("{:08x}", crc32fast::hash(&packet.encode())))
}

/// Adds the checksum to an encoded FOLLOWERINFO, OBSERVERINFO or LEADERINFO packet.
pub(super) fn seal_greeting(encoded: Bytes) -> Bytes {
    let packet = Packet::decode(&mut encoded.into(), usize::MAX);
    let mut packet = packet.ok().flatten().expect("this server has encoded it");
    packet.ids.get_or_insert_default();
    let entry = checksum_entry(&packet);
    packet.ids.get_or_insert_default().push(entry);
    packet.encode()
}

/// Verifies and removes the checksum of a link's first packet. Returns whether it had one.
pub(super) fn open_greeting(packet: &mut Packet) -> Result<bool, WrongChecksum> {
    match packet.ids.as_mut().and_then(|ids| ids.pop_if(|id| id.scheme == SCHEME)) {
        Some(entry) if entry != checksum_entry(packet) => Err(WrongChecksum),
        entry => Ok(entry.is_some()),
    }
}

/// Puts `parts`, which have `length` bytes in all, into frames.
pub(super) fn encode<'a>(parts: impl IntoIterator<Item = &'a [u8]>, length: usize) -> Vec<u8> {
    const FRAME: usize = HEADER + PAYLOAD_MAX;
    let mut out = Vec::with_capacity(length + HEADER * length.div_ceil(PAYLOAD_MAX));
    for mut part in parts {
        while !part.is_empty() {
            if out.len() % FRAME == 0 {
                out.extend_from_slice(&[0; HEADER]);
            }
            let (head, rest) = part.split_at(part.len().min(FRAME - out.len() % FRAME));
            out.extend_from_slice(head);
            part = rest;
        }
    }
    for (header, payload) in out.chunks_mut(FRAME).map(|frame| frame.split_at_mut(HEADER)) {
        header[..4].copy_from_slice(&(payload.len() as u32).to_be_bytes());
        header[4..8].copy_from_slice(&crc32fast::hash(payload).to_be_bytes());
        let checksum = crc32fast::hash(&header[..8]);
        header[8..].copy_from_slice(&checksum.to_be_bytes());
    }
    out
}

/// Takes frames apart.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    incomplete: Vec<u8>,
}

impl Decoder {
    /// Appends the payloads of the frames that `bytes` complete to `out`.
    pub fn decode(&mut self, bytes: &[u8], out: &mut BytesMut) -> Result<(), WrongChecksum> {
        if self.incomplete.is_empty() {
            let used = Self::decode_complete(bytes, out)?;
            self.incomplete.extend_from_slice(&bytes[used..]);
        } else {
            self.incomplete.extend_from_slice(bytes);
            let used = Self::decode_complete(&self.incomplete, out)?;
            self.incomplete.drain(..used);
        }
        Ok(())
    }

    /// Returns the length of the complete frames at the start of `bytes`.
    fn decode_complete(bytes: &[u8], out: &mut BytesMut) -> Result<usize, WrongChecksum> {
        out.reserve(bytes.len());
        let mut rest = bytes;
        while let Some((mut header, body)) = rest.split_at_checked(HEADER) {
            let (length, checksum) = (header.get_u32() as usize, header.get_u32());
            if header.get_u32() != crc32fast::hash(&rest[..8]) || length > PAYLOAD_MAX {
                return Err(WrongChecksum);
            }
            let Some((payload, after)) = body.split_at_checked(length) else { break };
            if crc32fast::hash(payload) != checksum {
                return Err(WrongChecksum);
            }
            out.extend_from_slice(payload);
            rest = after;
        }
        Ok(bytes.len() - rest.len())
    }

    pub fn is_within_frame(&self) -> bool {
        !self.incomplete.is_empty()
    }
}

/// Puts each write into frames.
pub(super) struct Writer<W>(pub W);

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(&encode([bytes], bytes.len())).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::zab::kind;
    use crate::wire::proto::Zxid;

    #[test]
    fn bytes_arrive_unchanged_however_they_are_split() {
        let sent = Vec::from_iter((0..3 * PAYLOAD_MAX).map(|at| (at % 251) as u8));
        for (part, read) in [(20, 7), (PAYLOAD_MAX, 1 << 20), (PAYLOAD_MAX + 1, 5_000)] {
            let (mut decoder, mut out) = (Decoder::default(), BytesMut::new());
            encode(sent.chunks(part), sent.len()).chunks(read).for_each(|it| decoder.decode(it, &mut out).unwrap());
            assert!(out == sent && !decoder.is_within_frame());
        }
    }

    #[test]
    fn every_flipped_bit_of_a_frame_is_refused_at_once() {
        let frame = encode([&b"a packet"[..]], 8);
        for bit in 0..frame.len() * 8 {
            let (mut changed, mut out) = (frame.clone(), BytesMut::new());
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((Decoder::default().decode(&changed, &mut out), out.len()), (Err(WrongChecksum), 0));
        }
    }

    #[test]
    fn a_greeting_with_a_changed_epoch_is_refused() {
        let mut stock = Packet::bare(kind::LEADERINFO, Zxid::new(1, 0));
        let mut sealed = Packet::decode(&mut seal_greeting(stock.encode()).into(), 0).unwrap().unwrap();
        assert_eq!(open_greeting(&mut Packet { zxid: Zxid::new(3, 0), ..sealed.clone() }), Err(WrongChecksum));
        assert_eq!([open_greeting(&mut sealed), open_greeting(&mut stock)], [Ok(true), Ok(false)]);
    }
}
