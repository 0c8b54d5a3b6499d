//! A socket for blocking TLS clients.
//!
//! OpenSSL treats every socket error as fatal, and fails all later calls without a reason. Two
//! errors are expected here:
//!
//! - A signal, such as the SIGCHLD of another test, interrupts a read that has a timeout
//!   (signal(7)).
//! - In TLS 1.3, a server rejects a certificate after the client's handshake. A write may then fail
//!   before the alert is read.

use std::io::{self, ErrorKind, Read, Write};

/// Repeats interrupted reads, and leaves it to the next read to report a closed connection.
#[derive(Debug)]
pub struct TolerantSocket<S>(pub S);

impl<S: Read> Read for TolerantSocket<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.0.read(buffer) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }
}

impl<S: Write> Write for TolerantSocket<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.write_all(bytes) {
            Err(error)
                if !matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) =>
            {
                Err(error)
            }
            _ => Ok(bytes.len()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
