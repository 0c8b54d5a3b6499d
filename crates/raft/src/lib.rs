//! Raft, as a pure function of messages and time.
//!
//! **To run a replicated service, use the `raft-node` crate** (`crates/raft-node/README.md`), which adds the
//! WAL, the network and the event loop. Use this crate directly to supply your own I/O.
//!
//! # Drive a member
//!
//! [`Raft`] is one member of a cluster. It performs no I/O and reads no clock. A driver feeds it
//! events ([`Input`]) and executes the resulting actions ([`Output`]):
//!
//! 1. Create the member with [`Raft::new`].
//! 2. Call [`step`](Consensus::step) for each event, and with [`Input::Timeout`] at the
//!    [`deadline`](Consensus::deadline).
//! 3. Submit commands with [`Input::Propose`] while [`next`](Consensus::next) is `Some`.
//!
//! [`Consensus`] groups its other methods by feature. This driver runs three members in memory:
//!
//! ```
//! use bytes::Bytes;
//! use consensus::{Configuration, Consensus, Input, Instant, NodeId, Output};
//! use raft::{Config, Raft, Recovered};
//! use std::collections::{BTreeMap, VecDeque};
//!
//! // New members have empty disks. After a restart, `Recovered` describes the persisted state.
//! let ids = [NodeId(1), NodeId(2), NodeId(3)];
//! let recovered = Recovered { configuration: Configuration::of(ids), ..Recovered::default() };
//! let member = |id: NodeId| Raft::new(Config::new(id), recovered.clone(), id.0, Instant::ZERO);
//! let mut members = BTreeMap::from(ids.map(|id| (id, member(id))));
//!
//! let mut now = Instant::ZERO;
//! let mut events = VecDeque::new();
//! let mut disk = Vec::new();
//! let mut applied = Vec::new();
//! let mut command = Some(Bytes::from("hello"));
//! while applied.len() < 3 {
//!     // Wait for an event or for `deadline()`, when an election or a heartbeat is due.
//!     let (id, input) = events.pop_front().unwrap_or_else(|| {
//!         let (deadline, id) = members.iter().map(|(&id, raft)| (raft.deadline(), id)).min().unwrap();
//!         now = now.max(deadline);
//!         (id, Input::Timeout)
//!     });
//!     let raft = members.get_mut(&id).unwrap();
//!     let mut outputs = Vec::new();
//!     raft.step(now, input, &mut outputs);
//!     for output in outputs {
//!         match output {
//!             // Write and sync, then report `Persisted`. Until then `raft` withholds all messages that
//!             // depend on this write, such as votes and append acknowledgements.
//!             Output::Persist(persist) => {
//!                 let ticket = persist.ticket;
//!                 disk.push((id, persist));
//!                 events.push_back((id, Input::Persisted { ticket }));
//!             }
//!             // Send immediately: the message does not depend on a pending write.
//!             Output::Send { to, message } => events.push_back((to, Input::Receive { from: id, message })),
//!             // These entries are committed: apply them, then report `Applied`. A new leader's first entry is empty.
//!             Output::Apply { entries } => {
//!                 let position = entries.last().unwrap().position;
//!                 applied.extend(entries.into_iter().map(|entry| (id, entry.data)).filter(|(_, data)| !data.is_empty()));
//!                 events.push_back((id, Input::Applied { position }));
//!             }
//!             // The other outputs serve reads, restarts, snapshots and status.
//!             _ => {}
//!         }
//!     }
//!     // Propose on the leader, where `next()` is `Some`.
//!     if raft.next().is_some() && let Some(command) = command.take() {
//!         events.push_back((id, Input::Propose { commands: vec![command] }));
//!     }
//! }
//! applied.sort();
//! assert_eq!(applied, ids.map(|id| (id, Bytes::from("hello"))));
//! ```
//!
//! `examples/three_members.rs` adds a leader crash, a failover and a restart from disk.
//!
//! # Design
//!
//! The implementation follows Diego Ongaro and John Ousterhout, "In Search of an Understandable
//! Consensus Algorithm" (2014; cited as §), and Ongaro's thesis "Consensus: Bridging Theory and
//! Practice" (cited as thesis §), with etcd's extensions. [`Message`] is equivalent to etcd's
//! messages, so a member can run in a mixed cluster with etcd.
//!
//! ```text
//!                 higher term, leader discovered, election lost
//!        ┌──────────────────────────────┬─────────────────────┐
//!        ▼                              │                     │
//!    Follower ──timeout──▶ PreCandidate ──quorum──▶ Candidate ──quorum──▶ Leader
//!        ▲                                                                  │
//!        └────────────── higher term, quorum lost, disk stalled ────────────┘
//! ```
//!
//! All inputs go through [`Consensus::step`]. A step handles expired timers, then its input. It
//! then emits, in order: a role change, at most one write, the messages that do not depend on a
//! pending write, entries to apply, and reads that are ready. Other messages are held in `disk`
//! until their write is synced, so the driver can execute every output immediately.
//!
//! # Source layout
//!
//! [`Raft`] consists of parts that own their state. Its own methods only dispatch inputs and change
//! the role. Every other handler borrows the `Context` and the parts that it needs, so its
//! signature shows what it can change.
//!
//! | module | purpose |
//! |---|---|
//! | `step` | the order of a step; dispatch |
//! | `election`, `reconfigure` | role transitions: by an election; by a new membership or a snapshot |
//! | `status`, `control` | the public accessors and setters |
//! | `context` | settings, time, term, vote, membership and the step's outputs |
//! | `role`, `leader` | per-role state; the leader's handlers |
//! | `vote`, `rivals` | granting votes; avoiding split votes |
//! | `check_quorum` | stepping down without contact with a quorum, or without replication to one |
//! | `lease` | vote leases and read leases |
//! | `replicate`, `progress` | the leader's side of replication; per-follower progress |
//! | `append`, `forward` | the follower's side of replication; forwarding writes to the leader |
//! | `commit`, `apply` | committing entries; applying them |
//! | `read` | linearizable reads |
//! | `members`, `change` | quorums; the rules for membership changes |
//! | `commit_sharing` | sharing the commit index when no leader can be elected |
//! | `transfer` | leadership transfer |
//! | `snapshot`, `retention` | snapshots for lagging followers; retaining the log for them |
//! | `recovery` | what a member that has lost data must not do |
//! | `lost_entries`, `abstain`, `repair` | rejoining after the loss of entries, of votes too, or of the state machine |
//! | `divergence`, `terms` | stopping if the leader has committed a different history |
//! | `forgetting`, `report` | detecting a member whose disk was put back to a copy |
//! | `pause`, `slow_disk` | handling of process pauses and slow disks |
//! | `log` | the log's terms, its most recent entries and its commit index |
//! | `disk` | pending writes and the messages that depend on them |
//! | `decision` | decisions and their reasons, for diagnostics |
//! | `invariant` | per-member invariant checks |

#![no_std]
#![forbid(unsafe_code)]
#![warn(missing_docs)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod abstain;
mod append;
mod apply;
mod change;
mod check_quorum;
mod commit;
mod commit_sharing;
mod config;
mod context;
mod control;
mod decision;
mod disk;
mod divergence;
mod election;
mod forgetting;
mod forward;
mod invariant;
mod leader;
mod lease;
mod log;
mod lost_entries;
mod members;
mod message;
mod pause;
mod progress;
mod read;
mod reconfigure;
mod recovery;
mod repair;
mod replicate;
mod report;
mod retention;
mod rivals;
mod role;
mod slow_disk;
mod snapshot;
mod status;
mod step;
mod terms;
mod transfer;
mod vote;

pub use config::{Config, Recovered};
pub use decision::{
    CampaignReason, Decision, Ineligibility, StepDownReason, VoteKind, VoteRejection,
};
pub use forgetting::PeerMemory;
pub use members::Joint;
pub use message::{Body, Message};
pub use progress::{Progress, ReplicationMode};

use alloc::vec::Vec;
use apply::Applier;
use commit_sharing::CommitSharing;
use consensus::{
    Configuration, Consensus, Input, Instant, MonitoredLeader, Output, Position, Rng, Snapshot,
};
use context::Context;
use forgetting::Reports;
use forward::Forwarder;
use lease::VoteLease;
use log::Log;
use members::Members;
use read::LocalReads;
use recovery::Recovery;
use replicate::Peers;
use rivals::Rivals;
use role::{FollowerState, Role};
use snapshot::Snapshots;
use transfer::{ForwardedTransfer, Successors};

type RaftOutput = Output<Message, Decision>;

/// One member of a Raft cluster. The driver steps it through [`Consensus`] and inspects it through
/// the accessors.
#[derive(Clone, Debug)]
pub struct Raft {
    ctx: Context,
    role: Role,
    /// Term and role of the last `Output::ChangeRole`.
    reported_role: (u64, consensus::Role),

    // The log and the state machine.
    log: Log,
    applier: Applier,
    snapshots: Snapshots,
    recovery: Recovery,
    /// A random id of this process, which is never 0.
    process: u32,

    // Election state that outlasts a role.
    lease: VoteLease,
    rivals: Rivals,
    commit_sharing: CommitSharing,

    // Local requests.
    reads: LocalReads,
    forwarder: Forwarder,
    forwarded_transfer: ForwardedTransfer,

    // Knowledge of the peers that outlasts a term.
    peers: Peers,
    successors: Successors,
    reports: Reports,
}

impl Raft {
    /// Starts a member at `now` from its recovered state.
    ///
    /// `seed` determines election timeouts and ReadIndex contexts. Use a different seed for every
    /// member and every start: equal timeouts split the vote, and a reused context lets a stale
    /// response match a new request.
    ///
    /// # Panics
    ///
    /// If `recovered` is inconsistent: `base <= applied <= last` must hold, and `terms` must cover
    /// the log.
    pub fn new(config: Config, recovered: Recovered, seed: u64, now: Instant) -> Raft {
        let Recovered { hard_state, base, terms, last, applied, configuration } = recovered;
        assert!(
            base.index <= applied.index && applied.index <= last,
            "log {base}..={last} does not contain the applied position {applied}"
        );

        let mut rng = Rng::new(seed);
        let reads = LocalReads::new(config.id, rng.next_u64());
        let ctx = Context::new(
            config,
            rng,
            now,
            hard_state,
            Members::Simple(configuration.clone()),
            last,
        );
        let committed = hard_state.committed.max(applied.index).min(last);

        let mut raft = Raft {
            role: Role::Follower(FollowerState::new(None, now, Instant::NEVER)),
            reported_role: (hard_state.epoch, consensus::Role::Follower { leader: None }),
            log: Log::new(base, terms, last, committed),
            applier: Applier::new(applied.index),
            snapshots: Snapshots::new(Snapshot { position: applied, configuration }),
            recovery: Recovery::new(&ctx),
            process: Rng::new(!seed).next_u64() as u32 | 1,
            lease: VoteLease::new(&ctx),
            rivals: Rivals::new(),
            commit_sharing: CommitSharing::new(now),
            reads,
            forwarder: Forwarder::default(),
            forwarded_transfer: ForwardedTransfer::default(),
            peers: Peers::default(),
            successors: Successors::default(),
            reports: Reports::default(),
            ctx,
        };

        // Start the election timer, or become a learner. The initial role is not reported as a
        // change.
        raft.become_follower(None);
        if raft.recovery.is_sole_voter(&raft.ctx) {
            // A sole voter has no leader to wait for.
            raft.role.schedule_campaign(now, None);
        }
        raft.reported_role = (raft.term(), raft.role.public());
        raft
    }
}

impl Consensus for Raft {
    type Message = Message;
    type Decision = Decision;

    fn step(&mut self, now: Instant, input: Input<Message>, out: &mut Vec<RaftOutput>) {
        self.run_step(now, out, |raft| raft.on_input(input));
    }

    fn reconfigure(
        &mut self,
        now: Instant,
        configuration: Configuration,
        out: &mut Vec<RaftOutput>,
    ) {
        self.run_step(now, out, |raft| raft.change_members(Members::Simple(configuration)));
    }

    fn enable_early_apply(&mut self, backlog_bytes_max: usize) {
        self.applier.enable_early_apply(backlog_bytes_max);
    }

    fn durable(&self) -> Position {
        self.log.position(self.ctx.disk.synced()).unwrap_or(self.log.base())
    }

    fn binds_forwarded_writes(&self) -> bool {
        self.leader().is_some_and(|leader| self.forwarder.accepts_bound(leader))
    }

    fn monitored_leader(&self) -> Option<MonitoredLeader> {
        let Role::Follower(following) = &self.role else { return None };
        if !self.config().uses_early_election() {
            return None;
        }
        let id = following.leader?;
        let interval = self.config().heartbeat_interval.max(self.config().election_timeout / 10);
        Some(MonitoredLeader { id, last_contact: following.last_contact, interval })
    }

    fn suspect_leader(&mut self, now: Instant, out: &mut Vec<RaftOutput>) {
        self.run_step(now, out, Raft::on_leader_suspected);
    }

    fn deadline(&self) -> Instant {
        let role = self.role.deadline(&self.ctx, &self.log, &self.applier, &self.recovery);
        let due = role.min(self.forwarded_transfer.deadline()).min(read::deadline(
            &self.ctx,
            &self.reads,
            &self.role,
        ));

        // A member can start as a non-voter, without a timer, while the entries that make it a
        // voter are still unapplied.
        if due == Instant::NEVER
            && self.has_state_machine()
            && self.applier.is_ready(&self.ctx, &self.log)
        {
            return self.ctx.now();
        }
        if self.has_diverged() {
            due
        } else {
            due.min(self.commit_sharing.deadline(&self.ctx, &self.log)).min(self.report_deadline())
        }
    }

    fn next(&self) -> Option<Position> {
        let leading = self.role.leading()?;
        if leading.proposal_drop_reason(&self.ctx).is_some() || leading.may_be_deposed(&self.ctx) {
            return None;
        }

        // The next step would start a transfer, and drop the proposal.
        let is_disk_overdue =
            leading.is_disk_overdue(&self.ctx, &self.log, &self.applier, &self.recovery);
        (!is_disk_overdue).then(|| Position::new(self.term(), self.log.last().index + 1))
    }

    fn is_role_confirmed(&self) -> bool {
        // Clients could not get through during the pause either. They retry within this time.
        let resumed_at = self.ctx.resumed_at();
        resumed_at == Instant::ZERO
            || self.ctx.now().since(resumed_at) >= self.config().election_timeout
    }

    fn serving(&self) -> bool {
        !self.is_witness()
    }

    fn epoch(&self) -> u64 {
        self.term()
    }

    fn committed(&self) -> Position {
        self.log.committed_position()
    }

    fn log_held_after(&self) -> u64 {
        retention::retain_after(&self.ctx, &self.log, &self.role, &self.peers)
    }
}
