//! A non-blocking connection, plain or TLS, that sends shared bytes and receives frames.

use crate::frames::Frames;
use crate::wire::Bytes;
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use nix::sys::socket::{MsgFlags, recv};
use std::collections::VecDeque;
use std::io::{self, BufRead, ErrorKind, IoSlice, Write};
use std::os::fd::AsRawFd;

pub const SCRATCH_BYTES: usize = 1 << 20;
/// A plain read is short, because it may reach into a body that need not be copied.
const PLAIN_READ_BYTES: usize = 2048;
const TLS_READ_BYTES: usize = 128 << 10;
const SLICES_MAX: usize = 64;

pub struct Stream {
    pub frames: Frames,
    socket: TcpStream,
    tls: Option<Box<rustls::Connection>>,
    unsent: VecDeque<Bytes>,
    /// How much of the first of `unsent` has been sent.
    offset: usize,
}

impl Stream {
    pub fn new(
        mut socket: TcpStream,
        tls: Option<rustls::Connection>,
        registry: &Registry,
        token: Token,
    ) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        registry.register(&mut socket, token, Interest::READABLE | Interest::WRITABLE)?;
        Ok(Self { frames: Frames::default(), socket, tls: tls.map(Box::new), unsent: VecDeque::new(), offset: 0 })
    }

    pub fn queue(&mut self, bytes: Bytes) {
        self.unsent.push_back(bytes);
    }

    /// Sends what the socket accepts.
    pub fn flush(&mut self) -> io::Result<()> {
        unless_blocked(self.write())
    }

    /// Reads what has arrived into `frames`. The end of the stream is an error.
    pub fn receive(&mut self, scratch: &mut [u8], has_peer_closed: bool) -> io::Result<()> {
        unless_blocked(self.read(scratch, has_peer_closed))
    }

    fn write(&mut self) -> io::Result<()> {
        loop {
            while let Some(tls) = self.tls.as_mut().filter(|tls| tls.wants_write()) {
                tls.write_tls(&mut self.socket)?;
            }
            let Some(first) = self.unsent.front() else { return Ok(()) };

            let mut slices: Vec<_> = self.unsent.iter().take(SLICES_MAX).map(|bytes| IoSlice::new(bytes)).collect();
            slices[0] = IoSlice::new(&first[self.offset..]);
            self.offset += match &mut self.tls {
                Some(tls) if tls.is_handshaking() => return Ok(()),
                Some(tls) => tls.writer().write_vectored(&slices)?,
                None => self.socket.write_vectored(&slices)?,
            };

            while let Some(sent) = self.unsent.pop_front_if(|bytes| bytes.len() <= self.offset) {
                self.offset -= sent.len();
            }
        }
    }

    fn read(&mut self, scratch: &mut [u8], has_peer_closed: bool) -> io::Result<()> {
        loop {
            let (wanted, flags) = match (&self.tls, self.frames.discardable()) {
                (Some(_), _) => (TLS_READ_BYTES, MsgFlags::empty()),
                (None, 0) => (PLAIN_READ_BYTES, MsgFlags::empty()),
                // Linux drops these bytes and leaves the buffer untouched.
                (None, count) => (count.min(scratch.len()), MsgFlags::MSG_TRUNC),
            };
            let count = recv(self.socket.as_raw_fd(), &mut scratch[..wanted], flags)?;
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }

            match &mut self.tls {
                Some(tls) => decrypt(tls, &scratch[..count], &mut self.frames)?,
                None => self.frames.feed(&scratch[..count]),
            }

            // A short read has emptied the socket, and later bytes raise another event.
            if count < wanted && !has_peer_closed {
                return Ok(());
            }
        }
    }
}

fn decrypt(tls: &mut rustls::Connection, mut records: &[u8], frames: &mut Frames) -> io::Result<()> {
    while !records.is_empty() {
        tls.read_tls(&mut records)?;
        tls.process_new_packets().map_err(io::Error::other)?;

        let mut reader = tls.reader();
        while let Ok(plain) = reader.fill_buf() {
            let count = plain.len();
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            frames.feed(plain);
            reader.consume(count);
        }
    }
    Ok(())
}

fn unless_blocked(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::WouldBlock { Ok(()) } else { Err(error) })
}
