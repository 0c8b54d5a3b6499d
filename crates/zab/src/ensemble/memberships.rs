//! Dynamic reconfiguration: membership changes through the log (`reconfig`; Shraer, Reed, Malkhi
//! and Junqueira, "Dynamic Reconfiguration of Primary/Backup Clusters", 2012).
//!
//! ```text
//!   PROPOSAL of a reconfig    pending: quorums of both the active and the new membership are required
//!   COMMIT of the reconfig    active: only the new membership applies. A leader that is no longer a voter designates
//!                             a successor (COMMITANDACTIVATE), which all servers follow without an election
//! ```
//!
//! A new leader learns of a pending reconfig from its log or from an earlier NEWLEADER. It needs
//! both quorums to establish its epoch, which activates the reconfig (`Leader.startZkServer`). A
//! server whose log lacks the reconfig uses only the old membership, but cannot become leader:
//! every old quorum contains a server that has the reconfig and thus a newer log.
//!
//! The core takes its memberships from the log. Java also attaches them to notifications and
//! NEWLEADER, and the successor to a commit; [`ReconfigInfo`] carries those.

use crate::ensemble::Ensemble;
use crate::follow::Following;
use crate::lead::Leading;
use crate::log::Log;
use crate::outputs::Outputs;
use crate::{Decision, EPOCH_JUMP_MAX, LeaveReason, Message, Notification, Packet, State, Vote};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Configuration, Entry, HardState, Instant, NodeId, Position, SmallMap};

/// The members of the ensemble from a given transaction on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Membership {
    /// The position of the reconfig transaction. A membership from zoo.cfg has [`Position::ZERO`]
    /// until the first leader assigns it (epoch, 0).
    pub version: Position,
    /// Voters and observers.
    pub configuration: Configuration,
    /// Opaque driver data, such as addresses.
    pub text: Bytes,
}

/// Settings for dynamic reconfiguration ([`Config::reconfiguration`](crate::Config)).
#[derive(Clone, Debug)]
pub struct ReconfigSetup {
    /// Returns the new membership if this transaction changes it. Its `version` must be the
    /// transaction's position, and it must have a voter.
    pub read: fn(&Entry) -> Option<Membership>,
    /// The active membership.
    pub present: Membership,
    /// Later, possibly uncommitted memberships, in version order. Every reconfig logged after
    /// `present` must be here or in `Recovered::tail`.
    pub pending: Vec<Membership>,
}

/// Reconfiguration metadata that accompanies a [`Message`], which has no field for it.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ReconfigInfo {
    /// For a notification, the sender's membership. For NEWLEADER, the membership that the leader
    /// will activate.
    pub membership: Option<Membership>,
    /// For a notification, the sender's pending configurations, which let the receiver vote for
    /// their members.
    pub pending: Vec<Configuration>,
    /// For the COMMIT or INFORM of a reconfig, the designated leader.
    pub successor: Option<NodeId>,
}

/// The current and pending memberships of this server.
#[derive(Clone, Debug)]
pub(crate) struct Memberships {
    read: fn(&Entry) -> Option<Membership>,
    present: Membership,
    pending: Vec<PendingReconfig>,
    /// Metadata of the next incoming message.
    received: ReconfigInfo,
    /// The version announced in NEWLEADER.
    announced: Position,
    /// The epoch of that NEWLEADER.
    announced_in: u64,
    /// The end of the history that preceded that NEWLEADER.
    announced_after: Position,
    /// Pending configurations that other voters reported during the election.
    peer_pending: SmallMap<NodeId, Vec<Configuration>>,
    /// The candidate of each other voter that is LOOKING. It may know that candidate from a report
    /// that this server has missed.
    peer_candidates: SmallMap<NodeId, NodeId>,
    /// The last reconfig that this server committed or relayed to observers, and its designated
    /// leader.
    designated: Option<(Position, NodeId)>,
}

#[derive(Clone, Debug)]
struct PendingReconfig {
    membership: Membership,
    /// Whether the transaction is known to be in the log, which then decides the outcome. Otherwise
    /// the reconfig takes effect only if a leader announces it.
    is_logged: bool,
}

impl Memberships {
    /// Restores the state of a server whose log ends at `last`.
    pub(crate) fn new(
        reconfiguration: &ReconfigSetup,
        epochs: HardState,
        last: Position,
        tail: &[Entry],
    ) -> Memberships {
        let ReconfigSetup { read, present, pending } = reconfiguration.clone();
        let received = ReconfigInfo::default();
        let announced = Position::ZERO;
        let mut memberships = Memberships {
            read,
            present,
            pending: Vec::new(),
            received,
            announced,
            announced_in: 0,
            announced_after: Position::ZERO,
            peer_pending: SmallMap::new(),
            peer_candidates: SmallMap::new(),
            designated: None,
        };

        for membership in pending
            .into_iter()
            .filter(|pending| !is_lost(pending.version, last, epochs.current, epochs.epoch))
        {
            memberships.add(membership, false);
        }
        for entry in tail {
            memberships.track(entry);
        }
        memberships
    }

    /// Records `entry` if it is a reconfig. Returns whether a membership was added.
    fn track(&mut self, entry: &Entry) -> bool {
        let changed = (self.read)(entry).filter(|new| !new.configuration.voters.is_empty());
        changed.is_some_and(|membership| self.add(membership, true))
    }

    fn add(&mut self, membership: Membership, is_logged: bool) -> bool {
        if membership.version <= self.present.version {
            return false;
        }
        match self
            .pending
            .binary_search_by_key(&membership.version, |pending| pending.membership.version)
        {
            Ok(index) => {
                self.pending[index].is_logged |= is_logged;
                false
            }
            Err(index) => {
                self.pending.insert(index, PendingReconfig { membership, is_logged });
                true
            }
        }
    }

    /// The newest known membership.
    fn latest(&self) -> &Membership {
        self.pending.last().map_or(&self.present, |pending| &pending.membership)
    }

    /// The position of the next reconfig to commit.
    fn next_change(&self) -> Option<Position> {
        self.pending
            .iter()
            .find(|pending| pending.is_logged)
            .map(|pending| pending.membership.version)
    }
}

/// Whether a reconfig was received but never logged, and so never acknowledged. One from before
/// currentEpoch may have been acknowledged with NEWLEADER, where Java can announce a membership
/// that is in no log.
fn is_lost(version: Position, last: Position, current: u64, accepted: u64) -> bool {
    version.index > 0
        && version > last
        && (current..=accepted.max(current)).contains(&version.epoch)
}

fn is_lost_from(log: &Log, version: Position) -> bool {
    // During a repair, an interrupted install may have extended the log beyond the lost history.
    let last = log.last().max(log.repair_bound().unwrap_or(Position::ZERO));
    is_lost(version, last, log.current(), log.accepted())
}

impl Ensemble {
    pub(crate) fn memberships(&self) -> impl Iterator<Item = &Membership> + Clone {
        self.memberships.iter().flat_map(|memberships| {
            let pending = memberships.pending.iter().map(|pending| &pending.membership);
            core::iter::once(&memberships.present).chain(pending)
        })
    }

    pub(crate) fn reconfig_info(&self, message: &Message, is_established: bool) -> ReconfigInfo {
        let Some(memberships) = &self.memberships else { return ReconfigInfo::default() };
        let designated = |at: Position| {
            memberships
                .designated
                .filter(|(change, _)| *change == at)
                .map(|(_, successor)| successor)
        };

        match message {
            Message::Notification(_) => {
                let pending = memberships
                    .pending
                    .iter()
                    .map(|pending| pending.membership.configuration.clone());
                ReconfigInfo {
                    membership: Some(memberships.present.clone()),
                    pending: pending.collect(),
                    successor: None,
                }
            }
            // Once the epoch is established, a Java learner would mistake a pending membership for
            // a committed one (`Learner.syncWithLeader`, UPTODATE).
            Message::Packet(Packet::NewLeader { .. }) => {
                let membership =
                    if is_established { &memberships.present } else { memberships.latest() };
                ReconfigInfo { membership: Some(membership.clone()), ..ReconfigInfo::default() }
            }
            Message::Packet(Packet::Activate { position }) => {
                ReconfigInfo { successor: designated(*position), ..ReconfigInfo::default() }
            }
            Message::Packet(Packet::Inform { entry }) => {
                ReconfigInfo { successor: designated(entry.position), ..ReconfigInfo::default() }
            }
            Message::Packet(_) => ReconfigInfo::default(),
        }
    }

    pub(crate) fn receive_reconfig_info(&mut self, info: ReconfigInfo) {
        if let Some(memberships) = &mut self.memberships {
            memberships.received = info;
        }
    }

    /// Whether the sender of the incoming notification has split from this server. Between
    /// versions, the later one applies instead.
    pub(crate) fn has_sender_split_off(&self) -> bool {
        let Some(Memberships { present, received, .. }) = &self.memberships else { return false };
        let theirs =
            received.membership.as_ref().filter(|theirs| theirs.version == present.version);
        theirs.is_some_and(|theirs| {
            self.lists.is_split_from(core::slice::from_ref(&theirs.configuration))
        })
    }

    /// Discards metadata that the message handler did not consume.
    pub(crate) fn clear_reconfig_info(&mut self) {
        if let Some(memberships) = &mut self.memberships {
            memberships.received = ReconfigInfo::default();
        }
    }

    /// The position of the next reconfig to commit.
    pub(crate) fn next_change(&self) -> Option<Position> {
        self.memberships.as_ref()?.next_change()
    }

    /// Whether a server has a vote only through logged reconfigs after its `last` transaction. It
    /// has then acknowledged nothing in those memberships, and a later epoch of the active one
    /// would show at a quorum of that. So its currentEpoch does not disqualify this leader. It must
    /// not, because the server is unaware of its vote, and would never campaign.
    pub(crate) fn votes_only_after(&self, log: &Log, id: NodeId, last: Position) -> bool {
        let Some(memberships) = &self.memberships else { return false };
        let mut with_vote = memberships
            .pending
            .iter()
            .filter(|pending| pending.membership.configuration.weight(id) > 0)
            .peekable();
        // `is_logged` would miss a reconfig that precedes the recovered tail, or is part of a
        // snapshot.
        let is_in_history = |version: Position| version.index > 0 && version <= log.last();
        memberships.present.configuration.weight(id) == 0
            && with_vote.peek().is_some()
            && with_vote.all(|pending| {
                is_in_history(pending.membership.version) && pending.membership.version > last
            })
    }

    /// Updates the pending memberships for an appended entry.
    pub(crate) fn track_reconfig(&mut self, log: &Log, entry: &Entry) {
        if self.memberships.as_mut().is_some_and(|memberships| memberships.track(entry)) {
            self.update_quorum_config(log);
        }
    }

    /// Discards the reconfigs in `(to, last]`. Truncated entries were never committed.
    pub(crate) fn truncate_reconfigs(&mut self, log: &Log, to: Position, last: Position) {
        let Some(memberships) = &mut self.memberships else { return };
        memberships.pending.retain(|pending| {
            let version = pending.membership.version;
            version <= to || !pending.is_logged && (version > last || version.index == 0)
        });
        self.update_quorum_config(log);
    }

    /// Discards the reconfigs that were buffered behind an abandoned snapshot. One that this server
    /// may have known before is only marked as unlogged.
    pub(crate) fn abandon_buffered_reconfigs(&mut self, following: &Following, log: &Log) {
        let Some(memberships) = &mut self.memberships else { return };
        let is_buffered =
            |version: Position| following.pending.iter().any(|entry| entry.position == version);
        for pending in
            memberships.pending.iter_mut().filter(|pending| is_buffered(pending.membership.version))
        {
            pending.is_logged = false;
        }

        memberships.pending.retain(|pending| {
            let version = pending.membership.version;
            !is_buffered(version) || !is_lost_from(log, version)
        });
        self.update_quorum_config(log);
    }

    /// Discards the reconfigs between `after` and the start of `epoch` that the leader's history
    /// lacks. NEWLEADER announces a version at least as new as every reconfig of an earlier epoch
    /// in that history (`LearnerHandler.run`). This cannot wait for UPTODATE: if the leader fails
    /// first, this server might lead and activate the reconfig.
    pub(crate) fn discard_replaced_reconfigs(&mut self, log: &Log, epoch: u64, after: Position) {
        self.discard_unannounced(log, epoch, |pending| pending.membership.version > after);
    }

    /// The same for reconfigs that a crash or an abandoned synchronization has left without their
    /// transaction.
    pub(crate) fn discard_unlogged_reconfigs(&mut self, log: &Log, epoch: u64) {
        self.discard_unannounced(log, epoch, |pending| !pending.is_logged);
    }

    fn discard_unannounced(
        &mut self,
        log: &Log,
        epoch: u64,
        is_selected: impl Fn(&PendingReconfig) -> bool,
    ) {
        let Some(memberships) =
            self.memberships.as_mut().filter(|memberships| memberships.announced != Position::ZERO)
        else {
            return;
        };

        let announced = memberships.announced;
        let epoch = epoch.min(memberships.announced_in);
        let newest_kept = match announced.index {
            // A leader assigns an initial version only if its history has no reconfig.
            0 if announced.epoch == memberships.announced_in => Position::ZERO,
            // An initial version is not a transaction, and may be newer than the leader's whole
            // history.
            0 => announced.min(memberships.announced_after),
            _ => announced,
        };
        let is_replaced =
            |version: Position| version.index > 0 && version > newest_kept && version.epoch < epoch;

        memberships
            .pending
            .retain(|pending| !is_replaced(pending.membership.version) || !is_selected(pending));
        self.update_quorum_config(log);
    }

    /// Called after a snapshot install. Only the leader knows which reconfigs the snapshot
    /// contains, but it lacks those after its end. They are discarded as after TRUNC or a crash,
    /// except for the announcement of a leader that this server still follows.
    pub(crate) fn on_snapshot_installed(&mut self, log: &Log, is_following: bool) {
        let Some(memberships) = &mut self.memberships else { return };
        let announced = is_following.then_some(memberships.announced);
        memberships.pending.retain_mut(|pending| {
            let version = pending.membership.version;
            pending.is_logged = false;
            Some(version) == announced || !is_lost_from(log, version)
        });
        self.update_quorum_config(log);
    }

    /// Recomputes the quorum configuration from the active and pending memberships.
    pub(super) fn update_quorum_config(&mut self, log: &Log) {
        let Some(memberships) = &self.memberships else { return };

        // After a restore the membership is newer than the log, and a reconfig with a zxid below
        // its version would be ignored (`QuorumPeer.setQuorumVerifier`). So the next epoch must
        // exceed the version's epoch, unless learners would reject the jump.
        let epoch = memberships.latest().version.epoch;
        if epoch < log.accepted().max(crate::EPOCH_FLOOR_MAX) + EPOCH_JUMP_MAX / 2 {
            self.epoch_floor = self.epoch_floor.max(epoch);
        }

        let present = memberships.present.configuration.clone();
        self.config.configuration_version = memberships.present.version.zxid();
        self.config.configuration = present.clone();
        let pending =
            memberships.pending.iter().map(|pending| pending.membership.configuration.clone());
        self.lists.replace(present, pending.collect());
    }

    /// Activates the latest reconfig committed up to `upto`. Returns whether the membership
    /// changed.
    pub(crate) fn activate_committed(
        &mut self,
        log: &Log,
        out: &mut Outputs,
        upto: Position,
    ) -> bool {
        let Some(memberships) = &self.memberships else { return false };
        let is_committed =
            |pending: &&PendingReconfig| pending.is_logged && pending.membership.version <= upto;
        let committed = memberships
            .pending
            .iter()
            .rfind(is_committed)
            .map(|pending| pending.membership.clone());
        committed.map(|membership| self.adopt(log, out, membership)).is_some()
    }

    /// Activates the latest pending membership once the leader is established
    /// (`Leader.startZkServer`).
    pub(crate) fn activate_latest(&mut self, log: &Log, out: &mut Outputs) {
        let Some(memberships) = &self.memberships else { return };
        let latest = memberships.latest().clone();
        if latest.version > memberships.present.version {
            self.adopt(log, out, latest);
        }
    }

    /// On UPTODATE, activates the membership announced in NEWLEADER (`Learner.syncWithLeader`),
    /// unless it was proposed in this epoch and still awaits its COMMIT. Discards announcements of
    /// earlier leaders that the current leader does not know, since they never reached a quorum.
    pub(crate) fn activate_announced(&mut self, log: &Log, out: &mut Outputs, epoch: u64) {
        let Some(memberships) = &mut self.memberships else { return };
        let epoch_start = Position::new(epoch, 0);
        let committed = log.committed();
        let announced = memberships.announced;
        let should_activate = |pending: &&PendingReconfig| {
            pending.membership.version == announced && announced <= epoch_start.max(committed)
        };
        let to_activate = memberships
            .pending
            .iter()
            .find(should_activate)
            .map(|pending| pending.membership.clone());

        // A version from a later epoch is left over from before a restore.
        let is_of_this_epoch = |version: Position| version > epoch_start && version.epoch == epoch;
        memberships
            .pending
            .retain(|pending| pending.is_logged || is_of_this_epoch(pending.membership.version));

        match to_activate {
            Some(membership) => self.adopt(log, out, membership),
            None => self.update_quorum_config(log),
        }
    }

    fn adopt(&mut self, log: &Log, out: &mut Outputs, membership: Membership) {
        let Some(memberships) = &mut self.memberships else { return };
        let version = membership.version;
        let voters = membership.configuration.voters.len();
        memberships.pending.retain(|pending| pending.membership.version > version);
        memberships.present = membership;
        memberships.peer_candidates.clear();
        self.update_quorum_config(log);
        out.explain(Decision::Reconfigured { version, voters });
    }

    /// Assigns the first leader's epoch as the version of a membership from zoo.cfg, so that it
    /// takes precedence over the initial configuration of joining servers (ZOOKEEPER-1783,
    /// `Leader.lead`).
    pub(crate) fn assign_initial_version(&mut self, log: &Log, epoch: u64) {
        let Some(memberships) = &mut self.memberships else { return };
        if memberships.latest().version == Position::ZERO {
            let membership =
                Membership { version: Position::new(epoch, 0), ..memberships.present.clone() };
            memberships.add(membership, false);
            self.update_quorum_config(log);
        }
    }

    /// Records the membership announced in NEWLEADER, by a leader whose history ends at
    /// `history_end`.
    pub(crate) fn record_announced_membership(&mut self, log: &Log, history_end: Position) {
        let Some(memberships) = &mut self.memberships else { return };
        memberships.announced = Position::ZERO;
        let Some(membership) = memberships.received.membership.take() else { return };
        memberships.announced = membership.version;
        memberships.announced_in = log.accepted();
        memberships.announced_after = history_end;
        if !membership.configuration.voters.is_empty() && memberships.add(membership, false) {
            self.update_quorum_config(log);
        }
    }

    /// Processes the metadata of a notification. Returns whether the election must restart.
    pub(crate) fn learn_membership(
        &mut self,
        log: &Log,
        out: &mut Outputs,
        from: NodeId,
        is_looking: bool,
    ) -> bool {
        let restarted = self.adopt_newer_membership(log, out, is_looking);
        let Some(memberships) = &mut self.memberships else { return false };

        // A candidate that is only on a pending list can be elected if one of our voters needs it
        // (see `may_lead`). So keep only the lists of voters, and only the latest that each one
        // sent.
        memberships.peer_pending.insert(from, core::mem::take(&mut memberships.received.pending));
        memberships
            .peer_pending
            .retain(|&other, pending| !pending.is_empty() && self.lists.is_voter(other));
        restarted
    }

    /// Records the candidate in a voter's notification.
    pub(crate) fn learn_candidate(&mut self, from: NodeId, notification: Notification) {
        if notification.is_poll() {
            return;
        }
        let Some(memberships) = self.memberships.as_mut() else { return };
        match u64::try_from(notification.vote.leader) {
            Ok(candidate)
                if notification.state == State::Looking && self.lists.weight(from) > 0 =>
            {
                memberships.peer_candidates.insert(from, NodeId(candidate));
            }
            _ => _ = memberships.peer_candidates.remove(&from),
        }
    }

    /// While LOOKING, adopts a newer active membership from any peer (`FastLeaderElection`,
    /// `WorkerReceiver`). Returns whether the election must restart.
    fn adopt_newer_membership(&mut self, log: &Log, out: &mut Outputs, is_looking: bool) -> bool {
        let Some(memberships) = &mut self.memberships else { return false };
        let Some(membership) = memberships.received.membership.take() else { return false };
        let is_later = membership.version > memberships.present.version
            && !membership.configuration.voters.is_empty();
        if !is_later || !is_looking {
            return false;
        }

        // A newer version of the same membership changes no quorum, so the votes so far stay valid.
        let differs = membership.configuration != memberships.present.configuration
            || !memberships.pending.is_empty();
        self.adopt(log, out, membership);
        differs
    }

    /// Whether a server is eligible as leader. This includes a voter known only from another
    /// voter's pending configuration: it may have data that no other server has, and must then win
    /// the election. A vote never gets worse within a round, so the candidate of another voter is
    /// eligible too.
    pub(crate) fn may_lead(&self, id: NodeId) -> bool {
        let peer_pending =
            self.memberships.iter().flat_map(|memberships| &memberships.peer_pending);
        // The voter set may have changed since these reports.
        let mut pending = peer_pending
            .filter(|&(&other, _)| self.lists.is_voter(other))
            .flat_map(|(_, lists)| lists);
        let mut candidates =
            self.memberships.iter().flat_map(|memberships| memberships.peer_candidates.values());
        self.lists.may_lead(id)
            || pending.any(|list| list.weight(id) > 0)
            || candidates.any(|&candidate| candidate == id)
    }

    /// Whether every voter of the pending configurations that peers have reported is a voter here
    /// too.
    pub(crate) fn knows_pending_voters(&self) -> bool {
        let peer_pending = self
            .memberships
            .iter()
            .flat_map(|memberships| memberships.peer_pending.values())
            .flatten();
        peer_pending.flat_map(|list| &list.voters).all(|&id| self.lists.is_voter(id))
    }

    /// Compares votes. For equal data, prefers a voter of the active membership, because Java votes
    /// only for those (`totalOrderPredicate`).
    pub(super) fn outranks(&self, new: Vote, current: Vote) -> bool {
        let is_voter = |vote: Vote| {
            u64::try_from(vote.leader)
                .is_ok_and(|id| self.config.configuration.weight(NodeId(id)) > 0)
        };
        let rank = |vote: Vote| {
            (vote.epoch, vote.zxid, self.memberships.is_some() && is_voter(vote), vote.leader)
        };
        rank(new) > rank(current)
    }

    /// Whether this server connects as a follower rather than an observer. An unlisted server does,
    /// so that a reconfig can make it a voter.
    pub(super) fn joins_as_participant(&self) -> bool {
        let is_observer = |memberships: &Memberships| {
            memberships.present.configuration.learners.contains(&self.config.id)
        };
        self.lists.is_voter(self.id())
            || self.memberships.as_ref().is_some_and(|memberships| !is_observer(memberships))
    }

    /// Chooses the leader after the reconfig at `position`: this server if it remains a voter,
    /// otherwise the voter with the highest ACK (`Leader.getDesignatedLeader`).
    pub(crate) fn designate_leader(
        &mut self,
        leading: &mut Leading,
        now: Instant,
        position: Position,
    ) {
        let me = self.id();
        let Some(memberships) = &mut self.memberships else { return };
        let change =
            memberships.pending.iter().find(|pending| pending.membership.version == position);
        let voters = change.map(|change| &change.membership.configuration);
        let successor = match voters {
            Some(new) if new.weight(me) == 0 => {
                let eligible = new.voters.iter().copied().filter(|&id| new.weight(id) > 0);
                eligible.max_by_key(|&id| (leading.acked(id), id)).unwrap_or(me)
            }
            _ => me,
        };

        memberships.designated = Some((position, successor));
        if successor != me {
            leading.successor = Some(successor);
            leading.step_down_at = now + self.config.tick;
        }
    }

    /// Records the designated leader for a reconfig that was just relayed to observers
    /// (`ObserverMaster.informAndActivate`).
    pub(crate) fn relay_designated_leader(&mut self, following: &Following, log: &Log) {
        let Some(memberships) = &mut self.memberships else { return };
        if let Some(change) = memberships.next_change().filter(|&change| change <= log.committed())
        {
            memberships.designated =
                Some((change, memberships.received.successor.unwrap_or(following.elected)));
        }
    }

    /// Whether the current message designates a different leader.
    pub(crate) fn designates_other_leader(&self, following: &Following) -> bool {
        let successor =
            self.memberships.as_ref().and_then(|memberships| memberships.received.successor);
        successor.is_some_and(|next| next != following.elected)
    }

    /// Ends the connection to the leader if a reconfig changed the leader or this server's learner
    /// type.
    pub(crate) fn update_role_after_reconfig(
        &mut self,
        following: &Following,
    ) -> Result<(), LeaveReason> {
        let successor =
            self.memberships.as_mut().and_then(|memberships| memberships.received.successor.take());
        if let Some(to) = successor.filter(|&next| next != following.elected) {
            return Err(LeaveReason::LeadershipTransfer { to });
        }

        if self.joins_as_participant() != self.is_participant {
            return Err(LeaveReason::ROLE_CHANGED);
        }

        // The voter status may still have changed.
        self.update_voter_status();
        Ok(())
    }
}
