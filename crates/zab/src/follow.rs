//! The learner's side of connecting and discovery (`Learner.connectToLeader`,
//! `Learner.registerWithLeader`; Zab paper, steps f.1.1 and f.1.2).

use crate::apply::Applier;
use crate::election::ElectionState;
use crate::ensemble::Ensemble;
use crate::links::LearnerLinks;
use crate::log::Log;
use crate::master::{ObserverMaster, SyncRequester};
use crate::outputs::Outputs;
use crate::pacing::PacingRequest;
use crate::suspicion::LeaderHealth;
use crate::unleased::UnleasedServers;
use crate::{Config, EPOCH_JUMP_MAX, EPOCH_MAX, LeaveReason, Packet};
use alloc::collections::{BTreeMap, VecDeque};
use consensus::{
    Entry, Instant, LinkKind, LinkLoss, NodeId, Output, Position, ReadId, Role, Ticket,
};
use core::time::Duration;

/// The state of a server that follows an elected leader.
#[derive(Clone, Debug)]
pub(crate) struct Following {
    /// The connected peer: the leader, or this observer's master.
    pub(crate) leader: NodeId,
    /// The elected leader.
    pub(crate) elected: NodeId,
    pub(crate) since: Instant,
    pub(crate) last_contact: Instant,
    /// Whether the leader sends heartbeats, and this server monitors them.
    pub(crate) has_heartbeats: bool,
    /// Until when the leader should wait for the state machine; see `pacing`.
    pub(crate) paced_until: Instant,
    pub(crate) reported_pacing: PacingRequest,
    pub(crate) health: LeaderHealth,
    /// Whether the election port has shown, since `last_contact`, that the leader no longer leads.
    pub(crate) leader_seems_gone: bool,
    pub(crate) stage: Stage,
    /// Number of failed connection attempts.
    attempts: u32,
    /// Set if the DIFF or TRUNC that the leader sent was unusable; see `fallback`.
    pub(crate) wants_snapshot: bool,
    /// The leader's epoch.
    pub(crate) epoch: u64,
    /// A received snapshot that awaits installation, and the entries buffered after it.
    pub(crate) snapshot: Option<Position>,
    pub(crate) pending: VecDeque<Entry>,
    /// Uncommitted proposals received on this connection.
    pub(crate) uncommitted: VecDeque<Position>,
    /// The snapshot position. COMMITs up to it may still arrive and are ignored.
    pub(crate) skip_upto: Position,
    /// The last COMMIT.
    pub(crate) leader_committed: Position,
    /// Proposals to acknowledge once they are on disk.
    pub(crate) to_ack: VecDeque<Position>,
    /// The position that must be applied before serving clients.
    pub(crate) serves_from: Position,
    /// Reads that await SYNC. They then move to `ready` until the given position is applied.
    pub(crate) reads: VecDeque<SyncRequester>,
    pub(crate) ready: VecDeque<(ReadId, Position)>,
    /// Touched sessions and their timeouts, to report in the next ping reply.
    pub(crate) touched: BTreeMap<i64, i32>,
    /// Position in the last ping. Cleared when a second reply has carried the touched sessions.
    pub(crate) pinged: Option<Position>,
    /// The observers that this follower serves.
    pub(crate) hosted: ObserverMaster,
}

/// A follower or observer, with the parts that synchronization and broadcast change. A handler that
/// returns an error leaves the leader.
pub(crate) struct Follower<'a> {
    pub(crate) following: &'a mut Following,
    pub(crate) ensemble: &'a mut Ensemble,
    pub(crate) log: &'a mut Log,
    pub(crate) links: &'a mut LearnerLinks,
    pub(crate) unleased: &'a mut UnleasedServers,
    pub(crate) out: &'a mut Outputs,
    pub(crate) now: Instant,
    pub(crate) applier: &'a Applier,
    pub(crate) election_state: &'a ElectionState,
    pub(crate) polls: &'a crate::poll::Polls,
}

/// The stage of this server as a learner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    /// Connecting, or waiting to retry.
    Connecting { retry_at: Option<Instant> },
    /// Sent FOLLOWERINFO or OBSERVERINFO; waiting for LEADERINFO.
    Discovery,
    /// Accepted the epoch; waiting for DIFF, TRUNC or SNAP.
    Sync,
    /// Receiving missing transactions.
    CatchingUp,
    /// Installing a snapshot.
    Installing,
    /// Persisting the leader's history.
    Persisting {
        /// The write to wait for.
        until: Ticket,
    },
    /// Acknowledged NEWLEADER.
    Acked,
    /// Received UPTODATE.
    Serving,
}

impl Following {
    /// Connects to `leader`, the elected leader or an observer master, after `delay`.
    pub(crate) fn start(
        out: &mut Outputs,
        now: Instant,
        leader: NodeId,
        elected: NodeId,
        delay: Duration,
    ) -> Following {
        let retry_at = (!delay.is_zero()).then(|| now + delay);
        if retry_at.is_none() {
            connect(out, leader);
        }

        Following {
            leader,
            elected,
            since: now + delay,
            last_contact: now,
            stage: Stage::Connecting { retry_at },
            has_heartbeats: false,
            paced_until: Instant::ZERO,
            reported_pacing: PacingRequest::default(),
            health: LeaderHealth::Trusted,
            leader_seems_gone: false,
            attempts: 0,
            wants_snapshot: false,
            epoch: 0,
            snapshot: None,
            pending: VecDeque::new(),
            uncommitted: VecDeque::new(),
            skip_upto: Position::ZERO,
            leader_committed: Position::ZERO,
            to_ack: VecDeque::new(),
            serves_from: Position::ZERO,
            reads: VecDeque::new(),
            ready: VecDeque::new(),
            touched: BTreeMap::new(),
            pinged: None,
            hosted: ObserverMaster::default(),
        }
    }

    pub(crate) fn public_role(&self, ensemble: &Ensemble) -> Role {
        let leader = Some(self.leader);
        if ensemble.is_participant() { Role::Follower { leader } } else { Role::Learner { leader } }
    }

    pub(crate) fn take_reads(&mut self) -> impl Iterator<Item = ReadId> + use<> {
        let ready = core::mem::take(&mut self.ready).into_iter().map(|(id, _)| id);
        let local_read =
            |requester| if let SyncRequester::Client(id) = requester { Some(id) } else { None };
        core::mem::take(&mut self.reads).into_iter().filter_map(local_read).chain(ready)
    }

    /// Clears the per-connection state.
    pub(crate) fn reset(&mut self, stage: Stage) {
        self.stage = stage;
        self.snapshot = None;
        self.pending.clear();
        self.uncommitted.clear();
        self.to_ack.clear();
        self.skip_upto = Position::ZERO;
        self.leader_committed = Position::ZERO;
    }

    pub(crate) fn deadline(&self, config: &Config, log: &Log, now: Instant) -> Instant {
        match self.stage {
            Stage::Connecting { retry_at } => {
                retry_at.unwrap_or(Instant::NEVER).min(self.since + self.leader_timeout(config))
            }
            // The leader waits for this server.
            Stage::Installing | Stage::Persisting { .. } => Instant::NEVER,
            Stage::Serving => log
                .learner_disk_deadline(config, now)
                .min(self.last_contact + self.leader_timeout(config)),
            _ => self.last_contact + self.leader_timeout(config),
        }
    }

    /// initLimit before UPTODATE, syncLimit afterwards, and two ping intervals for a leader that
    /// seems gone.
    fn leader_timeout(&self, config: &Config) -> core::time::Duration {
        let limit = if self.stage == Stage::Serving {
            config.sync_timeout()
        } else {
            config.init_timeout()
        };
        // A healthy leader can be silent for long during synchronization.
        let is_syncing =
            !matches!(self.stage, Stage::Connecting { .. } | Stage::Discovery | Stage::Serving);
        if self.leader_seems_gone && !is_syncing {
            limit.min(config.tick.max(config.connect_timeout()))
        } else {
            limit
        }
    }

    /// Cancels the connection attempt.
    pub(crate) fn stop_connecting(&self, out: &mut Outputs) -> LeaveReason {
        let Following { leader, attempts, .. } = *self;
        out.disconnect(leader);
        LeaveReason::Unreachable { attempts: attempts + 1 }
    }
}

impl Follower<'_> {
    pub(crate) fn on_leader_packet(
        &mut self,
        from: NodeId,
        packet: Packet,
    ) -> Result<(), LeaveReason> {
        if matches!(self.following.stage, Stage::Connecting { .. }) {
            return Ok(());
        }

        // An observer whose master is behind tries another master. A snapshot would undo writes
        // that its clients have seen.
        if matches!(packet, Packet::Truncate { .. })
            && self.following.leader != self.following.elected
        {
            return self.handle_leader_packet(from, packet);
        }
        self.handle_leader_packet(from, packet).or_else(|reason| self.fall_back_or_leave(reason))
    }

    fn handle_leader_packet(&mut self, from: NodeId, packet: Packet) -> Result<(), LeaveReason> {
        match packet {
            Packet::LeaderInfo { epoch } => self.on_leader_info(epoch)?,
            Packet::Diff { upto } => self.on_diff(upto)?,
            Packet::Truncate { to } => self.on_truncate(to)?,
            Packet::NewLeader { epoch } => self.on_new_leader(epoch)?,
            Packet::UpToDate => self.on_up_to_date()?,
            Packet::Proposal { entry } => self.on_proposal(entry)?,
            Packet::Commit { position } => self.on_commit(position)?,
            Packet::Inform { entry } => self.on_inform(entry)?,
            Packet::Ping { last, .. } => self.on_ping(last),
            Packet::Revalidate(note) => self.on_revalidate(from, note),
            Packet::Sync => self.on_sync(from),
            Packet::Activate { position } => self.on_activate(position)?,
            Packet::Snapshot { .. } => {
                return Err(LeaveReason::ProtocolViolation {
                    what: "received SNAP without snapshot data",
                });
            }
            Packet::LearnerInfo { .. }
            | Packet::AckEpoch { .. }
            | Packet::Ack { .. }
            | Packet::Request(_)
            | Packet::SyncRequest => {
                return Err(LeaveReason::ProtocolViolation {
                    what: "received a learner-only packet from the leader",
                });
            }
        }
        Ok(())
    }

    pub(crate) fn check_timers(&mut self) -> Result<(), LeaveReason> {
        let timeout = self.following.leader_timeout(&self.ensemble.config);
        let leader = self.following.leader;
        let stage = self.following.stage;

        match stage {
            Stage::Connecting { retry_at } => {
                if self.now.since(self.following.since) >= timeout {
                    return Err(self.following.stop_connecting(self.out));
                } else if retry_at.is_some_and(|at| at <= self.now) {
                    self.following.stage = Stage::Connecting { retry_at: None };
                    connect(self.out, leader);
                }
            }
            Stage::Installing | Stage::Persisting { .. } => {}
            _ => {
                let idle = self.now.since(self.following.last_contact);
                let write_age = self.log.disk.oldest_write_age(self.now);
                if idle >= timeout {
                    return Err(LeaveReason::Silence { lasted: idle });
                } else if stage == Stage::Serving
                    && self.log.learner_disk_deadline(&self.ensemble.config, self.now) <= self.now
                {
                    return Err(LeaveReason::DiskStuck { lasted: write_age });
                }
            }
        }
        Ok(())
    }

    pub(crate) fn on_leader_connected(&mut self) {
        let info = Packet::LearnerInfo {
            accepted: self.log.accepted(),
            observer: !self.ensemble.is_participant(),
            config_version: self.ensemble.config.configuration_version,
        };
        self.following.reset(Stage::Discovery);
        self.out.send(self.following.leader, info);
    }

    /// Handles a lost connection or a failed connection attempt.
    pub(crate) fn on_leader_disconnected(
        &mut self,
        loss: LinkLoss,
        is_down: bool,
        is_java: bool,
    ) -> Result<(), LeaveReason> {
        match self.following.stage {
            // This server closed the connection deliberately.
            Stage::Connecting { retry_at: Some(_) } => {}
            // The leader may still be finishing its election (`Learner.connectToLeader`). Retry
            // unless its process is down.
            Stage::Connecting { retry_at: None } => {
                self.following.attempts += 1;
                let attempts = self.following.attempts;
                let may_listen_soon =
                    is_java && loss == LinkLoss::Refused && self.waits_for_java_winner();
                if is_down || attempts >= self.ensemble.config.connect_attempts && !may_listen_soon
                {
                    return Err(LeaveReason::Unreachable { attempts });
                }

                // A refusal shows that the host is up, so postpone the polls. They would restart a
                // Java winner's finalize wait.
                if loss == LinkLoss::Refused {
                    self.following.last_contact = self.now;
                }
                self.following.stage = Stage::Connecting {
                    retry_at: Some(self.now + self.ensemble.config.connect_retry),
                };
            }
            _ if loss == LinkLoss::Lost && !is_down && self.is_sync_stuck() => {
                return self.request_snapshot(self.log.last());
            }
            _ => {
                return Err(if loss == LinkLoss::Refused {
                    LeaveReason::LinkRefused
                } else {
                    LeaveReason::LinkLost
                });
            }
        }
        Ok(())
    }

    /// Whether a Java winner still has time to open its quorum port. If its voters leave, it waits
    /// for them until initLimit.
    fn waits_for_java_winner(&self) -> bool {
        // This server may have skipped the finalize wait, which the winner never does. A longer
        // timeout would block a healthy quorum for longer than Java does, if the winner is paused
        // or a firewall rejects its connections.
        let timeout = self.ensemble.config.finalize_wait + self.ensemble.config.connect_timeout();
        self.ensemble.is_voter()
            && !self.following.leader_seems_gone
            && self.now.since(self.following.since) < timeout
    }

    /// Accepts and persists the leader's epoch, then acknowledges it (Zab paper, step f.1.1).
    fn on_leader_info(&mut self, epoch: u64) -> Result<(), LeaveReason> {
        let accepted = self.log.accepted();
        let current = self.log.current();
        let last = self.log.is_trusted().then_some(self.log.last());
        if self.following.stage != Stage::Discovery {
            return Err(LeaveReason::ProtocolViolation { what: "unexpected LEADERINFO" });
        }
        if epoch > EPOCH_MAX.min(accepted.max(crate::EPOCH_FLOOR_MAX) + EPOCH_JUMP_MAX) {
            return Err(LeaveReason::ProtocolViolation { what: "leader's epoch is out of range" });
        }
        if epoch < accepted {
            return Err(LeaveReason::OldEpoch { theirs: epoch, accepted });
        }

        self.following.epoch = epoch;
        self.following.stage = Stage::Sync;
        // The leader sends a snapshot to a learner without history. But a new epoch may need this
        // server's history for its quorum.
        self.following.wants_snapshot &= epoch == accepted;
        let last = if self.following.wants_snapshot { None } else { last };
        let leader = self.following.leader;

        // Refresh the leader's view of our server lists, which may stem from a delayed notification
        // or from a clone of this server. Only the process that the leader accepted reaches this
        // point.
        self.out.notify(leader, self.following.notification(self.ensemble, self.election_state));

        // Accepting an epoch counts only once: an earlier acceptance may have gone to another
        // leader.
        let current = (epoch > accepted).then_some(current);
        if epoch > accepted {
            self.log.accept_epoch(epoch);
            self.out.report_role(epoch, self.following.public_role(self.ensemble));
        }

        let ack = if self.log.is_repairing() {
            self.log.repair_ack_epoch(self.election_state.vote, epoch > accepted)
        } else {
            Packet::AckEpoch { current, last }
        };
        // ACKEPOCH promises the epoch and reports the history, so both must be durable first.
        self.log.send_after(self.out, self.log.disk.latest_ticket(), leader, ack);
        Ok(())
    }
}

fn connect(out: &mut Outputs, leader: NodeId) {
    out.push_network(Output::Connect { peer: leader, link: LinkKind::Quorum });
}
