//! Zab-specific checker state.

use crate::history::EntryRecord;
use crate::on_zab::damage::LostHistory;
use consensus::{Configuration, NodeId, Position, SmallMap, SmallSet};
use std::collections::{HashMap, HashSet};

/// Cluster-wide state.
#[derive(Debug, Default)]
pub(crate) struct ZabCheckerState {
    pub(crate) has_read_only_mode: bool,
    /// (epoch, leader): the length of the epoch's initial history, and its last entry.
    pub(super) initial: HashMap<(u64, NodeId), (u64, Option<EntryRecord>)>,
    /// (epoch, leader, server) of each NEWLEADER ack sent with the initial history synced.
    pub(super) acknowledged: HashSet<(u64, NodeId, NodeId)>,
    /// Number of epochs that ran out of zxids.
    pub(super) epochs_exhausted: u64,
    /// The servers with damage that no startup has examined yet.
    pub(super) damaged: SmallSet<usize>,
    /// The servers that wait for a leader's history.
    pub(super) lost: SmallMap<usize, LostHistory>,
    /// Number of completed repairs from a leader.
    pub(super) repairs: u64,
    /// The latest committed membership, if `reconfig` is enabled.
    pub(super) active_membership: Option<Configuration>,
    /// Every membership that any server has used, by version.
    pub(super) memberships: SmallMap<Position, Configuration>,
}

/// Per-member state.
#[derive(Debug)]
pub(crate) struct ZabMemberCheckerState {
    /// Leader only: progress of the current connection to each learner.
    pub(super) sent: Vec<SentToLearner>,
    /// Learner only: progress of the current connection to the leader.
    pub(super) sync: ReceivedFromLeader,
    /// Whether the member was leader at the start of the step. It may still send leader messages in the step in which it steps
    /// down.
    pub(super) was_leader: bool,
    /// Whether its epoch was established at any point in the step. A step's packets follow its role change.
    pub(crate) was_established: bool,
    /// Whether the member is an observer master now, and whether it was at the start of the step.
    pub(super) is_master: bool,
    pub(super) was_master: bool,
    /// Leader only: the established epoch.
    pub(super) established_epoch: u64,
    /// Leader only: bitmaps of the learners that have acknowledged its epoch, and NEWLEADER.
    pub(super) epoch_acks: u64,
    pub(super) new_leader_acks: u64,
    /// The active and the pending memberships after the last step.
    pub(super) memberships: Vec<zab::Membership>,
}

/// Tracks the packets that a leader has sent to a learner.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SentToLearner {
    /// The learner is an observer.
    pub(super) to_observer: bool,
    pub(super) epoch: bool,
    /// DIFF, TRUNC or SNAP was sent.
    pub(super) sync_started: bool,
    pub(super) new_leader: bool,
    pub(super) up_to_date: bool,
    pub(super) proposed: Position,
    pub(super) committed: Position,
}

/// Tracks the history that a learner has received and acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReceivedFromLeader {
    /// The last position that the leader has sent.
    pub(super) history_end: Option<Position>,
    /// The value of `history_end` when NEWLEADER arrived.
    pub(super) history_at_new_leader: Option<Position>,
    /// The last acknowledged position.
    pub(super) acknowledged: Position,
}

impl ZabMemberCheckerState {
    pub(super) fn new(members: usize) -> ZabMemberCheckerState {
        ZabMemberCheckerState {
            sent: vec![SentToLearner::default(); members],
            sync: ReceivedFromLeader::default(),
            was_leader: false,
            was_established: false,
            is_master: false,
            was_master: false,
            established_epoch: 0,
            epoch_acks: 0,
            new_leader_acks: 0,
            memberships: Vec::new(),
        }
    }
}
