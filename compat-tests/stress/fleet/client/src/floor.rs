//! A server that does only the socket I/O of a child list: all connections get the same bytes, from one buffer.
//! Every other request gets an empty reply.

use crate::event_loop::{Report, Role};
use crate::session::TIMEOUT_MS;
use crate::stream::{SCRATCH_BYTES, Stream};
use crate::wire::{self, Bytes, Reader, Record};
use crate::{Result, tls, znodes};
use mio::{Interest, Registry, Token, event::Event, net::TcpListener};
use rustls::{ServerConfig, ServerConnection};
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

const LISTENER: Token = Token(usize::MAX / 2);

pub struct Floor {
    registry: Registry,
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    streams: Vec<Option<Stream>>,
    list: Bytes,
    scratch: Vec<u8>,
}

impl Floor {
    pub fn new(registry: Registry, children: usize, certificates: Option<&Path>) -> Result<Self> {
        let mut listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0).into())?;
        registry.register(&mut listener, LISTENER, Interest::READABLE)?;
        let tls = certificates.map(tls::floor).transpose()?;

        let names: Vec<_> = (0..children).map(|id| znodes::instance_name(id, 0)).collect();
        let list = Record::default().strings(&names).bytes();
        Ok(Self { registry, listener, tls, streams: Vec::new(), list, scratch: vec![0; SCRATCH_BYTES] })
    }

    fn accept(&mut self) -> Result<()> {
        loop {
            let (socket, _) = match self.listener.accept() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                accepted => accepted?,
            };

            let tls = self.tls.clone().map(ServerConnection::new).transpose()?;
            let token = Token(self.streams.len());
            self.streams.push(Some(Stream::new(socket, tls.map(Into::into), &self.registry, token)?));
        }
    }

    fn serve(&mut self, event: &Event) -> Result<()> {
        let Some(stream) = &mut self.streams[event.token().0] else { return Ok(()) };
        if event.is_readable() {
            stream.receive(&mut self.scratch, event.is_read_closed())?;
        }

        for frame in std::mem::take(&mut stream.frames.complete) {
            let mut request = Reader(&frame.head);
            let xid = request.int()?;
            let reply = Record::default().int(xid);
            match (xid, request.int()?) {
                // A handshake begins with the protocol version 0, and no request of the fleet has that xid.
                (0, _) => stream.queue(reply.int(TIMEOUT_MS as i32).long(1).buffer([0; 16]).frame(0)),
                (_, wire::GET_CHILDREN) => {
                    stream.queue(reply.long(0).int(0).frame(self.list.len()));
                    stream.queue(self.list.clone());
                }
                _ => stream.queue(reply.long(0).int(0).frame(0)),
            }
        }
        Ok(stream.flush()?)
    }
}

impl Role for Floor {
    fn ready(&mut self, event: &Event) -> Result<()> {
        if event.token() == LISTENER {
            return self.accept();
        }

        if self.serve(event).is_err() {
            self.streams[event.token().0] = None;
        }
        Ok(())
    }

    fn command(&mut self, words: &[&str]) -> Result<Report> {
        match words {
            ["port"] => Ok(vec![("port", self.listener.local_addr()?.port().into())]),
            _ => Err(format!("unknown command {words:?}").into()),
        }
    }
}
