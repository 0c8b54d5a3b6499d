//! Check Quorum: a leader that cannot serve steps down, because its messages keep the followers from electing another (thesis
//! §6.2, §4.2.3).
//!
//! | A quorum responds to | The leader steps down after |
//! |---|---|
//! | nothing | the quorum timeout |
//! | only heartbeats, or only appends | two quorum timeouts, at least 2 s, plus the time to transmit its largest pending append |
//!
//! The second rule goes beyond the thesis and etcd. etcd's transport carries appends and heartbeats on separate connections, and
//! either can die alone. Without appends nothing commits. Without heartbeats no read is confirmed.
//!
//! # Slow is not dead
//!
//! Another leader would not help a follower with a slow disk or a slow link. A follower that must delay its acknowledgement
//! therefore sends a receipt, until its disk counts as hung. No response to appends is expected during a snapshot transfer.
//!
//! The quorum timeout is one election timeout. But TCP doubles its retransmission timeout, from 200 ms on most kernels, so three
//! lost packets in a row stall a connection for 1.4 s. A leader that has recently seen a shorter stall of its quorum waits for 1.75
//! election timeouts. (etcd always waits for one to two.)

use crate::progress::RequestKind;
use crate::role::LeaderState;
use crate::{Body, Decision, Progress, Raft, StepDownReason};
use consensus::{Instant, NodeId, Position};
use core::time::Duration;

/// Time after a stall, in election timeouts, for which the network counts as lossy.
const LOSSY_TIMEOUTS: u32 = 60;
/// Minimum time to wait for a response to one kind of request. TCP's timeouts do not shrink with the election timeout.
const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_secs(2);
/// The same if the followers cannot form a quorum without the leader, so that an election is unlikely to help. It leaves time for
/// the transport to replace a dead connection.
const INDISPENSABLE_TIMEOUT_MIN: Duration = Duration::from_secs(7);
/// Minimum rate at which a working link carries an append.
const BYTES_PER_MILLISECOND_MIN: u64 = 16;
/// Age of a pending write, in election timeouts, at which a follower's disk counts as hung.
const HUNG_DISK_TIMEOUTS: u32 = 10;
/// Lower bound of that age.
const HUNG_DISK_AGE_MIN: Duration = Duration::from_secs(10);

impl Raft {
    /// Steps down after the quorum timeout without quorum contact, since another leader may have been elected.
    pub(crate) fn check_quorum(&mut self) {
        let Some(leading) = self.role.leading().filter(|leading| !self.has_quorum_at(leading, self.now)) else { return };
        let Some(last_quorum_contact) = self.last_quorum_contact(leading).filter(|_| self.config.check_quorum) else { return };
        let lasted = self.now.since(last_quorum_contact);
        if self.now < self.pause_grace_until() {
            return;
        }
        let timeout = self.quorum_timeout(leading);
        let is_active = |progress: &Progress| progress.last_contact().is_some_and(|heard| self.now.since(heard) <= timeout);
        let because = self.quorum_lost(leading, lasted, is_active);
        self.explain(Decision::SteppedDown { term: self.term, because });
        self.become_follower(None);
        if let Some(following) = self.role.following_mut() {
            following.lost_quorum = true;
        }
    }

    /// Steps down if no quorum responds to both appends and heartbeats. Checked before each periodic heartbeat.
    pub(crate) fn check_replication(&mut self) {
        let Some(leading) = self.role.leading().filter(|leading| leading.replication.heartbeat_at() <= self.now) else { return };
        let timeout = (self.quorum_timeout(leading) * 2).max(RESPONSE_TIMEOUT_MIN);
        let is_active = |id| id != self.id() && self.now.since(self.last_contact(leading, id)) <= self.quorum_timeout(leading);
        let timeout = if self.members.is_quorum(is_active) { timeout } else { timeout.max(INDISPENSABLE_TIMEOUT_MIN) };
        let waited = |progress: &Progress| progress.unanswered_since().map_or(Duration::ZERO, |since| self.now.since(since));
        let is_responsive = |progress: &Progress| {
            waited(progress) <= timeout + Duration::from_millis(progress.append_bytes_max() as u64 / BYTES_PER_MILLISECOND_MIN)
        };

        // If a quorum's disks are stalled, no election can succeed. But during a membership change, the responsive followers may be
        // a quorum of a configuration that this leader has not applied.
        let write_age = self.disk.oldest_write_age(self.now);
        let is_stalled = write_age > timeout;
        let is_changing = self.log.may_have_change_in(self.applied, self.log.last().index);
        // Responses could not be received during this member's own pause.
        let is_excused = self.now < self.pause_grace_until() || is_stalled && (!is_changing || self.is_sole_voter());
        let can_replicate = |id| leading.replication.follower(id).map_or(!is_stalled, is_responsive);
        if is_excused || !self.config.check_quorum || self.members.is_quorum(can_replicate) {
            return;
        }

        let followers = leading.replication.followers().map(|(_, progress)| progress);
        let lasted = followers.filter(|progress| !is_responsive(progress)).map(waited).min().unwrap_or(timeout);
        let because = if is_stalled {
            StepDownReason::DiskStuck { lasted: write_age }
        } else {
            self.quorum_lost(leading, lasted, is_responsive)
        };
        self.explain(Decision::HandsOver { because });
        // The followers hold a lease, which only a transfer bypasses. The target cannot be brought up to date first (thesis §3.10),
        // so it may lose the election.
        if let Some(successor) = self.best_successor() {
            self.send(successor, Body::TimeoutNow);
        }
        self.explain(Decision::SteppedDown { term: self.term, because });
        self.become_follower(None);
        // This member has the longest log and would win again, so the others campaign first.
        if let Some(following) = self.role.following_mut() {
            following.election_at = following.election_at + self.config.election_timeout;
        }
    }

    /// Records a follower's response to a request of this `kind`.
    pub(crate) fn record_response(&mut self, from: NodeId, kind: RequestKind) {
        let (now, timeout) = (self.now, self.config.election_timeout);
        let Some(leading) = self.role.leading() else { return };
        let Some(progress) = leading.replication.follower(from) else { return };
        let silence = progress.last_contact().map_or(Duration::ZERO, |last_contact| now.since(last_contact));
        let stall_min = (timeout / 4).max(self.config.heartbeat_interval * 2);
        let is_stall = |since: Instant| now.since(since) > stall_min && since >= self.resumed_at;
        let was_quorum_stalled = silence > stall_min && self.last_quorum_contact(leading).is_some_and(is_stall);
        let Some(progress) = self.follower(from) else { return };
        progress.record_contact(now);
        progress.stop_response_timer(kind);
        if silence > timeout {
            // The follower was unreachable, so earlier requests say nothing about its connections now.
            progress.stop_response_timer(RequestKind::Heartbeat);
            progress.stop_response_timer(RequestKind::Append);
        } else if was_quorum_stalled && let Some(leading) = self.role.leading_mut() {
            leading.lossy_until = now + timeout * LOSSY_TIMEOUTS;
        }
    }

    /// Reports the arrival of an append after `previous` if this follower's disk delays the acknowledgement.
    pub(crate) fn send_receipt_if_busy(&mut self, leader: NodeId, previous: Position) {
        let (timeout, write_age) = (self.config.election_timeout, self.disk.oldest_write_age(self.now));
        let is_busy = self.installing.is_some() || write_age > timeout;
        let is_hung = write_age > (timeout * HUNG_DISK_TIMEOUTS).max(HUNG_DISK_AGE_MIN);
        // etcd would take the receipt for a rejection of an append at index 0, and retry at once.
        if is_busy && !is_hung && previous.index > 0 {
            self.send(leader, Body::Refused { previous: 0, hint: Position::ZERO });
        }
    }

    /// Maximum time without contact with a quorum.
    pub(crate) fn quorum_timeout(&self, leading: &LeaderState) -> Duration {
        if self.now < leading.lossy_until { self.config.election_timeout * 7 / 4 } else { self.config.election_timeout }
    }

    /// Time of the last contact with a quorum, counting this member.
    pub(crate) fn last_quorum_contact(&self, leading: &LeaderState) -> Option<Instant> {
        self.members.quorum_value(|id| self.last_contact(leading, id))
    }

    /// Whether a quorum was active within the quorum timeout before `time`. Runs on every step, so it avoids sorting.
    pub(crate) fn has_quorum_at(&self, leading: &LeaderState, time: Instant) -> bool {
        let timeout = self.quorum_timeout(leading);
        self.members.is_quorum(|id| time.since(self.last_contact(leading, id)) <= timeout)
    }

    fn last_contact(&self, leading: &LeaderState, id: NodeId) -> Instant {
        if id == self.id() {
            return self.now;
        }
        leading.replication.follower(id).map_or(leading.since, |progress| progress.inactive_since().max(leading.since))
    }

    fn quorum_lost(&self, leading: &LeaderState, lasted: Duration, is_active: impl Fn(&Progress) -> bool) -> StepDownReason {
        let others = leading.replication.followers().filter(|&(id, progress)| self.members.is_voter(id) && is_active(progress));
        let heard = usize::from(self.members.is_voter(self.id())) + others.count();
        StepDownReason::QuorumLost { heard, of: self.members.voters().len(), lasted }
    }
}
