//! A connection's socket, and the task that waits for it.
//!
//! The code that produces output writes it to the socket at once. The task only waits: for bytes from the client, for room after a partial
//! write, and for a wake-up when held-back work may continue.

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

/// How long a client may take to close its side after the server has hung up. Closing earlier, with unread input from the client, could
/// make the kernel discard the last reply.
const FAREWELL_PATIENCE: Duration = Duration::from_secs(1);
/// So long it may take to read what is left for it on its thread.
const MAILBOX_PATIENCE: Duration = Duration::from_secs(10);
/// Reads of one client before others have their turn.
pub(super) const READS_PER_TURN: usize = 4;

/// The writing side of a connection's socket.
pub(super) struct SocketWriter {
    writer: RefCell<Option<Writer>>,
    /// If the socket is on another thread. It hears of every attempt to send, also while it is full: that ends its permit.
    mailbox: Option<Arc<Mailbox>>,
    /// The socket takes no more for now.
    is_full: Cell<bool>,
    /// There is more to do for this client than was done in its turn.
    has_more: Cell<bool>,
    /// The task does not listen, since no more is wanted for now.
    is_deaf: Cell<bool>,
    /// The task was winked at while it was awake.
    has_missed_wink: Cell<bool>,
    /// Who waits for the socket.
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

    /// Sends what the socket takes of `output`.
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

    /// What was answered on the client's thread since this was last asked.
    pub(super) fn take_reads(&self) -> Option<RelayedReads> {
        self.mailbox.as_ref()?.take_reads()
    }

    /// Says that there is no more to come.
    pub(super) fn hang_up(&self) {
        // Dropping the half tells the client so.
        self.writer.borrow_mut().take();
        self.wink();
    }

    /// More may be wanted again: if the task has stopped listening, it is to ask.
    pub(super) fn may_listen(&self) {
        if self.is_deaf.get() {
            self.wink();
        }
    }

    /// There is more to do for this client, once others had their turn.
    pub(super) fn come_again(&self) {
        self.has_more.set(true);
        self.wake();
    }

    /// Lets the task look again.
    fn wink(&self) {
        if !self.wake() {
            self.has_missed_wink.set(true);
        }
    }

    /// Wakes the task, if it sleeps.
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

    /// Whether a full socket has room again.
    fn poll_room(&self, context: &mut Context<'_>) -> Poll<()> {
        let writer = self.writer.borrow();
        let Some(writer) = writer.as_ref() else { return Poll::Pending };
        ready!(writer.poll_room(context));
        self.is_full.set(false);
        Poll::Ready(())
    }
}

/// Serves a client until one of the two has had enough.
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
        // Waking up at once would starve the tasks that wait for a socket or a timer.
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
    // Not before: who is let go and stays holds a file of this process.
    clients.left(address);
}

/// The next step of a client's socket task.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum YieldOrEnd {
    /// More, when others had their turn.
    Turn,
    /// Nothing.
    End,
}

fn poll(
    clients: &Clients,
    id: ConnectionId,
    line: &SocketWriter,
    reader: &mut Reader,
    context: &mut Context<'_>,
) -> Poll<YieldOrEnd> {
    // It is awake: who winks now is heard before it sleeps again.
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
        // Code that changes this calls `may_listen`.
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
            // The client is gone, or as good as gone.
            Ok(0) | Err(_) => {
                clients.lost(id);
                return Poll::Ready(YieldOrEnd::End);
            }
            Ok(_) => {}
        }
    }
    Poll::Ready(YieldOrEnd::Turn)
}
