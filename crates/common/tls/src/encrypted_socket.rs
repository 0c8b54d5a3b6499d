//! A TLS socket with non-blocking reads and writes, used like a plain socket.
//!
//! Written data is encrypted immediately. Data that the socket does not accept is buffered, and
//! further writes return `WouldBlock` until it is sent. [`EncryptedSocket::flush_loop`] sends the
//! buffered data if the caller does not write again.

use super::session::{Session, Transport};
use std::io::{IoSlice, Result};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::timeout;

/// Timeout for the peer to accept more buffered data after a local close.
const LINGER_TIMEOUT: Duration = Duration::from_secs(5);

/// A TCP socket and its TLS session.
pub struct EncryptedSocket {
    socket: Arc<TcpStream>,
    session: Mutex<Session>,
    /// The session may hold input that the socket no longer signals.
    may_have_input: AtomicBool,
    /// Wakes the task that runs `flush_loop`.
    wake: Notify,
    state: Mutex<ShutdownState>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ShutdownState {
    Open,
    /// Writing has finished. The peer sees EOF after the buffered data.
    WriteClosed,
    /// Both reading and writing have finished.
    Closed,
}

impl EncryptedSocket {
    pub(crate) fn new(socket: TcpStream, mut session: Session) -> EncryptedSocket {
        let socket = Arc::new(socket);
        session.attach(Transport::Tcp(socket.clone()));
        EncryptedSocket {
            socket,
            session: Mutex::new(session),
            may_have_input: AtomicBool::new(true),
            wake: Notify::new(),
            state: Mutex::new(ShutdownState::Open),
        }
    }

    /// The underlying socket, for addresses and socket options.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Starts a new record for every frame that is written from now on. A frame starts with its
    /// length, as a big-endian `u32`. The records of one write are still sent in one system call.
    pub fn align_records_with_frames(&self) {
        lock(&self.session).align_records_with_frames();
    }

    /// Reads available plaintext without blocking.
    pub fn try_read(&self, buffer: &mut [u8]) -> Result<usize> {
        let mut session = lock(&self.session);
        let mut buffer = ReadBuf::new(buffer);
        let is_drained = session.read(&mut buffer);
        self.may_have_input.store(matches!(is_drained, Ok(false)), Ordering::Relaxed);
        if session.has_unsent() {
            self.wake.notify_one();
        }
        is_drained.map(|_| buffer.filled().len())
    }

    /// Writes as much as possible without blocking.
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> Result<usize> {
        let mut session = lock(&self.session);
        let written = session.write(slices)?;
        if session.has_unsent() {
            self.wake.notify_one();
        }
        Ok(written)
    }

    /// Polls for read readiness, which may be spurious.
    pub fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<Result<()>> {
        if self.may_have_input.load(Ordering::Relaxed) {
            ready!(tokio::task::coop::poll_proceed(context)).made_progress();
            return Poll::Ready(Ok(()));
        }
        match self.socket.poll_read_ready(context) {
            // After a revocation, the read reports the error.
            Poll::Pending => lock(&self.session).poll_revoked(context).map(Ok),
            ready => ready,
        }
    }

    /// Polls for write readiness, flushing buffered data first.
    pub fn poll_write_ready(&self, context: &mut Context<'_>) -> Poll<Result<()>> {
        loop {
            ready!(self.socket.poll_write_ready(context))?;
            if lock(&self.session).send()? {
                return Poll::Ready(Ok(()));
            }
        }
    }

    /// Shuts down the write half once buffered data is sent.
    pub fn shutdown_write(&self) {
        self.finish(ShutdownState::WriteClosed);
    }

    /// Closes the connection for both reading and writing.
    pub fn close(&self) {
        self.finish(ShutdownState::Closed);
    }

    fn finish(&self, state: ShutdownState) {
        if std::mem::replace(&mut *lock(&self.state), state) == ShutdownState::Open {
            lock(&self.session).close();
        }
        self.wake.notify_one();
    }

    /// Flushes buffered data in the background. The owner must keep this running while the
    /// connection is in use.
    pub async fn flush_loop(&self) {
        loop {
            self.wake.notified().await;
            while !lock(&self.session).send().unwrap_or(true) {
                let writable = timeout(LINGER_TIMEOUT, self.socket.writable()).await;
                if writable.is_err() && *lock(&self.state) == ShutdownState::Closed
                    || writable.is_ok_and(|writable| writable.is_err())
                {
                    return;
                }
            }
            if *lock(&self.state) != ShutdownState::Open {
                let _ = rustix::net::shutdown(&self.socket, rustix::net::Shutdown::Write);
            }
            if *lock(&self.state) == ShutdownState::Closed {
                return;
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
