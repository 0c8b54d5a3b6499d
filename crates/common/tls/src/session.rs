//! One TLS connection on a non-blocking transport.
//!
//! OpenSSL reads from the transport and writes into a buffer, so an accepted write never has to be
//! retried and several records are sent in one system call.

use super::certificate::Certificate;
use super::explain::explain;
use super::ffi;
use super::frames::FrameCursor;
use super::stream::Socket;
use super::verifier::VerificationResult;
use openssl::error::ErrorStack;
use openssl::ssl::{ErrorCode, Ssl, SslStream};
use openssl::x509::X509;
use std::io::{Error, ErrorKind, IoSlice, Read, Result, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// The maximum plaintext of a record (RFC 8446 §5.1).
const RECORD_BYTES: usize = 16 << 10;
/// The maximum plaintext that one write accepts.
const MAX_WRITE_BYTES: usize = 4 * RECORD_BYTES;
/// Bounds a peer that sends only control messages, or provokes alerts and does not read them.
const MAX_CONTROL_BYTES: usize = 256 << 10;
/// Key updates cost much more than their size. Clients send one after many gigabytes, if at all.
const MAX_HANDSHAKE_MESSAGES: usize = 1000;
/// Bounds the work of one read if the records are tiny.
const MAX_RECORDS_PER_READ: usize = 64;
/// Maximum time that the peer may stall a handshake.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) enum Transport {
    /// The owner waits for readiness itself.
    Tcp(Arc<TcpStream>),
    /// Wakes the task that was last given to [`Session::set_waker`].
    Polled(Box<dyn Socket>, Waker),
    /// After the handshake, while the socket moves to another thread.
    Detached,
}

#[derive(Debug)]
pub(crate) struct Session {
    ssl: SslStream<BufferedTransport>,
    /// An error that followed data in the same read.
    deferred_error: Option<Error>,
    /// OpenSSL must not be called after a fatal error.
    has_failed: bool,
    /// Set if every frame of the output starts a new record.
    frames: Option<FrameCursor>,
    /// Each signals that the peer's certificate is no longer trusted.
    revocations: Vec<oneshot::Receiver<()>>,
    is_revoked: bool,
}

#[derive(Debug)]
struct BufferedTransport {
    transport: Transport,
    outgoing: Vec<u8>,
    /// Bytes read during the current call into OpenSSL.
    received: usize,
    handshake_messages: usize,
    is_eof: bool,
}

impl Session {
    /// Runs the handshake. Returns a detached session, its socket, and the peer's certificate if
    /// one was verified.
    pub(crate) async fn handshake(
        mut ssl: Ssl,
        verification: VerificationResult,
        socket: TcpStream,
    ) -> Result<(Session, TcpStream, Option<Certificate>)> {
        ffi::count_handshake_messages(&mut ssl);
        let socket = Arc::new(socket);
        let io = BufferedTransport {
            transport: Transport::Tcp(socket.clone()),
            outgoing: Vec::new(),
            received: 0,
            handshake_messages: 0,
            is_eof: false,
        };
        let mut session = Session {
            ssl: SslStream::new(ssl, io)?,
            deferred_error: None,
            has_failed: false,
            frames: None,
            revocations: Vec::new(),
            is_revoked: false,
        };
        loop {
            let is_complete = match session.call(SslStream::do_handshake) {
                Ok(()) => true,
                Err(error) if error.kind() == ErrorKind::WouldBlock => false,
                Err(error) => {
                    // Send the alert on a best-effort basis.
                    let _ = session.send();
                    return Err(match verification.get() {
                        Some(Err(rejection)) => {
                            Error::new(ErrorKind::PermissionDenied, rejection.reason.clone())
                        }
                        _ => error,
                    });
                }
            };
            while !session.send()? {
                timeout(IDLE_TIMEOUT, socket.writable()).await.map_err(stalled)??;
            }
            if is_complete {
                break;
            }
            timeout(IDLE_TIMEOUT, socket.readable()).await.map_err(stalled)??;
        }
        session.attach(Transport::Detached);
        let socket = Arc::into_inner(socket).expect("the session has released the socket");
        Ok((session, socket, verification.get().cloned().and_then(std::result::Result::ok)))
    }

    /// The certificates that the peer presented, leaf first.
    pub(crate) fn peer_chain(&self) -> Vec<X509> {
        let ssl = self.ssl.ssl();
        // Only a server's chain includes the leaf.
        let leaf = if ssl.is_server() { ssl.peer_certificate() } else { None };
        leaf.into_iter()
            .chain(ssl.peer_cert_chain().into_iter().flatten().map(ToOwned::to_owned))
            .collect()
    }

    /// Makes all reads and writes fail after this signal.
    pub(crate) fn fail_on(&mut self, revocation: oneshot::Receiver<()>) {
        self.revocations.push(revocation);
    }

    /// Completes when the peer's certificate is no longer trusted.
    pub(crate) fn poll_revoked(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.revocations.retain_mut(|revocation| {
            let signal = Pin::new(revocation).poll(cx);
            self.is_revoked |= matches!(signal, Poll::Ready(Ok(())));
            signal.is_pending()
        });
        if self.is_revoked { Poll::Ready(()) } else { Poll::Pending }
    }

    fn check_revoked(&mut self) -> Result<()> {
        self.revocations.retain_mut(|revocation| {
            let signal = revocation.try_recv();
            self.is_revoked |= signal.is_ok();
            signal == Err(TryRecvError::Empty)
        });
        if self.is_revoked { Err(revoked()) } else { Ok(()) }
    }

    /// The certificate that this side presents.
    pub(crate) fn local_certificate(&self) -> Option<Certificate> {
        Certificate::new(self.ssl.ssl().certificate()?.to_owned())
    }

    pub(crate) fn attach(&mut self, transport: Transport) {
        self.ssl.get_mut().transport = transport;
    }

    pub(crate) fn align_records_with_frames(&mut self) {
        self.frames = Some(FrameCursor::default());
    }

    pub(crate) fn transport(&mut self) -> &mut Transport {
        &mut self.ssl.get_mut().transport
    }

    pub(crate) fn set_waker(&mut self, current: &Waker) {
        if let Transport::Polled(_, waker) = self.transport() {
            waker.clone_from(current);
        }
    }

    /// Decrypts available input into `buffer`, adding nothing at EOF. Returns whether the input was
    /// drained.
    pub(crate) fn read(&mut self, buffer: &mut ReadBuf<'_>) -> Result<bool> {
        self.check_revoked()?;
        if let Some(error) = self.deferred_error.take() {
            return Err(error);
        }
        let start = buffer.filled().len();
        for _ in 0..MAX_RECORDS_PER_READ {
            if buffer.remaining() == 0 {
                break;
            }
            let space = buffer.initialize_unfilled_to(buffer.remaining().min(RECORD_BYTES));
            match self.call(|ssl| ssl.ssl_read(space)) {
                Ok(length) => buffer.advance(length),
                // As in Go, close_notify is optional: every protocol above frames its messages.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
                Err(error) if buffer.filled().len() == start => return Err(error),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(true),
                Err(error) => {
                    self.deferred_error = Some(error);
                    break;
                }
            }
        }
        Ok(false)
    }

    /// Encrypts a prefix of the slices and starts to send it. Would block while earlier data is
    /// unsent.
    pub(crate) fn write(&mut self, slices: &[IoSlice<'_>]) -> Result<usize> {
        self.check_revoked()?;
        if !self.send()? {
            return Err(ErrorKind::WouldBlock.into());
        }
        let length = slices.iter().map(|slice| slice.len()).sum::<usize>().min(MAX_WRITE_BYTES);
        let mut joined = Vec::new();
        let plaintext = slices.first().and_then(|first| first.get(..length)).unwrap_or_else(|| {
            joined.reserve_exact(length);
            slices.iter().for_each(|slice| {
                joined.extend_from_slice(&slice[..slice.len().min(length - joined.len())])
            });
            &joined
        });

        // Limit the ciphertext too: the records of small frames are several times as large as their
        // plaintext.
        let mut written = 0;
        while written < length && self.ssl.get_ref().outgoing.len() < MAX_WRITE_BYTES {
            let rest = &plaintext[written..];
            let chunk =
                &rest[..self.frames.as_mut().map_or(rest.len(), |frames| frames.advance(rest))];
            self.encrypt(chunk)?;
            written += chunk.len();
        }
        self.send()?;
        Ok(written)
    }

    /// Buffers all of `plaintext` in new records.
    fn encrypt(&mut self, plaintext: &[u8]) -> Result<()> {
        self.call(|ssl| ssl.ssl_write(plaintext)).map(drop).map_err(|error| {
            self.has_failed = true;
            match error.kind() {
                // OpenSSL waits for input. The caller would wait for the socket, which is writable,
                // and spin.
                ErrorKind::WouldBlock => Error::new(
                    ErrorKind::InvalidData,
                    "peer sent an incomplete TLS handshake message",
                ),
                _ => error,
            }
        })
    }

    /// Sends buffered records. Returns false if the transport would block before all are sent.
    pub(crate) fn send(&mut self) -> Result<bool> {
        let BufferedTransport { transport, outgoing, .. } = self.ssl.get_mut();
        while !outgoing.is_empty() {
            match transport.write(outgoing) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                // An idle connection keeps no buffer.
                Ok(sent) if sent == outgoing.len() => *outgoing = Vec::new(),
                Ok(sent) => drop(outgoing.drain(..sent)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    pub(crate) fn has_unsent(&self) -> bool {
        !self.ssl.get_ref().outgoing.is_empty()
    }

    /// Buffers close_notify, once.
    pub(crate) fn close(&mut self) {
        if !self.ssl.get_shutdown().contains(openssl::ssl::ShutdownState::SENT) {
            // A failed connection closes without close_notify.
            let _ = self.call(SslStream::shutdown);
        }
    }

    fn call<T>(
        &mut self,
        operation: impl FnOnce(
            &mut SslStream<BufferedTransport>,
        ) -> std::result::Result<T, openssl::ssl::Error>,
    ) -> Result<T> {
        if self.has_failed {
            return Err(Error::new(ErrorKind::ConnectionAborted, "the TLS connection has failed"));
        }
        // The error queue belongs to the thread, and must be empty before each call
        // (SSL_get_error(3)).
        drop(ErrorStack::get());
        self.ssl.get_mut().received = 0;
        let result = operation(&mut self.ssl);
        self.ssl.get_mut().handshake_messages += ffi::take_handshake_messages();
        result.map_err(|error| match error.code() {
            ErrorCode::WANT_READ if !self.ssl.get_ref().is_eof => ErrorKind::WouldBlock.into(),
            ErrorCode::WANT_READ | ErrorCode::ZERO_RETURN => {
                Error::new(ErrorKind::UnexpectedEof, "peer closed the connection")
            }
            _ => {
                self.has_failed = true;
                explain(error)
            }
        })
    }
}

pub(crate) fn stalled(_: Elapsed) -> Error {
    Error::new(ErrorKind::TimedOut, "TLS handshake timed out waiting for the peer")
}

impl Transport {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        match self {
            Transport::Tcp(socket) => socket.try_read(buffer),
            Transport::Polled(socket, waker) => {
                let mut buffer = ReadBuf::new(buffer);
                or_would_block(
                    Pin::new(&mut **socket).poll_read(&mut Context::from_waker(waker), &mut buffer),
                )?;
                Ok(buffer.filled().len())
            }
            Transport::Detached => Err(ErrorKind::NotConnected.into()),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        match self {
            Transport::Tcp(socket) => socket.try_write(bytes),
            Transport::Polled(socket, waker) => or_would_block(
                Pin::new(&mut **socket).poll_write(&mut Context::from_waker(waker), bytes),
            ),
            Transport::Detached => Err(ErrorKind::NotConnected.into()),
        }
    }
}

/// The error of a connection after [`Session::poll_revoked`] has completed.
pub(crate) fn revoked() -> Error {
    Error::new(ErrorKind::ConnectionAborted, "peer certificate is no longer trusted")
}

fn or_would_block<T>(poll: Poll<Result<T>>) -> Result<T> {
    match poll {
        Poll::Ready(result) => result,
        Poll::Pending => Err(ErrorKind::WouldBlock.into()),
    }
}

impl Read for BufferedTransport {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        self.handshake_messages += ffi::take_handshake_messages();
        if self.received.max(self.outgoing.len()) > MAX_CONTROL_BYTES
            || self.handshake_messages > MAX_HANDSHAKE_MESSAGES
        {
            return Err(Error::new(
                ErrorKind::InvalidData,
                "peer sent too many TLS records without application data",
            ));
        }
        let length = self.transport.read(buffer)?;
        self.received += length;
        // OpenSSL would treat EOF as fatal, but a half-closed connection is still writable.
        self.is_eof = length == 0;
        if self.is_eof { Err(ErrorKind::WouldBlock.into()) } else { Ok(length) }
    }
}

impl Write for BufferedTransport {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.outgoing.write(bytes)
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}
