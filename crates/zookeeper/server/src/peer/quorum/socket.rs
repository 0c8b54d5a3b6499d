//! The socket of a link. `quorate dev` can cut a connection that this server opened (see [`runtime::cuts`]). Then no bytes pass over it.

use crate::net::socket::ClientOrPeerSocket;
use bytes::BytesMut;
use runtime::cuts::{CutSwitch, way};
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;

/// Room for what is read at a time.
pub(super) const READ_BYTES: usize = 64 << 10;
/// With less room than this, new room is made.
const READ_BYTES_MIN: usize = 4 << 10;
/// So much is decrypted at a time: a record.
const PIECE: usize = 16 << 10;

/// A socket, and its cut switch if it can be cut.
pub(crate) struct SocketWithCutSwitch {
    /// There until it is dropped.
    socket: Option<ClientOrPeerSocket>,
    way: Option<CutSwitch>,
}

impl SocketWithCutSwitch {
    /// One that another server has opened.
    pub(crate) fn accepted(socket: ClientOrPeerSocket) -> SocketWithCutSwitch {
        SocketWithCutSwitch { socket: Some(socket), way: None }
    }

    /// One that this server has opened.
    pub(crate) fn opened(socket: ClientOrPeerSocket) -> SocketWithCutSwitch {
        // `quorate dev`, which cuts ways, encrypts nothing.
        let way = if let ClientOrPeerSocket::Plain(socket) = &socket { socket.peer_addr().ok().and_then(way) } else { None };
        SocketWithCutSwitch { socket: Some(socket), way }
    }

    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.socket()?.peer_addr()
    }

    /// Returns when there may be something to read.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        self.passable().await;
        let socket = self.socket()?;
        poll_fn(|context| socket.poll_read_ready(context)).await
    }

    /// Returns when something may be written.
    pub(crate) async fn writable(&self) -> io::Result<()> {
        self.passable().await;
        let socket = self.socket()?;
        poll_fn(|context| socket.poll_write_ready(context)).await
    }

    pub(crate) fn try_read_buf(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        self.check()?;
        let socket = match self.socket()? {
            ClientOrPeerSocket::Plain(socket) => return socket.try_read_buf(buffer),
            socket => socket,
        };
        // What is decrypted is copied in any case.
        let mut piece = [0; PIECE];
        let room = (buffer.capacity() - buffer.len()).clamp(1, PIECE);
        let read = socket.try_read(&mut piece[..room])?;
        buffer.extend_from_slice(&piece[..read]);
        Ok(read)
    }

    pub(crate) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.check()?;
        self.socket()?.try_write_vectored(slices)
    }

    async fn passable(&self) {
        if let Some(way) = &self.way {
            way.healed().await;
        }
    }

    fn check(&self) -> io::Result<()> {
        if self.way.as_ref().is_some_and(CutSwitch::is_cut) { Err(ErrorKind::WouldBlock.into()) } else { Ok(()) }
    }

    fn socket(&self) -> io::Result<&ClientOrPeerSocket> {
        self.socket.as_ref().ok_or_else(|| ErrorKind::NotConnected.into())
    }
}

impl Drop for SocketWithCutSwitch {
    fn drop(&mut self) {
        if let (Some(way), Some(ClientOrPeerSocket::Plain(socket))) = (&self.way, self.socket.take()) {
            way.close(socket);
        }
    }
}

/// Reads more; an error at the end.
pub(crate) async fn fill(stream: &SocketWithCutSwitch, buffer: &mut BytesMut) -> io::Result<()> {
    // Transactions are kept in the memory that they were read into: many share one piece of it, and little of it is lost.
    if buffer.capacity() - buffer.len() < READ_BYTES_MIN {
        buffer.reserve(READ_BYTES);
    }
    loop {
        stream.readable().await?;
        match stream.try_read_buf(buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(_) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
}
