//! The connection task: reads frames, polls calls and writes responses.
//!
//! After each large write or batch of calls, the task yields so that the runtime can poll other
//! sockets.

use crate::calls::{OpenCalls, SharedConnectionState};
use crate::frame::{self, ACK, ConnectionError, Frame, PING};
use crate::state::{ConnectionPhase, ConnectionState, Event};
use crate::{
    CallFuture, ConnectionSettings, Head, MemoryReservation, RequestBody, Responder,
    bandwidth_probe,
};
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

/// Size of the read buffer.
const READ_BYTES: usize = 64 << 10;
/// Maximum reads per iteration.
const READS_MAX: usize = 4;
/// Maximum calls polled before yielding, so that a flood delays other connections only briefly.
/// Reading pauses while this many calls await their first poll.
const CALLS_MAX: usize = 128;
/// Maximum iterations before yielding to other tasks.
const ITERATIONS_MAX: usize = 4;
/// Bytes written before yielding, so that a large response delays the thread's other connections by
/// only one write.
const YIELD_AFTER_BYTES: usize = 48 << 10;
/// Write backlog, in bytes, at which reading pauses. Applies backpressure to a client that sends
/// but never reads.
const WRITE_BACKLOG_MAX: usize = 1 << 20;
/// Maximum write buffer capacity that a connection retains between responses. There may be 10,000
/// connections.
const IDLE_BUFFER_BYTES_MAX: usize = 4 << 10;
/// Maximum capacity of the thread-local write buffer.
const SHARED_BUFFER_BYTES_MAX: usize = 128 << 10;
/// Timeout for writing the final frames.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

thread_local! {
    /// Read buffer shared by the thread's connections.
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
    /// Empty write buffer that the thread's connections borrow. A per-connection buffer would be
    /// reallocated and copied in every iteration.
    static WRITE_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The underlying transport of a connection.
pub trait AsyncReadWrite: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> AsyncReadWrite for S {}

/// Creates a call for each request.
pub type Service = Box<dyn FnMut(Head, RequestBody, Responder) -> CallFuture + Send>;

/// A client connection. The future completes when the connection closes, and drops any remaining
/// calls.
pub struct Connection {
    socket: Box<dyn AsyncReadWrite>,
    service: Service,
    shared: Arc<SharedConnectionState>,
    calls: OpenCalls,
    /// A partially received frame.
    partial: Vec<u8>,
    /// Whether written data may still be buffered in the TLS layer.
    unflushed: bool,
    /// Bytes written during the current poll.
    written_bytes: usize,
    /// Calls that the current poll may still run.
    calls_left: usize,
    /// Memory charged for unwritten frames.
    charged_bytes: usize,
    last_received: Instant,
    pinged: bool,
    /// The next keep-alive check, or the close deadline once `close_result` is set.
    timer: Option<Pin<Box<Sleep>>>,
    /// See [`Connection::delay_handshake`].
    handshake_delay: Option<CallFuture>,
    /// The result to return once the final frames are written.
    close_result: Option<Result<()>>,
}

impl Connection {
    /// Serves a client whose [`PREFACE`](crate::PREFACE) has been read from `socket`.
    pub fn new(
        socket: Box<dyn AsyncReadWrite>,
        settings: ConnectionSettings,
        service: Service,
    ) -> Connection {
        let shared = Arc::new(SharedConnectionState::new(ConnectionState::new(settings)));
        Connection {
            socket,
            service,
            calls: OpenCalls::new(shared.clone()),
            shared,
            partial: Vec::new(),
            unflushed: false,
            written_bytes: 0,
            calls_left: 0,
            charged_bytes: 0,
            last_received: Instant::now(),
            pinged: false,
            timer: settings.pings.map(|pings| Box::pin(sleep(pings.interval))),
            handshake_delay: None,
            close_result: None,
        }
    }

    /// Charges the connection's buffers to a budget. A stream whose headers exceed it is refused,
    /// and one whose data does loses its body ([`BodyError::MemoryLimit`](crate::BodyError)).
    pub fn limit_memory(&mut self, reservation: MemoryReservation) {
        self.shared.state().memory.reservation = Some(reservation);
    }

    /// Sends nothing until `until` completes or a request arrives. gRPC's load balancers use a
    /// connection only after the server's SETTINGS frame. Plain HTTP clients, such as probes, do
    /// not wait for it (RFC 9113 §3.4).
    pub fn delay_handshake(&mut self, until: CallFuture) {
        self.handshake_delay = Some(until);
    }

    /// Starts a graceful shutdown with GOAWAY. The connection closes once its in-flight calls
    /// complete.
    pub fn shut_down(&mut self) {
        if self.handshake_delay.is_some() {
            return self.close(Ok(()));
        }
        self.shared.update(ConnectionState::begin_shutdown);
    }

    /// Runs one iteration. Returns whether more work is ready.
    fn run_iteration(&mut self, cx: &mut Context<'_>) -> Result<bool> {
        let mut done_reading = false;
        for _ in 0..READS_MAX {
            done_reading = !self.may_read() || self.read(cx)?.is_pending();
            if done_reading {
                break;
            }
        }
        let read_paused = !self.may_read();
        if self.close_result.is_some() {
            return Ok(true);
        }
        if self.handshake_delay.as_mut().is_some_and(|until| until.as_mut().poll(cx).is_pending()) {
            return Ok(!done_reading);
        }
        self.handshake_delay = None;
        self.keep_alive(cx)?;
        self.borrow_write_buffer();
        self.calls.run(&mut self.calls_left);
        // Write responses even if the calls have exhausted the task's coop budget.
        let is_written = pin!(unconstrained(poll_fn(|cx| self.write(cx)))).poll(cx)?.is_ready();
        let mut state = self.shared.state();
        let backlog = state.out.len().saturating_sub(SHARED_BUFFER_BYTES_MAX);
        state.memory.release(std::mem::replace(&mut self.charged_bytes, backlog));
        if !state.memory.charge(backlog) {
            return Err(Error::new(
                ErrorKind::OutOfMemory,
                "memory limit reached: the client is not reading its responses",
            ));
        }
        if state.phase == ConnectionPhase::Draining && state.streams.is_empty() {
            drop(state);
            self.close(Ok(()));
            return Ok(true);
        }
        state.unblock();
        // Hold the state lock until the waker is registered: another task may queue output.
        let is_idle = (!is_written || state.out.is_empty()) && self.calls.try_park(cx.waker());
        drop(state);
        Ok(!is_idle || !done_reading || (read_paused && self.may_read()))
    }

    /// Takes the thread-local buffer if the connection released its buffer after a large write.
    fn borrow_write_buffer(&self) {
        let out = &mut self.shared.state().out;
        if out.capacity() == 0 {
            *out = WRITE_BUFFER.take();
        }
    }

    fn may_read(&self) -> bool {
        self.close_result.is_none()
            && self.calls.unpolled_count() < CALLS_MAX
            && self.shared.state().out.len() < WRITE_BACKLOG_MAX
    }

    fn read(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let closed = ready!(READ_BUFFER.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::new(buffer);
            ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buffer))?;
            Poll::Ready(Ok::<_, Error>(match buffer.filled() {
                [] => Some(Ok(())),
                bytes => self.receive(bytes).err().map(Err),
            }))
        }))?;
        match closed {
            None => self.start_calls(),
            Some(Ok(())) => self.close(Ok(())),
            Some(Err(violation)) => {
                self.shared.state().send_connection_error(violation);
                self.close(Err(Error::new(ErrorKind::InvalidData, violation.1)));
            }
        }
        Poll::Ready(Ok(()))
    }

    fn receive(&mut self, mut bytes: &[u8]) -> std::result::Result<(), ConnectionError> {
        self.last_received = Instant::now();
        if std::mem::take(&mut self.pinged) {
            // Fire immediately, so that `keep_alive` schedules the next ping.
            self.timer = Some(Box::pin(sleep(Duration::ZERO)));
        }
        // Buffer only the partial frame. Complete frames are parsed in place.
        while !self.partial.is_empty() && !bytes.is_empty() {
            let (missing, rest) =
                bytes.split_at(Frame::missing_bytes(&self.partial).min(bytes.len()));
            self.partial.extend_from_slice(missing);
            bytes = rest;
            if self.shared.state().receive(&self.partial)? > 0 {
                self.partial = Vec::new();
            }
        }
        let consumed = self.shared.state().receive(bytes)?;
        self.partial.extend_from_slice(&bytes[consumed..]);
        Ok(())
    }

    fn start_calls(&mut self) {
        let events = std::mem::take(&mut self.shared.state().events);
        for event in events {
            match event {
                Event::Opened(stream, head) => {
                    self.handshake_delay = None;
                    let body = RequestBody { shared: self.shared.clone(), stream };
                    self.calls.add(
                        stream,
                        (self.service)(head, body, Responder::new(self.shared.clone(), stream)),
                    );
                }
                Event::Reset(stream) => self.calls.remove(stream),
            }
        }
    }

    /// Writes the pending output. Returns `Ready` once all of it is flushed.
    fn write(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let mut state = self.shared.state();
        let queued_bytes = state.out.len();
        if self.close_result.is_none() && state.bandwidth_probe.poll_acknowledge(cx, queued_bytes) {
            frame::write(&mut state.out, PING, ACK, 0, &bandwidth_probe::PAYLOAD);
        }
        while !state.out.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &state.out))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => {
                    state.out.drain(..written);
                    self.written_bytes += written;
                    state.bandwidth_probe.written_bytes += written;
                }
            }
            self.unflushed = true;
        }
        if state.out.capacity() > IDLE_BUFFER_BYTES_MAX && state.blocked.is_empty() {
            let buffer = std::mem::take(&mut state.out);
            if buffer.capacity() <= SHARED_BUFFER_BYTES_MAX {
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
            let pings = state.settings.pings.expect("timer is set only with keep-alive enabled");
            if self.pinged {
                return Err(Error::new(ErrorKind::TimedOut, "keep-alive ping timed out"));
            }
            let remaining = pings.interval.saturating_sub(self.last_received.elapsed());
            if remaining.is_zero() {
                state.ping();
                self.pinged = true;
            }
            timer.set(sleep(if self.pinged { pings.timeout } else { remaining }));
        }
        Ok(())
    }

    fn close(&mut self, result: Result<()>) {
        if self.handshake_delay.take().is_some() {
            self.shared.state().out.clear();
        }
        self.shared.state().close_all();
        self.shared.state().events.clear();
        self.calls = OpenCalls::new(self.shared.clone());
        self.close_result = Some(result);
        self.timer = Some(Box::pin(sleep(CLOSE_TIMEOUT)));
    }

    /// Writes the final frames. Gives up if the client has disconnected or is not reading.
    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        if self.timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_pending())
            && ready!(self.write(cx)).is_ok()
        {
            let _ = ready!(Pin::new(&mut self.socket).poll_shutdown(cx));
        }
        Poll::Ready(self.close_result.take().unwrap_or(Ok(())))
    }
}

impl Future for Connection {
    type Output = Result<()>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        self.written_bytes = 0;
        self.calls_left = CALLS_MAX;
        for _ in 0..ITERATIONS_MAX {
            if self.close_result.is_some() {
                return self.poll_close(cx);
            }
            if !self.run_iteration(cx)? {
                return Poll::Pending;
            }
            if self.written_bytes >= YIELD_AFTER_BYTES || self.calls_left == 0 {
                break;
            }
        }
        // Polling `yield_now` once defers the wakeup until the runtime has polled for I/O. With
        // `wake_by_ref`, the task would run dozens of times first. The branch guards against
        // `yield_now` completing immediately.
        if pin!(yield_now()).poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

impl Drop for Connection {
    /// Breaks the reference cycle between streams and wakers.
    fn drop(&mut self) {
        let mut state = self.shared.state();
        state.close_all();
        state.memory.reservation = None;
    }
}
