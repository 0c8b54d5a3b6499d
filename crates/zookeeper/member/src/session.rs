//! Session touches and idle connection timeouts.

use crate::connection::{Connection, ConnectionStage};
use crate::{ConnectionId, Connections, ServerView};
use alloc::vec::Vec;
use consensus::Instant;
use core::time::Duration;

/// Idle timeout for connections without a session (`zookeeper.nio.sessionlessCnxnTimeout`). Other connections use the session
/// timeout, with the deadline rounded up to a multiple of this value (Java: the `ExpiryQueue` of `NIOServerCnxnFactory`).
const SILENCE_MAX: Duration = Duration::from_secs(10);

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
    pub fn left(&self, now: Instant) -> Option<i32> {
        let age = i32::try_from(now.since(self.at).as_millis()).unwrap_or(i32::MAX);
        self.timeout.checked_sub(age).filter(|&left| left >= 0)
    }
}

impl Connections {
    /// Closes idle connections. Call this twice per tick.
    pub fn close_silent(&mut self, view: &ServerView<'_>) {
        self.act(view, |it| {
            it.expire_local(view.now);
            for id in it.ids() {
                if it.get(id).is_some_and(|connection| connection.silence_ends() < view.now) {
                    it.expire(id);
                }
            }
        });
    }

    /// Takes the touches of global sessions since the last call. Touches of local sessions are applied here.
    pub(crate) fn signs_of_life(&mut self) -> Vec<SessionTouch> {
        let mut signs = core::mem::take(&mut self.last_signs);
        signs.extend(self.all_mut().filter_map(Connection::take_sign_of_life));
        signs.retain(|sign| {
            self.local.hear(sign.at, sign.session, sign.timeout);
            !self.local.knows(sign.session)
        });
        signs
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
        self.mark(id);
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
    pub(crate) fn take_sign_of_life(&mut self) -> Option<SessionTouch> {
        if self.stage != ConnectionStage::Open || self.is_read_only {
            return None;
        }
        let at = self.heard.take()?;
        Some(SessionTouch { session: self.session, timeout: self.timeout, at })
    }

    /// Time at which the connection is closed if it stays idle.
    pub(crate) fn silence_ends(&self) -> Instant {
        let patience = match self.stage {
            ConnectionStage::Greeting | ConnectionStage::Word | ConnectionStage::Closing => SILENCE_MAX,
            ConnectionStage::Opening | ConnectionStage::Open => Duration::from_millis(self.timeout.max(0) as u64),
        };
        let steps = (self.active + patience).as_nanos() / SILENCE_MAX.as_nanos() as u64;
        Instant::ZERO + SILENCE_MAX * u32::try_from(steps + 1).unwrap_or(u32::MAX)
    }
}
