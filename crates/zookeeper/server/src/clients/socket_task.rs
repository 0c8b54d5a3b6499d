//! A connection's socket and the task that polls it.
//!
//! The code that produces output writes it to the socket immediately. The task only waits: for
//! input, for writability after a partial write, and for a wake-up when deferred work can continue.

use super::Clients;
use super::halves::{Reader, Writer};
use super::mailbox::Mailbox;
use crate::config::ClientPort;
use bytes::BytesMut;
use consensus::Instant;
use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tls::VerifiedPeerCertificate;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use tokio::task::yield_now;
use zookeeper_member::{ConnectionId, ReadPermit, RelayedReads, SendResult};

/// Timeout for the client to close its side after the server's shutdown. Closing earlier, with
/// unread input, could make the kernel discard the last reply.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for the socket thread to flush the remaining output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum reads from one client before yielding to other tasks.
pub(super) const READS_PER_POLL: usize = 4;

/// The write side of a connection's socket.
pub(super) struct SocketWriter {
    /// The port that accepted the connection.
    pub(super) port: ClientPort,
    writer: RefCell<Option<Writer>>,
    /// Set if the socket is on another thread. Every send must reach the mailbox, even a full one,
    /// because that revokes its read permit.
    mailbox: Option<Arc<Mailbox>>,
    /// The last write was partial, and the socket is not writable yet.
    is_full: Cell<bool>,
    /// The connection has deferred work.
    has_more: Cell<bool>,
    /// Reading is paused for backpressure.
    is_read_paused: Cell<bool>,
    /// The task was notified while it was running.
    is_notified: Cell<bool>,
    /// When to discard the output that is still in transit after the shutdown.
    reset_at: Cell<Instant>,
    /// Set while the socket task is parked.
    waker: RefCell<Option<Waker>>,
}

impl SocketWriter {
    fn new(port: ClientPort, writer: Writer, mailbox: Option<Arc<Mailbox>>) -> SocketWriter {
        SocketWriter {
            port,
            writer: RefCell::new(Some(writer)),
            mailbox,
            is_full: Cell::new(false),
            has_more: Cell::new(false),
            is_read_paused: Cell::new(false),
            is_notified: Cell::new(false),
            reset_at: Cell::new(Instant::NEVER),
            waker: RefCell::default(),
        }
    }

    /// Sends as much of `output` as the socket accepts.
    pub(super) fn send(&self, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult {
        let writer = self.writer.borrow();
        let Some(writer) = writer.as_ref() else { return SendResult::Broken };
        if self.is_full.get() && !output.is_empty() && self.mailbox.is_none() {
            return SendResult::Partial;
        }
        self.on_sent(writer.send(output, permit))
    }

    /// Implements [`zookeeper_member::Sockets::send_chunk`].
    pub(super) fn send_chunk(&self, output: &mut BytesMut) -> SendResult {
        if !self.is_shut_down() && self.mailbox.as_deref().is_some_and(Mailbox::await_drain) {
            return self.on_sent(SendResult::Partial);
        }
        self.send(output, None)
    }

    fn on_sent(&self, result: SendResult) -> SendResult {
        if result == SendResult::Partial && !self.is_full.replace(true) {
            self.notify();
        }
        result
    }

    /// Takes the reads served on the socket thread since the last call.
    pub(super) fn take_reads(&self) -> Option<RelayedReads> {
        self.mailbox.as_ref()?.take_reads()
    }

    /// Implements [`zookeeper_member::Sockets::hang_up`].
    pub(super) fn hang_up(&self, reset_at: Instant) {
        self.reset_at.update(|earlier| earlier.min(reset_at));
        self.shutdown();
    }

    /// Signals the end of the output.
    pub(super) fn shutdown(&self) {
        // Dropping the write half sends EOF to the client.
        self.writer.borrow_mut().take();
        self.notify();
    }

    /// Makes a paused task recheck whether it may read.
    pub(super) fn resume_reading(&self) {
        if self.is_read_paused.get() {
            self.notify();
        }
    }

    /// Schedules the connection's deferred work to run after other tasks.
    pub(super) fn reschedule(&self) {
        self.has_more.set(true);
        self.wake();
    }

    /// Ensures that the task is polled again, even if it is currently running.
    fn notify(&self) {
        if !self.wake() {
            self.is_notified.set(true);
        }
    }

    /// Wakes the task. Returns false if it was not parked.
    fn wake(&self) -> bool {
        let waker = self.waker.borrow_mut().take();
        waker.map(Waker::wake).is_some()
    }

    fn is_shut_down(&self) -> bool {
        self.writer.borrow().is_none()
    }

    fn park(&self, waker: &Waker) {
        *self.waker.borrow_mut() = Some(waker.clone());
        if self.is_notified.take() {
            self.wake();
        }
    }

    /// Polls a full socket for write readiness.
    fn poll_writable(&self, context: &mut Context<'_>) -> Poll<()> {
        let writer = self.writer.borrow();
        let Some(writer) = writer.as_ref() else { return Poll::Pending };
        ready!(writer.poll_writable(context));
        self.is_full.set(false);
        Poll::Ready(())
    }
}

/// Serves a connection until either side closes it.
pub(super) async fn serve(
    clients: Rc<Clients>,
    port: ClientPort,
    halves: (Reader, Writer),
    address: SocketAddr,
    certificate: Option<VerifiedPeerCertificate>,
) {
    let (mut reader, writer) = halves;
    let socket = Rc::new(SocketWriter::new(port, writer, reader.mailbox()));
    let Some(id) = clients.connect(address, &socket, certificate) else { return };

    while std::future::poll_fn(|context| poll(&clients, id, &socket, &mut reader, context)).await
        == YieldOrEnd::Yield
    {
        // An immediate self-wake would starve tasks waiting for I/O or timers.
        yield_now().await;
    }

    socket.shutdown();
    clients.remove(id);
    let until_reset = || socket.reset_at.get().since(clients.core.clock().now());
    if let Some(mailbox) = &socket.mailbox {
        clients.flushing_count.update(|count| count + 1);
        let _ = tokio::time::timeout(
            FLUSH_TIMEOUT.min(until_reset()),
            std::future::poll_fn(|context| mailbox.poll_flushed(context)),
        )
        .await;
        clients.flushing_count.update(|count| count - 1);
    }

    let drain = async {
        let mut unread = [0; 4096];
        while reader.read(&mut unread).await.is_ok_and(|read| read > 0) {}
    };
    if tokio::time::timeout(LINGER_TIMEOUT.min(until_reset()), drain).await.is_err()
        && until_reset().is_zero()
    {
        reader.reset_on_close();
    }

    drop(reader);
    // Release the slot only now: a lingering socket still holds a file descriptor.
    clients.on_socket_closed(address);
}

/// The next step of a client's socket task.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum YieldOrEnd {
    /// Continue after other tasks have run.
    Yield,
    /// The connection is finished.
    End,
}

fn poll(
    clients: &Clients,
    id: ConnectionId,
    socket: &SocketWriter,
    reader: &mut Reader,
    context: &mut Context<'_>,
) -> Poll<YieldOrEnd> {
    // Clear the waker, so that notifications during this poll are recorded and checked in `park`.
    socket.waker.take();
    let next = poll_once(clients, id, socket, reader, context);
    if next.is_pending() {
        if socket.has_more.get() {
            return Poll::Ready(YieldOrEnd::Yield);
        }
        socket.park(context.waker());
    }
    next
}

fn poll_once(
    clients: &Clients,
    id: ConnectionId,
    socket: &SocketWriter,
    reader: &mut Reader,
    context: &mut Context<'_>,
) -> Poll<YieldOrEnd> {
    let is_writable = socket.is_full.get() && socket.poll_writable(context).is_ready();
    if socket.has_more.take() || is_writable {
        clients.resume(id);
    }

    for _ in 0..READS_PER_POLL {
        if socket.is_shut_down() {
            return Poll::Ready(YieldOrEnd::End);
        }
        // Code that changes this condition calls `resume_reading`.
        socket.is_read_paused.set(!clients.accepts_input(id));
        if socket.is_read_paused.get() {
            return Poll::Pending;
        }

        let read = clients.with_scratch(|scratch| {
            let mut buffer = ReadBuf::new(scratch);
            ready!(Pin::new(&mut *reader).poll_read(context, &mut buffer))?;
            let bytes = buffer.filled();
            clients.receive(
                id,
                bytes,
                socket.mailbox.as_deref().map(Mailbox::take_decoded).unwrap_or_default(),
            );
            Poll::Ready(io::Result::Ok(bytes.len()))
        });
        match ready!(read) {
            // EOF and read errors both end the connection.
            Ok(0) | Err(_) => {
                clients.on_input_ended(id);
                return Poll::Ready(YieldOrEnd::End);
            }
            Ok(_) => {}
        }
    }
    Poll::Ready(YieldOrEnd::Yield)
}
