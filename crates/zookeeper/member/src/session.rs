//! Session touches and idle connection timeouts.
//!
//! Java touches a session whenever it reads a request, and buffers replies without limit. This
//! server stops reading under backpressure, so a client's pings may not arrive. The C client sends
//! none while it has a pending request. A session is therefore touched by all of these:
//!
//! | Evidence | Covers |
//! |---|---|
//! | Input arrives, even if it cannot be processed yet | A client that pings, but reads slowly ([`crate::Connections::wants_input`]) |
//! | The socket accepts output while the client waits for a reply | A deep pipeline, on a slow link or a slow disk |
//! | A request waits for this server, and the socket has accepted all output | Overload and stalls |
//!
//! Watch events alone touch nothing: the kernel of a paused client accepts them too.

use crate::backpressure::Backpressure;
use crate::connection::{Connection, ConnectionStage};
use crate::frames::has_complete_frame;
use crate::table::ConnectionTable;
use alloc::vec::Vec;
use consensus::{Instant, SessionMessage};
use core::time::Duration;
use znodes::SessionTracker;

/// Idle timeout for connections without a session (`zookeeper.nio.sessionlessCnxnTimeout`). Other
/// connections use the session timeout, with the deadline rounded up to a multiple of this value
/// (Java: the `ExpiryQueue` of `NIOServerCnxnFactory`).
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

/// Session ids, local sessions, and the touches that outlive their connections.
pub(crate) struct Sessions {
    next_id: i64,
    /// Local sessions. They survive disconnects and leader changes, but not a leader's snapshot.
    pub(crate) local: SessionTracker,
    /// Unreported session touches from closed connections.
    pending_touches: Vec<SessionTouch>,
}

impl Sessions {
    pub(crate) fn new(first_id: i64, tick: Duration) -> Sessions {
        Sessions {
            next_id: first_id,
            local: SessionTracker::new(tick),
            pending_touches: Vec::new(),
        }
    }

    pub(crate) fn new_id(&mut self) -> i64 {
        let id = self.next_id;
        self.next_id = id.wrapping_add(1);
        id
    }

    /// Keeps the unreported touch of a removed connection.
    pub(crate) fn on_removed(&mut self, connection: &mut Connection) {
        self.pending_touches.extend(connection.take_touch());
    }

    /// Applies the touches of local sessions, and keeps the rest for the leader.
    pub(crate) fn touch_local(&mut self, table: &mut ConnectionTable) {
        self.pending_touches = self.take_touches(table);
    }

    pub(crate) fn report_touches(
        &mut self,
        table: &mut ConnectionTable,
        is_leader: bool,
        now: Instant,
    ) -> Option<SessionMessage> {
        let touches = self.take_touches(table);
        let touched = touches.iter().filter_map(|touch| {
            Some((touch.session, if is_leader { touch.remaining_ms(now)? } else { touch.timeout }))
        });
        let touched: Vec<(i64, i32)> = touched.collect();
        (!touched.is_empty()).then_some(SessionMessage::Touched(touched))
    }

    /// Takes the touches of global sessions since the last call. Touches of local sessions are
    /// applied here.
    pub(crate) fn take_touches(&mut self, table: &mut ConnectionTable) -> Vec<SessionTouch> {
        let mut touches = core::mem::take(&mut self.pending_touches);
        touches.extend(table.all_mut().filter_map(Connection::take_touch));
        touches.retain(|touch| {
            self.local.record_touch(touch.at, touch.session, touch.timeout);
            !self.local.contains(touch.session)
        });
        touches
    }
}

impl Connection {
    /// Records evidence that the client was there at time `at`.
    pub(crate) fn touch(&mut self, at: Instant) {
        self.last_active = self.last_active.max(at);
        self.touched_at = self.touched_at.max(Some(at));
    }

    /// Touches the session if its requests wait for this server. While the server can see the
    /// client's input, it does so only until a silent client would have given up the connection.
    pub(crate) fn touch_if_waiting(&mut self, backpressure: Backpressure, now: Instant) {
        if self.stage != ConnectionStage::Open
            || !self.has_pending_requests()
            || self.is_socket_full
        {
            return;
        }
        if !backpressure.wants_input(self) {
            self.touch(now);
        } else if now.since(self.last_active) < self.read_timeout() {
            self.touched_at = Some(now);
        }
    }

    /// Records that the socket has accepted `bytes` of the output.
    pub(crate) fn on_sent(&mut self, bytes: usize, now: Instant) {
        if bytes > 0 && (self.reply_bytes > 0 || self.has_pending_requests()) {
            self.touch(now);
        }
        self.reply_bytes = self.reply_bytes.saturating_sub(bytes);
        if bytes > 0 || !self.is_socket_full {
            self.drained_at = now;
        }
        self.is_socket_full = !self.output.is_empty();

        if self.is_socket_full {
            self.socket_full_since.get_or_insert(now);
        } else if let Some(since) = self.socket_full_since.take() {
            self.is_slow = now.since(since) > replica::FairShare::PROMPT_TIME;
        }
    }

    fn has_pending_requests(&self) -> bool {
        !self.queue.is_empty() || has_complete_frame(&self.input) || self.awaits_memory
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
            ConnectionStage::Handshake
            | ConnectionStage::FourLetterWord
            | ConnectionStage::Closing => SESSIONLESS_TIMEOUT,
            ConnectionStage::Opening | ConnectionStage::Open => {
                Duration::from_millis(self.timeout.max(0) as u64)
            }
        };
        let steps = (self.last_active + timeout).as_nanos() / SESSIONLESS_TIMEOUT.as_nanos() as u64;
        Instant::ZERO + SESSIONLESS_TIMEOUT * u32::try_from(steps + 1).unwrap_or(u32::MAX)
    }
}
