//! Zab-specific checker state.

use crate::history::EntryRecord;
use crate::on_zab::invariant::repair::LostHistory;
use crate::on_zab::invariant::sync::SyncArrival;
use consensus::{Configuration, NodeId, Position, ReadId, SmallMap, SmallSet};
use std::collections::{HashMap, HashSet};

/// Cluster-wide state.
#[derive(Clone, Debug, Default)]
pub struct ZabCheckerState {
    pub(super) has_read_only_mode: bool,
    pub(super) validates_reconfigs: bool,
    /// (epoch, leader): the length of the epoch's initial history, and its last entry.
    pub(super) initial: HashMap<(u64, NodeId), (u64, Option<EntryRecord>)>,
    /// (epoch, leader, server) of each NEWLEADER ack sent with the initial history synced.
    pub(super) acknowledged: HashSet<(u64, NodeId, NodeId)>,
    /// Number of epochs that ran out of zxids.
    pub epochs_exhausted: u64,
    /// The servers with damage that no startup has examined yet.
    pub damaged: SmallSet<usize>,
    /// The servers that wait for a leader's history.
    pub(super) lost: SmallMap<usize, LostHistory>,
    /// Number of completed repairs from a leader.
    pub repairs: u64,
    /// The latest committed membership, if `reconfig` is enabled.
    pub active_membership: Option<Configuration>,
    /// The zxid of that membership's transaction, or zero.
    pub(super) active_version: Position,
    /// Number of syncs that have arrived at any server.
    pub(super) sync_count: u64,
    /// By (epoch, server): `sync_count` when the server last gave evidence that it is in that
    /// epoch.
    pub(super) confirmed_sync_counts: SmallMap<(u64, usize), u64>,
    pub(super) java_servers: SmallSet<usize>,
    /// Every membership that any server has used, by version.
    pub(super) memberships: SmallMap<Position, Configuration>,
}

/// Per-member state.
#[derive(Clone, Debug)]
pub struct ZabMemberCheckerState {
    /// Leader only: progress of the current connection to each learner.
    pub(super) sent: Vec<SentToLearner>,
    /// Learner only: progress of the current connection to the leader.
    pub(super) sync: ReceivedFromLeader,
    /// Whether the member was leader at the start of the step. It may still send leader messages in
    /// the step in which it steps down.
    pub(super) was_leader: bool,
    /// Whether its epoch was established at any point in the step. A step's packets follow its role
    /// change.
    pub(crate) was_established: bool,
    /// Whether the member is an observer master now, and whether it was at the start of the step.
    pub(super) is_master: bool,
    pub(super) was_master: bool,
    /// Leader only: the established epoch.
    pub(super) established_epoch: u64,
    /// Leader only: bitmaps of the learners that have acknowledged its epoch, and NEWLEADER.
    pub(super) epoch_acks: u64,
    pub(super) new_leader_acks: u64,
    /// The syncs that this server has not completed yet.
    pub(super) syncs: HashMap<ReadId, SyncArrival>,
    /// The active and the pending memberships after the last step.
    pub(super) memberships: Vec<zab::Membership>,
}

/// Tracks the packets that a leader has sent to a learner.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SentToLearner {
    /// The learner is an observer.
    pub(super) to_observer: bool,
    /// The learner's last transaction, from its ACKEPOCH.
    pub(super) learner_last: Option<Position>,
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

impl ZabCheckerState {
    /// Creates the record of an ensemble. `reconfigures` is the initial membership if `reconfig` is
    /// enabled. With `validates_reconfigs`, the state machine rejects a reconfig while another is
    /// pending.
    pub fn new(
        reconfigures: Option<Configuration>,
        has_read_only_mode: bool,
        validates_reconfigs: bool,
    ) -> ZabCheckerState {
        ZabCheckerState {
            active_membership: reconfigures,
            has_read_only_mode,
            validates_reconfigs,
            ..ZabCheckerState::default()
        }
    }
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
            syncs: HashMap::new(),
            memberships: Vec::new(),
        }
    }
}
