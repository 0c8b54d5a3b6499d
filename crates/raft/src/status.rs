//! Read-only accessors of a member, for status pages and tests.

use crate::{Config, Joint, Progress, Raft, ReplicationMode, lease};
use consensus::{Configuration, Instant, NodeId, Position, Role};

impl Raft {
    /// This member's id.
    pub fn id(&self) -> NodeId {
        self.ctx.id()
    }

    /// This member's settings.
    pub fn config(&self) -> &Config {
        self.ctx.config()
    }

    /// This member's role.
    pub fn role(&self) -> Role {
        self.role.public()
    }

    /// This member's term.
    pub fn term(&self) -> u64 {
        self.ctx.term()
    }

    /// The candidate that this member voted for in this term.
    pub fn vote(&self) -> Option<NodeId> {
        self.ctx.vote()
    }

    /// The leader, as far as this member knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.role.leader(&self.ctx)
    }

    /// The position just before the log's first entry: [`Position::ZERO`], or the last compacted
    /// entry.
    pub fn base(&self) -> Position {
        self.log.base()
    }

    /// The last entry of the log, whether it is synced or not.
    pub fn last(&self) -> Position {
        self.log.last()
    }

    /// The term of the entry at `index`; `None` before [`base`](Raft::base) and after
    /// [`last`](Raft::last).
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.log.term_at(index)
    }

    /// The index of the last entry that is known to be committed.
    /// [`Consensus::committed`](consensus::Consensus::committed) has its term, too.
    pub fn commit_index(&self) -> u64 {
        self.log.committed()
    }

    /// The index of the last entry that was applied, as the driver reported with `Input::Applied`.
    pub fn applied(&self) -> u64 {
        self.applier.applied()
    }

    /// The members of the cluster, as of the last change that was applied.
    pub fn configuration(&self) -> &Configuration {
        self.ctx.members().all()
    }

    /// The joint configuration, if one is active.
    pub fn joint(&self) -> Option<&Joint> {
        self.ctx.members().joint()
    }

    /// The voters that this leader is replicating to, each with its match index and the time of its
    /// last response. These are the possible targets of a leadership transfer. Empty on other
    /// members and during a joint configuration.
    pub fn successors(&self) -> impl Iterator<Item = (NodeId, u64, Instant)> {
        self.progress()
            .filter(|&(id, progress)| {
                self.joint().is_none()
                    && self.successors.contains(&self.ctx, id)
                    && (progress.mode() == ReplicationMode::Replicate
                        || progress.matched() == self.last().index)
            })
            .filter_map(|(id, progress)| Some((id, progress.matched(), progress.last_contact()?)))
    }

    /// The replication progress of every other member, ordered by id. Empty unless this member is
    /// the leader.
    pub fn progress(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        self.role.followers()
    }

    /// The time until which this leader may serve reads without a quorum round trip. `None` if this
    /// member is not the leader, [`lease_reads`](Config::lease_reads) is off, or no quorum has
    /// acknowledged a heartbeat yet. Also `None` once the leader has sent `TimeoutNow`, because
    /// that election bypasses leases.
    pub fn lease_until(&self) -> Option<Instant> {
        let leading = self.role.leading()?;
        lease::read_lease_until(&self.ctx, &leading.replication, &leading.transfers)
    }

    /// Whether this member must not vote, because its disk has lost data: see [`Config::abstains`].
    pub fn abstains(&self) -> bool {
        self.recovery.abstains()
    }

    /// The bound of [`Raft::recover_lost_entries`], until the synced log has reached it.
    pub fn lost_entries(&self) -> Option<Position> {
        self.recovery.lost_bound()
    }

    /// Whether [`Raft::become_witness`] was called.
    pub fn is_witness(&self) -> bool {
        self.recovery.is_witness()
    }
}
