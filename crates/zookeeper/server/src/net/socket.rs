//! A plain or TLS connection, with non-blocking reads and writes.

use runtime::task::spawn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tls::EncryptedSocket;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

/// A plain or TLS socket.
pub(crate) enum ClientOrPeerSocket {
    Plain(TcpStream),
    Secure(SelfClosingTlsSocket),
}

/// A TLS socket that ends its TLS session when it is dropped.
pub(crate) struct SelfClosingTlsSocket(Arc<EncryptedSocket>);

impl Drop for SelfClosingTlsSocket {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl ClientOrPeerSocket {
    pub(crate) fn secure(tls_stream: EncryptedSocket) -> ClientOrPeerSocket {
        let tls_stream = Arc::new(tls_stream);
        let sender = tls_stream.clone();
        spawn(async move { sender.flush_loop().await });
        ClientOrPeerSocket::Secure(SelfClosingTlsSocket(tls_stream))
    }

    /// The underlying TCP stream.
    pub(crate) fn tcp(&self) -> &TcpStream {
        match self {
            ClientOrPeerSocket::Plain(socket) => socket,
            ClientOrPeerSocket::Secure(secure) => secure.0.socket(),
        }
    }

    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.tcp().peer_addr().map(cli::socket::canonical)
    }

    pub(crate) fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            ClientOrPeerSocket::Plain(socket) => socket.try_read(buffer),
            ClientOrPeerSocket::Secure(secure) => secure.0.try_read(buffer),
        }
    }

    pub(crate) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            ClientOrPeerSocket::Plain(socket) => socket.try_write_vectored(slices),
            ClientOrPeerSocket::Secure(secure) => secure.0.try_write_vectored(slices),
        }
    }

    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            ClientOrPeerSocket::Plain(socket) => socket.try_write(bytes),
            ClientOrPeerSocket::Secure(secure) => {
                secure.0.try_write_vectored(&[IoSlice::new(bytes)])
            }
        }
    }

    pub(crate) fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            ClientOrPeerSocket::Plain(socket) => socket.poll_read_ready(context),
            ClientOrPeerSocket::Secure(secure) => secure.0.poll_read_ready(context),
        }
    }

    pub(crate) fn poll_write_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            ClientOrPeerSocket::Plain(socket) => socket.poll_write_ready(context),
            ClientOrPeerSocket::Secure(secure) => secure.0.poll_write_ready(context),
        }
    }

    pub(crate) fn shutdown_write(&self) {
        match self {
            // Ignore the error: the other side may have closed already.
            ClientOrPeerSocket::Plain(socket) => {
                let _ = rustix::net::shutdown(socket, rustix::net::Shutdown::Write);
            }
            ClientOrPeerSocket::Secure(secure) => secure.0.shutdown_write(),
        }
    }
}

impl AsyncRead for &ClientOrPeerSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            ready!(self.poll_read_ready(context))?;
            match self.try_read(buffer.initialize_unfilled()) {
                Ok(read) => {
                    buffer.advance(read);
                    return Poll::Ready(Ok(()));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

impl AsyncWrite for &ClientOrPeerSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.poll_write_ready(context))?;
            match self.try_write(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shutdown_write();
        Poll::Ready(Ok(()))
    }
}

/// Calls `read` for up to `capacity` bytes. A short read has drained the socket, so clear its
/// readiness as tokio's `poll_read` does. That saves a failing system call.
pub(crate) fn try_read_plain(
    socket: &TcpStream,
    capacity: usize,
    read: impl FnOnce() -> io::Result<usize>,
) -> io::Result<usize> {
    let mut result = Err(ErrorKind::WouldBlock.into());
    let _ = socket.try_io(Interest::READABLE, || {
        result = read();
        if matches!(result, Ok(read @ 1..) if read < capacity) {
            Err(ErrorKind::WouldBlock.into())
        } else {
            Ok(())
        }
    });
    result
}
