//! Session liveness: which clients were heard from, and which were silent for too long.

use crate::connection::{Connection, ConnectionStage};
use crate::{ConnectionId, Connections, ServerView};
use alloc::vec::Vec;
use consensus::Instant;
use core::time::Duration;

/// Who has no session yet may be silent so long (`zookeeper.nio.sessionlessCnxnTimeout`). Connections with a session are closed after
/// its time-out, in steps of this length (Java: NIOServerCnxnFactory's ExpiryQueue).
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A record that a session's client was heard from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionTouch {
    /// The session.
    pub session: i64,
    /// Its time-out in milliseconds.
    pub timeout: i32,
    /// When.
    pub at: Instant,
}

impl SessionTouch {
    /// What is left of the time-out; `None` if it is over.
    pub fn left(&self, now: Instant) -> Option<i32> {
        let age = i32::try_from(now.since(self.at).as_millis()).unwrap_or(i32::MAX);
        self.timeout.checked_sub(age).filter(|&left| left >= 0)
    }
}

impl Connections {
    /// Closes silent connections. To be called twice a tick.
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

    /// The sessions that were heard from since this was last asked, but for those that only this server knows.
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
            // Do not wait for a client that does not read its last output, either.
            if connection.stage == ConnectionStage::Closing {
                connection.output.clear();
            }
        }
        self.close(id);
        self.mark(id);
    }

    /// A session has ended. Disconnects its client, unless the client closed the session itself and still waits for the reply.
    pub(crate) fn session_closed(&mut self, session: i64) {
        let Some(&id) = self.by_session.get(&session) else { return };
        if self.get(id).is_some_and(|connection| !connection.is_closing_session()) {
            self.close(id);
        }
    }
}

impl Connection {
    /// Takes the session touch that is not reported yet. A read-only session is local to this server, and is not reported.
    pub(crate) fn take_sign_of_life(&mut self) -> Option<SessionTouch> {
        if self.stage != ConnectionStage::Open || self.is_read_only {
            return None;
        }
        let at = self.heard.take()?;
        Some(SessionTouch { session: self.session, timeout: self.timeout, at })
    }

    /// When it is closed unless something comes over it.
    pub(crate) fn silence_ends(&self) -> Instant {
        let patience = match self.stage {
            ConnectionStage::Greeting | ConnectionStage::Word | ConnectionStage::Closing => SILENCE_MAX,
            ConnectionStage::Opening | ConnectionStage::Open => Duration::from_millis(self.timeout.max(0) as u64),
        };
        let steps = (self.active + patience).as_nanos() / SILENCE_MAX.as_nanos() as u64;
        Instant::ZERO + SILENCE_MAX * u32::try_from(steps + 1).unwrap_or(u32::MAX)
    }
}
