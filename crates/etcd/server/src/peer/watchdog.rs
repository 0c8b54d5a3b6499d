//! A write timeout for connections.

use std::io::{Error, ErrorKind, IoSlice, Result};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

/// Maximum time that a write may block, as in etcd.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// A socket whose writes fail after blocking for five seconds, to disconnect a peer that has
/// stopped reading.
#[derive(Debug)]
pub(crate) struct WatchdogStream {
    socket: TcpStream,
    write_timer: Option<Pin<Box<Sleep>>>,
    timed_out: WriteTimedOutFlag,
}

/// Whether the connection timed out. The flag is shared with the code that reports why the
/// connection ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteTimedOutFlag(Arc<AtomicBool>);

impl WriteTimedOutFlag {
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl WatchdogStream {
    pub(crate) fn new(socket: TcpStream) -> WatchdogStream {
        WatchdogStream { socket, write_timer: None, timed_out: WriteTimedOutFlag::default() }
    }

    pub(crate) fn timed_out_flag(&self) -> WriteTimedOutFlag {
        self.timed_out.clone()
    }

    fn check_timeout<T>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<Result<T>>,
    ) -> Poll<Result<T>> {
        if written.is_ready() {
            self.write_timer = None;
            return written;
        }
        let write_timer = self.write_timer.get_or_insert_with(|| Box::pin(sleep(WRITE_TIMEOUT)));
        if write_timer.as_mut().poll(cx).is_ready() {
            self.timed_out.0.store(true, Ordering::Relaxed);
            return Poll::Ready(Err(Error::new(
                ErrorKind::TimedOut,
                "write timed out: the peer has read nothing for five seconds",
            )));
        }
        Poll::Pending
    }
}

impl AsyncRead for WatchdogStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl AsyncWrite for WatchdogStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(cx, bytes);
        self.check_timeout(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, bytes);
        self.check_timeout(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
