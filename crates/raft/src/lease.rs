//! Vote leases and lease-based reads (Raft thesis §4.2.3, §6.4.1).
//!
//! A voter grants no votes for an election timeout E after leader contact. If a quorum acknowledges
//! a heartbeat sent at time t, no other leader can be elected before t + E on the voters' clocks.
//! With lease reads enabled, the leader serves reads locally until then:
//!
//! ```text
//!   leader   ──t──────────────────────────────lease expires
//!               ╲ heartbeat        ╱ ack          ▲  (E shortened by the drift)
//!   voter    ────received────────────────────────────────received + E: may vote
//! ```
//!
//! The leader measures the lease from when the heartbeat was *sent*, which is always before the
//! voter *received* it.
//!
//! # A leader that has stepped down
//!
//! After a short outage, TCP delivers the heartbeats of a leader that has stepped down in the
//! meantime, and they renew its vote lease. With early elections, the former leader therefore
//! starts a pre-vote at the first response. A follower in term T releases the lease when its own
//! leader requests a vote or pre-vote for a term above T. This is safe:
//!
//! - The sender was a pre-candidate in T or had left T. Only a candidate in T can become its
//!   leader, and a member becomes a candidate only by entering a new term. The sender thus never
//!   leads T again, however late or often the request arrives. Requests from the campaign that won
//!   T, or from earlier ones, have a term of at most T and release nothing.
//! - Without lease reads, the lease only prevents needless elections. The rules for votes, commits
//!   and ReadIndex do not use it.
//! - With lease reads, early elections are off, and every lease is honored in full.

use crate::context::Context;
use crate::replicate::Replication;
use crate::role::Role;
use crate::transfer::Transfers;
use crate::{Config, VoteRejection, pause};
use consensus::{Instant, NodeId};
use core::time::Duration;

/// A voter's side of the lease. It is renewed at every leader contact, and outlasts changes of role
/// and term.
#[derive(Clone, Debug)]
pub(crate) struct VoteLease {
    /// With lease reads, this member grants no vote before this time.
    until: Instant,
}

impl VoteLease {
    /// Waits out any lease granted before the restart. A member at term 0 cannot have granted one.
    pub(crate) fn new(ctx: &Context) -> VoteLease {
        let may_have_granted = ctx.term() > 0 || ctx.config().abstains;
        VoteLease {
            until: if may_have_granted {
                ctx.now() + ctx.config().election_timeout
            } else {
                ctx.now()
            },
        }
    }

    pub(crate) fn renew(&mut self, ctx: &Context) {
        self.until = ctx.now() + ctx.config().election_timeout;
    }

    pub(crate) fn until(&self) -> Instant {
        self.until
    }

    /// Whether a leader may be serving reads on this lease. It must then be honored regardless of
    /// later events, including a restart.
    pub(crate) fn protects_reads(&self, ctx: &Context) -> bool {
        ctx.config().lease_reads && ctx.now() < self.until
    }

    /// Returns the reason to reject votes if a lease, possibly granted before a restart, is still
    /// valid.
    pub(crate) fn rejection(&self, ctx: &Context, role: &Role) -> Option<VoteRejection> {
        let config = ctx.config();
        if role.is_leader() {
            return (config.vote_lease || config.lease_reads).then_some(VoteRejection::Leads);
        }

        let leader_lease = leader_lease(ctx, role);
        if self.protects_reads(ctx) {
            let left = self.until.since(ctx.now());
            return Some(match leader_lease {
                Some((leader, _)) => VoteRejection::Lease { leader, left },
                None => VoteRejection::LeaseBeforeRestart { left },
            });
        }

        let (leader, until) = leader_lease?;
        (config.vote_lease && ctx.now() < until)
            .then(|| VoteRejection::Lease { leader, left: until.since(ctx.now()) })
    }
}

/// The leader's side of the lease: see [`Raft::lease_until`](crate::Raft::lease_until).
pub(crate) fn read_lease_until(
    ctx: &Context,
    replication: &Replication,
    transfers: &Transfers,
) -> Option<Instant> {
    if !ctx.config().lease_reads || transfers.has_revoked_lease() {
        return None;
    }

    let acked = ctx.members().quorum_value(|id| {
        if id == ctx.id() {
            Some(ctx.now())
        } else {
            replication.follower(id).and_then(|progress| progress.acked_heartbeat_sent_at())
        }
    })??;
    Some(acked + ctx.config().lease_duration())
}

/// This follower's leader, and the end of its lease.
fn leader_lease(ctx: &Context, role: &Role) -> Option<(NodeId, Instant)> {
    // The lease of a leader that resigned can be ignored, unless lease reads depend on it.
    let following = role
        .following()
        .filter(|following| !(following.leader_resigned && ctx.config().uses_early_election()))?;
    Some((following.leader?, leader_lease_until(ctx, following.last_contact)))
}

/// The end of the lease of a leader that was last heard from at `last_contact`.
pub(crate) fn leader_lease_until(ctx: &Context, last_contact: Instant) -> Instant {
    (last_contact + ctx.config().election_timeout).max(pause::follower_grace_until(ctx))
}

impl Config {
    /// Whether followers campaign as soon as the leader's process exits (DESIGN: failure
    /// detection). This requires Pre-Vote, or a single false report would increment the term and
    /// depose a healthy leader. It also breaks the guarantee that lease reads depend on.
    pub(crate) fn uses_early_election(&self) -> bool {
        self.early_election && self.pre_vote && !self.lease_reads
    }

    /// Whether this member replies with its term to a leader of a lower term. The paper's Raft does
    /// not need this: there, a candidate of a higher term is never ignored.
    pub(crate) fn notifies_stale_leaders(&self) -> bool {
        self.pre_vote || self.check_quorum || self.vote_lease || self.lease_reads
    }

    /// Lease duration on the leader's clock. In the worst case, the voter's clock is fast and the
    /// leader's slow by the drift d: E on the voter's clock is E / (1 + d) in real time, which the
    /// leader measures as E (1 - d) / (1 + d).
    fn lease_duration(&self) -> Duration {
        let drift = self.clock_drift_per_mille.min(1_000);
        self.election_timeout * (1_000 - drift) / (1_000 + drift)
    }
}
