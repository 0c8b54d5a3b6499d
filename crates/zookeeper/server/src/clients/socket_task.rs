//! A connection's socket and the task that polls it.
//!
//! The code that produces output writes it to the socket immediately. The task only waits: for input, for writability after a
//! partial write, and for a wake-up when deferred work can continue.

use super::Clients;
use super::halves::{Reader, Writer};
use super::mailbox::Mailbox;
use bytes::BytesMut;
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

/// Timeout for the client to close its side after the server's shutdown. Closing earlier, with unread input, could make the
/// kernel discard the last reply.
const FAREWELL_PATIENCE: Duration = Duration::from_secs(1);
/// Timeout for the socket thread to flush the remaining output.
const MAILBOX_PATIENCE: Duration = Duration::from_secs(10);
/// Maximum reads from one client before yielding to other tasks.
pub(super) const READS_PER_TURN: usize = 4;

/// The write side of a connection's socket.
pub(super) struct SocketWriter {
    writer: RefCell<Option<Writer>>,
    /// Set if the socket is on another thread. Every send must reach the mailbox, even a full one, because that revokes its read
    /// permit.
    mailbox: Option<Arc<Mailbox>>,
    /// The last write was partial, and the socket is not writable yet.
    is_full: Cell<bool>,
    /// The connection has deferred work.
    has_more: Cell<bool>,
    /// Reading is paused for backpressure.
    is_deaf: Cell<bool>,
    /// The task was notified while it was running.
    has_missed_wink: Cell<bool>,
    /// Set while the socket task is parked.
    task: RefCell<Option<Waker>>,
}

impl SocketWriter {
    fn new(writer: Writer, mailbox: Option<Arc<Mailbox>>) -> SocketWriter {
        SocketWriter {
            writer: RefCell::new(Some(writer)),
            mailbox,
            is_full: Cell::new(false),
            has_more: Cell::new(false),
            is_deaf: Cell::new(false),
            has_missed_wink: Cell::new(false),
            task: RefCell::default(),
        }
    }

    /// Sends as much of `output` as the socket accepts.
    pub(super) fn send(&self, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult {
        let writer = self.writer.borrow();
        let Some(writer) = writer.as_ref() else { return SendResult::Broken };
        if self.is_full.get() && !output.is_empty() && self.mailbox.is_none() {
            return SendResult::Part;
        }
        let result = writer.send(output, permit);
        if result == SendResult::Part && !self.is_full.replace(true) {
            self.wink();
        }
        result
    }

    /// Takes the reads served on the socket thread since the last call.
    pub(super) fn take_reads(&self) -> Option<RelayedReads> {
        self.mailbox.as_ref()?.take_reads()
    }

    /// Signals the end of the output.
    pub(super) fn hang_up(&self) {
        // Dropping the write half sends EOF to the client.
        self.writer.borrow_mut().take();
        self.wink();
    }

    /// Makes a paused task recheck whether it may read.
    pub(super) fn may_listen(&self) {
        if self.is_deaf.get() {
            self.wink();
        }
    }

    /// Schedules the connection's deferred work to run after other tasks.
    pub(super) fn come_again(&self) {
        self.has_more.set(true);
        self.wake();
    }

    /// Ensures that the task is polled again, even if it is currently running.
    fn wink(&self) {
        if !self.wake() {
            self.has_missed_wink.set(true);
        }
    }

    /// Wakes the task. Returns false if it was not parked.
    fn wake(&self) -> bool {
        let task = self.task.borrow_mut().take();
        task.map(Waker::wake).is_some()
    }

    fn is_over(&self) -> bool {
        self.writer.borrow().is_none()
    }

    fn sleep(&self, waker: &Waker) {
        *self.task.borrow_mut() = Some(waker.clone());
        if self.has_missed_wink.take() {
            self.wake();
        }
    }

    /// Polls a full socket for write readiness.
    fn poll_room(&self, context: &mut Context<'_>) -> Poll<()> {
        let writer = self.writer.borrow();
        let Some(writer) = writer.as_ref() else { return Poll::Pending };
        ready!(writer.poll_room(context));
        self.is_full.set(false);
        Poll::Ready(())
    }
}

/// Serves a connection until either side closes it.
pub(super) async fn serve(
    clients: Rc<Clients>,
    halves: (Reader, Writer),
    address: SocketAddr,
    shown: Option<VerifiedPeerCertificate>,
) {
    let (mut reader, writer) = halves;
    let line = Rc::new(SocketWriter::new(writer, reader.mailbox()));
    let Some(id) = clients.connect(address, &line, shown) else { return };
    while std::future::poll_fn(|context| poll(&clients, id, &line, &mut reader, context)).await == YieldOrEnd::Turn {
        // An immediate self-wake would starve tasks waiting for I/O or timers.
        yield_now().await;
    }
    line.hang_up();
    clients.forget(id);
    if let Some(mailbox) = &line.mailbox {
        clients.unsent.update(|count| count + 1);
        let _ = tokio::time::timeout(MAILBOX_PATIENCE, std::future::poll_fn(|context| mailbox.poll_sent(context))).await;
        clients.unsent.update(|count| count - 1);
    }
    let drain = async {
        let mut unread = [0; 4096];
        while reader.read(&mut unread).await.is_ok_and(|read| read > 0) {}
    };
    let _ = tokio::time::timeout(FAREWELL_PATIENCE, drain).await;
    drop(reader);
    // Release the slot only now: a lingering socket still holds a file descriptor.
    clients.left(address);
}

/// The next step of a client's socket task.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum YieldOrEnd {
    /// Continue after other tasks have run.
    Turn,
    /// The connection is finished.
    End,
}

fn poll(
    clients: &Clients,
    id: ConnectionId,
    line: &SocketWriter,
    reader: &mut Reader,
    context: &mut Context<'_>,
) -> Poll<YieldOrEnd> {
    // Clear the waker, so that notifications during this poll are recorded and checked in `park`.
    line.task.take();
    let next = poll_once(clients, id, line, reader, context);
    if next.is_pending() {
        if line.has_more.get() {
            return Poll::Ready(YieldOrEnd::Turn);
        }
        line.sleep(context.waker());
    }
    next
}

fn poll_once(
    clients: &Clients,
    id: ConnectionId,
    line: &SocketWriter,
    reader: &mut Reader,
    context: &mut Context<'_>,
) -> Poll<YieldOrEnd> {
    let has_room = line.is_full.get() && line.poll_room(context).is_ready();
    if line.has_more.take() || has_room {
        clients.resume(id);
    }
    for _ in 0..READS_PER_TURN {
        if line.is_over() {
            return Poll::Ready(YieldOrEnd::End);
        }
        // Code that changes this condition calls `resume_reading`.
        line.is_deaf.set(!clients.is_listening_to(id));
        if line.is_deaf.get() {
            return Poll::Pending;
        }
        let read = clients.with_scratch(|scratch| {
            let mut buffer = ReadBuf::new(scratch);
            ready!(Pin::new(&mut *reader).poll_read(context, &mut buffer))?;
            let bytes = buffer.filled();
            clients.receive(id, bytes, line.mailbox.as_deref().map(Mailbox::take_decoded).unwrap_or_default());
            Poll::Ready(io::Result::Ok(bytes.len()))
        });
        match ready!(read) {
            // EOF and read errors both end the connection.
            Ok(0) | Err(_) => {
                clients.lost(id);
                return Poll::Ready(YieldOrEnd::End);
            }
            Ok(_) => {}
        }
    }
    Poll::Ready(YieldOrEnd::Turn)
}
