//! Vote leases and lease-based reads (Raft thesis §4.2.3, §6.4.1).
//!
//! A voter grants no votes for an election timeout E after leader contact. If a quorum acknowledges a heartbeat sent at time t,
//! no other leader can be elected before t + E on the voters' clocks. With lease reads enabled, the leader serves reads locally
//! until then:
//!
//! ```text
//!   leader   ──t──────────────────────────────lease expires
//!               ╲ heartbeat        ╱ ack          ▲  (E shortened by the drift)
//!   voter    ────received────────────────────────────────received + E: may vote
//! ```
//!
//! The leader measures the lease from when the heartbeat was *sent*, which is always before the voter *received* it.
//!
//! # A leader that has stepped down
//!
//! After a short outage, TCP delivers the heartbeats of a leader that has stepped down in the meantime, and they renew its vote
//! lease. With early elections, the former leader therefore starts a pre-vote at the first response. A follower in term T releases
//! the lease when its own leader requests a vote or pre-vote for a term above T. This is safe:
//!
//! - The sender was a pre-candidate in T or had left T. Only a candidate in T can become its leader, and a member becomes a
//!   candidate only by entering a new term. The sender thus never leads T again, however late or often the request arrives.
//!   Requests from the campaign that won T, or from earlier ones, have a term of at most T and release nothing.
//! - Without lease reads, the lease only prevents needless elections. The rules for votes, commits and ReadIndex do not use it.
//! - With lease reads, early elections are off, and every lease is honored in full.

use crate::{Config, Raft, VoteRejection};
use consensus::{Instant, NodeId};
use core::time::Duration;

impl Raft {
    /// The time until which this leader may serve reads without a quorum round trip. `None` if this member is not the leader,
    /// [`lease_reads`](Config::lease_reads) is off, or no quorum has acknowledged a heartbeat yet. Also `None` once the leader
    /// has sent `TimeoutNow`, because that election bypasses leases.
    pub fn lease_until(&self) -> Option<Instant> {
        let leading = self.role.leading()?;
        if !self.config.lease_reads || leading.lease_revoked {
            return None;
        }
        let acked = self.members.quorum_value(|id| {
            if id == self.id() {
                Some(self.now)
            } else {
                leading.replication.follower(id).and_then(|progress| progress.acked_heartbeat_sent_at())
            }
        })??;
        Some(acked + self.config.lease_duration())
    }

    /// Releases the vote lease if `candidate`, which campaigns for a later term, is this member's leader.
    pub(crate) fn release_lease_of(&mut self, candidate: NodeId) {
        let Some(following) = self.role.following_mut().filter(|following| following.leader == Some(candidate)) else { return };
        following.leader_resigned = true;
        if self.lease().is_none() {
            // The former leader may still be unable to reach a quorum, so other candidates must not wait for it.
            self.process_deferred_pre_votes();
        }
    }

    /// Returns the reason to reject votes if a lease, possibly granted before a restart, is still valid.
    pub(crate) fn lease(&self) -> Option<VoteRejection> {
        if self.role.leading().is_some() {
            return (self.config.vote_lease || self.config.lease_reads).then_some(VoteRejection::Leads);
        }
        let following = self.role.following();
        // The lease of a leader that resigned can be ignored, unless lease reads depend on it.
        let following = following.filter(|following| !(following.leader_resigned && self.config.uses_early_election()));
        let leader_lease =
            following.and_then(|following| Some((following.leader?, following.last_contact + self.config.election_timeout)));
        let leader_lease = leader_lease.map(|(leader, until)| (leader, until.max(self.pause_grace_until())));
        // With lease reads, the lease must be honored regardless of later events, including a restart.
        if self.config.lease_reads && self.now < self.vote_lease_until {
            let left = self.vote_lease_until.since(self.now);
            return Some(
                leader_lease.map_or(VoteRejection::PromisedBefore { left }, |(leader, _)| VoteRejection::Lease { leader, left }),
            );
        }
        match leader_lease {
            Some((leader, until)) if self.config.vote_lease && self.now < until => {
                Some(VoteRejection::Lease { leader, left: until.since(self.now) })
            }
            _ => None,
        }
    }
}

impl Config {
    /// Whether followers campaign as soon as the leader's process exits (DESIGN 8). This requires Pre-Vote, or a single false
    /// report would increment the term and depose a healthy leader. It also breaks the guarantee that lease reads depend on.
    pub(crate) fn uses_early_election(&self) -> bool {
        self.early_election && self.pre_vote && !self.lease_reads
    }

    /// Whether this member replies with its term to a leader of a lower term. The paper's Raft does not need this: there, a candidate of a higher
    /// term is never ignored.
    pub(crate) fn notifies_stale_leaders(&self) -> bool {
        self.pre_vote || self.check_quorum || self.vote_lease || self.lease_reads
    }

    /// Lease duration on the leader's clock. In the worst case, the voter's clock is fast and the leader's slow by the drift d: E
    /// on the voter's clock is E / (1 + d) in real time, which the leader measures as E (1 - d) / (1 + d).
    fn lease_duration(&self) -> Duration {
        let drift = self.clock_drift_per_mille.min(1_000);
        self.election_timeout * (1_000 - drift) / (1_000 + drift)
    }
}
