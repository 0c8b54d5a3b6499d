//! A TLS socket with non-blocking reads and writes, used like a plain socket.
//!
//! Written data is encrypted at once. What the socket does not accept is buffered, and until it is sent, further writes
//! return `WouldBlock`. [`EncryptedSocket::send_rest`] sends the buffered data if the caller does not write again.

use super::explain::explain;
use rustls::Connection;
use std::cell::{Cell, RefCell};
use std::io::{Error, ErrorKind, IoSlice, Read, Result, Write};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::timeout;

/// A whole record takes about five reads.
const READS_MAX: usize = 64;
/// For so long the other side may take nothing after this one has left.
const PATIENCE: Duration = Duration::from_secs(5);

/// A TCP socket and its TLS session.
pub struct EncryptedSocket {
    socket: TcpStream,
    session: RefCell<Connection>,
    /// Wakes the task that runs `send_rest`.
    wake: Notify,
    end: Cell<ShutdownState>,
}

/// How far this side has shut down the connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ShutdownState {
    /// More is to be said.
    Open,
    /// All is said; the other side hears so once it has the rest.
    Said,
    /// Nobody reads any more, either.
    Left,
}

impl EncryptedSocket {
    pub(crate) fn new(socket: TcpStream, session: Connection) -> EncryptedSocket {
        let secured =
            EncryptedSocket { socket, session: RefCell::new(session), wake: Notify::new(), end: Cell::new(ShutdownState::Open) };
        // Servers have something to say after a handshake: tickets, for the next one.
        secured.wake.notify_one();
        secured
    }

    /// The socket, to ask and set what concerns it alone.
    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Reads what is there.
    pub fn try_read(&self, buffer: &mut [u8]) -> Result<usize> {
        let mut session = self.session.borrow_mut();
        for _ in 0..READS_MAX {
            match session.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Whether the other side took its leave in due form is of no use to protocols that say how long each message is.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                read => return read,
            }
            session.read_tls(&mut NonBlockingSocketAdapter(&self.socket))?;
            let judged = session.process_new_packets();
            if session.wants_write() {
                self.wake.notify_one();
            }
            judged.map_err(|error| explain(Error::new(ErrorKind::InvalidData, error)))?;
        }
        Err(Error::new(ErrorKind::InvalidData, "it sends records of TLS with nothing in them"))
    }

    /// Writes as much as is taken now.
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> Result<usize> {
        let mut session = self.session.borrow_mut();
        if !self.send(&mut session)? {
            return Err(ErrorKind::WouldBlock.into());
        }
        let written = session.writer().write_vectored(slices)?;
        if !self.send(&mut session)? {
            self.wake.notify_one();
        }
        Ok(written)
    }

    /// Whether there may be something to read.
    pub fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<Result<()>> {
        // What has arrived may have been decrypted, and not read.
        if self.session.borrow_mut().process_new_packets().is_ok_and(|state| state.plaintext_bytes_to_read() > 0) {
            return Poll::Ready(Ok(()));
        }
        self.socket.poll_read_ready(context)
    }

    /// Whether something may be written.
    pub fn poll_write_ready(&self, context: &mut Context<'_>) -> Poll<Result<()>> {
        loop {
            ready!(self.socket.poll_write_ready(context))?;
            if self.send(&mut self.session.borrow_mut())? {
                return Poll::Ready(Ok(()));
            }
        }
    }

    /// Says that there is no more to come, once all has left.
    pub fn hang_up(&self) {
        self.finish(ShutdownState::Said);
    }

    /// Nobody reads or writes any more.
    pub fn leave(&self) {
        self.finish(ShutdownState::Left);
    }

    fn finish(&self, end: ShutdownState) {
        if self.end.replace(end) == ShutdownState::Open {
            self.session.borrow_mut().send_close_notify();
        }
        self.wake.notify_one();
    }

    /// Sends the data that the socket did not accept at once. The socket's owner must keep this running for as long as the connection is used.
    pub async fn send_rest(&self) {
        loop {
            self.wake.notified().await;
            while !self.send(&mut self.session.borrow_mut()).unwrap_or(true) {
                let writable = timeout(PATIENCE, self.socket.writable()).await;
                if writable.is_err() && self.end.get() == ShutdownState::Left || writable.is_ok_and(|writable| writable.is_err())
                {
                    return;
                }
            }
            if self.end.get() != ShutdownState::Open {
                let _ = rustix::net::shutdown(&self.socket, rustix::net::Shutdown::Write);
            }
            if self.end.get() == ShutdownState::Left {
                return;
            }
        }
    }

    /// Sends what is encrypted; false if the socket does not take all of it now.
    fn send(&self, session: &mut Connection) -> Result<bool> {
        while session.wants_write() {
            match session.write_tls(&mut NonBlockingSocketAdapter(&self.socket)) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }
}

/// A non-blocking `Read` and `Write` adapter for a socket.
struct NonBlockingSocketAdapter<'a>(&'a TcpStream);

impl Read for NonBlockingSocketAdapter<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for NonBlockingSocketAdapter<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }
}
