//! Becoming a leader: discovery and the establishment of an epoch (`Leader.lead`; Zab paper, phases
//! 1 and 2).
//!
//! ```text
//!   learner                                leader
//!      │ ── FOLLOWERINFO(acceptedEpoch) ─────▶ │  on quorum: persist epoch := highest + 1
//!      │ ◀───────────────── LEADERINFO(epoch) ─│
//!      │ ── ACKEPOCH(currentEpoch, last) ────▶ │  on quorum, if no learner is ahead: currentEpoch := epoch
//!      │ ◀── DIFF, TRUNC or SNAP, and history ─│
//!      │ ◀───────────────────────── NEWLEADER ─│
//!      │ ── ACK(epoch, 0) ───────────────────▶ │  on quorum: established
//!      │ ◀────────────────────────── UPTODATE ─│
//! ```

use crate::confirm::Revalidations;
use crate::ensemble::Ensemble;
use crate::learner::{Host, Learner, Stage};
use crate::links::LearnerLinks;
use crate::log::Log;
use crate::outputs::Outputs;
use crate::poll::Polls;
use crate::read::PendingSync;
use crate::transfer::Transfer;
use crate::unleased::UnleasedServers;
use crate::{Decision, DropLearnerReason, EPOCH_MAX, EpochPhase, Packet, StepDownReason, pacing};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use consensus::{Instant, NodeId, Position, ReadId, SideMessage, SmallMap, SmallSet, Ticket};

/// The state of a server that was elected leader.
#[derive(Clone, Debug)]
pub(crate) struct Leading {
    /// Time of the election.
    pub(crate) since: Instant,
    /// `None` once the epoch is established.
    pub(crate) phase: Option<EpochPhase>,
    pub(crate) phase_started_at: Instant,
    /// The new epoch, chosen once a quorum has connected.
    pub(crate) epoch: Option<u64>,
    /// The highest acceptedEpoch among the learners that connected.
    highest_accepted: u64,
    /// Voters that have connected.
    connecting: SmallSet<NodeId>,
    /// Voters that have accepted the epoch.
    electing: SmallSet<NodeId>,
    /// The writes that persist the leader's acceptedEpoch and currentEpoch.
    accepted_epoch_write: Option<Ticket>,
    current_epoch_write: Option<Ticket>,
    /// currentEpoch and last transaction at election time. No follower may be ahead of them.
    pub(crate) summary: (u64, Position),
    /// The last position of the epoch's initial history.
    pub(crate) initial: Position,
    pub(crate) learners: SmallMap<NodeId, Learner>,
    /// Voters that are looking for another leader.
    pub(crate) looking: SmallSet<NodeId>,
    /// When a quorum was last in contact.
    pub(crate) quorum_at: Instant,
    /// Nothing expires before this time, because a quorum has not replied to the pings.
    pub(crate) timers_resume_at: Instant,
    /// Time of the next half tick. Pings are sent every half tick, and the quorum is checked every
    /// full tick.
    pub(crate) half_tick_at: Instant,
    pub(crate) full_tick: bool,
    /// Time of the next heartbeat.
    pub(crate) heartbeat_at: Instant,
    pub(crate) heartbeats_without_quorum: u32,
    /// Send times of proposals, for detecting ACK timeouts.
    pub(crate) proposed: VecDeque<(Position, Instant)>,
    /// The designated leader, after a committed reconfig removed this server from the voters. Once
    /// set, proposals and commits stop.
    pub(crate) successor: Option<NodeId>,
    /// Deadline for followers to move to the successor.
    pub(crate) step_down_at: Instant,
    pub(crate) transfer: Option<Transfer>,
    /// Syncs from local clients.
    pub(crate) reads: VecDeque<(ReadId, PendingSync)>,
    /// This server's own confirmations.
    pub(crate) revalidations: Revalidations,
    /// The sequence number of the latest sync or confirmation.
    pub(crate) sync_sequence: u64,
    /// Time of the next probe that pacing has delayed.
    pub(crate) probe_at: Instant,
    /// The earliest time of the next request for a write without effect; see `empty_epoch`.
    pub(crate) empty_write_at: Instant,
    /// Bytes committed since the last ping.
    pub(crate) bytes_since_ping: usize,
    /// Until when proposals wait for the local state machine; see `pacing`.
    pub(crate) paced_until: Instant,
}

/// A leader, with the parts that discovery and broadcast change. A handler that returns an error
/// ends the leadership.
pub(crate) struct Leader<'a> {
    pub(crate) leading: &'a mut Leading,
    pub(crate) ensemble: &'a mut Ensemble,
    pub(crate) log: &'a mut Log,
    pub(crate) links: &'a mut LearnerLinks,
    pub(crate) unleased: &'a mut UnleasedServers,
    pub(crate) polls: &'a Polls,
    pub(crate) out: &'a mut Outputs,
    pub(crate) now: Instant,
    pub(crate) applied: Position,
    pub(crate) has_detector: bool,
}

impl Leading {
    pub(crate) fn new(ensemble: &Ensemble, log: &Log, now: Instant) -> Leading {
        let last = log.last();
        Leading {
            since: now,
            phase: Some(EpochPhase::Epoch),
            phase_started_at: now,
            epoch: None,
            // Include epochs that peers reported too late during a previous leadership.
            highest_accepted: log.accepted().max(ensemble.epoch_floor()),
            connecting: SmallSet::from([ensemble.id()]),
            electing: SmallSet::new(),
            accepted_epoch_write: None,
            current_epoch_write: None,
            summary: (log.current(), last),
            initial: last,
            learners: SmallMap::new(),
            looking: SmallSet::new(),
            quorum_at: now,
            timers_resume_at: Instant::ZERO,
            half_tick_at: Instant::NEVER,
            full_tick: false,
            heartbeat_at: Instant::NEVER,
            heartbeats_without_quorum: 0,
            proposed: VecDeque::new(),
            successor: None,
            step_down_at: Instant::NEVER,
            transfer: None,
            reads: VecDeque::new(),
            revalidations: Revalidations::default(),
            sync_sequence: 0,
            probe_at: Instant::NEVER,
            empty_write_at: Instant::ZERO,
            bytes_since_ping: 0,
            paced_until: Instant::ZERO,
        }
    }

    /// Whether a follower or observer has acknowledged the epoch's initial history.
    pub(crate) fn has_history(&self, id: NodeId) -> bool {
        self.learners.get(&id).is_some_and(|learner| learner.stage.has_acked())
    }

    /// The last position that a voter has acknowledged.
    pub(crate) fn acked(&self, id: NodeId) -> Position {
        self.learners
            .get(&id)
            .filter(|learner| learner.is_participant)
            .map_or(Position::ZERO, |learner| learner.acked)
    }

    /// Whether the entries from earlier epochs are committed and applied.
    pub(crate) fn is_serving(&self, applied: Position) -> bool {
        self.is_established() && applied >= self.initial
    }

    pub(crate) fn is_established(&self) -> bool {
        self.phase.is_none()
    }

    pub(crate) fn peers(&self) -> Vec<NodeId> {
        self.learners.keys().copied().collect()
    }

    pub(crate) fn take_reads(&mut self) -> impl Iterator<Item = ReadId> + use<> {
        core::mem::take(&mut self.reads).into_iter().map(|(id, _)| id)
    }

    /// The last position to send as committed. Until the epoch is established, the ACKs of
    /// NEWLEADER commit the whole history.
    pub(crate) fn committed_end(&self, log: &Log) -> Position {
        if self.is_established() { log.committed() } else { log.last() }
    }

    /// The position (epoch, 0), which identifies NEWLEADER.
    pub(crate) fn epoch_start(&self) -> Position {
        Position::new(self.epoch.unwrap_or(0), 0)
    }
}

impl Leader<'_> {
    pub(crate) fn host(&mut self) -> Host<'_> {
        let committed_end = self.leading.committed_end(self.log);
        let Leader { ensemble, log, links, unleased, out, .. } = self;
        Host {
            ensemble,
            log,
            links,
            unleased,
            out,
            now: self.now,
            learners: &mut self.leading.learners,
            committed_end,
        }
    }

    pub(crate) fn on_learner_packet(
        &mut self,
        from: NodeId,
        packet: Packet,
    ) -> Result<(), StepDownReason> {
        if let Some(learner) = self.leading.learners.get_mut(&from) {
            learner.last_contact = self.now;
            learner.heartbeats.unanswered = 0;
        }

        match packet {
            Packet::AckEpoch { current, last } => self.on_ack_epoch(from, current, last)?,
            Packet::Ack { position } => self.on_ack(from, position),
            Packet::Ping { last, touched } => self.on_ping_reply(from, last, touched),
            Packet::Revalidate(note) => self.on_revalidate_request(from, &note),
            Packet::Request(request) => {
                if let Some(learner) = self.leading.learners.get_mut(&from) {
                    pacing::credit_forwarded(
                        &self.ensemble.config,
                        self.log,
                        learner,
                        request.len(),
                    );
                }
                self.on_side_message(
                    from,
                    SideMessage::Request(Vec::from([(consensus::EntryKind::Command, request)])),
                );
            }
            Packet::SyncRequest => self.on_sync_request(from),
            _ => self.host().drop_learner(
                from,
                DropLearnerReason::ProtocolViolation {
                    what: "received a leader-only packet from a learner",
                },
            ),
        }
        Ok(())
    }

    /// Registers a learner (`Leader.getEpochToPropose`).
    pub(crate) fn admit_learner(
        &mut self,
        from: NodeId,
        accepted: u64,
        observer: bool,
        config_version: u64,
    ) -> Result<(), StepDownReason> {
        // Java rejects a learner with a later configuration. Here the lists ensure that a leader
        // with an old one cannot overrule other servers. Unlisted peers can be participants too:
        // they may have started with a newer list (`LearnerHandler.run`: "not in the current
        // config"). The server lists determine which quorums they count toward.
        let is_participant = !observer;

        // A learner that has accepted a later epoch would reject ours on every connection. In Java
        // it stays disconnected until the next election; we step down to start a higher epoch.
        if self.leading.epoch.is_some_and(|epoch| accepted > epoch) {
            self.ensemble.raise_epoch_floor(accepted);
            return Err(StepDownReason::HigherEpoch { peer: from, accepted });
        }

        // `LearnerHandler.run`: "Follower is ahead of the leader". This server learns the newer
        // configuration in the next election.
        if self.ensemble.is_reconfigurable()
            && config_version > self.ensemble.config.configuration_version
        {
            let version = Position::from_zxid(config_version);
            if self.leading.is_established() || self.ensemble.lists.weight(from) == 0 {
                self.host().drop_learner(from, DropLearnerReason::NewerConfiguration { version });
                return Ok(());
            }
            return Err(StepDownReason::StaleConfiguration { peer: from, version });
        }

        self.leading.looking.remove(&from);
        self.leading
            .learners
            .insert(from, Learner::new(self.now, self.links.next_connection_id(), is_participant));
        match self.leading.epoch {
            None => {
                self.leading.highest_accepted = self.leading.highest_accepted.max(accepted);
                // Include observers: they accept epochs too, and may be voters under a previous
                // list.
                self.leading.connecting.insert(from);
                self.choose_epoch();
            }
            Some(epoch) => self.send_leader_info(from, epoch),
        }
        Ok(())
    }

    /// Once a quorum has connected, picks an epoch that none of its members has accepted
    /// (`getEpochToPropose`; Zab paper, step l.1.1). Any later leader's quorum intersects this
    /// quorum.
    pub(crate) fn choose_epoch(&mut self) {
        if self.leading.epoch.is_some()
            || !self.ensemble.lists.is_quorum(|id| self.leading.connecting.contains(&id))
        {
            return;
        }

        let has_room = self.log.last().index < self.ensemble.config.epoch_entries_max;
        // Any epoch above those of the quorum will do, so it can also skip those that a restore has
        // lost.
        let floor = self.ensemble.restore_floor;
        let epoch = if self.ensemble.config.standalone && has_room && floor == 0 {
            self.leading.highest_accepted
        } else {
            self.leading.highest_accepted.max(floor) + 1
        };
        // The epoch does not fit in a zxid, so this server cannot lead.
        if epoch > EPOCH_MAX {
            return;
        }

        self.leading.epoch = Some(epoch);
        self.leading.phase = Some(EpochPhase::AckEpoch);
        self.leading.phase_started_at = self.now;
        // The epoch must be durable before any peer learns of it (`QuorumPeer.setAcceptedEpoch`).
        self.leading.accepted_epoch_write = Some(self.log.accept_epoch(epoch));
        self.ensemble.assign_initial_version(self.log, epoch);

        for peer in self.leading.peers() {
            self.send_leader_info(peer, epoch);
        }
    }

    fn send_leader_info(&mut self, to: NodeId, epoch: u64) {
        let (Some(learner), Some(until)) =
            (self.leading.learners.get_mut(&to), self.leading.accepted_epoch_write)
        else {
            return;
        };
        learner.stage = Stage::AckEpoch;
        learner.last_contact = self.now;
        self.log.send_after(self.out, until, to, Packet::LeaderInfo { epoch });
    }

    /// Handles ACKEPOCH, which reports the learner's currentEpoch and last transaction
    /// (`Leader.waitForEpochAck`).
    fn on_ack_epoch(
        &mut self,
        from: NodeId,
        current: Option<u64>,
        last: Option<Position>,
    ) -> Result<(), StepDownReason> {
        let voter = self.ensemble.lists.weight(from) > 0;
        let mine = self.leading.summary;
        let stage = self.stage_after_ack_epoch(from, last);
        let Some(epoch) = self.leading.epoch else { return Ok(()) };

        let Some(learner) =
            self.leading.learners.get_mut(&from).filter(|learner| learner.stage == Stage::AckEpoch)
        else {
            self.host().drop_learner(
                from,
                DropLearnerReason::ProtocolViolation { what: "unexpected ACKEPOCH" },
            );
            return Ok(());
        };
        if current.is_some_and(|current| current > epoch)
            || last.is_some_and(|last| last.epoch > epoch)
        {
            self.host().drop_learner(
                from,
                DropLearnerReason::ProtocolViolation {
                    what: "learner has data from an epoch after its acceptedEpoch",
                },
            );
            return Ok(());
        }

        learner.stage = stage;
        learner.may_be_java = self.polls.may_be_java(from);
        // Beyond three voters, a member of the quorum may have forgotten its promise, and helped an
        // earlier leader to commit; see `forgotten`.
        if self.leading.phase == Some(EpochPhase::NewLeader)
            && voter
            && self.ensemble.voter_count() > 3
            && let Some(theirs) = current.zip(last).filter(|&theirs| is_ahead(theirs, mine))
            && !self.ensemble.votes_only_after(self.log, from, theirs.1)
        {
            return Err(StepDownReason::FollowerAhead { follower: from, theirs, mine });
        }
        // A quorum has already fixed the epoch's initial history, so a late learner's history is
        // not compared with it.
        if self.leading.phase != Some(EpochPhase::AckEpoch) {
            self.host().begin_sync(from);
            return Ok(());
        }

        // `None` (-1 on the wire) means that the epoch was already accepted, which does not count
        // toward the quorum.
        if let Some(current) = current {
            let theirs = (current, last.unwrap_or(Position::ZERO));
            if is_ahead(theirs, mine)
                && !last.is_some_and(|last| self.ensemble.votes_only_after(self.log, from, last))
            {
                // A follower with newer data should lead. Java only disconnects it and waits for
                // others, which times out if the quorum needs that follower.
                if voter {
                    return Err(StepDownReason::FollowerAhead { follower: from, theirs, mine });
                }
                self.host().drop_learner(from, DropLearnerReason::Ahead { theirs });
                return Ok(());
            }
            // An untrusted empty database may have lost committed data, so it does not count.
            if last.is_some() {
                self.leading.electing.insert(from);
            }
        }

        self.count_epoch_acks();
        Ok(())
    }

    /// Once a quorum has accepted the epoch, makes the leader's history the epoch's initial history
    /// (Zab paper, step l.1.2).
    fn count_epoch_acks(&mut self) {
        let me = self.ensemble.id();
        if self.leading.phase != Some(EpochPhase::AckEpoch) {
            return;
        }
        let Some(epoch) = self.leading.epoch else { return };
        if self.leading.accepted_epoch_write.is_some_and(|ticket| self.log.disk.is_synced(ticket)) {
            self.leading.electing.insert(me);
        }

        let electing = &self.leading.electing;
        let has_accepted = |id| electing.contains(&id);
        if !has_accepted(me) || !self.ensemble.lists.is_quorum(has_accepted) {
            return;
        }

        self.leading.phase = Some(EpochPhase::NewLeader);
        self.leading.phase_started_at = self.now;
        self.leading.current_epoch_write = Some(self.log.adopt_epoch(epoch));
        for peer in self.leading.peers() {
            self.host().begin_sync(peer);
        }
    }

    pub(crate) fn on_persisted(&mut self) {
        self.count_epoch_acks();
        self.establish();
        self.advance_commit();
    }

    /// The leader's implicit ACK: zero until currentEpoch is durable, then the durable log
    /// position.
    fn local_ack(&self) -> Position {
        if self.leading.current_epoch_write.is_some_and(|ticket| self.log.disk.is_synced(ticket)) {
            self.leading.epoch_start().max(self.log.disk.synced())
        } else {
            Position::ZERO
        }
    }

    /// Establishes the epoch and commits its initial history once a quorum has acknowledged
    /// NEWLEADER (`waitForNewLeaderAck`; Zab paper, step l.2.2).
    pub(crate) fn establish(&mut self) {
        let me = self.ensemble.id();
        let of = self.ensemble.voter_count();
        if self.leading.phase != Some(EpochPhase::NewLeader) {
            return;
        }

        let epoch_start = self.leading.epoch_start();
        let local = self.local_ack();
        let is_synced =
            |id: NodeId| if id == me { local >= epoch_start } else { self.leading.has_history(id) };
        if local < epoch_start || !self.ensemble.lists.is_quorum(is_synced) {
            return;
        }

        let have =
            self.ensemble.config.configuration.voters.iter().filter(|&&id| is_synced(id)).count();
        let epoch = epoch_start.epoch;
        let last = self.leading.initial;
        self.out.explain(Decision::Leads { epoch, last, have, of });
        self.leading.phase = None;
        // LOOKING voters can join now that this leader has a quorum.
        self.leading.looking.clear();
        self.leading.quorum_at = self.now;
        self.leading.half_tick_at = self.now + self.ensemble.config.tick / 2;

        self.log.commit(last);
        self.ensemble.activate_latest(self.log, self.out);
        self.log.trust();
        self.unleased.begin_epoch(me, epoch);
    }
}

/// Whether a follower is ahead of the leader, by currentEpoch and then by zxid
/// (`StateSummary.isMoreRecentThan`). Java reports (epoch, 0) after leading or joining an empty
/// epoch, which does not count as newer data.
fn is_ahead(follower: (u64, Position), leader: (u64, Position)) -> bool {
    let no_data = follower.1.index == 0 && follower.1.epoch == leader.0;
    follower.0 > leader.0 || follower.0 == leader.0 && follower.1 > leader.1 && !no_data
}
