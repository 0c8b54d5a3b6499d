//! The state shared by the two tasks of a connection: its [`ConnectionRelay`], each side's
//! progress in closing, and the wakers.

use crate::net::encryption::ClientStream;
use bytes::{Buf, BytesMut};
use runtime::clock::Clock;
use runtime::threads::has_awake_helper;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak};
use std::task::{Context, Poll, Waker};
use tls::VerifiedPeerCertificate;
use tokio::io::ReadBuf;
use zookeeper_member::{
    ConnectionRelay, DecodedWrites, PublishedNodes, ReadPermit, RelayedReads, SendResult,
};

/// The result of a TLS handshake, with the client's certificate if it presented one.
pub(super) type HandshakeOutcome = io::Result<Option<VerifiedPeerCertificate>>;

#[derive(Default)]
pub(super) struct Mailbox(Mutex<State>);

#[derive(Default)]
struct State {
    relay: ConnectionRelay,
    /// The socket's task owns it.
    stream: Weak<ClientStream>,
    /// The socket's task has taken output that it has not written yet.
    is_writing: bool,
    handshake: Option<HandshakeOutcome>,
    server: ServerSideConnectionState,
    /// The client has closed its write side.
    has_input_ended: bool,
    /// All output has been written to the socket, or the socket has failed.
    has_output_ended: bool,
    server_waker: Option<Waker>,
    client_waker: Option<Waker>,
}

/// The state of a connection on the server's thread. It only advances.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(super) enum ServerSideConnectionState {
    #[default]
    Open,
    /// The server has no more output. Pending output is still flushed.
    ShutDown,
    /// The socket may be closed without flushing.
    Closed,
    /// The socket must be closed, and the kernel's unsent bytes discarded.
    Reset,
}

/// Methods called on the server's thread.
impl Mailbox {
    pub(super) fn poll_handshake(&self, context: &Context<'_>) -> Poll<HandshakeOutcome> {
        let mut state = self.lock();
        match state.handshake.take() {
            Some(handshake) => Poll::Ready(handshake),
            None if state.has_input_ended => Poll::Ready(Err(ErrorKind::UnexpectedEof.into())),
            None => state.park_server(context),
        }
    }

    /// Reads like a socket: zero bytes means EOF.
    pub(super) fn poll_input(&self, context: &Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<()> {
        let mut state = self.lock();
        if !state.relay.has_input() && !state.has_input_ended {
            return state.park_server(context);
        }
        let was_full = !state.relay.wants_input();
        let input = state.relay.take_input(buffer.remaining());
        wake_client(state, was_full);
        buffer.put_slice(&input);
        Poll::Ready(())
    }

    /// Leaves the writing to the socket's task only if that can run on another thread, or if the
    /// socket is full.
    pub(super) fn deliver(&self, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult {
        let mut state = self.lock();
        if state.has_output_ended {
            return SendResult::Broken;
        }

        let needs_flush = !output.is_empty() && !has_awake_helper() && state.write_through(output);
        let before = output.len();
        let result = state.relay.deliver(output, permit);
        wake_client(state, needs_flush || output.len() < before);
        result
    }

    /// See [`ConnectionRelay::await_drain`].
    pub(super) fn await_drain(&self) -> bool {
        let mut state = self.lock();
        !state.has_output_ended && state.relay.await_drain()
    }

    pub(super) fn poll_writable(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.lock();
        if state.relay.has_output_capacity() || state.has_output_ended {
            Poll::Ready(())
        } else {
            state.park_server(context)
        }
    }

    pub(super) fn take_reads(&self) -> Option<RelayedReads> {
        self.lock().relay.take_reads()
    }

    pub(super) fn take_decoded(&self) -> DecodedWrites {
        self.lock().relay.take_decoded()
    }

    /// Signals the end of the output.
    pub(super) fn shutdown(&self) {
        self.set_server_state(ServerSideConnectionState::ShutDown);
    }

    /// Ready once all output queued before [`Mailbox::shutdown`] has been written, or the socket
    /// has failed.
    pub(super) fn poll_flushed(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.lock();
        if state.has_output_ended { Poll::Ready(()) } else { state.park_server(context) }
    }

    /// Closes the socket, discarding unsent output.
    pub(super) fn close(&self) {
        self.set_server_state(ServerSideConnectionState::Closed);
    }

    /// Like [`Mailbox::close`], and resets the connection.
    pub(super) fn reset(&self) {
        self.set_server_state(ServerSideConnectionState::Reset);
    }

    fn set_server_state(&self, server_state: ServerSideConnectionState) {
        let mut state = self.lock();
        state.relay.revoke_permit();
        state.server = state.server.max(server_state);
        wake_client(state, true);
    }
}

/// Methods called on the socket thread.
impl Mailbox {
    pub(super) fn finish_handshake(&self, handshake: HandshakeOutcome) {
        let mut state = self.lock();
        state.handshake = Some(handshake);
        wake_server(state, true);
    }

    pub(super) fn share_stream(&self, stream: &Arc<ClientStream>) {
        self.lock().stream = Arc::downgrade(stream);
    }

    /// Handles bytes read from the socket.
    pub(super) fn receive(
        &self,
        published: &RwLock<PublishedNodes>,
        clock: Clock,
        bytes: &[u8],
        decoded: DecodedWrites,
    ) {
        let published = published.read().unwrap_or_else(PoisonError::into_inner);
        let mut state = self.lock();
        // Discard input after the disconnect here, so that the client cannot keep the server's
        // thread busy.
        if state.server == ServerSideConnectionState::Open {
            state.relay.receive(&published, clock.now(), bytes, decoded);
        }
        drop(published);
        let has_input = state.relay.has_input();
        wake_server(state, has_input);
    }

    /// Refills `output` if it is empty. Returns the server-side state and whether more input is
    /// wanted. Wakes the task when any of these changes.
    pub(super) fn exchange(
        &self,
        context: &Context<'_>,
        output: &mut BytesMut,
    ) -> (ServerSideConnectionState, bool) {
        let mut state = self.lock();
        state.client_waker.get_or_insert_with(|| context.waker().clone());
        let frees_capacity = output.is_empty() && !state.relay.has_output_capacity();
        if output.is_empty() {
            state.relay.take_output(output);
        }
        state.is_writing = !output.is_empty();
        let result = (state.server, state.relay.wants_input() && !state.has_input_ended);
        wake_server(state, frees_capacity);
        result
    }

    pub(super) fn end_input(&self) {
        let mut state = self.lock();
        state.has_input_ended = true;
        wake_server(state, true);
    }

    pub(super) fn end_output(&self) {
        let mut state = self.lock();
        state.has_output_ended = true;
        wake_server(state, true);
    }
}

impl Mailbox {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Writes as much as the socket accepts, unless earlier output is pending. Returns whether the
    /// socket's task must flush it. That task also gets any error, when it writes the rest.
    fn write_through(&self, output: &mut BytesMut) -> bool {
        let is_next = !self.is_writing && !self.relay.has_output();
        let Some(stream) = self.stream.upgrade().filter(|_| is_next) else { return false };
        while !output.is_empty()
            && let Ok(written @ 1..) = stream.try_write(output)
        {
            output.advance(written);
        }
        matches!(*stream, ClientStream::Secure(_))
    }

    fn park_server<T>(&mut self, context: &Context<'_>) -> Poll<T> {
        self.server_waker = Some(context.waker().clone());
        Poll::Pending
    }
}

// Release the lock first, or the woken task would block on it.
fn wake_server(mut state: MutexGuard<'_, State>, should_wake: bool) {
    let waker = if should_wake { state.server_waker.take() } else { None };
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

fn wake_client(mut state: MutexGuard<'_, State>, should_wake: bool) {
    let waker = if should_wake { state.client_waker.take() } else { None };
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;
    use tokio::net::{TcpListener, TcpStream};

    #[tokio::test]
    async fn reply_bypasses_the_relay_only_if_no_earlier_one_is_pending() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let stream = Arc::new(ClientStream::Plain(listener.accept().await.unwrap().0));
        stream.tcp().writable().await.unwrap();
        let mailbox = Mailbox::default();
        let deliver = |reply: &str| mailbox.deliver(&mut BytesMut::from(reply), None);
        let context = Context::from_waker(Waker::noop());
        let take_output = || {
            let mut output = BytesMut::new();
            mailbox.exchange(&context, &mut output);
            output
        };

        deliver("a");
        mailbox.share_stream(&stream);
        deliver("b");
        assert_eq!(take_output(), "ab");
        deliver("c");
        assert_eq!(take_output(), "c");
        assert_eq!(take_output(), "");

        assert_eq!(deliver("d"), SendResult::All);
        assert_eq!(take_output(), "");
        assert_eq!(client.read_u8().await.unwrap(), b'd');
    }
}
