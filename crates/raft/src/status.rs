//! Read-only accessors of a member, for status pages and tests.

use crate::{Config, Joint, Progress, Raft, ReplicationMode};
use consensus::{Configuration, Instant, NodeId, Position, Role};

impl Raft {
    /// This member's id.
    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// This member's settings.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// This member's role.
    pub fn role(&self) -> Role {
        self.role.public()
    }

    /// This member's term.
    pub fn term(&self) -> u64 {
        self.term
    }

    /// The candidate that this member voted for in this term.
    pub fn vote(&self) -> Option<NodeId> {
        self.vote
    }

    /// The leader, as far as this member knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.role().leader(self.id())
    }

    /// The position just before the log's first entry: [`Position::ZERO`], or the last compacted entry.
    pub fn base(&self) -> Position {
        self.log.base()
    }

    /// The last entry of the log, whether it is synced or not.
    pub fn last(&self) -> Position {
        self.log.last()
    }

    /// The term of the entry at `index`; `None` before [`base`](Raft::base) and after [`last`](Raft::last).
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.log.term_at(index)
    }

    /// The index of the last entry that is known to be committed. [`Consensus::committed`](consensus::Consensus::committed) has its term, too.
    pub fn commit_index(&self) -> u64 {
        self.log.committed()
    }

    /// The index of the last entry that was applied, as the driver reported with `Input::Applied`.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The members of the cluster, as of the last change that was applied.
    pub fn configuration(&self) -> &Configuration {
        self.members.all()
    }

    /// The joint configuration, if one is active.
    pub fn joint(&self) -> Option<&Joint> {
        self.members.joint()
    }

    /// The voters that this leader is replicating to, each with its match index and the time of its last response. These are the
    /// possible targets of a leadership transfer. Empty on other members and during a joint configuration.
    pub fn successors(&self) -> impl Iterator<Item = (NodeId, u64, Instant)> {
        self.progress()
            .filter(|&(id, progress)| {
                self.joint().is_none()
                    && self.members.is_voter(id)
                    && !self.unfit.contains(&id)
                    && (progress.mode() == ReplicationMode::Replicate || progress.matched() == self.last().index)
            })
            .filter_map(|(id, progress)| Some((id, progress.matched(), progress.last_contact()?)))
    }

    /// The replication progress of every other member, ordered by id. Empty unless this member is the leader.
    pub fn progress(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        self.role.leading().into_iter().flat_map(|leading| leading.replication.followers())
    }
}
