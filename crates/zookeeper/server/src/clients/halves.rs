//! The read and write halves of a client connection on the server's thread. They wrap its socket,
//! or the mailbox that leads to it.

use super::mailbox::Mailbox;
use crate::net::encryption::ClientStream;
use crate::net::socket::ClientOrPeerSocket;
use bytes::{Buf, BytesMut};
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use zookeeper_member::{ReadPermit, SendResult};

/// The read half. Plain sockets are read without a second call to check for more data. Dropping it
/// closes the socket.
pub(super) enum Reader {
    Plain(OwnedReadHalf),
    Secure(Rc<ClientOrPeerSocket>),
    Relayed(Arc<Mailbox>),
}

/// The write half. When it is dropped, the client sees the end of the stream.
pub(super) enum Writer {
    Plain(OwnedWriteHalf),
    Secure(Rc<ClientOrPeerSocket>),
    Relayed(Arc<Mailbox>),
}

/// Splits a socket owned by this thread.
pub(super) fn from_stream(stream: ClientStream) -> (Reader, Writer) {
    match stream {
        ClientStream::Plain(socket) => {
            let (reader, writer) = socket.into_split();
            (Reader::Plain(reader), Writer::Plain(writer))
        }
        ClientStream::Secure(tls_stream) => {
            let socket = Rc::new(ClientOrPeerSocket::secure(*tls_stream));
            (Reader::Secure(socket.clone()), Writer::Secure(socket))
        }
    }
}

/// Creates the halves for a socket owned by a socket thread.
pub(super) fn from_mailbox(mailbox: Arc<Mailbox>) -> (Reader, Writer) {
    (Reader::Relayed(mailbox.clone()), Writer::Relayed(mailbox))
}

impl Reader {
    pub(super) fn mailbox(&self) -> Option<Arc<Mailbox>> {
        if let Reader::Relayed(mailbox) = self { Some(mailbox.clone()) } else { None }
    }

    /// Makes closing the socket discard the kernel's unsent bytes and reset the connection.
    pub(super) fn reset_on_close(&self) {
        // This fails only if the connection is already gone.
        match self {
            Reader::Plain(reader) => drop(reader.as_ref().set_zero_linger()),
            Reader::Secure(socket) => drop(socket.tcp().set_zero_linger()),
            Reader::Relayed(mailbox) => mailbox.reset(),
        }
    }
}

impl AsyncRead for Reader {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Reader::Plain(reader) => Pin::new(reader).poll_read(context, buffer),
            Reader::Secure(socket) => Pin::new(&mut &**socket).poll_read(context, buffer),
            Reader::Relayed(mailbox) => mailbox.poll_input(context, buffer).map(Ok),
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if let Reader::Relayed(mailbox) = self {
            mailbox.close();
        }
    }
}

impl Writer {
    /// Consumes as much of `output` as can be sent without blocking.
    pub(super) fn send(&self, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult {
        match self {
            Writer::Plain(writer) => write(output, &|bytes| writer.try_write(bytes)),
            Writer::Secure(socket) => write(output, &|bytes| socket.try_write(bytes)),
            Writer::Relayed(mailbox) => mailbox.deliver(output, permit),
        }
    }

    /// Polls for write readiness. Errors surface on the next send.
    pub(super) fn poll_writable(&self, context: &mut Context<'_>) -> Poll<()> {
        match self {
            Writer::Plain(writer) => writer.as_ref().poll_write_ready(context).map(drop),
            Writer::Secure(socket) => socket.poll_write_ready(context).map(drop),
            Writer::Relayed(mailbox) => mailbox.poll_writable(context),
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        match self {
            // `OwnedWriteHalf` shuts down on drop.
            Writer::Plain(_) => {}
            Writer::Secure(socket) => socket.shutdown_write(),
            Writer::Relayed(mailbox) => mailbox.shutdown(),
        }
    }
}

fn write(output: &mut BytesMut, try_write: &dyn Fn(&[u8]) -> io::Result<usize>) -> SendResult {
    while !output.is_empty() {
        match try_write(output) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return SendResult::Partial,
            Ok(0) | Err(_) => return SendResult::Broken,
            Ok(sent) => output.advance(sent),
        }
    }
    SendResult::All
}
