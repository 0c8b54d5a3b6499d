//! What the checker records for Zab only.

use crate::history::EntryRecord;
use consensus::{Configuration, NodeId, Position, SmallMap};
use std::collections::{HashMap, HashSet};

/// The record of the cluster.
#[derive(Debug, Default)]
pub(crate) struct ZabCheckerState {
    /// (epoch, leader): the length of the epoch's initial history, and its last entry.
    pub(super) initial: HashMap<(u64, NodeId), (u64, Option<EntryRecord>)>,
    /// (epoch, leader, server): the server has acknowledged NEWLEADER, with that history on its disk.
    pub(super) acknowledged: HashSet<(u64, NodeId, NodeId)>,
    /// How often an epoch ran out of zxids.
    pub(super) epochs_full: u64,
    /// If the log changes the list of servers: the one in force by what is committed.
    pub(super) in_force: Option<Configuration>,
    /// Each list that any server ever went by, by its version.
    pub(super) lists: SmallMap<Position, Configuration>,
}

/// The record of a member.
#[derive(Debug)]
pub(crate) struct ZabMemberCheckerState {
    /// As a leader: what it has sent to each member over the current connection.
    pub(super) sent: Vec<SentToLearner>,
    /// As a learner: what it has received and sent over the current connection.
    pub(super) sync: ReceivedFromLeader,
    /// It led at the start of the current step. If it stops in this step, some of its messages may still be a leader's.
    pub(super) led_before_step: bool,
    /// It may serve observers in its leader's place, and the same at the start of the current step.
    pub(super) is_master: bool,
    pub(super) was_master: bool,
    /// As a leader: the epoch that it has established.
    pub(super) established_epoch: u64,
}

/// What a leader has sent to a learner.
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

/// What a learner has received from its leader, and acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReceivedFromLeader {
    /// The last position that the leader has sent.
    pub(super) history_end: Option<Position>,
    /// The same, at the time of NEWLEADER.
    pub(super) history_at_new_leader: Option<Position>,
    /// The last acknowledged position.
    pub(super) acknowledged: Position,
}

impl ZabMemberCheckerState {
    pub(super) fn new(members: usize) -> ZabMemberCheckerState {
        ZabMemberCheckerState {
            sent: vec![SentToLearner::default(); members],
            sync: ReceivedFromLeader::default(),
            led_before_step: false,
            is_master: false,
            was_master: false,
            established_epoch: 0,
        }
    }
}
