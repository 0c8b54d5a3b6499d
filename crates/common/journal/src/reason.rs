//! The reasons for events.

use serde::{Deserialize, Serialize};

/// The reason for an [`Event`](crate::Event). `from_raft` and `from_zab` map the protocols'
/// documented reasons to these codes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "code", rename_all = "snake_case")]
pub enum Reason {
    // Campaigning.
    LeaderSilent {
        leader: String,
        elapsed_ms: u64,
    },
    LeaderDown {
        leader: String,
    },
    NoLeader {
        elapsed_ms: u64,
    },
    ElectionUndecided,
    PreVoteWon {
        votes: usize,
        voters: usize,
    },
    TransferReceived {
        leader: String,
    },
    OnlyVoter,

    // Skipping a campaign or withdrawing from it.
    InstallingSnapshot,
    MembershipChangePending,
    PeerCampaignedFirst,
    PeerHasHigherId,
    PeerHasNewerLog,

    // Rejecting a vote.
    LeaseActive,
    IsLeader,
    IsCandidate,
    RecentlyRestarted,
    PeerBehind,
    AlreadyVoted,
    LeaderKnown,
    StaleTerm,
    DataLost,

    // Stepping down.
    QuorumLost {
        reachable: usize,
        voters: usize,
        elapsed_ms: u64,
    },
    QuorumNotFormed,
    PeerAhead,
    DiskStalled {
        elapsed_ms: u64,
    },
    NotVoter,
    HigherTerm {
        peer: String,
        term: u64,
    },
    ZxidsExhausted,
    Reconfigured,
    StaleConfiguration,
    Transfer,
    HigherPriority {
        peer: String,
        peer_priority: u32,
        priority: u32,
    },

    // Closing a connection or dropping a message.
    PeerSilent {
        elapsed_ms: u64,
    },
    ConnectionLost,
    ConnectionRefused,
    Unreachable,
    NotLeader,
    AckTimeout {
        elapsed_ms: u64,
    },
    LogCompacted,
    SnapshotFailed,
    ProtocolViolation,

    // A code from a later release, or a legacy phrase that no analysis needs.
    #[serde(other)]
    Unknown,
}
