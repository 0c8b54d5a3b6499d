//! Becoming a leader: discovery and the establishment of an epoch (`Leader.lead`; Zab paper, phases 1 and 2).
//!
//! ```text
//!   learner                                leader
//!      │ ── FOLLOWERINFO(acceptedEpoch) ─────▶ │  of a quorum: epoch := the highest + 1, on disk first
//!      │ ◀───────────────── LEADERINFO(epoch) ─│
//!      │ ── ACKEPOCH(currentEpoch, last) ────▶ │  of a quorum, and nobody has fresher data: currentEpoch := epoch
//!      │ ◀── DIFF, TRUNC or SNAP, and history ─│
//!      │ ◀───────────────────────── NEWLEADER ─│
//!      │ ── ACK(epoch, 0) ───────────────────▶ │  of a quorum: established
//!      │ ◀────────────────────────── UPTODATE ─│
//! ```

use crate::learner::{Learner, Stage};
use crate::mutant::Mutant;
use crate::read::PendingSync;
use crate::role::RoleState;
use crate::{Decision, DropLearnerReason, EPOCH_LEAP_MAX, EPOCH_MAX, EpochPhase, Packet, StepDownReason, Zab};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use consensus::{Instant, NodeId, Position, ReadId, SmallMap, SmallSet, Ticket};

/// The state of a server that was elected leader.
#[derive(Clone, Debug)]
pub(crate) struct Leading {
    /// When it was elected.
    pub(crate) since: Instant,
    /// `None`: it has its epoch established, and leads.
    pub(crate) step: Option<EpochPhase>,
    /// When the step began.
    pub(crate) step_since: Instant,
    /// The new epoch, once a quorum has come.
    pub(crate) epoch: Option<u64>,
    /// The highest epoch that any learner that connected has accepted.
    highest: u64,
    /// Voters who came.
    connecting: SmallSet<NodeId>,
    /// Voters who accept the epoch.
    electing: SmallSet<NodeId>,
    /// Makes this server's own acceptedEpoch durable, then its currentEpoch.
    own_accepted: Option<Ticket>,
    own_current: Option<Ticket>,
    /// currentEpoch and last transaction at the election: what no follower may exceed.
    pub(crate) summary: (u64, Position),
    /// The end of the history that the epoch begins with.
    pub(crate) initial: Position,
    pub(crate) learners: SmallMap<NodeId, Learner>,
    /// Voters who look for another leader.
    pub(crate) looking: SmallSet<NodeId>,
    /// When a quorum was last in contact.
    pub(crate) quorum_at: Instant,
    /// Pings leave at each half tick; at each full one the quorum is checked.
    pub(crate) half_tick_at: Instant,
    pub(crate) full_tick: bool,
    /// When which proposals left, for those who do not acknowledge them.
    pub(crate) proposed: VecDeque<(Position, Instant)>,
    /// Who leads next, once a change of the servers is committed by which this one is no voter. From then on it proposes and commits nothing.
    pub(crate) successor: Option<NodeId>,
    /// Then it does not wait any longer for its followers to leave.
    pub(crate) retires_at: Instant,
    /// Syncs of this server's own clients.
    pub(crate) reads: VecDeque<(ReadId, PendingSync)>,
    /// The sequence number of the latest sync.
    pub(crate) sync_sequence: u64,
    /// Bytes committed since the last ping.
    pub(crate) bytes_since_ping: usize,
}

impl Leading {
    pub(crate) fn is_established(&self) -> bool {
        self.step.is_none()
    }

    pub(crate) fn peers(&self) -> Vec<NodeId> {
        self.learners.keys().copied().collect()
    }

    pub(crate) fn take_reads(&mut self) -> impl Iterator<Item = ReadId> + use<> {
        core::mem::take(&mut self.reads).into_iter().map(|(id, _)| id)
    }

    /// The position that stands for NEWLEADER.
    pub(crate) fn beginning(&self) -> Position {
        Position::new(self.epoch.unwrap_or(0), 0)
    }
}

impl Zab {
    pub(crate) fn become_leader(&mut self) {
        let last = self.history.last();
        self.is = RoleState::Leading(Leading {
            since: self.now,
            step: Some(EpochPhase::Epoch),
            step_since: self.now,
            epoch: None,
            // Its own word, and what it was told in vain when it led before.
            highest: self.accepted.max(self.epoch_floor),
            connecting: SmallSet::from([self.id()]),
            electing: SmallSet::new(),
            own_accepted: None,
            own_current: None,
            summary: (self.current, last),
            initial: last,
            learners: SmallMap::new(),
            looking: SmallSet::new(),
            quorum_at: self.now,
            half_tick_at: Instant::NEVER,
            full_tick: false,
            proposed: VecDeque::new(),
            successor: None,
            retires_at: Instant::NEVER,
            reads: VecDeque::new(),
            sync_sequence: 0,
            bytes_since_ping: 0,
        });
        self.show();
        self.choose_epoch();
        let waiting: Vec<_> = self.early.iter().filter_map(|(&peer, early)| Some((peer, early.info.clone()?))).collect();
        for (peer, info) in waiting {
            self.on_learner_info(peer, info);
        }
    }

    /// A learner's first word (`LearnerHandler.run`, `Leader.getEpochToPropose`).
    pub(crate) fn on_learner_info(&mut self, from: NodeId, info: Packet) {
        // Java rejects a learner with a later configuration. Here the lists ensure that a leader with an old one cannot overrule other servers.
        let Packet::LearnerInfo { accepted, observer, config_version } = info else { return };
        self.early.remove(&from);
        // A single lie must not use up the epochs.
        if accepted >= EPOCH_MAX || accepted > self.accepted + EPOCH_LEAP_MAX {
            return self.dismiss(from, DropLearnerReason::Nonsense { what: "its epoch is beyond all counting" });
        }
        // This includes a peer that is not on this server's list: it may have been started with the next one (`LearnerHandler.run`: "not in the
        // current config"). The lists decide which quorums it counts for.
        let counts = !observer;
        let RoleState::Leading(leading) = &mut self.is else { return };
        // A learner that has accepted a later epoch refuses this one every time it connects. In Java it stays out until the next election. Here the
        // leader begins a higher epoch.
        if leading.epoch.is_some_and(|epoch| accepted > epoch) {
            self.epoch_floor = self.epoch_floor.max(accepted);
            return self.stop_leading(StepDownReason::PromisedElsewhere { peer: from, accepted });
        }
        // `LearnerHandler.run`: "Follower is ahead of the leader". Looking for a leader again, this server hears of that list.
        if self.memberships.is_some() && config_version > self.config.configuration_version {
            let version = Position::from_zxid(config_version);
            if leading.is_established() || self.lists.weight(from) == 0 {
                return self.dismiss(from, DropLearnerReason::LaterList { version });
            }
            return self.stop_leading(StepDownReason::OldList { peer: from, version });
        }
        leading.looking.remove(&from);
        self.connections += 1;
        leading.learners.insert(from, Learner::new(self.now, self.connections, counts));
        match leading.epoch {
            None => {
                leading.highest = leading.highest.max(accepted);
                // Observers, too: their promise is as good as any, and by an earlier list they may have voted.
                leading.connecting.insert(from);
                self.choose_epoch();
            }
            Some(epoch) => self.say_epoch(from, epoch),
        }
    }

    /// Once a quorum has come: an epoch that none of them has accepted (`getEpochToPropose`; Zab paper, step l.1.1). Any later
    /// leader's quorum shares a server with this one.
    fn choose_epoch(&mut self) {
        let RoleState::Leading(leading) = &mut self.is else { return };
        if leading.epoch.is_some() || !self.lists.is_quorum(|id| leading.connecting.contains(&id)) {
            return;
        }
        let has_room = self.history.last().index < self.config.epoch_entries_max;
        let epoch = if self.config.goes_on && has_room { leading.highest } else { leading.highest + 1 };
        // No zxid can hold it. Nothing is left to try but another leader.
        if epoch > EPOCH_MAX {
            return;
        }
        leading.epoch = Some(epoch);
        leading.step = Some(EpochPhase::AckEpoch);
        leading.step_since = self.now;
        // The epoch must be durable before any peer learns of it (`QuorumPeer.setAcceptedEpoch`).
        self.accepted = epoch;
        leading.own_accepted = Some(self.disk.on_promise());
        self.number_first_membership(epoch);
        let RoleState::Leading(leading) = &self.is else { return };
        for peer in leading.peers() {
            self.say_epoch(peer, epoch);
        }
    }

    fn say_epoch(&mut self, to: NodeId, epoch: u64) {
        let RoleState::Leading(leading) = &mut self.is else { return };
        let (Some(learner), Some(until)) = (leading.learners.get_mut(&to), leading.own_accepted) else { return };
        learner.stage = Stage::AckEpoch;
        learner.heard = self.now;
        self.send_after(until, to, Packet::LeaderInfo { epoch });
    }

    /// A learner has accepted the epoch, and says what it has (`Leader.waitForEpochAck`).
    pub(crate) fn on_ack_epoch(&mut self, from: NodeId, current: Option<u64>, last: Option<Position>) {
        let voter = self.lists.weight(from) > 0;
        let RoleState::Leading(leading) = &mut self.is else { return };
        let mine = leading.summary;
        let Some(epoch) = leading.epoch else { return };
        let Some(learner) = leading.learners.get_mut(&from).filter(|learner| learner.stage == Stage::AckEpoch) else {
            return self.dismiss(from, DropLearnerReason::Nonsense { what: "ACKEPOCH out of turn" });
        };
        if current.is_some_and(|current| current > epoch) || last.is_some_and(|last| last.epoch > epoch) {
            return self
                .dismiss(from, DropLearnerReason::Nonsense { what: "its data come from a later epoch than it has accepted" });
        }
        learner.stage = Stage::Elected { last };
        if leading.step != Some(EpochPhase::AckEpoch) {
            return self.begin_sync(from);
        }
        // -1 says that the epoch was accepted before, which does not count as accepting it.
        if let Some(current) = current {
            let theirs = (current, last.unwrap_or(Position::ZERO));
            if is_ahead(theirs, mine) && !self.config.is_bent(Mutant::VoteComparesIdBeforeZxid) {
                // A follower with newer data should lead. Java only closes that follower's link and waits for others. If the quorum needs that
                // follower, it waits in vain.
                if voter {
                    return self.stop_leading(StepDownReason::FollowerAhead { follower: from, theirs, mine });
                }
                return self.dismiss(from, DropLearnerReason::Ahead { theirs });
            }
            // An empty database that is not trusted may have held what was committed.
            if last.is_some() {
                leading.electing.insert(from);
            }
        }
        self.count_epoch_acks();
    }

    /// Once a quorum has accepted the epoch, this server's history is the epoch's (Zab paper, step l.1.2).
    fn count_epoch_acks(&mut self) {
        let me = self.id();
        let RoleState::Leading(leading) = &mut self.is else { return };
        let Some(epoch) = leading.epoch.filter(|_| leading.step == Some(EpochPhase::AckEpoch)) else { return };
        if leading.own_accepted.is_some_and(|ticket| self.disk.is_synced(ticket)) {
            leading.electing.insert(me);
        }
        let electing = &leading.electing;
        if !electing.contains(&me) || !self.lists.is_quorum(|id| electing.contains(&id)) {
            return;
        }
        leading.step = Some(EpochPhase::NewLeader);
        leading.step_since = self.now;
        // What this server still writes of its history is written before (ZOOKEEPER-4643).
        self.current = epoch;
        leading.own_current = Some(self.disk.on_promise());
        for peer in leading.peers() {
            self.begin_sync(peer);
        }
    }

    /// Something of this server's own is durable.
    pub(crate) fn lead_on_persisted(&mut self) {
        self.count_epoch_acks();
        self.establish();
        self.advance_commit();
    }

    /// What this server has acknowledged to itself: nothing before NEWLEADER's part is durable, then its log.
    pub(crate) fn own_ack(&self, leading: &Leading) -> Position {
        if leading.own_current.is_some_and(|ticket| self.disk.is_synced(ticket)) {
            leading.beginning().max(self.disk.synced())
        } else {
            Position::ZERO
        }
    }

    /// Once a quorum has acknowledged NEWLEADER, its history is committed and the epoch is this server's for good
    /// (`waitForNewLeaderAck`; Zab paper, step l.2.2).
    pub(crate) fn establish(&mut self) {
        let (me, of) = (self.id(), self.voters());
        let RoleState::Leading(leading) = &self.is else { return };
        if leading.step != Some(EpochPhase::NewLeader) {
            return;
        }
        let (beginning, own) = (leading.beginning(), self.own_ack(leading));
        let has = |id: NodeId| if id == me { own >= beginning } else { leading.has_history(id) };
        if own < beginning || !self.lists.is_quorum(has) {
            return;
        }
        let have = self.config.configuration.voters.iter().filter(|&&id| has(id)).count();
        let (epoch, last) = (beginning.epoch, leading.initial);
        self.explain(Decision::Leads { epoch, last, have, of });
        let RoleState::Leading(leading) = &mut self.is else { return };
        leading.step = None;
        // A quorum follows now, so those who looked elsewhere can join.
        leading.looking.clear();
        leading.quorum_at = self.now;
        leading.half_tick_at = self.now + self.config.tick / 2;
        self.committed = self.committed.max(last);
        self.lead_by_latest();
        self.trusted = true;
        // All who are asked from now on must name the same epoch (ZOOKEEPER-1732).
        self.vote.epoch = epoch as i64;
    }
}

/// Whether a follower's data are fresher than the leader's (`StateSummary.isMoreRecentThan`): by currentEpoch, then by zxid. Java's
/// servers call themselves (epoch, 0) when they have led or joined an epoch in which nothing was written; that is no data.
fn is_ahead(theirs: (u64, Position), mine: (u64, Position)) -> bool {
    let no_data = theirs.1.index == 0 && theirs.1.epoch == mine.0;
    theirs.0 > mine.0 || theirs.0 == mine.0 && theirs.1 > mine.1 && !no_data
}
