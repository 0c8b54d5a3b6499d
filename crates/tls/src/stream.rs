//! Connections, encrypted or not: one type for both, so that what is above them is built once.

use super::explain::explain;
use hyper_util::client::legacy::connect::{Connected, Connection};
use std::fmt::Debug;
use std::io::{Error, ErrorKind, IoSlice, Result};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};
use tokio_rustls::TlsStream;

/// The transport under a stream.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send + Debug {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + Debug> Socket for S {}

/// A connection.
#[derive(Debug)]
pub struct Stream {
    kind: PlainOrTls,
    last_words: LastAlert,
}

/// The TLS alert that the peer sent before it closed the connection. HTTP clients report a lost connection, but not always the reason.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastAlert(Arc<Mutex<Option<String>>>);

impl LastAlert {
    pub(crate) fn take(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn keep(&self, words: String) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(words);
    }
}

#[derive(Debug)]
enum PlainOrTls {
    Plain(Box<dyn Socket>),
    Secure(Box<TlsStream<ThreadHandoverSocket>>),
}

impl Stream {
    /// One in the clear.
    pub fn plain(socket: impl Socket + 'static) -> Stream {
        Stream { kind: PlainOrTls::Plain(Box::new(socket)), last_words: LastAlert::default() }
    }

    pub(crate) fn secure(stream: TlsStream<ThreadHandoverSocket>, last_words: LastAlert) -> Stream {
        Stream { kind: PlainOrTls::Secure(Box::new(stream)), last_words }
    }

    /// Whether it is encrypted.
    pub fn is_secure(&self) -> bool {
        matches!(self.kind, PlainOrTls::Secure(_))
    }

    fn inner(&mut self) -> Pin<&mut dyn Socket> {
        match &mut self.kind {
            PlainOrTls::Plain(socket) => Pin::new(&mut **socket),
            PlainOrTls::Secure(stream) => Pin::new(&mut **stream),
        }
    }

    /// The same error in words.
    fn heard(&self, error: Error) -> Error {
        let is_said = error.get_ref().is_some_and(|cause| cause.is::<rustls::Error>());
        let error = explain(error);
        if is_said {
            self.last_words.keep(error.to_string());
        }
        error
    }

    /// Why nothing more can be written. In TLS 1.3 a server may refuse a client that has long begun, and hangs up once it has said so.
    fn why(&mut self, cx: &mut Context<'_>, error: Error) -> Poll<Error> {
        let mut bytes = [0; 1024];
        while let PlainOrTls::Secure(stream) = &mut self.kind {
            let mut buffer = ReadBuf::new(&mut bytes);
            match Pin::new(&mut **stream).poll_read(cx, &mut buffer) {
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {}
                Poll::Ready(Err(said)) if said.get_ref().is_some_and(|cause| cause.is::<rustls::Error>()) => {
                    return Poll::Ready(self.heard(said));
                }
                Poll::Ready(_) => break,
                // The socket's EOF is readable too, but the runtime has not noticed yet. When it does, the caller retries the write and fails again.
                // After any other error, the socket may never become readable.
                Poll::Pending if matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) => {
                    return Poll::Pending;
                }
                Poll::Pending => break,
            }
        }
        Poll::Ready(error)
    }

    fn told<T>(&mut self, cx: &mut Context<'_>, written: Poll<Result<T>>) -> Poll<Result<T>> {
        match written {
            Poll::Ready(Err(error)) => self.why(cx, error).map(Err),
            written => written,
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        self.inner().poll_read(cx, buffer).map_err(|error| self.heard(error))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        let written = self.inner().poll_write(cx, bytes);
        self.told(cx, written)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[IoSlice<'_>]) -> Poll<Result<usize>> {
        let written = self.inner().poll_write_vectored(cx, bytes);
        self.told(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        match &self.kind {
            PlainOrTls::Plain(socket) => socket.is_write_vectored(),
            PlainOrTls::Secure(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let written = self.inner().poll_flush(cx);
        self.told(cx, written)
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

/// The transport under a TLS session. The handshake runs on its own thread, then the socket moves to the thread that serves the connection.
#[derive(Debug)]
pub(crate) enum ThreadHandoverSocket {
    /// During the handshake.
    Greeting(HandshakeIdleTimeoutSocket),
    /// Between threads.
    Moving,
    /// From then on.
    Carrying(Box<dyn Socket>),
}

/// A socket that times out if the peer is silent for too long.
#[derive(Debug)]
pub(crate) struct HandshakeIdleTimeoutSocket {
    socket: TcpStream,
    patience: Duration,
    deadline: Pin<Box<Sleep>>,
}

impl HandshakeIdleTimeoutSocket {
    pub(crate) fn new(socket: TcpStream, patience: Duration) -> HandshakeIdleTimeoutSocket {
        HandshakeIdleTimeoutSocket { socket, patience, deadline: Box::pin(sleep(patience)) }
    }

    pub(crate) fn into_socket(self) -> TcpStream {
        self.socket
    }
}

impl AsyncRead for HandshakeIdleTimeoutSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        let read = Pin::new(&mut self.socket).poll_read(cx, buffer);
        if read.is_ready() {
            // Many may come at once and wait for their turn here: only the time counts for which the other end is waited for.
            self.deadline = Box::pin(sleep(self.patience));
            return read;
        }
        if self.deadline.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(Error::new(ErrorKind::TimedOut, "it says nothing")));
        }
        Poll::Pending
    }
}

impl ThreadHandoverSocket {
    fn socket(&mut self) -> Option<Pin<&mut dyn Socket>> {
        match self {
            ThreadHandoverSocket::Carrying(socket) => Some(Pin::new(&mut **socket)),
            ThreadHandoverSocket::Greeting(greeting) => Some(Pin::new(&mut greeting.socket)),
            ThreadHandoverSocket::Moving => None,
        }
    }
}

fn nowhere<T>() -> Poll<Result<T>> {
    Poll::Ready(Err(ErrorKind::NotConnected.into()))
}

impl AsyncRead for ThreadHandoverSocket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        match &mut *self {
            ThreadHandoverSocket::Greeting(greeting) => Pin::new(greeting).poll_read(cx, buffer),
            ThreadHandoverSocket::Carrying(socket) => Pin::new(&mut **socket).poll_read(cx, buffer),
            ThreadHandoverSocket::Moving => nowhere(),
        }
    }
}

impl AsyncWrite for ThreadHandoverSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
        self.socket().map_or_else(nowhere, |socket| socket.poll_write(cx, bytes))
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[IoSlice<'_>]) -> Poll<Result<usize>> {
        self.socket().map_or_else(nowhere, |socket| socket.poll_write_vectored(cx, bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        self.socket().map_or_else(nowhere, |socket| socket.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        self.socket().map_or_else(nowhere, |socket| socket.poll_shutdown(cx))
    }
}
