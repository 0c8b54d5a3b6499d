//! Leadership transfer, which ZooKeeper lacks (after Raft thesis §3.10).
//!
//! ```text
//!   phase      leader                        learner
//!   Drain      ── PING(DRAIN) ─────────────▶ admits no more writes, and waits for the pending ones
//!              ◀─────────────────── echo ──
//!   Commit     stops proposing, and waits until its log is committed and the successor has all of it
//!   Announce   ── PING(SUCCESSOR, id) ─────▶ will vote for the successor
//!              ◀─────────────────── echo ──
//!              steps down and votes for the successor
//! ```
//!
//! Each phase has a timeout, and a transfer that has begun always ends the leadership. A Java
//! learner echoes both pings at once without interpreting them (`Learner.ping`), so only its own
//! clients can lose a write.
//!
//! The vote for the successor claims the last possible zxid of the epoch. It therefore beats every
//! ordinary vote, whatever the ids, on Java servers too (`totalOrderPredicate`). The claim cannot
//! lose data: discovery compares the real logs (DESIGN: final wait).

use crate::ensemble::Ensemble;
use crate::lead::Leading;
use crate::learner::{Learner, Stage};
use crate::log::Log;
use crate::outputs::Outputs;
use crate::role::RoleState;
use crate::{Packet, StepDownReason, Vote};
use alloc::vec::Vec;
use consensus::{DropReason, Dropped, Instant, NodeId, Output, Position, SmallMap};

/// The zxids of the two pings. They lie above the epochs of transactions and below the probes of
/// `read`.
const DRAIN: Position = Position { epoch: 0x7d00_0000, index: 1 };
const SUCCESSOR: Position = Position { epoch: 0x7d00_0000, index: 2 };

/// Timeout for each phase, in heartbeat intervals.
const PHASE_HEARTBEATS: u32 = 5;

/// A leader's transfer in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    /// The requested successor; from `Announce` on, the chosen one.
    to: Option<NodeId>,
    phase: Phase,
    deadline: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Drain,
    Commit,
    Announce,
}

/// A learner's progress in a transfer, as its leader or observer master sees it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(crate) enum TransferProgress {
    #[default]
    None,
    DrainSent,
    Drained,
    SuccessorSent,
    Done,
}

/// The drain of this server's own clients.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
enum ClientDrain {
    #[default]
    None,
    /// The driver has yet to take the request.
    Needed,
    Requested,
    Done,
}

impl TransferProgress {
    /// Handles the zxid in a PING from the learner.
    pub(crate) fn on_ping(&mut self, zxid: Position) {
        match (*self, zxid) {
            (TransferProgress::DrainSent, DRAIN) => *self = TransferProgress::Drained,
            (TransferProgress::SuccessorSent, SUCCESSOR) => *self = TransferProgress::Done,
            _ => {}
        }
    }
}

impl Vote {
    /// Whether this vote stems from a transfer.
    pub(crate) fn is_for_successor(self) -> bool {
        self.zxid > 0 && self.zxid as u32 == u32::MAX
    }
}

impl Leading {
    pub(crate) fn transfer_deadline(&self) -> Instant {
        self.transfer.map_or(Instant::NEVER, |transfer| transfer.deadline)
    }

    pub(crate) fn transfer_stops_proposals(&self) -> bool {
        self.transfer.is_some_and(|transfer| transfer.phase != Phase::Drain)
    }
}

/// This server's part in a transfer, in any role. It lasts until the next leader is elected.
#[derive(Clone, Default, Debug)]
pub(crate) struct Handover {
    /// Whether a transfer waits for the driver to drain its clients.
    pub(crate) driver_drains: bool,
    client_drain: ClientDrain,
    /// Initial vote for the election that follows the transfer.
    pub(crate) successor_vote: Option<Vote>,
}

impl Handover {
    pub(crate) fn on_elected(&mut self) {
        self.successor_vote = None;
        self.client_drain = ClientDrain::None;
    }

    pub(crate) fn take_drain_request(&mut self) -> bool {
        let is_due = self.client_drain == ClientDrain::Needed;
        if is_due {
            self.client_drain = ClientDrain::Requested;
        }
        is_due
    }

    pub(crate) fn on_clients_drained(&mut self) {
        if self.client_drain == ClientDrain::Requested {
            self.client_drain = ClientDrain::Done;
        }
    }

    pub(crate) fn on_transfer_request(
        &mut self,
        role: &mut RoleState,
        ensemble: &Ensemble,
        out: &mut Outputs,
        now: Instant,
        to: Option<NodeId>,
    ) {
        let reject = |reason| Output::Drop { what: Dropped::Transfer, reason };
        let RoleState::Leading(leading) = role else {
            return out.push(reject(DropReason::NotLeader));
        };

        let is_eligible = |id| leading.eligible_successors(ensemble).any(|(other, _)| other == id);
        // A transfer without a target precedes a shutdown, or follows a hang of the state machine.
        // Unless the other voters form a quorum, the successor could not establish an epoch, and
        // this server would find no followers after restarting either. They need not serve yet,
        // because they may be waiting for that state machine.
        let is_connected = |id| leading.is_established() && leading.learners.contains_key(&id);
        // During a rolling restart, the followers may still use a list in which they form a quorum.
        let has_quorum = || {
            ensemble.config.configuration.is_quorum(is_connected)
                || ensemble.lists.is_quorum_for_peer(is_connected)
        };
        if !to.map_or_else(has_quorum, is_eligible) {
            return out.push(reject(DropReason::BadTarget));
        }

        match leading.transfer {
            None => {
                leading.begin_transfer_phase(ensemble, now, Phase::Drain, to);
                self.begin_client_drain();
            }
            Some(transfer) if to.is_some() && to != transfer.to => {
                out.push(reject(DropReason::Transferring))
            }
            Some(_) => {}
        }
    }

    /// Handles a leader's PING whose zxid is no transaction. Returns whether to echo it now.
    pub(crate) fn on_transfer_ping(
        &mut self,
        ensemble: &Ensemble,
        log: &Log,
        zxid: Position,
        payload: &[(i64, i32)],
    ) -> bool {
        match (zxid, payload) {
            (DRAIN, _) => self.begin_client_drain(),
            (SUCCESSOR, &[(id, _)]) => {
                self.vote_for_successor(ensemble, log, u64::try_from(id).ok().map(NodeId))
            }
            _ => {}
        }
        // `advance` echoes DRAIN, once this server's clients and observers are drained.
        zxid != DRAIN
    }

    /// Called at the end of each step.
    pub(crate) fn advance(
        &mut self,
        role: &mut RoleState,
        ensemble: &Ensemble,
        log: &Log,
        out: &mut Outputs,
        now: Instant,
    ) -> Result<(), StepDownReason> {
        if self.client_drain == ClientDrain::None {
            return Ok(());
        }

        match role {
            RoleState::Leading(leading) => {
                while self.finish_transfer_phase(leading, ensemble, log, out, now)? {}
            }
            RoleState::Following(following) => {
                if drain_learners(out, &mut following.hosted.observers)
                    && self.client_drain == ClientDrain::Done
                {
                    self.client_drain = ClientDrain::None;
                    out.send(following.leader, Packet::Ping { last: DRAIN, touched: Vec::new() });
                }
            }
            RoleState::Looking(_) => {}
        }
        Ok(())
    }

    /// Returns whether the leader's current phase has ended.
    fn finish_transfer_phase(
        &mut self,
        leading: &mut Leading,
        ensemble: &Ensemble,
        log: &Log,
        out: &mut Outputs,
        now: Instant,
    ) -> Result<bool, StepDownReason> {
        let Some(Transfer { to, phase, deadline }) = leading.transfer else { return Ok(false) };
        let is_late = deadline <= now;

        match phase {
            Phase::Drain => {
                let is_drained = drain_learners(out, &mut leading.learners)
                    && self.client_drain == ClientDrain::Done;
                if !is_drained && !is_late {
                    return Ok(false);
                }
                leading.begin_transfer_phase(ensemble, now, Phase::Commit, to);
            }
            Phase::Commit => {
                // The ACK of NEWLEADER names no transaction.
                let has_log = |learner: &Learner| {
                    learner.acked >= log.last()
                        || learner.acked.index == 0 && learner.acked_bytes >= log.history().bytes()
                };

                // A follower that has not echoed may be dead. The requested one has until the
                // timeout to catch up.
                let successor =
                    leading.eligible_successors(ensemble).max_by_key(|&(id, learner)| {
                        let is_preferred = to == Some(id) && (has_log(learner) || !is_late);
                        (
                            learner.transfer >= TransferProgress::Drained,
                            is_preferred,
                            has_log(learner),
                            learner.acked,
                            id,
                        )
                    });

                let is_complete = log.committed() >= log.last()
                    && successor.is_none_or(|(_, learner)| has_log(learner));
                if !is_complete && !is_late {
                    return Ok(false);
                }

                // Without a successor that has the whole log, an ordinary election finds the best
                // one.
                let successor = successor.filter(|(_, learner)| has_log(learner)).map(|(id, _)| id);
                self.vote_for_successor(ensemble, log, successor);
                leading.begin_transfer_phase(ensemble, now, Phase::Announce, successor);
            }
            Phase::Announce => {
                let is_announced = to.is_none_or(|NodeId(id)| {
                    let ping =
                        Packet::Ping { last: SUCCESSOR, touched: Vec::from([(id as i64, 0)]) };
                    signal_learners(
                        out,
                        &mut leading.learners,
                        TransferProgress::Drained,
                        TransferProgress::SuccessorSent,
                        &ping,
                    )
                });
                if !is_announced && !is_late {
                    return Ok(false);
                }
                return Err(StepDownReason::LeadershipTransfer { to });
            }
        }
        Ok(true)
    }

    fn begin_client_drain(&mut self) {
        self.client_drain =
            if self.driver_drains { ClientDrain::Needed } else { ClientDrain::Done };
    }

    /// Sets this server's first vote in the next election.
    fn vote_for_successor(&mut self, ensemble: &Ensemble, log: &Log, successor: Option<NodeId>) {
        let epoch = log.current() as i64;
        let zxid = Position::new(log.current(), u32::MAX.into()).zxid() as i64;
        self.successor_vote = successor.filter(|&id| ensemble.can_succeed(id)).map(|id| Vote {
            epoch,
            zxid,
            leader: id.0 as i64,
        });
    }
}

impl Leading {
    fn begin_transfer_phase(
        &mut self,
        ensemble: &Ensemble,
        now: Instant,
        phase: Phase,
        to: Option<NodeId>,
    ) {
        self.transfer = Some(Transfer {
            to,
            phase,
            deadline: now + ensemble.config.heartbeat_interval() * PHASE_HEARTBEATS,
        });
    }

    fn eligible_successors<'a>(
        &'a self,
        ensemble: &Ensemble,
    ) -> impl Iterator<Item = (NodeId, &'a Learner)> {
        let learners = self.learners.iter().map(|(&id, learner)| (id, learner));
        learners.filter(|&(id, learner)| {
            learner.is_participant && learner.stage.has_acked() && ensemble.can_succeed(id)
        })
    }
}

/// Drains the learners of this leader, or the observers of this follower. Returns whether all are
/// drained.
fn drain_learners(out: &mut Outputs, learners: &mut SmallMap<NodeId, Learner>) -> bool {
    let ping = Packet::Ping { last: DRAIN, touched: Vec::new() };
    signal_learners(out, learners, TransferProgress::None, TransferProgress::DrainSent, &ping)
}

/// Sends `ping` to the serving learners that are at `ready`, which moves them to `sent`. Returns
/// whether all have echoed it.
fn signal_learners(
    out: &mut Outputs,
    learners: &mut SmallMap<NodeId, Learner>,
    ready: TransferProgress,
    sent: TransferProgress,
    ping: &Packet,
) -> bool {
    for (&to, learner) in learners.iter_mut() {
        if learner.stage == Stage::Serving && learner.transfer == ready {
            learner.transfer = sent;
            out.send(to, ping.clone());
        }
    }
    learners.values().all(|learner| learner.transfer != sent)
}
