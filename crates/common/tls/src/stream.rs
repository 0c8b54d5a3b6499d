//! One stream type for plaintext and TLS connections, so that higher layers are compiled only once.

use super::explain::ProtocolError;
use super::session::{Session, Transport, revoked};
use hyper_util::client::legacy::connect::{Connected, Connection};
use std::fmt::Debug;
use std::io::{Error, ErrorKind, IoSlice, Result};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The transport under a stream.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Debug {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Debug> Socket for S {}

/// A plaintext or TLS connection.
#[derive(Debug)]
pub struct Stream {
    kind: PlainOrTls,
    last_alert: LastAlert,
}

/// The TLS alert that the peer sent before it closed the connection. HTTP clients report a lost
/// connection, but not always the reason.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastAlert(Arc<Mutex<Option<String>>>);

impl LastAlert {
    pub(crate) fn take(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn set(&self, message: String) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(message);
    }
}

#[derive(Debug)]
enum PlainOrTls {
    Plain(Box<dyn Socket>),
    Secure(Box<Session>),
}

impl Stream {
    /// Wraps a socket without encryption.
    pub fn plain(socket: impl Socket + 'static) -> Stream {
        Stream { kind: PlainOrTls::Plain(Box::new(socket)), last_alert: LastAlert::default() }
    }

    pub(crate) fn secure(
        mut session: Session,
        socket: impl Socket + 'static,
        last_alert: LastAlert,
    ) -> Stream {
        session.attach(Transport::Polled(Box::new(socket), Waker::noop().clone()));
        Stream { kind: PlainOrTls::Secure(Box::new(session)), last_alert }
    }

    /// Whether the connection uses TLS.
    pub fn is_secure(&self) -> bool {
        matches!(self.kind, PlainOrTls::Secure(_))
    }

    fn inner(&mut self) -> Pin<&mut dyn Socket> {
        match &mut self.kind {
            PlainOrTls::Plain(socket) => Pin::new(&mut **socket),
            PlainOrTls::Secure(stream) => Pin::new(&mut **stream),
        }
    }

    /// Records a TLS error for `LastAlert`.
    fn record_alert(&self, error: Error) -> Error {
        if error.get_ref().is_some_and(|cause| cause.is::<ProtocolError>()) {
            self.last_alert.set(error.to_string());
        }
        error
    }

    /// Looks for a TLS alert that explains a write error. In TLS 1.3, a server may reject a client
    /// that has already started writing: it sends an alert and closes the connection.
    fn poll_error_cause(&mut self, cx: &mut Context<'_>, error: Error) -> Poll<Error> {
        let mut bytes = [0; 1024];
        while let PlainOrTls::Secure(stream) = &mut self.kind {
            let mut buffer = ReadBuf::new(&mut bytes);
            match Pin::new(&mut **stream).poll_read(cx, &mut buffer) {
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {}
                Poll::Ready(Err(read_error))
                    if read_error.get_ref().is_some_and(|cause| cause.is::<ProtocolError>()) =>
                {
                    return Poll::Ready(self.record_alert(read_error));
                }
                Poll::Ready(_) => break,
                // The socket's EOF is readable too, but the runtime has not noticed yet. When it
                // does, the caller retries the write and fails again. After any other error, the
                // socket may never become readable.
                Poll::Pending
                    if matches!(
                        error.kind(),
                        ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
                    ) =>
                {
                    return Poll::Pending;
                }
                Poll::Pending => break,
            }
        }
        Poll::Ready(error)
    }

    fn map_write_error<T>(
        &mut self,
        cx: &mut Context<'_>,
        result: Poll<Result<T>>,
    ) -> Poll<Result<T>> {
        match result {
            Poll::Ready(Err(error)) => self.poll_error_cause(cx, error).map(Err),
            result => result,
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        self.inner().poll_read(cx, buffer).map_err(|error| self.record_alert(error))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        let result = self.inner().poll_write(cx, bytes);
        self.map_write_error(cx, result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        let result = self.inner().poll_write_vectored(cx, bytes);
        self.map_write_error(cx, result)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.kind {
            PlainOrTls::Plain(socket) => socket.is_write_vectored(),
            PlainOrTls::Secure(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let result = self.inner().poll_flush(cx);
        self.map_write_error(cx, result)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        self.inner().poll_shutdown(cx)
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Session {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        self.set_waker(cx.waker());
        let result = self.read(buffer).map(drop);
        or_pending(&mut self, cx, result)
    }
}

impl AsyncWrite for Session {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        self.set_waker(cx.waker());
        let result = self.write(slices);
        or_pending(&mut self, cx, result)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        ready!(poll_drain(self.get_mut(), cx))?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        self.close();
        ready!(poll_drain(self.get_mut(), cx))?.poll_shutdown(cx)
    }
}

/// Flushes all buffered records, then returns the session's socket.
fn poll_drain<'a>(
    session: &'a mut Session,
    cx: &Context<'_>,
) -> Poll<Result<Pin<&'a mut dyn Socket>>> {
    session.set_waker(cx.waker());
    if !session.send()? {
        return Poll::Pending;
    }
    Poll::Ready(match session.transport() {
        Transport::Polled(socket, _) => Ok(Pin::new(&mut **socket)),
        Transport::Tcp(_) | Transport::Detached => Err(ErrorKind::NotConnected.into()),
    })
}

/// Waits for the transport, or for the revocation of the peer's certificate.
fn or_pending<T>(
    session: &mut Session,
    cx: &mut Context<'_>,
    result: Result<T>,
) -> Poll<Result<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            session.poll_revoked(cx).map(|()| Err(revoked()))
        }
        result => Poll::Ready(result),
    }
}
