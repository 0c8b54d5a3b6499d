//! Session tracking: when each session expires, and which server its client is connected to. The
//! leader has a tracker for the global sessions, and each server has one for its local sessions.
//!
//! Java: `SessionTrackerImpl` over `ExpiryQueue`. A session expires at the first multiple of
//! tickTime after its timeout, so expiries are processed in buckets. A touch only updates the
//! expiry time. The session moves to a later bucket lazily, when its current bucket is due.

use crate::ErrorCode;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use consensus::{Instant, NodeId};
use core::time::Duration;

/// Session state that is not in the log.
#[derive(Debug)]
pub struct SessionTracker {
    tick: Duration,
    sessions: BTreeMap<i64, TrackedSession>,
    /// Sessions by the time of their next expiry check.
    buckets: BTreeMap<Instant, BTreeSet<i64>>,
}

#[derive(Debug)]
struct TrackedSession {
    timeout: i32,
    expires: Instant,
    /// The session's current bucket. Never later than `expires`.
    bucket: Instant,
    /// Whether the session has expired or is being closed.
    closing: bool,
    owner: Owner,
}

/// The server that a session's client is connected to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Owner {
    Unknown,
    Server(NodeId),
    /// No server may write until the [move record](crate::moves) with this cxid is prepared.
    Moving(i32),
}

impl SessionTracker {
    /// Creates an empty tracker. `tick` is the expiry granularity.
    pub fn new(tick: Duration) -> SessionTracker {
        SessionTracker {
            tick: tick.max(Duration::from_millis(1)),
            sessions: BTreeMap::new(),
            buckets: BTreeMap::new(),
        }
    }

    /// Adds a session if it is not tracked yet, and restarts its timeout.
    pub fn track(&mut self, now: Instant, id: i64, timeout: i32) {
        let expires = self.expiry(now, timeout);
        let bucket = Instant::NEVER;
        self.sessions.entry(id).or_insert(TrackedSession {
            timeout,
            expires,
            bucket,
            closing: false,
            owner: Owner::Unknown,
        });
        self.reschedule(id, expires);
    }

    /// Applies a reported touch with `remaining_ms` left. Never shortens the timeout: the report
    /// may be stale, and another server may have seen later activity.
    pub fn record_touch(&mut self, now: Instant, id: i64, remaining_ms: i32) {
        let expires = self.expiry(now, remaining_ms);
        if self
            .sessions
            .get(&id)
            .is_some_and(|session| !session.closing && session.expires < expires)
        {
            self.reschedule(id, expires);
        }
    }

    /// Restarts a session's timeout when its client reconnects. Returns `false` if the session is
    /// not live.
    pub fn touch(&mut self, now: Instant, id: i64, timeout: i32) -> bool {
        let is_live = self.sessions.get(&id).is_some_and(|session| !session.closing);
        if is_live {
            self.reschedule(id, self.expiry(now, timeout));
        }
        is_live
    }

    /// Records that the session's client is now connected to `owner`.
    pub(crate) fn set_owner(&mut self, id: i64, owner: NodeId) -> Result<(), ErrorCode> {
        match self.sessions.get_mut(&id) {
            Some(session) if !session.closing => {
                session.owner = Owner::Server(owner);
                Ok(())
            }
            _ => Err(ErrorCode::SessionExpired),
        }
    }

    /// Takes the session from any server other than `to`, until [`Self::complete_move`] is called
    /// with the same `cxid`.
    pub(crate) fn begin_move(&mut self, id: i64, to: NodeId, cxid: i32) {
        if let Some(session) =
            self.sessions.get_mut(&id).filter(|session| session.owner != Owner::Server(to))
        {
            session.owner = Owner::Moving(cxid);
        }
    }

    /// Gives the session to `to`, unless it has begun another move.
    pub(crate) fn complete_move(&mut self, id: i64, to: NodeId, cxid: i32) {
        if let Some(session) =
            self.sessions.get_mut(&id).filter(|session| session.owner == Owner::Moving(cxid))
        {
            session.owner = Owner::Server(to);
        }
    }

    /// Checks that the session is live and owned by `from` (Java:
    /// `LeaderSessionTracker.checkSession`). After an election, the first server to send a request
    /// becomes the owner.
    pub(crate) fn check(&mut self, id: i64, from: NodeId) -> Result<(), ErrorCode> {
        let session = self
            .sessions
            .get_mut(&id)
            .filter(|session| !session.closing)
            .ok_or(ErrorCode::SessionExpired)?;
        if session.owner == Owner::Unknown {
            session.owner = Owner::Server(from);
        }
        if session.owner == Owner::Server(from) { Ok(()) } else { Err(ErrorCode::SessionMoved) }
    }

    /// Number of tracked sessions.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether no sessions are tracked.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Whether the session is tracked, even if it is closing.
    pub fn contains(&self, id: i64) -> bool {
        self.sessions.contains_key(&id)
    }

    /// Marks a session as closing, so that its later requests are rejected.
    pub(crate) fn close(&mut self, id: i64) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.closing = true;
        }
    }

    /// Makes a tracked session due, so that no touch can save it.
    pub(crate) fn expire_now(&mut self, now: Instant, id: i64) {
        self.close(id);
        self.reschedule(id, now);
    }

    /// Stops tracking all sessions.
    pub fn clear(&mut self) {
        self.sessions.clear();
        self.buckets.clear();
    }

    /// Stops tracking a session.
    pub fn remove(&mut self, id: i64) {
        if let Some(session) = self.sessions.remove(&id) {
            self.leave_bucket(id, session.bucket);
        }
    }

    /// Time of the next expiry check.
    pub(crate) fn deadline(&self) -> Instant {
        self.buckets.keys().next().copied().unwrap_or(Instant::NEVER)
    }

    /// Returns the expired sessions. A session that is still tracked after another timeout is
    /// returned again, because the first closeSession was lost.
    pub fn expire(&mut self, now: Instant) -> Vec<i64> {
        let mut expired = Vec::new();
        while self.deadline() <= now {
            let (due, ids) = self.buckets.pop_first().expect("a bucket is due");
            for id in ids {
                let session = self.sessions.get_mut(&id).expect("bucketed session is tracked");
                session.bucket = Instant::NEVER;
                let timeout = session.timeout;
                let mut expires = session.expires;
                if expires <= due {
                    session.closing = true;
                    expired.push(id);
                    expires = self.expiry(now, timeout);
                }
                self.reschedule(id, expires);
            }
        }
        expired
    }

    /// Sessions grouped by expiry time, as `dump` reports them on the leader.
    pub fn expiries(&self) -> BTreeMap<Instant, Vec<i64>> {
        let mut expiries: BTreeMap<Instant, Vec<i64>> = BTreeMap::new();
        for (&id, session) in &self.sessions {
            expiries.entry(session.expires).or_default().push(id);
        }
        expiries
    }

    fn reschedule(&mut self, id: i64, expires: Instant) {
        let session = self.sessions.get_mut(&id).expect("session is tracked");
        session.expires = expires;
        if expires < session.bucket {
            let bucket = core::mem::replace(&mut session.bucket, expires);
            self.leave_bucket(id, bucket);
            self.buckets.entry(expires).or_default().insert(id);
        }
    }

    fn leave_bucket(&mut self, id: i64, bucket: Instant) {
        if let Some(ids) = self.buckets.get_mut(&bucket) {
            ids.remove(&id);
            if ids.is_empty() {
                self.buckets.remove(&bucket);
            }
        }
    }

    /// Java: `ExpiryQueue.roundToNextInterval`.
    fn expiry(&self, now: Instant, timeout: i32) -> Instant {
        let timeout = Duration::from_millis(u64::try_from(timeout).unwrap_or(0));
        let tick = u64::try_from(self.tick.as_nanos()).unwrap_or(u64::MAX);
        let deadline_nanos = (now + timeout).as_nanos();
        Instant::from_nanos((deadline_nanos / tick + 1).saturating_mul(tick).min(u64::MAX - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    const TICK: Duration = Duration::from_millis(1_000);
    const ME: NodeId = NodeId(1);

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    #[test]
    fn session_expires_at_first_tick_after_timeout() {
        let mut tracker = SessionTracker::new(TICK);
        tracker.track(at(100), 7, 4_000);
        assert_eq!(tracker.deadline(), at(5_000));
        assert!(tracker.touch(at(3_000), 7, 4_000));
        assert_eq!(tracker.expire(at(7_999)), vec![]);
        assert_eq!(tracker.deadline(), at(8_000));
        assert_eq!(tracker.expire(at(8_000)), vec![7]);
        assert!(!tracker.touch(at(8_000), 7, 4_000), "an expired session cannot be revived");
        assert_eq!(tracker.check(7, ME), Err(ErrorCode::SessionExpired));
    }

    #[test]
    fn expiry_repeats_until_session_is_removed() {
        let mut tracker = SessionTracker::new(TICK);
        tracker.track(at(0), 7, 1_000);
        assert_eq!(tracker.expire(at(2_000)), vec![7]);
        assert_eq!(tracker.expire(at(3_000)), vec![]);
        assert_eq!(tracker.expire(at(4_000)), vec![7]);
        tracker.remove(7);
        assert_eq!(tracker.deadline(), Instant::NEVER);
    }

    #[test]
    fn shorter_timeout_applies_immediately() {
        let mut tracker = SessionTracker::new(TICK);
        tracker.track(at(0), 7, 40_000);
        tracker.touch(at(0), 7, 4_000);
        assert_eq!(tracker.expire(at(5_000)), vec![7]);
    }

    #[test]
    fn stale_touch_does_not_shorten_timeout() {
        let mut tracker = SessionTracker::new(TICK);
        tracker.track(at(0), 7, 500);
        assert!(tracker.touch(at(600), 7, 500));
        // A delayed report of activity on another server at 450 ms.
        tracker.record_touch(at(900), 7, 50);
        assert_eq!(tracker.expire(at(1_000)), vec![]);
        tracker.record_touch(at(1_900), 7, 200);
        assert_eq!(tracker.expire(at(2_000)), vec![]);
        assert_eq!(tracker.expire(at(3_000)), vec![7]);
        tracker.record_touch(at(3_000), 7, 500);
        assert_eq!(tracker.check(7, ME), Err(ErrorCode::SessionExpired));
    }

    #[test]
    fn session_is_owned_by_last_connected_server() {
        let mut tracker = SessionTracker::new(TICK);
        assert_eq!(tracker.check(7, ME), Err(ErrorCode::SessionExpired));
        tracker.track(at(0), 7, 4_000);
        assert_eq!(tracker.check(7, ME), Ok(()));
        assert_eq!(tracker.check(7, NodeId(2)), Err(ErrorCode::SessionMoved));
        assert_eq!(tracker.set_owner(7, NodeId(2)), Ok(()));
        assert_eq!(tracker.check(7, ME), Err(ErrorCode::SessionMoved));
        assert_eq!(tracker.check(7, NodeId(2)), Ok(()));
    }
}
