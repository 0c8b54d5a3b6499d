//! The state that a leader keeps for each learner, and a follower for each of its observers.

use crate::confirm::Revalidations;
use crate::ensemble::Ensemble;
use crate::heartbeat::Heartbeats;
use crate::links::LearnerLinks;
use crate::log::Log;
use crate::outputs::Outputs;
use crate::pacing::PacingRequest;
use crate::read::{PendingSync, ProbeProgress};
use crate::role::RoleState;
use crate::transfer::TransferProgress;
use crate::unleased::{LeaseReport, UnleasedServers};
use crate::{Config, DropLearnerReason};
use alloc::collections::VecDeque;
use consensus::{Instant, NodeId, Position, SmallMap};
use core::time::Duration;

/// A connected learner that has sent FOLLOWERINFO or OBSERVERINFO.
#[derive(Clone, Debug)]
pub(crate) struct Learner {
    /// Whether the learner registered as a follower. If so, it receives proposals, and its ACKs
    /// count in every server list that includes it.
    pub(crate) is_participant: bool,
    /// False only if the leader knew at ACKEPOCH that the learner is not a Java server.
    pub(crate) may_be_java: bool,
    /// The connection id.
    pub(crate) connection: u64,
    pub(crate) stage: Stage,
    /// Time of the last packet, or when the wait for a reply began.
    pub(crate) last_contact: Instant,
    /// The last position acknowledged on this connection; for an observer, the last one known to be
    /// received. Entries acknowledged on an earlier connection may have been truncated since.
    pub(crate) acked: Position,
    /// When the learner last acknowledged NEWLEADER or a new proposal.
    pub(crate) acked_at: Instant,
    /// Cumulative log size at `acked`.
    pub(crate) acked_bytes: u64,
    /// Cumulative log size at which the credit for forwarded writes runs out; see `pacing`.
    pub(crate) credit_until: u64,
    pub(crate) pacing: PacingRequest,
    /// Sync requests that await a SYNC reply.
    pub(crate) syncs: VecDeque<PendingSync>,
    pub(crate) revalidations: Revalidations,
    pub(crate) probe: ProbeProgress,
    pub(crate) transfer: TransferProgress,
    pub(crate) heartbeats: Heartbeats,
    pub(crate) lease_report: LeaseReport,
}

/// The stage of a connected learner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    /// Registered; waiting for the epoch to be chosen.
    Epoch,
    /// LEADERINFO was sent; waiting for ACKEPOCH.
    AckEpoch,
    /// Accepted the epoch; waiting for a quorum to accept it.
    Elected {
        /// The learner's last transaction.
        last: Option<Position>,
    },
    /// Waiting for the first commit of the epoch; see `empty_epoch`.
    AwaitingCommit {
        /// The learner's last transaction.
        last: Position,
    },
    /// Looking up the learner's last transaction on disk, to choose the sync mode.
    ChoosingMode {
        /// The learner's last transaction.
        last: Position,
    },
    /// Receiving a snapshot.
    Snapshot {
        /// The last transaction in the snapshot.
        position: Position,
        /// Whether the transfer has started. An earlier transfer may have to finish first.
        sent: bool,
    },
    /// Receiving missing transactions.
    Streaming {
        /// The last transaction sent.
        sent: Position,
    },
    /// The history and NEWLEADER were sent. New proposals are forwarded immediately.
    Synchronized,
    /// Acknowledged NEWLEADER.
    Acked,
    /// UPTODATE was sent.
    Serving,
}

impl Stage {
    /// Whether the learner receives new proposals and commits.
    pub(crate) fn is_forwarding(self) -> bool {
        matches!(self, Stage::Synchronized | Stage::Acked | Stage::Serving)
    }

    /// Whether the learner has acknowledged NEWLEADER.
    pub(crate) fn has_acked(self) -> bool {
        matches!(self, Stage::Acked | Stage::Serving)
    }

    /// Whether the learner has accepted the epoch.
    pub(crate) fn has_accepted(self) -> bool {
        !matches!(self, Stage::Epoch | Stage::AckEpoch)
    }

    /// syncLimit for a learner that was sent UPTODATE and thus replies to pings; initLimit
    /// otherwise.
    pub(crate) fn timeout(self, config: &Config) -> Duration {
        if self == Stage::Serving { config.sync_timeout() } else { config.init_timeout() }
    }

    /// Whether a packet is expected from the learner.
    pub(crate) fn expects_reply(self) -> bool {
        matches!(self, Stage::AckEpoch) || self.is_forwarding()
    }
}

impl Learner {
    pub(crate) fn new(now: Instant, connection: u64, is_participant: bool) -> Learner {
        Learner {
            is_participant,
            may_be_java: true,
            connection,
            stage: Stage::Epoch,
            last_contact: now,
            acked: Position::ZERO,
            acked_at: Instant::NEVER,
            acked_bytes: 0,
            credit_until: 0,
            pacing: PacingRequest::default(),
            syncs: VecDeque::new(),
            revalidations: Revalidations::default(),
            probe: ProbeProgress::default(),
            transfer: TransferProgress::default(),
            heartbeats: Heartbeats::default(),
            lease_report: LeaseReport::default(),
        }
    }

    pub(crate) fn status(&self) -> crate::LearnerStatus {
        let synced = self.stage.has_acked();
        let pending_syncs = self.syncs.len();
        crate::LearnerStatus {
            observer: !self.is_participant,
            synced,
            acked: self.acked,
            pending_syncs,
        }
    }
}

impl RoleState {
    /// The learners of this leader, or the observers of this follower.
    pub(crate) fn learners(&self) -> impl Iterator<Item = (&NodeId, &Learner)> {
        self.learner_map().into_iter().flatten()
    }

    fn learner_map(&self) -> Option<&SmallMap<NodeId, Learner>> {
        match self {
            RoleState::Leading(leading) => Some(&leading.learners),
            RoleState::Following(following) => Some(&following.hosted.observers),
            RoleState::Looking(_) => None,
        }
    }

    pub(crate) fn learners_mut(&mut self) -> Option<&mut SmallMap<NodeId, Learner>> {
        match self {
            RoleState::Leading(leading) => Some(&mut leading.learners),
            RoleState::Following(following) => Some(&mut following.hosted.observers),
            RoleState::Looking(_) => None,
        }
    }
}

/// The learners of a leader or the observers of a follower, with the parts that synchronize and
/// disconnect them.
pub(crate) struct Host<'a> {
    pub(crate) ensemble: &'a Ensemble,
    pub(crate) log: &'a mut Log,
    pub(crate) links: &'a mut LearnerLinks,
    pub(crate) unleased: &'a mut UnleasedServers,
    pub(crate) out: &'a mut Outputs,
    pub(crate) now: Instant,
    pub(crate) learners: &'a mut SmallMap<NodeId, Learner>,
    /// The last position to send as committed.
    pub(crate) committed_end: Position,
}

impl Host<'_> {
    /// Removes and disconnects a learner.
    pub(crate) fn drop_learner(&mut self, learner: NodeId, reason: DropLearnerReason) {
        self.unleased.on_learner_lost(self.ensemble, self.now, self.learners, learner, true);
        self.learners.remove(&learner);
        self.log.disk.remove_peer(learner);
        self.links.reject_learner(self.out, learner, reason);
    }

    /// Removes a disconnected learner. Its ACKs no longer count, because it may later have to
    /// truncate those entries.
    pub(crate) fn remove_learner(&mut self, peer: NodeId) {
        self.out.discard_packets(peer);
        self.log.disk.remove_peer(peer);
        self.unleased.on_learner_lost(self.ensemble, self.now, self.learners, peer, false);
        self.learners.remove(&peer);
    }
}
