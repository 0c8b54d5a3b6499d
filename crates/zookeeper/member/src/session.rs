//! Session touches and idle connection timeouts.

use crate::connection::{Connection, ConnectionStage};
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
            this.expire_local(view.now);
            for id in this.ids() {
                if this.get(id).is_some_and(|connection| connection.idle_deadline() < view.now) {
                    this.expire(id);
                }
            }
        });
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
            self.close(id);
        }
    }
}

impl Connection {
    /// Takes the unreported session touch. Read-only sessions are local, and are never reported.
    pub(crate) fn take_touch(&mut self) -> Option<SessionTouch> {
        if self.stage != ConnectionStage::Open || self.is_read_only {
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
