//! Decides when heartbeats and their responses bypass a stalled stream.
//!
//! On a lossy link, TCP's retransmission backoff can block a stream for longer than the election timeout, above all on kernels whose
//! minimum timeout is 200 ms. Check Quorum would then depose a reachable leader. So a leader whose heartbeats go unanswered also
//! sends them by POST, over other connections, and the follower responds the same way. Raft tolerates the duplicates (§5.1).

use raft::Body;
use std::time::{Duration, Instant};

/// The heartbeats of one link.
#[derive(Debug, Default)]
pub(super) struct HeartbeatBypass {
    /// When the first heartbeat was sent since a stream last delivered a message.
    unanswered_since: Option<Instant>,
    has_posted_heartbeat: bool,
}

impl HeartbeatBypass {
    pub(super) fn on_streamed(&mut self) {
        self.unanswered_since = None;
    }

    pub(super) fn on_posted(&mut self, body: &Body) {
        self.has_posted_heartbeat |= matches!(body, Body::Heartbeat { .. });
    }

    /// Records an outgoing message, and returns whether to send a copy by POST.
    pub(super) fn on_send(&mut self, now: Instant, body: &Body, election_timeout: Duration) -> bool {
        match body {
            // An earlier copy would hide a leader that only sends from its followers' failure detectors.
            Body::Heartbeat { .. } => now - *self.unanswered_since.get_or_insert(now) >= election_timeout / 4,
            Body::HeartbeatAck { .. } => std::mem::take(&mut self.has_posted_heartbeat),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    const TIMEOUT: Duration = Duration::from_secs(1);

    #[test]
    fn heartbeats_and_responses_are_posted_only_during_a_stall() {
        let (heartbeat, ack) =
            (Body::Heartbeat { commit: 0, context: Bytes::new() }, Body::HeartbeatAck { context: Bytes::new() });
        let (mut leader, mut follower, start) = (HeartbeatBypass::default(), HeartbeatBypass::default(), Instant::now());
        for (millis, is_posted, is_streamed) in
            [(0, false, false), (200, false, false), (300, true, false), (400, true, true), (500, false, true)]
        {
            let now = start + Duration::from_millis(millis);
            assert_eq!(leader.on_send(now, &heartbeat, TIMEOUT), is_posted, "at {millis} ms");
            if is_posted {
                follower.on_posted(&heartbeat);
                leader.on_posted(&ack);
            }
            assert_eq!(follower.on_send(now, &ack, TIMEOUT), is_posted, "at {millis} ms");
            if is_streamed {
                leader.on_streamed();
            }
        }
    }
}
