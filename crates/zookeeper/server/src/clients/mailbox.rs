//! The state shared by the two threads of a connection: its [`ConnectionRelay`], each side's progress in closing, and the wakers.

use bytes::BytesMut;
use runtime::clock::Clock;
use std::io::{self, ErrorKind};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock};
use std::task::{Context, Poll, Waker};
use tls::VerifiedPeerCertificate;
use tokio::io::ReadBuf;
use zookeeper_member::{ConnectionRelay, DecodedWrites, PublishedNodes, ReadPermit, RelayedReads, SendResult};

/// The result of a TLS handshake, with the client's certificate if it presented one.
pub(super) type HandshakeOutcome = io::Result<Option<VerifiedPeerCertificate>>;

#[derive(Default)]
pub(super) struct Mailbox(Mutex<State>);

#[derive(Default)]
struct State {
    relay: ConnectionRelay,
    admission: Option<HandshakeOutcome>,
    server: ServerSideConnectionState,
    /// The client has closed its write side.
    has_input_ended: bool,
    /// All output has been written to the socket, or the socket has failed.
    has_output_ended: bool,
    server_task: Option<Waker>,
    client_task: Option<Waker>,
}

/// The state of a connection on the server's thread.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum ServerSideConnectionState {
    #[default]
    Open,
    /// The server has no more output. Pending output is still flushed.
    HungUp,
    /// The socket may be closed without flushing.
    Closed,
}

/// Methods called on the server's thread.
impl Mailbox {
    pub(super) fn poll_admission(&self, context: &Context<'_>) -> Poll<HandshakeOutcome> {
        let mut state = self.lock();
        match state.admission.take() {
            Some(admission) => Poll::Ready(admission),
            None if state.has_input_ended => Poll::Ready(Err(ErrorKind::UnexpectedEof.into())),
            None => state.server_waits(context),
        }
    }

    /// Reads like a socket: zero bytes means EOF.
    pub(super) fn poll_input(&self, context: &Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<()> {
        let mut state = self.lock();
        if !state.relay.has_input() && !state.has_input_ended {
            return state.server_waits(context);
        }
        let was_full = !state.relay.wants_input();
        let input = state.relay.take_input(buffer.remaining());
        wake_client(state, was_full);
        buffer.put_slice(&input);
        Poll::Ready(())
    }

    pub(super) fn deliver(&self, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult {
        let mut state = self.lock();
        if state.has_output_ended {
            return SendResult::Broken;
        }
        let before = output.len();
        let result = state.relay.deliver(output, permit);
        wake_client(state, output.len() < before);
        result
    }

    pub(super) fn poll_room(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.lock();
        if state.relay.has_room() || state.has_output_ended { Poll::Ready(()) } else { state.server_waits(context) }
    }

    pub(super) fn take_reads(&self) -> Option<RelayedReads> {
        self.lock().relay.take_reads()
    }

    pub(super) fn take_decoded(&self) -> DecodedWrites {
        self.lock().relay.take_decoded()
    }

    /// Signals the end of the output.
    pub(super) fn hang_up(&self) {
        self.end(ServerSideConnectionState::HungUp);
    }

    /// Ready once all output queued before [`Mailbox::shutdown`] has been written, or the socket has failed.
    pub(super) fn poll_sent(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.lock();
        if state.has_output_ended { Poll::Ready(()) } else { state.server_waits(context) }
    }

    /// Closes the socket, discarding unsent output.
    pub(super) fn close(&self) {
        self.end(ServerSideConnectionState::Closed);
    }

    fn end(&self, stage: ServerSideConnectionState) {
        let mut state = self.lock();
        state.relay.revoke_permit();
        if state.server != ServerSideConnectionState::Closed {
            state.server = stage;
        }
        wake_client(state, true);
    }
}

/// Methods called on the socket thread.
impl Mailbox {
    pub(super) fn admit(&self, admission: HandshakeOutcome) {
        let mut state = self.lock();
        state.admission = Some(admission);
        wake_server(state, true);
    }

    /// Handles bytes read from the socket.
    pub(super) fn receive(&self, published: &RwLock<PublishedNodes>, clock: Clock, bytes: &[u8], decoded: DecodedWrites) {
        let published = published.read().unwrap_or_else(PoisonError::into_inner);
        let mut state = self.lock();
        // Discard input after the disconnect here, so that the client cannot keep the server's thread busy.
        if state.server == ServerSideConnectionState::Open {
            state.relay.receive(&published, clock.now(), bytes, decoded);
        }
        drop(published);
        let has_input = state.relay.has_input();
        wake_server(state, has_input);
    }

    /// Refills `output` if it is empty. Returns the server-side state and whether more input is wanted. Wakes the task when any
    /// of these changes.
    pub(super) fn exchange(&self, context: &Context<'_>, output: &mut BytesMut) -> (ServerSideConnectionState, bool) {
        let mut state = self.lock();
        state.client_task.get_or_insert_with(|| context.waker().clone());
        let makes_room = output.is_empty() && !state.relay.has_room();
        if output.is_empty() {
            state.relay.take_output(output);
        }
        let seen = (state.server, state.relay.wants_input() && !state.has_input_ended);
        wake_server(state, makes_room);
        seen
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
    fn server_waits<T>(&mut self, context: &Context<'_>) -> Poll<T> {
        self.server_task = Some(context.waker().clone());
        Poll::Pending
    }
}

// Release the lock first, or the woken task would block on it.
fn wake_server(mut state: MutexGuard<'_, State>, has_news: bool) {
    let task = state.server_task.take_if(|_| has_news);
    drop(state);
    task.into_iter().for_each(Waker::wake);
}

fn wake_client(mut state: MutexGuard<'_, State>, has_news: bool) {
    let task = state.client_task.take_if(|_| has_news);
    drop(state);
    task.into_iter().for_each(Waker::wake);
}
