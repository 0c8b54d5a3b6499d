//! The task of a connection: read, run calls, write.

use crate::calls::{OpenCalls, SharedConnectionState};
use crate::frame::{ConnectionError, Frame};
use crate::state::{ConnectionPhase, ConnectionState, Event};
use crate::{CallFuture, ConnectionSettings, Head, MemoryReservation, RequestBody, Responder};
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io::{Error, ErrorKind, Result};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::unconstrained;
use tokio::task::yield_now;
use tokio::time::{Instant, Sleep, sleep};

/// So many bytes are read at a time …
const READ_BYTES: usize = 64 << 10;
/// … so many times in a round.
const READS_MAX: usize = 4;
/// So many calls run in a round. Nothing is read while as many have not begun.
const CALLS_MAX: usize = 1024;
/// After so many rounds other tasks have their turn …
const ROUNDS_MAX: usize = 4;
/// … or once so many bytes were written: a long answer holds up the thread's other connections for one write only.
const TURN_BYTES: usize = 48 << 10;
/// Nothing is read while so many bytes wait for the socket: a client that sends and never reads is held up.
const UNWRITTEN_MAX: usize = 1 << 20;
/// A connection keeps a buffer of at most this size between answers. There may be ten thousand connections.
const KEPT_BYTES: usize = 4 << 10;
/// A larger one is not kept for the thread either.
const LENT_BYTES_MAX: usize = 128 << 10;
/// How long a client has to take the last frames.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

thread_local! {
    /// What all connections of a thread read into.
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
    /// An empty buffer for answers, which the thread's connections borrow in turn. One of their own would grow, and be copied, in each round.
    static WRITE_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The byte stream under a connection.
pub trait AsyncReadWrite: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> AsyncReadWrite for S {}

/// Creates a call for each request.
pub type Service = Box<dyn FnMut(Head, RequestBody, Responder) -> CallFuture + Send>;

/// A client's connection. The future ends with it, and drops the calls that are left.
pub struct Connection {
    socket: Box<dyn AsyncReadWrite>,
    service: Service,
    shared: Arc<SharedConnectionState>,
    calls: OpenCalls,
    /// The beginning of a frame.
    partial: Vec<u8>,
    /// Written, and perhaps still in a buffer of TLS.
    unflushed: bool,
    /// Written during this poll.
    written_bytes: usize,
    /// Memory charged for unwritten frames.
    charged_bytes: usize,
    heard: Instant,
    pinged: bool,
    /// When to look at `heard`, or to give up `ending`.
    timer: Option<Pin<Box<Sleep>>>,
    /// See [`Connection::delay_handshake`].
    handshake_delay: Option<CallFuture>,
    /// How it ends, once the last frames are written.
    ending: Option<Result<()>>,
}

impl Connection {
    /// Serves a client whose [`PREFACE`](crate::PREFACE) has been read from `socket`.
    pub fn new(socket: Box<dyn AsyncReadWrite>, settings: ConnectionSettings, service: Service) -> Connection {
        let shared = Arc::new(SharedConnectionState::new(ConnectionState::new(settings)));
        Connection {
            socket,
            service,
            calls: OpenCalls::new(shared.clone()),
            shared,
            partial: Vec::new(),
            unflushed: false,
            written_bytes: 0,
            charged_bytes: 0,
            heard: Instant::now(),
            pinged: false,
            timer: settings.pings.map(|pings| Box::pin(sleep(pings.interval))),
            handshake_delay: None,
            ending: None,
        }
    }

    /// Charges the connection's buffers to a budget. Streams that exceed it are reset with ENHANCE_YOUR_CALM.
    pub fn limit_memory(&mut self, reservation: MemoryReservation) {
        self.shared.state().memory.reservation = Some(reservation);
    }

    /// Sends nothing until `until` completes or a request arrives. gRPC's load balancers use a connection only after the server's SETTINGS
    /// frame. Plain HTTP clients, such as probes, do not wait for it (RFC 9113 §3.4).
    pub fn delay_handshake(&mut self, until: CallFuture) {
        self.handshake_delay = Some(until);
    }

    /// Tells the client to go elsewhere. The connection ends when the calls that it has begun have.
    pub fn shut_down(&mut self) {
        if self.handshake_delay.is_some() {
            return self.end(Ok(()));
        }
        self.shared.change(ConnectionState::begin_shutdown);
    }

    /// One round. Returns whether there is more to do at once.
    fn round(&mut self, cx: &mut Context<'_>) -> Result<bool> {
        let mut done_reading = false;
        for _ in 0..READS_MAX {
            done_reading = !self.may_read() || self.read(cx)?.is_pending();
            if done_reading {
                break;
            }
        }
        let held_up = !self.may_read();
        if self.ending.is_some() {
            return Ok(true);
        }
        if self.handshake_delay.as_mut().is_some_and(|until| until.as_mut().poll(cx).is_pending()) {
            return Ok(!done_reading);
        }
        self.handshake_delay = None;
        self.keep_alive(cx)?;
        self.borrow_write_buffer();
        self.calls.run(CALLS_MAX);
        // Answers leave even if the calls have used up the task's share.
        let is_written = pin!(unconstrained(poll_fn(|cx| self.write(cx)))).poll(cx)?.is_ready();
        let mut state = self.shared.state();
        let backlog = state.out.len().saturating_sub(LENT_BYTES_MAX);
        state.memory.release(std::mem::replace(&mut self.charged_bytes, backlog));
        if !state.memory.charge(backlog) {
            return Err(Error::new(ErrorKind::OutOfMemory, "the client does not read, and the memory limit is reached"));
        }
        if state.phase == ConnectionPhase::Draining && state.streams.is_empty() {
            drop(state);
            self.end(Ok(()));
            return Ok(true);
        }
        state.unblock();
        // The state stays locked until the task can be woken: another task may have something to write.
        let is_idle = (!is_written || state.out.is_empty()) && self.calls.sleep(cx.waker());
        drop(state);
        Ok(!is_idle || !done_reading || (held_up && self.may_read()))
    }

    /// For a connection without a buffer: it gave its own up after a long write.
    fn borrow_write_buffer(&self) {
        let out = &mut self.shared.state().out;
        if out.capacity() == 0 {
            *out = WRITE_BUFFER.take();
        }
    }

    fn may_read(&self) -> bool {
        self.ending.is_none() && self.calls.waiting() < CALLS_MAX && self.shared.state().out.len() < UNWRITTEN_MAX
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let ended = ready!(READ_BUFFER.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::new(buffer);
            ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buffer))?;
            Poll::Ready(Ok::<_, Error>(match buffer.filled() {
                [] => Some(Ok(())),
                bytes => self.receive(bytes).err().map(Err),
            }))
        }))?;
        match ended {
            None => self.begin_calls(),
            Some(Ok(())) => self.end(Ok(())),
            Some(Err(violation)) => {
                self.shared.state().refuse(violation);
                self.end(Err(Error::new(ErrorKind::InvalidData, violation.1)));
            }
        }
        Poll::Ready(Ok(()))
    }

    fn receive(&mut self, mut bytes: &[u8]) -> std::result::Result<(), ConnectionError> {
        self.heard = Instant::now();
        if std::mem::take(&mut self.pinged) {
            // `keep_alive` sets it for the next ping.
            self.timer = Some(Box::pin(sleep(Duration::ZERO)));
        }
        // Only the frame that has begun is collected. The others are taken where they lie.
        while !self.partial.is_empty() && !bytes.is_empty() {
            let (missing, rest) = bytes.split_at(Frame::missing_bytes(&self.partial).min(bytes.len()));
            self.partial.extend_from_slice(missing);
            bytes = rest;
            if self.shared.state().receive(&self.partial)? > 0 {
                self.partial = Vec::new();
            }
        }
        let taken = self.shared.state().receive(bytes)?;
        self.partial.extend_from_slice(&bytes[taken..]);
        Ok(())
    }

    fn begin_calls(&mut self) {
        let events = std::mem::take(&mut self.shared.state().events);
        for event in events {
            match event {
                Event::Opened(stream, head) => {
                    self.handshake_delay = None;
                    let body = RequestBody { shared: self.shared.clone(), stream };
                    self.calls.add(stream, (self.service)(head, body, Responder::new(self.shared.clone(), stream)));
                }
                Event::Reset(stream) => self.calls.remove(stream),
            }
        }
    }

    /// Writes what waits. Ready when that was all.
    fn write(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let mut state = self.shared.state();
        while !state.out.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &state.out))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => self.written_bytes += state.out.drain(..written).len(),
            }
            self.unflushed = true;
        }
        if state.out.capacity() > KEPT_BYTES && state.blocked.is_empty() {
            let buffer = std::mem::take(&mut state.out);
            if buffer.capacity() <= LENT_BYTES_MAX {
                WRITE_BUFFER.set(buffer);
            }
        }
        if self.unflushed {
            ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
            self.unflushed = false;
        }
        Poll::Ready(Ok(()))
    }

    fn keep_alive(&mut self, cx: &mut Context<'_>) -> Result<()> {
        while let Some(timer) = &mut self.timer
            && timer.as_mut().poll(cx).is_ready()
        {
            let mut state = self.shared.state();
            let pings = state.settings.pings.expect("the timer is for pings");
            if self.pinged {
                return Err(Error::new(ErrorKind::TimedOut, "the client does not answer a ping"));
            }
            let left = pings.interval.saturating_sub(self.heard.elapsed());
            if left.is_zero() {
                state.ping();
                self.pinged = true;
            }
            timer.set(sleep(if self.pinged { pings.timeout } else { left }));
        }
        Ok(())
    }

    fn end(&mut self, how: Result<()>) {
        if self.handshake_delay.take().is_some() {
            self.shared.state().out.clear();
        }
        self.shared.state().close_all();
        self.shared.state().events.clear();
        self.calls = OpenCalls::new(self.shared.clone());
        self.ending = Some(how);
        self.timer = Some(Box::pin(sleep(CLOSE_TIMEOUT)));
    }

    /// Writes the last frames. A client that has left, or takes none, does without them.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        if self.timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_pending()) && ready!(self.write(cx)).is_ok() {
            let _ = ready!(Pin::new(&mut self.socket).poll_shutdown(cx));
        }
        Poll::Ready(self.ending.take().unwrap_or(Ok(())))
    }
}

impl Future for Connection {
    type Output = Result<()>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        self.written_bytes = 0;
        for _ in 0..ROUNDS_MAX {
            if self.ending.is_some() {
                return self.poll_end(cx);
            }
            if !self.round(cx)? {
                return Poll::Pending;
            }
            if self.written_bytes >= TURN_BYTES {
                break;
            }
        }
        // Polling this once wakes the task after the runtime has looked at its sockets. With `wake_by_ref` it would run dozens of times
        // first. The branch is in case tokio is ever ready at once.
        if pin!(yield_now()).poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl Drop for Connection {
    /// Streams hold wakers, and wakers hold the streams.
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.close_all();
        state.memory.reservation = None;
    }
}
