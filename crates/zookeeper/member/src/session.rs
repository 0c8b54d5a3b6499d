//! Session touches and idle connection timeouts.
//!
//! Java touches a session whenever it reads a request, and buffers replies without limit. This server stops reading under
//! backpressure, so a client's pings may not arrive. The C client sends none while it has a pending request. A session is
//! therefore touched by all of these:
//!
//! | Evidence | Covers |
//! |---|---|
//! | Input arrives, even if it cannot be processed yet | A client that pings, but reads slowly ([`Connections::wants_input`]) |
//! | The socket accepts output while the client waits for a reply | A deep pipeline, on a slow link or a slow disk |
//! | A request waits for this server, and the socket has accepted all output | Overload and stalls |
//!
//! Watch events alone touch nothing: the kernel of a paused client accepts them too.

use crate::connection::{Connection, ConnectionStage};
use crate::frames::has_complete_frame;
use crate::{ConnectionId, Connections, ServerView};
use alloc::vec::Vec;
use consensus::Instant;
use core::time::Duration;

/// Idle timeout for connections without a session (`zookeeper.nio.sessionlessCnxnTimeout`). Other connections use the session
/// timeout, with the deadline rounded up to a multiple of this value (Java: the `ExpiryQueue` of `NIOServerCnxnFactory`).
const SESSIONLESS_TIMEOUT: Duration = Duration::from_secs(10);

/// A record of client activity, which keeps a session alive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionTouch {
    /// Session id.
    pub session: i64,
    /// Session timeout in milliseconds.
    pub timeout: i32,
    /// Time of the activity.
    pub at: Instant,
}

impl SessionTouch {
    /// Returns the remaining timeout in milliseconds, or `None` if it has elapsed.
    pub fn remaining_ms(&self, now: Instant) -> Option<i32> {
        let age = i32::try_from(now.since(self.at).as_millis()).unwrap_or(i32::MAX);
        self.timeout.checked_sub(age).filter(|&remaining_ms| remaining_ms >= 0)
    }
}

impl Connections {
    /// Closes idle connections. Call this twice per tick.
    pub fn close_idle(&mut self, view: &ServerView<'_>) {
        self.with_view(view, |this| {
            this.touch_waiting(view.now);
            this.expire_local(view.now);
            for id in this.ids() {
                if this.get(id).is_some_and(|connection| connection.idle_deadline() < view.now) {
                    this.expire(id);
                }
            }
        });
    }

    /// Touches the sessions whose requests wait for this server. While it can see the client's input, it does so only until a
    /// silent client would have given up the connection.
    pub(crate) fn touch_waiting(&mut self, now: Instant) {
        if self.touches_only_on_input() {
            return;
        }
        for id in self.ids() {
            let is_waiting = |connection: &Connection| {
                connection.stage == ConnectionStage::Open && connection.has_pending_requests() && !connection.is_socket_full
            };
            if !self.get(id).is_some_and(is_waiting) {
                continue;
            }
            let is_reading = self.wants_input(id);
            let Some(connection) = self.get_mut(id) else { continue };
            if !is_reading {
                connection.touch(now);
            } else if now.since(connection.last_active) < connection.read_timeout() {
                connection.touched_at = Some(now);
            }
        }
    }

    /// Records that the socket has accepted `bytes` of the output.
    pub(crate) fn on_sent(&mut self, id: ConnectionId, bytes: usize) {
        let (now, is_evidence) = (self.now, bytes > 0 && !self.touches_only_on_input());
        let Some(connection) = self.get_mut(id) else { return };
        if is_evidence && (connection.reply_bytes > 0 || connection.has_pending_requests()) {
            connection.touch(now);
        }
        connection.reply_bytes = connection.reply_bytes.saturating_sub(bytes);
        if bytes > 0 || !connection.is_socket_full {
            connection.drained_at = now;
        }
        connection.is_socket_full = !connection.output.is_empty();
    }

    /// Whether the bug of this name is injected.
    pub(crate) fn touches_only_on_input(&self) -> bool {
        #[cfg(feature = "mutants")]
        return self.mutant == Some(crate::Mutant::TouchesOnlyOnInput);
        #[cfg(not(feature = "mutants"))]
        false
    }

    /// Takes the touches of global sessions since the last call. Touches of local sessions are applied here.
    pub(crate) fn take_touches(&mut self) -> Vec<SessionTouch> {
        let mut touches = core::mem::take(&mut self.pending_touches);
        touches.extend(self.all_mut().filter_map(Connection::take_touch));
        touches.retain(|touch| {
            self.local.record_touch(touch.at, touch.session, touch.timeout);
            !self.local.contains(touch.session)
        });
        touches
    }

    fn expire(&mut self, id: ConnectionId) {
        self.counters.sessionless_connections_expired += 1;
        if let Some(connection) = self.get_mut(id) {
            // The client is not reading its final output, so discard it.
            if connection.stage == ConnectionStage::Closing {
                connection.output.clear();
            }
        }
        self.close(id);
        self.mark_dirty(id);
    }

    /// Disconnects the client of a closed session, unless it requested the close and is still waiting for the reply.
    pub(crate) fn session_closed(&mut self, session: i64) {
        let Some(&id) = self.by_session.get(&session) else { return };
        if self.get(id).is_some_and(|connection| !connection.is_closing_session()) {
            self.close_without_backlog(id);
        }
    }

    /// Closes a connection whose session is no longer kept alive. Its client would trust it for as long as it receives a backlog.
    pub(crate) fn close_without_backlog(&mut self, id: ConnectionId) {
        if self.get(id).is_some_and(|connection| connection.is_socket_full) && !self.touches_only_on_input() {
            self.reset(id);
        } else {
            self.close(id);
        }
    }
}

impl Connection {
    /// Records evidence that the client was there at time `at`.
    pub(crate) fn touch(&mut self, at: Instant) {
        self.last_active = self.last_active.max(at);
        self.touched_at = self.touched_at.max(Some(at));
    }

    fn has_pending_requests(&self) -> bool {
        !self.queue.is_empty() || has_complete_frame(&self.input)
    }

    /// The time without input after which a client tries another server (`ClientCnxn.SendThread`).
    pub(crate) fn read_timeout(&self) -> Duration {
        Duration::from_millis(self.timeout.max(0) as u64) * 2 / 3
    }

    /// Takes the unreported session touch. Read-only sessions are local, and are never reported.
    pub(crate) fn take_touch(&mut self) -> Option<SessionTouch> {
        if !self.has_session || self.is_read_only {
            return None;
        }
        let at = self.touched_at.take()?;
        Some(SessionTouch { session: self.session, timeout: self.timeout, at })
    }

    /// Time at which the connection is closed if it stays idle.
    pub(crate) fn idle_deadline(&self) -> Instant {
        let timeout = match self.stage {
            ConnectionStage::Handshake | ConnectionStage::FourLetterWord | ConnectionStage::Closing => SESSIONLESS_TIMEOUT,
            ConnectionStage::Opening | ConnectionStage::Open => Duration::from_millis(self.timeout.max(0) as u64),
        };
        let steps = (self.last_active + timeout).as_nanos() / SESSIONLESS_TIMEOUT.as_nanos() as u64;
        Instant::ZERO + SESSIONLESS_TIMEOUT * u32::try_from(steps + 1).unwrap_or(u32::MAX)
    }
}
