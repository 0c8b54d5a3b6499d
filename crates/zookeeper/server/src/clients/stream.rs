//! Non-blocking I/O on a client's socket, which its task shares with the [mailbox](super::mailbox).

use crate::net::encryption::ClientStream;
use crate::net::socket::try_read_plain;
use std::io::{self, ErrorKind, IoSlice};
use std::task::{Context, Poll, ready};
use tokio::net::TcpStream;

impl ClientStream {
    pub(super) fn tcp(&self) -> &TcpStream {
        match self {
            ClientStream::Plain(socket) => socket,
            ClientStream::Secure(tls_stream) => tls_stream.socket(),
        }
    }

    pub(super) fn poll_read(
        &self,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            let read = match self {
                ClientStream::Plain(socket) => {
                    ready!(socket.poll_read_ready(context))?;
                    try_read_plain(socket, buffer.len(), || socket.try_read(buffer))
                }
                ClientStream::Secure(tls_stream) => {
                    ready!(tls_stream.poll_read_ready(context))?;
                    tls_stream.try_read(buffer)
                }
            };
            if !would_block(&read) {
                return Poll::Ready(read);
            }
        }
    }

    pub(super) fn poll_write(
        &self,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.poll_flush(context))?;
            ready!(self.tcp().poll_write_ready(context))?;
            let written = self.try_write(bytes);
            if !would_block(&written) {
                return Poll::Ready(written);
            }
        }
    }

    /// With TLS, the last bytes may be buffered until [`Self::poll_flush`].
    pub(super) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            ClientStream::Plain(socket) => socket.try_write(bytes),
            ClientStream::Secure(tls_stream) => {
                tls_stream.try_write_vectored(&[IoSlice::new(bytes)])
            }
        }
    }

    pub(super) fn poll_flush(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            ClientStream::Plain(_) => Poll::Ready(Ok(())),
            ClientStream::Secure(tls_stream) => tls_stream.poll_write_ready(context),
        }
    }

    /// Flushes, then shuts down the write side.
    pub(super) fn poll_shutdown(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let ClientStream::Secure(tls_stream) = self {
            tls_stream.shutdown_write();
            ready!(tls_stream.poll_write_ready(context))?;
        }
        Poll::Ready(
            rustix::net::shutdown(self.tcp(), rustix::net::Shutdown::Write)
                .map_err(io::Error::from),
        )
    }
}

fn would_block(result: &io::Result<usize>) -> bool {
    result.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}
