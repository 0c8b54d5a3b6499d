//! The state machine's half of a member. It dispatches each event to the parts that the event
//! concerns.

use crate::apply::Applier;
use crate::context::Context;
use crate::fork::NotCloned;
use crate::read::PendingReads;
use crate::request::Writes;
use crate::respond::reject;
use crate::snapshot::{self, Snapshots};
use crate::timers::Timers;
use crate::transfer::LeaderTransfer;
use crate::unsent::WriteRequest;
use crate::{
    ApplyObserver, CallHandle, Codec, Effect, Event, Options, ProtocolCommand, ProtocolReport,
    ProtocolState, Rejection, RequestResult, RequestToken,
};
use alloc::boxed::Box;
use alloc::vec::Vec;
use consensus::{
    Configuration, Instant, NodeId, Position, Role, SideMessage, Snapshot, StateMachine, WallTime,
};
use core::mem::{replace, take};

/// Number of acknowledgements per `backlog_bytes_max` of consumed reports. Avoids one message per
/// report.
const ACKS_PER_BACKLOG: usize = 256;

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
    /// When a write of this member last timed out under the current leader. `None` once a write has
    /// completed.
    pub write_timed_out_at: Option<Instant>,
}

/// The effects of a replica over machine `M`.
pub type Effects<M> = Vec<Effect<<M as StateMachine>::Response, <M as StateMachine>::Event>>;

/// Owns a member's state machine and its pending client requests. A clone has no [`ApplyObserver`].
#[derive(Clone)]
pub struct Replica<M: StateMachine, K: Codec<Machine = M>> {
    pub(crate) ctx: Context,
    pub(crate) machine: M,
    pub(crate) codec: K,
    pub(crate) observer: NotCloned<Option<Box<dyn ApplyObserver<M>>>>,

    pub(crate) writes: Writes<M>,
    pub(crate) applier: Applier<M::Event>,
    pub(crate) snapshots: Snapshots,
    reads: PendingReads<M::Query>,
    timers: Timers<M::Request>,
    transfer: LeaderTransfer,

    /// Backlog bytes consumed but not yet acknowledged to the protocol runner.
    consumed_bytes: usize,
    pub(crate) stopped: bool,
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// Creates a replica from recovered state. `machine` is restored from the newest snapshot, if
    /// any. `protocol` is the state of a new [`ProtocolRunner`], and `configuration` is the
    /// membership at `machine.applied()`.
    pub fn new(
        me: NodeId,
        protocol: ProtocolState,
        machine: M,
        codec: K,
        configuration: Configuration,
        options: Options,
    ) -> Self {
        Replica {
            ctx: Context::new(me, options, protocol, configuration),
            snapshots: Snapshots::new(machine.applied()),
            machine,
            codec,
            observer: NotCloned::default(),
            writes: Writes::default(),
            applier: Applier::default(),
            reads: PendingReads::default(),
            timers: Timers::default(),
            transfer: LeaderTransfer::default(),
            consumed_bytes: 0,
            stopped: false,
        }
    }

    /// Reports all further commands to `observer`.
    pub fn set_apply_observer(&mut self, observer: Box<dyn ApplyObserver<M>>) {
        *self.observer = Some(observer);
    }

    /// Handles one event and appends its effects to `effects`.
    pub fn handle(
        &mut self,
        now: Instant,
        wall: WallTime,
        event: Event<M, M::Request, M::Query>,
        effects: &mut Effects<M>,
    ) {
        if self.stopped {
            return;
        }

        // All events in a driver's batch share a timestamp and count as one loop iteration.
        let is_timeout = matches!(event, Event::Timeout);
        if now > self.ctx.now || is_timeout {
            self.reads.begin_iteration();
            self.applier.begin_iteration();
        }
        self.ctx.now = now;
        self.ctx.wall = wall;
        self.machine.set_time(now, wall);

        // Resume the work that yielded to the driver.
        self.reads.serve_ready(&self.ctx, &mut self.machine, effects);
        self.applier.send_deferred_report(effects);

        self.on_event(event, effects);
        if is_timeout {
            self.timers.request_check(&self.ctx, &self.machine, effects);
        }

        // Any event may have queued a write, or removed the reason for which the writes wait.
        self.continue_applying(effects);
        if !self.stopped {
            self.dispatch_writes(effects);
        }

        self.writes.reject_expired(&self.ctx, effects);
        self.reads.reject_expired(now, effects);
        self.transfer.reject_expired(now, effects);
        self.writes.unsent.release_barriers(self.ctx.role, effects);
    }

    /// When to handle `Event::Timeout`.
    pub fn deadline(&self) -> Instant {
        if self.stopped {
            return Instant::NEVER;
        }
        if self.applier.has_deferred_report() || self.applier.is_unfinished() {
            return Instant::ZERO;
        }
        let clients =
            self.writes.deadline().min(self.reads.deadline()).min(self.transfer.deadline());
        self.timers.deadline(&self.ctx, &self.machine).min(clients)
    }

    /// Returns the member's current status.
    pub fn status(&self) -> Status {
        Status {
            epoch: self.ctx.epoch,
            role: self.ctx.role,
            leader: self.ctx.leader(),
            // Entries are reported just before the state that they belong to.
            committed: self.ctx.protocol.committed.max(self.machine.applied()),
            applied: self.machine.applied(),
            pending: self.writes.len(),
            write_timed_out_at: self.writes.pending.timed_out_at(),
        }
    }

    /// Whether clients may be served: see [`consensus::Consensus::serving`].
    pub fn serving(&self) -> bool {
        self.ctx.protocol.serving
    }

    /// A position that the local log is known to have synced. The state machine may be ahead of it,
    /// but what it stores must not be. Advances on [`ProtocolCommand::AwaitSync`].
    pub fn durable(&self) -> Position {
        self.snapshots.durable()
    }

    /// The applied cluster membership.
    pub fn configuration(&self) -> &Configuration {
        &self.ctx.configuration
    }

    /// Returns the state machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Returns the state machine for maintenance that commands and clients cannot observe. Only
    /// [`StateMachine::apply`] may change replicated state.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Returns the codec, to configure it. The decoding of entries must not change.
    pub fn codec_mut(&mut self) -> &mut K {
        &mut self.codec
    }

    /// The bytes of local writes that [`OverloadPolicy::Shed`](crate::OverloadPolicy::Shed) still
    /// admits. The last write may exceed them. `None` if it admits none.
    pub fn write_capacity(&self) -> Option<usize> {
        self.ctx.options.write_capacity(self.writes.bytes())
    }

    /// The number of lost writes that were queued again.
    pub fn resubmissions(&self) -> u64 {
        self.writes.resubmissions
    }

    /// The number of batches of linearizable reads that wait for the protocol.
    pub fn unconfirmed_read_batches(&self) -> usize {
        self.reads.unconfirmed_batches()
    }

    /// Whether a snapshot is being taken.
    pub fn is_snapshotting(&self) -> bool {
        self.snapshots.is_saving()
    }

    /// The metadata for a snapshot of the current state.
    pub fn snapshot_metadata(&self) -> Snapshot {
        snapshot::metadata(&self.ctx, &self.machine)
    }

    /// Declares that the driver could not save `snapshot`, so that another one can begin.
    pub fn abandon_snapshot(&mut self, snapshot: &Snapshot) {
        self.snapshots.abandon(snapshot);
    }

    /// Stops this replica so that another can replace it. Rejects all pending requests and ignores
    /// later events.
    pub fn stop(&mut self, effects: &mut Effects<M>) {
        self.writes.reject_all(effects);
        self.reads.reject_all(&mut self.machine, effects);
        self.transfer.end(RequestResult::Rejected(Rejection::LeaderChanged), effects);

        self.ctx.protocol.serving = false;
        self.stopped = true;
        effects.push(Effect::Serving(false));
    }

    fn on_event(&mut self, event: Event<M, M::Request, M::Query>, effects: &mut Effects<M>) {
        let ctx = &self.ctx;
        match event {
            Event::Timeout => {}
            Event::Report(report) => self.on_report(report, effects),
            Event::Requests(requests) => requests.into_iter().for_each(|(token, request)| {
                self.on_request(token, request, CallHandle::default(), effects)
            }),
            Event::CancelableRequests(requests) => requests
                .into_iter()
                .for_each(|(token, request, call)| self.on_request(token, request, call, effects)),
            Event::Resubmit(tokens) => self.writes.on_resubmit(ctx, &self.codec, tokens, effects),
            Event::Queries(queries) => self.reads.on_queries::<M>(ctx, queries, effects),
            Event::LocalQuery(token, query) => {
                self.reads.on_local_query(ctx, &mut self.machine, token, query, effects)
            }
            Event::TakeSnapshot => self.snapshots.begin(ctx, &mut self.machine, effects),
            Event::SnapshotSaved(snapshot) => self.snapshots.on_saved(snapshot, effects),
            Event::Durable(snapshot) => {
                effects.push(Effect::Command(ProtocolCommand::Durable(snapshot)))
            }
            Event::Installed { snapshot, machine } => {
                self.on_installed(snapshot, *machine, effects)
            }
            Event::SendSessionMessage(message) => self.report_sessions(message, effects),
            Event::TransferLeadership { token, to } => {
                self.transfer.on_request(ctx, token, to, effects)
            }
        }
    }

    fn on_report(&mut self, report: ProtocolReport, effects: &mut Effects<M>) {
        // The protocol stops reading from peers while its backlog is full. Acknowledge in batches,
        // to save a command for each report.
        self.consumed_bytes += report.backlog_bytes();
        if self.consumed_bytes > self.ctx.options.backlog_bytes_max / ACKS_PER_BACKLOG {
            effects.push(Effect::Command(ProtocolCommand::BacklogConsumed(take(
                &mut self.consumed_bytes,
            ))));
        }

        let ctx = &self.ctx;
        let codec = &self.codec;
        match report {
            ProtocolReport::State(state) => self.on_state(state, effects),
            ProtocolReport::Role { leadership, epoch, role } => {
                self.on_role(leadership, epoch, role, effects)
            }
            ProtocolReport::Link { peer, is_up } => self.on_link(peer, is_up),
            ProtocolReport::Synced(position) => self.snapshots.on_synced(position),
            ProtocolReport::Apply(entries) => self.on_apply(entries, effects),
            ProtocolReport::ReadReady(id) => {
                self.reads.on_confirmed(ctx, &mut self.machine, id, effects)
            }
            ProtocolReport::ReadDropped(id, reason) => self.reads.on_dropped(id, reason, effects),
            ProtocolReport::TransferDropped(reason) => self.transfer.on_dropped(reason, effects),
            ProtocolReport::NotSent(requests) => {
                self.writes.on_not_sent(ctx, codec, requests, effects)
            }
            ProtocolReport::ForwardRejected(ids, reason) => {
                self.writes.pending.on_forward_rejected(ctx, ids, reason, effects)
            }
            ProtocolReport::ReconfigureResult(result) => {
                self.writes.on_reconfigure_result(ctx, codec, result, effects)
            }
            ProtocolReport::SideMessage(from, SideMessage::Request(requests)) => {
                self.writes.on_peer_requests(ctx, codec, from, requests, effects)
            }
            ProtocolReport::SideMessage(from, SideMessage::Sessions(message)) => {
                self.on_session_message(from, message, effects)
            }
            ProtocolReport::Installing => self.snapshots.on_installing(),
            ProtocolReport::TimersChecked => self.on_timers_checked(effects),
            ProtocolReport::Probe(sent_at) => {
                self.timers.on_probe(ctx, &mut self.machine, sent_at, effects)
            }
            ProtocolReport::Barrier => self.writes.unsent.push_barrier(),
            ProtocolReport::Pinged => self.keep_sessions_alive(effects),
        }
    }

    fn on_request(
        &mut self,
        token: RequestToken,
        request: M::Request,
        call: CallHandle,
        effects: &mut Effects<M>,
    ) {
        if let Some(rejection) =
            self.ctx.options.write_rejection(self.writes.bytes(), self.serving())
        {
            return reject(Some(token), rejection, effects);
        }
        let request = WriteRequest { call, ..self.begin_request(Some(token), request) };
        self.writes.unsent.push(request);
    }

    fn on_link(&mut self, peer: NodeId, is_up: bool) {
        if is_up {
            self.ctx.connected_peers.insert(peer);
            self.writes.forwarded.on_reconnected(peer);
        } else {
            self.ctx.connected_peers.remove(&peer);
        }
    }

    fn on_state(&mut self, state: ProtocolState, effects: &mut Effects<M>) {
        // If the old state still requires it, this is the last touch.
        if state.serving && !state.keeps_sessions_alive {
            self.keep_sessions_alive(effects);
        }

        let was_serving = replace(&mut self.ctx.protocol, state).serving;
        if was_serving && !state.serving {
            if self.ctx.is_ordered() {
                self.writes.doubt_all(&self.ctx);
            } else {
                self.writes.reject_all(effects);
            }
            self.reads.reject_all(&mut self.machine, effects);
        }

        if was_serving != state.serving {
            effects.push(Effect::Serving(state.serving));
        }
    }

    fn on_role(&mut self, leadership: u64, epoch: u64, role: Role, effects: &mut Effects<M>) {
        if epoch != self.ctx.epoch {
            self.writes.forwarded.on_new_epoch();
        }

        // No write may reach the next leader before those in doubt, even if the protocol already
        // serves under it.
        let is_new_leadership = leadership != self.ctx.leadership;
        if is_new_leadership && self.ctx.is_ordered() {
            self.on_state(ProtocolState { serving: false, ..self.ctx.protocol }, effects);
        }
        self.ctx.leadership = leadership;
        self.ctx.epoch = epoch;
        self.ctx.role = role;

        // Log positions and timer commands are valid in one leadership only.
        if is_new_leadership {
            self.ctx.protocol.accepts_from = None;
            self.writes.on_new_leadership();
            self.timers.commands.clear();
            if take(&mut self.ctx.is_leading) {
                self.machine.on_step_down();
            }
        }

        self.transfer.on_role_changed(&self.ctx, effects);
    }

    /// Fires the timers that were due when the check started.
    fn on_timers_checked(&mut self, effects: &mut Effects<M>) {
        let Some(requested_at) = self.timers.end_check(&self.ctx, &self.machine) else { return };
        self.keep_sessions_alive(effects);
        for request in self.machine.due(requested_at) {
            let request = self.begin_request(None, request);
            self.timers.commands.push_back(request);
        }
    }

    /// Replaces the state machine with one that was restored from a peer's snapshot.
    fn on_installed(&mut self, snapshot: Snapshot, machine: M, effects: &mut Effects<M>) {
        assert_eq!(
            machine.applied(),
            snapshot.position,
            "snapshot data does not match its metadata"
        );

        self.reads.abort_long_reads(&mut self.machine, effects);
        self.machine = machine;
        self.ctx.configuration = snapshot.configuration.clone();
        self.applier.discard_entries();
        self.snapshots = Snapshots::new(snapshot.position);
        self.writes.pending.on_installed(&self.ctx, &self.codec, snapshot.position.epoch, effects);

        effects.push(Effect::Command(ProtocolCommand::Installed(snapshot)));
    }

    /// Proposes or forwards the queued writes, if a leader can accept them.
    fn dispatch_writes(&mut self, effects: &mut Effects<M>) {
        self.maybe_start_leading();
        self.writes.dispatch(
            &self.ctx,
            &mut self.machine,
            &self.codec,
            &mut self.timers.commands,
            effects,
        );
        self.writes.submit_change(
            &self.ctx,
            self.machine.applied(),
            self.applier.has_deferred_report(),
            effects,
        );
    }

    /// Notifies the state machine of leadership once all entries of earlier epochs are applied. In
    /// Raft, that is when the leader's no-op is applied. A Zab epoch has no such entry, so there it
    /// is when the epoch's first proposal is allowed.
    fn maybe_start_leading(&mut self) {
        if self.ctx.is_leading || self.ctx.role != Role::Leader {
            return;
        }
        let Some(next) = self.writes.next_position(&self.ctx) else { return };
        if self.machine.applied().epoch == next.epoch || next.index == 1 {
            self.ctx.is_leading = true;
            self.machine.lead(self.ctx.now);
        }
    }

    /// Assigns an id to a request of this member, and encodes it.
    pub(crate) fn begin_request(
        &mut self,
        token: Option<RequestToken>,
        request: M::Request,
    ) -> WriteRequest<M::Request> {
        let id = self.codec.id(&request);
        if let Some(observer) = &mut *self.observer {
            observer.on_request(token, id);
        }

        let encoded = self.codec.encode_request(id, &request);
        let deadline = self.ctx.queue_deadline();
        let kind = self.codec.kind(&request);
        WriteRequest {
            id,
            token,
            from: self.ctx.me,
            deadline,
            encoded,
            kind,
            request,
            call: CallHandle::default(),
        }
    }
}
