//! The roles of a member, and the state of each role.

use crate::read::ReadIndexRounds;
use crate::transfer::LeaderTransfer;
use crate::{CampaignReason, Progress};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use consensus::{Instant, NodeId, Position, SmallMap, Ticket};

/// A role with its state. A role can use only the state in its own variant.
#[derive(Clone, Debug)]
pub(crate) enum Role {
    /// Follows a leader, or waits for one.
    Follower(FollowerState),
    /// Asks whether it could win (thesis §9.6).
    PreCandidate(PreCandidacy),
    /// Asks for votes.
    Candidate(Candidacy),
    /// Leads.
    Leader(Box<LeaderState>),
    /// Receives the log but is never counted, and never stands.
    Learner(FollowerState),
}

/// The state of a follower or a learner.
#[derive(Clone, Debug)]
pub(crate) struct FollowerState {
    pub(crate) leader: Option<NodeId>,
    /// When a leader was last heard; before the first, since when this member follows.
    pub(crate) heard: Instant,
    /// When to stand.
    pub(crate) election_at: Instant,
    /// What to say then about why, if more is known than silence.
    pub(crate) why: Option<CampaignReason>,
    /// The leader is no voter any more: it hands over, or is gone already.
    pub(crate) leader_leaves: bool,
    /// It would have stood, but for a change of the members that it has to apply first.
    pub(crate) put_off: Option<DeferredCandidacy>,
    /// Pre-vote requests that wait for the leader's lease to end, or for its link to be refused.
    pub(crate) kept: SmallMap<NodeId, DeferredPreVote>,
}

/// A candidacy that waits until a change of the members is applied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeferredCandidacy {
    pub(crate) why: CampaignReason,
    /// The leader told it to stand.
    pub(crate) transfer: bool,
    /// Then it is void.
    pub(crate) until: Instant,
}

/// A pre-vote request that is not answered yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeferredPreVote {
    pub(crate) term: u64,
    pub(crate) last: Position,
    pub(crate) since: Instant,
}

/// The state of a pre-candidate. It follows nobody, so it holds no lease against others.
#[derive(Clone, Debug)]
pub(crate) struct PreCandidacy {
    pub(crate) since: Instant,
    pub(crate) answers: BTreeMap<NodeId, bool>,
    /// When to try again.
    pub(crate) election_at: Instant,
}

/// The state of a candidate.
#[derive(Clone, Debug)]
pub(crate) struct Candidacy {
    pub(crate) answers: BTreeMap<NodeId, bool>,
    /// Its own vote counts once this is synced.
    pub(crate) own_vote: Ticket,
    /// The leader told it to stand.
    pub(crate) transfer: bool,
    /// When to try again.
    pub(crate) election_at: Instant,
}

/// The state of a leader.
#[derive(Clone, Debug)]
pub(crate) struct LeaderState {
    pub(crate) since: Instant,
    /// When the next heartbeat is due.
    pub(crate) heartbeat_at: Instant,
    /// All members but itself.
    pub(crate) progress: SmallMap<NodeId, Progress>,
    pub(crate) rounds: ReadIndexRounds,
    pub(crate) transfer: Option<LeaderTransfer>,
    /// The leader has told a peer to campaign at once. The peer may do so at any time in this term, so the leader has no lease any more.
    pub(crate) lease_forgone: bool,
    /// It has tried to hand over because the write up to here was open for too long.
    pub(crate) hands_over: Option<u64>,
    pub(crate) uncommitted: UncommittedBytes,
    /// No change of the members is taken before this entry is applied.
    pub(crate) change_at: u64,
    /// The entry for which one was last told to wait.
    pub(crate) change_awaited: u64,
    /// No voter any more, it has tried to hand over to this one.
    pub(crate) left_to: Option<NodeId>,
}

/// Proposals that are not committed yet, in bytes.
#[derive(Clone, Debug, Default)]
pub(crate) struct UncommittedBytes {
    /// (last index of a proposal, its bytes).
    proposals: VecDeque<(u64, usize)>,
    bytes: usize,
}

impl UncommittedBytes {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn on_proposed(&mut self, last: u64, bytes: usize) {
        self.proposals.push_back((last, bytes));
        self.bytes += bytes;
    }

    pub(crate) fn on_committed(&mut self, committed: u64) {
        while let Some(&(last, bytes)) = self.proposals.front() {
            if last > committed {
                break;
            }
            self.proposals.pop_front();
            self.bytes -= bytes;
        }
    }
}

impl Role {
    /// What others may know of it.
    pub(crate) fn public(&self) -> consensus::Role {
        match self {
            Role::Follower(following) => consensus::Role::Follower { leader: following.leader },
            Role::Learner(following) => consensus::Role::Learner { leader: following.leader },
            Role::PreCandidate(_) => consensus::Role::PreCandidate,
            Role::Candidate(_) => consensus::Role::Candidate,
            Role::Leader(_) => consensus::Role::Leader,
        }
    }

    /// The state of who follows, in either way.
    pub(crate) fn following(&self) -> Option<&FollowerState> {
        match self {
            Role::Follower(following) | Role::Learner(following) => Some(following),
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => None,
        }
    }

    /// The same, to change.
    pub(crate) fn following_mut(&mut self) -> Option<&mut FollowerState> {
        match self {
            Role::Follower(following) | Role::Learner(following) => Some(following),
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => None,
        }
    }

    /// The state of a leader.
    pub(crate) fn leading(&self) -> Option<&LeaderState> {
        match self {
            Role::Leader(leading) => Some(leading),
            _ => None,
        }
    }

    /// The same, to change.
    pub(crate) fn leading_mut(&mut self) -> Option<&mut LeaderState> {
        match self {
            Role::Leader(leading) => Some(leading),
            _ => None,
        }
    }
}
