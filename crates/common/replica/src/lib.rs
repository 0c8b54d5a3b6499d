//! A cluster member, split into a [`ProtocolRunner`], which runs a consensus protocol, and a [`Replica`], which runs a
//! [`StateMachine`].
//!
//! The two communicate only through a pair of message queues, so they can run on separate threads and a slow command cannot delay
//! heartbeats or votes. Neither performs I/O, reads a clock or spawns threads. A driver (the server or the simulator) feeds them
//! events and executes their effects in order, with any delay.
//!
//! ```text
//!                Replica                                   ProtocolRunner
//!   request  ──▶ request.rs ──── ProtocolCommand::Propose ──▶ protocol.rs ──▶ Persist, Send
//!   response ◀── respond.rs ◀── apply.rs ◀── ProtocolReport::Apply ──┘
//! ```
//!
//! - `messages` defines the queue messages, and `protocol` runs the protocol.
//! - [`event_loop`] orders the protocol's inputs and effects for every driver, and `shutdown` the steps of a graceful shutdown.
//! - `request` proposes or forwards a write, `apply` applies the committed entry, and `respond` routes the response to its
//!   client.
//! - `resubmit` repeats the writes that an election has lost, and `call` drops those whose clients have given up.
//! - `read` serves reads.
//! - `timers` handles timer-generated commands, such as expirations.
//! - `snapshot` triggers snapshots, and `stall` detects a stalled replica.
//! - `batching` groups proposals into replication rounds, and `overload` implements admission control.
//! - `roster` is the membership of a state machine that has none of its own, and `catch_up` decides when a learner may vote.
//! - `priority` moves leadership to the preferred member.
//! - `space` classifies the free disk space, and `availability` decides when a member must look down to clients.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod apply;
mod availability;
mod batching;
mod call;
mod catch_up;
mod change;
mod codec;
mod event;
pub mod event_loop;
mod fencing;
mod keep_alive;
mod messages;
mod overload;
mod priority;
mod protocol;
mod protocol_effect;
mod protocol_io;
mod read;
mod readiness;
mod request;
mod respond;
mod resubmit;
mod roster;
mod shutdown;
mod snapshot;
mod space;
mod stall;
mod timers;
mod transfer;

pub use apply::ApplyObserver;
pub use availability::{Availability, Impairment, PeerAbility, SUSPECT_SYNC_AGE};
pub use call::{CallGuard, CallHandle};
pub use catch_up::CatchUp;
pub use codec::{Codec, DecodedEntry, RequestId, Undecodable};
pub use event::{Effect, Event, Rejection, RequestResult, RequestToken};
pub use event_loop::{InputBatch, ProtocolLoop};
pub use fencing::fencing_token;
pub use messages::{EncodedRequest, ProtocolCommand, ProtocolReport, ProtocolState};
pub use overload::OverloadPolicy;
pub use priority::{LeaderPriority, PriorityAnnouncement, PriorityTransfer, PriorityView};
pub use protocol::ProtocolRunner;
pub use protocol_effect::{ProtocolEffect, ProtocolEffects};
pub use protocol_io::{Diagnostic, NetworkOp, Notice, ProtocolIo, StorageOp};
pub use readiness::Readiness;
pub use roster::{Roster, RosterChange, RosterError};
pub use shutdown::{Shutdown, ShutdownPlan, ShutdownStep, ShutdownView};
pub use space::{SpaceLevel, SpaceLimits};

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use apply::ApplyQueue;
use change::PendingMemberChanges;
use consensus::{Configuration, Instant, NodeId, Position, Role, SmallSet, Snapshot, StateMachine, WallTime};
use core::time::Duration;
use read::PendingReads;
use request::UnsentRequests;
use respond::PendingWrites;
use resubmit::RecentIds;
use timers::TimerCommands;
use transfer::LeaderTransfer;

/// Number of acknowledgements per `backlog_bytes_max` of consumed reports. Avoids one message per report.
const ACKS_PER_BACKLOG: usize = 256;

/// Settings for the replica and the protocol runner.
#[derive(Clone, Debug)]
pub struct Options {
    /// Timeout for a request or query. etcd: 5 s plus two election timeouts.
    pub request_timeout: Duration,
    /// Whether to run a [`consensus::FailureDetector`]. The driver must then execute [`ProtocolEffect::ProbeHost`].
    pub failure_detector: bool,
    /// This member's preference as leader. Takes effect through [`ProtocolRunner::poll_priority`].
    pub leader_priority: LeaderPriority,
    /// The behavior under overload.
    pub overload: OverloadPolicy,
    /// Maximum size of pending requests under [`OverloadPolicy::Shed`].
    pub waiting_bytes_max: usize,
    /// Maximum size of the entries and peer messages queued for the replica. Above it, reading from peers pauses.
    pub backlog_bytes_max: usize,
    /// Maximum size of the entries that wait for the local disk while committed ones are applied regardless.
    pub early_apply_bytes_max: usize,
    /// Base interval for stall detection. A leader probes its replica twice per interval, and suspends expirations for one
    /// interval if a probe is half an interval late. After 20 intervals (at least 20 s) without a response, it transfers
    /// leadership. A non-leader logs a warning if its replica applies nothing for that long.
    pub stall_timeout: Duration,
    /// Maximum size of the commands in one proposal or forwarded message.
    pub batch_bytes_max: usize,
    /// Maximum time that a leader batches proposals while earlier ones are uncommitted. Zero disables the delay.
    pub batch_delay_max: Duration,
    /// Number of applied entries that triggers a snapshot.
    pub snapshot_entries: u64,
    /// Size of applied entries that triggers a snapshot, if reached before `snapshot_entries`.
    pub snapshot_bytes: u64,
    /// Approximate size of a snapshot chunk.
    pub snapshot_chunk_bytes: usize,
    /// Number of entries before a snapshot to retain for slow followers.
    pub entries_kept: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            request_timeout: Duration::from_secs(7),
            failure_detector: false,
            leader_priority: LeaderPriority::default(),
            overload: OverloadPolicy::Shed,
            waiting_bytes_max: 64 << 20,
            backlog_bytes_max: 256 << 20,
            early_apply_bytes_max: 16 << 20,
            stall_timeout: Duration::from_secs(1),
            batch_bytes_max: 1 << 20,
            batch_delay_max: Duration::ZERO,
            snapshot_entries: 100_000,
            snapshot_bytes: 256 << 20,
            snapshot_chunk_bytes: 64 << 10,
            entries_kept: 5_000,
        }
    }
}

/// The status of a replica, for status pages and metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    /// The current epoch.
    pub epoch: u64,
    /// The current role.
    pub role: Role,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The last position known to be committed.
    pub committed: Position,
    /// The last position applied.
    pub applied: Position,
    /// The number of pending requests.
    pub pending: usize,
}

/// The effects of a replica over machine `M`.
pub type Effects<M> = Vec<Effect<<M as StateMachine>::Response, <M as StateMachine>::Event>>;

/// Owns a member's state machine and its pending client requests.
pub struct Replica<M: StateMachine, K: Codec<Machine = M>> {
    me: NodeId,
    options: Options,
    machine: M,
    codec: K,

    now: Instant,
    wall: WallTime,
    epoch: u64,
    role: Role,
    /// See [`ProtocolReport::Role`].
    leadership: u64,
    /// The last reported protocol state.
    protocol: ProtocolState,
    /// The position after the last proposal of this leadership.
    proposed_until: Position,
    /// Whether the state machine has been notified that this member is the leader.
    leading: bool,
    /// Peers with an open connection for forwarding requests.
    connected_peers: SmallSet<NodeId>,
    /// Peers whose forwarded writes are dropped until they reconnect.
    closing_links: SmallSet<NodeId>,
    configuration: Configuration,

    unsent: UnsentRequests<M::Request>,
    /// The epoch whose leader returned forwarded requests, and so has stepped down.
    returned_in_epoch: Option<u64>,
    /// Requests that this member returned in the current epoch. Go members resend them while they still consider it the leader.
    returned_requests: BTreeSet<RequestId>,
    /// Writes that were forwarded to this leader in the current epoch.
    forwarded_ids: RecentIds,
    /// See [`Replica::resubmissions`].
    resubmissions: u64,
    /// See [`Replica::durable`].
    durable: Position,
    /// Backlog bytes consumed but not yet acknowledged to the protocol runner.
    consumed_bytes: usize,
    timer_commands: TimerCommands<M::Request>,
    /// When the pending `CheckTimers` command was sent.
    timer_check_sent_at: Option<Instant>,
    /// After a stall, state machine timers are suspended until this time.
    timers_suspended_until: Instant,
    /// Arrival time of the last late probe.
    late_probe_at: Option<Instant>,
    changes: PendingMemberChanges<M::Request>,
    waiting: PendingWrites,
    reads: PendingReads<M::Query>,
    transfer: Option<LeaderTransfer>,
    /// The snapshot that the driver is saving.
    saving_snapshot: Option<Snapshot>,
    /// Entries and bytes applied since the last snapshot.
    since_snapshot: snapshot::SinceSnapshot,

    applying: ApplyQueue<M::Event>,
    apply_observer: Option<Box<dyn ApplyObserver<M>>>,
    /// Applied, but reported only with the next event, so that other work runs while the machine catches up.
    unreported_applied: Option<Position>,
    /// Bytes applied since the last deferred report.
    applied_bytes: usize,
    stopped: bool,
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// Creates a replica from recovered state. `machine` is restored from the newest snapshot, if any. `protocol` is the state of
    /// a new [`ProtocolRunner`], and `configuration` is the membership at `machine.applied()`.
    pub fn new(
        me: NodeId,
        protocol: ProtocolState,
        machine: M,
        codec: K,
        configuration: Configuration,
        options: Options,
    ) -> Self {
        Replica {
            me,
            options,
            epoch: protocol.epoch,
            leadership: 0,
            protocol,
            proposed_until: Position::ZERO,
            durable: machine.applied(),
            machine,
            codec,
            now: Instant::ZERO,
            wall: WallTime::default(),
            role: Role::Follower { leader: None },
            leading: false,
            connected_peers: SmallSet::new(),
            closing_links: SmallSet::new(),
            configuration,
            unsent: UnsentRequests::default(),
            returned_in_epoch: None,
            returned_requests: BTreeSet::new(),
            forwarded_ids: RecentIds::default(),
            resubmissions: 0,
            changes: PendingMemberChanges::default(),
            consumed_bytes: 0,
            timer_commands: TimerCommands::new(),
            timer_check_sent_at: None,
            timers_suspended_until: Instant::ZERO,
            late_probe_at: None,
            waiting: PendingWrites::default(),
            reads: PendingReads::default(),
            transfer: None,
            saving_snapshot: None,
            since_snapshot: snapshot::SinceSnapshot::default(),
            applying: ApplyQueue::default(),
            apply_observer: None,
            unreported_applied: None,
            applied_bytes: 0,
            stopped: false,
        }
    }

    /// Handles one event and appends its effects to `effects`.
    pub fn handle(&mut self, now: Instant, wall: WallTime, event: Event<M, M::Request, M::Query>, effects: &mut Effects<M>) {
        if self.stopped {
            return;
        }
        // All events in a driver's batch share a timestamp and count as one loop iteration.
        if now > self.now || matches!(event, Event::Timeout) {
            self.reads.begin_iteration();
            self.applying.begin_iteration();
        }
        (self.now, self.wall) = (now, wall);
        self.machine.tell_time(now, wall);
        let is_timeout = matches!(event, Event::Timeout);
        self.serve_ready_reads(effects);
        if let Some(position) = self.unreported_applied.take() {
            effects.push(Effect::Command(ProtocolCommand::Applied(position)));
        }
        match event {
            Event::Timeout => {}
            Event::Report(report) => self.on_report(report, effects),
            Event::Requests(requests) => {
                requests.into_iter().for_each(|(token, request)| self.on_request(token, request, CallHandle::default(), effects))
            }
            Event::CancelableRequests(requests) => {
                requests.into_iter().for_each(|(token, request, call)| self.on_request(token, request, call, effects))
            }
            Event::Resubmit(tokens) => self.on_resubmit(tokens, effects),
            Event::Queries(queries) => self.on_queries(queries, effects),
            Event::LocalQuery(token, query) => self.on_local_query(token, query, effects),
            Event::TakeSnapshot => self.begin_snapshot(effects),
            Event::SnapshotSaved(snapshot) => self.on_snapshot_saved(snapshot, effects),
            Event::Durable(snapshot) => effects.push(Effect::Command(ProtocolCommand::Durable(snapshot))),
            Event::Installed { snapshot, machine } => self.on_installed(snapshot, *machine, effects),
            Event::SendSessionMessage(message) => self.report_sessions(message, effects),
            Event::TransferLeadership { token, to } => self.on_transfer(token, to, effects),
        }
        if is_timeout {
            self.check_timers(effects);
        }
        self.continue_applying(effects);
        if !self.stopped {
            self.dispatch_unsent(effects);
        }
        self.reject_expired(effects);
        self.release_barriers(effects);
    }

    /// When to handle `Event::Timeout`.
    pub fn deadline(&self) -> Instant {
        if self.stopped {
            return Instant::NEVER;
        }
        if self.unreported_applied.is_some() || self.applying.is_unfinished() {
            return Instant::ZERO;
        }
        let transfer = self.transfer.as_ref().map_or(Instant::NEVER, |transfer| transfer.deadline);
        let clients = self
            .waiting
            .deadline()
            .min(self.unsent.deadline())
            .min(self.changes.waiting.deadline())
            .min(self.reads.deadline())
            .min(transfer);
        self.timer_deadline().min(clients)
    }

    /// Sets whether queued queries ([`StateMachine::takes_turns`]) are rejected when they reach the front of the queue. The
    /// driver enables this while its buffers are full of responses that clients have not read.
    pub fn shed_queries(&mut self, shedding: bool) {
        self.reads.set_shedding(shedding);
    }

    /// Returns the member's current status.
    pub fn status(&self) -> Status {
        Status {
            epoch: self.epoch,
            role: self.role,
            leader: self.leader(),
            // Entries are reported just before the state that they belong to.
            committed: self.protocol.committed.max(self.machine.applied()),
            applied: self.machine.applied(),
            pending: self.waiting.len() + self.unsent.len() + self.changes.len(),
        }
    }

    /// Whether clients may be served: see [`consensus::Consensus::serving`].
    pub fn serving(&self) -> bool {
        self.protocol.serving
    }

    /// A position that the local log is known to have synced. The state machine may be ahead of it, but what it stores must not be.
    /// Advances on [`ProtocolCommand::AwaitSync`].
    pub fn durable(&self) -> Position {
        self.durable
    }

    /// The applied cluster membership.
    pub fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// Returns the state machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Returns the state machine for maintenance that commands and clients cannot observe. Only [`StateMachine::apply`] may
    /// change replicated state.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Stops this replica so that another can replace it. Rejects all pending requests and ignores later events.
    pub fn stop(&mut self, effects: &mut Effects<M>) {
        self.reject_all(effects);
        self.end_transfer(RequestResult::Rejected(Rejection::LeaderChanged), effects);
        (self.protocol.serving, self.stopped) = (false, true);
        effects.push(Effect::Serving(false));
    }

    /// Whether a snapshot is being taken.
    pub fn is_snapshotting(&self) -> bool {
        self.saving_snapshot.is_some()
    }

    /// The metadata for a snapshot of the current state.
    pub fn snapshot_metadata(&self) -> Snapshot {
        Snapshot { position: self.machine.applied(), configuration: self.configuration.clone() }
    }

    fn leader(&self) -> Option<NodeId> {
        self.role.leader(self.me)
    }

    /// The position of the next proposal, if proposals are accepted.
    fn next(&self) -> Option<Position> {
        self.protocol.accepts_from.map(|first| first.max(self.proposed_until))
    }

    fn on_report(&mut self, report: ProtocolReport, effects: &mut Effects<M>) {
        self.consumed_bytes += report.backlog_bytes();
        if self.consumed_bytes > self.options.backlog_bytes_max / ACKS_PER_BACKLOG {
            effects.push(Effect::Command(ProtocolCommand::BacklogConsumed(core::mem::take(&mut self.consumed_bytes))));
        }
        match report {
            ProtocolReport::State(state) => self.on_state(state, effects),
            ProtocolReport::Role { leadership, epoch, role } => self.on_role(leadership, epoch, role, effects),
            ProtocolReport::Link { peer, is_up } => self.on_link(peer, is_up),
            ProtocolReport::Synced(position) => self.durable = self.durable.max(position),
            ProtocolReport::Apply(entries) => self.on_apply(entries, effects),
            ProtocolReport::ReadReady(id) => self.on_read_ready(id, effects),
            ProtocolReport::ReadDropped(id, reason) => self.on_read_dropped(id, reason, effects),
            ProtocolReport::TransferDropped(reason) => self.end_transfer(transfer::rejection(reason), effects),
            ProtocolReport::NotSent(requests) => self.on_not_sent(requests, effects),
            ProtocolReport::ForwardRejected(ids, reason) => self.reject_forwarded(ids, reason, effects),
            ProtocolReport::ReconfigureResult(result) => self.on_reconfigure_result(result, effects),
            ProtocolReport::SideMessage(from, message) => self.on_side_message(from, message, effects),
            ProtocolReport::Installing => self.on_install(),
            ProtocolReport::TimersChecked => self.on_timers_checked(effects),
            ProtocolReport::Probe(sent) => self.on_probe(sent, effects),
            ProtocolReport::Barrier => self.unsent.push_barrier(),
            ProtocolReport::Pinged => self.keep_sessions_alive(effects),
        }
    }

    fn on_link(&mut self, peer: NodeId, is_up: bool) {
        if is_up {
            self.connected_peers.insert(peer);
            self.closing_links.remove(&peer);
        } else {
            self.connected_peers.remove(&peer);
        }
    }

    fn on_state(&mut self, state: ProtocolState, effects: &mut Effects<M>) {
        if state.serving && !state.keeps_sessions_alive {
            self.keep_sessions_alive(effects);
        }
        let was_serving = core::mem::replace(&mut self.protocol, state).serving;
        if was_serving && !state.serving && self.is_ordered() {
            self.doubt_writes();
            self.reject_all_reads(effects);
        } else if was_serving && !state.serving {
            self.reject_all(effects);
        }
        if was_serving != state.serving {
            effects.push(Effect::Serving(state.serving));
        }
    }

    fn on_role(&mut self, leadership: u64, epoch: u64, role: Role, effects: &mut Effects<M>) {
        if epoch != self.epoch {
            self.returned_requests.clear();
            self.forwarded_ids = RecentIds::default();
        }
        // No write may reach the next leader before those in doubt, even if the protocol already serves under it.
        if leadership != self.leadership && self.is_ordered() {
            self.on_state(ProtocolState { serving: false, ..self.protocol }, effects);
        }
        (self.epoch, self.role) = (epoch, role);
        if core::mem::replace(&mut self.leadership, leadership) != leadership {
            (self.protocol.accepts_from, self.proposed_until) = (None, Position::ZERO);
            self.timer_commands.clear();
            if core::mem::take(&mut self.leading) {
                self.machine.abandon();
            }
        }
        self.maybe_finish_transfer(effects);
    }
}
