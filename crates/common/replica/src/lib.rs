//! One member of a cluster, in two halves: a [`ProtocolRunner`] with a consensus protocol, and a [`Replica`] with a [`StateMachine`].
//!
//! The halves share nothing but two queues of messages, so each can have a thread: a command that takes seconds to apply delays no
//! heartbeat and no vote. They have no clock, no socket, no file and no thread themselves. A driver (the server, the simulator) feeds
//! them events and carries out their effects, in order, each as soon as it likes.
//!
//! ```text
//!               Replica                                   ProtocolRunner
//!   request ──▶ request.rs ──── ProtocolCommand::Propose ──▶ protocol.rs ──▶ Persist, Send
//!   answer  ◀── respond.rs ◀── apply.rs ◀── ProtocolReport::Apply ──┘
//! ```
//!
//! `messages` has what the halves say to each other, and `protocol` runs the protocol. For a write, `request` asks it to propose or forward,
//! `apply` turns the committed entry into a response, and `respond` knows whose it is. `read` does the same for reads. `due` holds commands
//! from timers, such as expiries. `snapshot` begins snapshots. `stall` notices a replica that stands still.
//! `batching` lets proposals share a round of replication. `overload` decides which requests are admitted.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod apply;
mod batching;
mod change;
mod codec;
mod due;
mod event;
mod messages;
mod overload;
mod protocol;
mod protocol_effect;
mod read;
mod request;
mod respond;
mod snapshot;
mod stall;
mod transfer;

pub use codec::{Codec, DecodedEntry, RequestId, Undecodable};
pub use event::{Answer, Effect, Event, Refusal, RequestToken};
pub use messages::{EncodedRequest, ProtocolCommand, ProtocolReport, ProtocolState};
pub use overload::OverloadPolicy;
pub use protocol::ProtocolRunner;
pub use protocol_effect::{ProtocolEffect, ProtocolEffects};

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use apply::ApplyQueue;
use change::PendingMemberChanges;
use consensus::{Configuration, Instant, NodeId, Position, Role, SmallSet, Snapshot, StateMachine, WallTime};
use core::time::Duration;
use due::TimerCommands;
use read::PendingReads;
use request::UnsentRequests;
use respond::PendingWrites;
use transfer::LeaderTransfer;

/// The replica tells the protocol what it has taken of the backlog in so many steps, not after each report.
const TAKEN_NOTES_PER_BACKLOG: usize = 256;

/// Settings of both halves.
#[derive(Clone, Debug)]
pub struct Options {
    /// A request or query without an answer for this long is refused. etcd: 5 s plus two election timeouts.
    pub request_timeout: Duration,
    /// What was forwarded over a link that was lost is refused after this long. An election timeout.
    pub lost_link_timeout: Duration,
    /// The behavior under overload.
    pub overload: OverloadPolicy,
    /// Bytes of requests that may wait for an answer under [`OverloadPolicy::Shed`].
    pub waiting_bytes_max: usize,
    /// Bytes of entries and peers' messages that may wait for the replica; above, peers' messages are not read.
    pub backlog_bytes_max: usize,
    /// A leader probes its replica twice in this time. After a probe that is half this late, nothing expires for this long. After 20 times
    /// this without an answer, and at least 20 s, the leader hands over. A member that does not lead warns if its replica applies nothing for as long.
    pub stall_timeout: Duration,
    /// Bytes of commands that go into one proposal or one forwarded message.
    pub batch_bytes_max: usize,
    /// The longest that a leader's proposals wait for the commit of those before them, to go together. Zero: they never wait.
    pub batch_delay_max: Duration,
    /// A snapshot is taken after this many entries …
    pub snapshot_entries: u64,
    /// … or after this many bytes of entries, whichever comes first.
    pub snapshot_bytes: u64,
    /// About how many bytes of a snapshot are made at a time.
    pub snapshot_chunk_bytes: usize,
    /// Entries before a snapshot that stay in the log for followers that lag.
    pub entries_kept: u64,
    /// Whether to put a known bug back.
    #[cfg(feature = "mutants")]
    pub mutant: Option<Mutant>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            request_timeout: Duration::from_secs(7),
            lost_link_timeout: Duration::from_secs(1),
            overload: OverloadPolicy::Shed,
            waiting_bytes_max: 64 << 20,
            backlog_bytes_max: 256 << 20,
            stall_timeout: Duration::from_secs(1),
            batch_bytes_max: 1 << 20,
            batch_delay_max: Duration::ZERO,
            snapshot_entries: 100_000,
            snapshot_bytes: 256 << 20,
            snapshot_chunk_bytes: 64 << 10,
            entries_kept: 5_000,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }
}

/// A known bug that the simulator must find.
#[cfg(feature = "mutants")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// What was forwarded to a leader that died is forwarded to the next one as well.
    ForwardTwice,
    /// Commands from timers wait for the next leader, like client requests.
    ForwardDue,
    /// What the replica meant for an earlier leadership is proposed or sent.
    IgnoresLeadership,
}

/// The status of a replica, for status pages and metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Status {
    /// The epoch that it takes part in.
    pub epoch: u64,
    /// Its role.
    pub role: Role,
    /// Who leads, as far as it knows.
    pub leader: Option<NodeId>,
    /// The last position known to be committed.
    pub committed: Position,
    /// The last position applied.
    pub applied: Position,
    /// Requests that wait for an answer.
    pub pending: usize,
}

/// The effects of a replica over machine `M`.
pub type Effects<M> = Vec<Effect<<M as StateMachine>::Response, <M as StateMachine>::Event>>;

/// The state machine's half of a member: the machine, and the clients' requests that wait for it.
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
    /// As it was reported last.
    protocol: ProtocolState,
    /// The position after the last proposal of this leadership.
    proposed_until: Position,
    /// Whether the machine was told that this member leads.
    leading: bool,
    /// Members to whom a link stands that carries requests.
    linked: SmallSet<NodeId>,
    /// Peers whose forwarded writes are dropped until they reconnect.
    closing_links: SmallSet<NodeId>,
    configuration: Configuration,

    unsent: UnsentRequests<M::Request>,
    /// The epoch whose leader gave back what was forwarded to it: it leads no more.
    given_back_in: Option<u64>,
    /// What this member gave back in this epoch. Go's members send it again as long as they take this one for the leader.
    given_back: BTreeSet<RequestId>,
    /// Bytes of backlog that were taken, and that the protocol's half has not been told of.
    taken_bytes: usize,
    due: TimerCommands<M::Request>,
    /// When the machine's timers ran out, while the protocol checks its own.
    check_asked_at: Option<Instant>,
    /// After a stall the machine's timers do not run out before this time.
    timers_rest_until: Instant,
    /// When a probe last came late.
    late_probe_at: Option<Instant>,
    changes: PendingMemberChanges<M::Request>,
    waiting: PendingWrites,
    reads: PendingReads<M::Query>,
    transfer: Option<LeaderTransfer>,
    /// The snapshot that the driver is saving.
    taking: Option<Snapshot>,
    /// What was applied since the last snapshot.
    since_snapshot: snapshot::SinceSnapshot,

    applying: ApplyQueue<M::Event>,
    /// Applied, but reported only with the next event, so that other work runs while the machine catches up.
    unreported_applied: Option<Position>,
    /// Bytes that were applied since a report was last put off.
    applied_bytes: usize,
    stopped: bool,
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// A member that starts with what it found on its disk: `machine` holds the newest snapshot (or nothing). `protocol` is the state of
    /// a new [`ProtocolRunner`]. `configuration` is the one in force at `machine.applied()`.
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
            machine,
            codec,
            now: Instant::ZERO,
            wall: WallTime::default(),
            role: Role::Follower { leader: None },
            leading: false,
            linked: SmallSet::new(),
            closing_links: SmallSet::new(),
            configuration,
            unsent: UnsentRequests::default(),
            given_back_in: None,
            given_back: BTreeSet::new(),
            changes: PendingMemberChanges::default(),
            taken_bytes: 0,
            due: TimerCommands::new(),
            check_asked_at: None,
            timers_rest_until: Instant::ZERO,
            late_probe_at: None,
            waiting: PendingWrites::default(),
            reads: PendingReads::default(),
            transfer: None,
            taking: None,
            since_snapshot: snapshot::SinceSnapshot::default(),
            applying: ApplyQueue::default(),
            unreported_applied: None,
            applied_bytes: 0,
            stopped: false,
        }
    }

    /// Takes one event and appends what follows from it to `effects`.
    pub fn handle(&mut self, now: Instant, wall: WallTime, event: Event<M, M::Request, M::Query>, effects: &mut Effects<M>) {
        if self.stopped {
            return;
        }
        // What a driver has gathered happens at one instant and is one turn, however many events it is.
        if now > self.now || matches!(event, Event::Timeout) {
            self.reads.begin_turn();
            self.applying.begin_turn();
        }
        (self.now, self.wall) = (now, wall);
        self.machine.tell_time(now, wall);
        let is_time = matches!(event, Event::Timeout);
        self.answer_ready(effects);
        if let Some(position) = self.unreported_applied.take() {
            effects.push(Effect::Command(ProtocolCommand::Applied(position)));
        }
        match event {
            Event::Timeout => {}
            Event::Report(report) => self.on_report(report, effects),
            Event::Requests(requests) => self.on_requests(requests, effects),
            Event::Queries(queries) => self.on_queries(queries, effects),
            Event::LocalQuery(token, query) => self.on_local_query(token, query, effects),
            Event::TakeSnapshot => self.begin_snapshot(effects),
            Event::SnapshotSaved(snapshot) => self.on_snapshot_saved(snapshot, effects),
            Event::Durable(snapshot) => effects.push(Effect::Command(ProtocolCommand::Durable(snapshot))),
            Event::Installed { snapshot, machine } => self.on_installed(snapshot, *machine, effects),
            Event::TellOfSessions(note) => self.tell_of_sessions(note, effects),
            Event::TransferLeadership { token, to } => self.on_transfer(token, to, effects),
        }
        if is_time {
            self.check_timers(effects);
        }
        self.continue_applying(effects);
        if !self.stopped {
            self.hand_over(effects);
        }
        self.refuse_overdue(effects);
        self.pass_barriers(effects);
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
        self.due_deadline().min(clients)
    }

    /// Whether queries that take turns ([`StateMachine::takes_turns`]) are to be refused for now, when it is theirs: the driver holds
    /// as much of answers as it can, and nobody takes them.
    pub fn shed_queries(&mut self, shedding: bool) {
        self.reads.shed(shedding);
    }

    /// What this member knows about itself.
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

    /// The cluster's members, as far as they are applied.
    pub fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// The state machine, to look at.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The state machine, for housekeeping that no command and no client could tell: what is replicated is changed by
    /// [`StateMachine::apply`] alone.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Stops this member, so that another replica can replace it. All waiting requests are refused, and later events are ignored.
    pub fn end(&mut self, effects: &mut Effects<M>) {
        self.refuse_all(effects);
        self.end_transfer(Answer::Refused(Refusal::LeaderChanged), effects);
        (self.protocol.serving, self.stopped) = (false, true);
        effects.push(Effect::Serving(false));
    }

    /// Whether a snapshot is being taken.
    pub fn takes_snapshot(&self) -> bool {
        self.taking.is_some()
    }

    /// What a snapshot of this moment would stand for.
    pub fn standing(&self) -> Snapshot {
        Snapshot { position: self.machine.applied(), configuration: self.configuration.clone() }
    }

    fn leader(&self) -> Option<NodeId> {
        self.role.leader(self.me)
    }

    /// The position of the next proposal, if proposals are accepted.
    fn next(&self) -> Option<Position> {
        self.protocol.accepts_from.map(|open| open.max(self.proposed_until))
    }

    fn on_report(&mut self, report: ProtocolReport, effects: &mut Effects<M>) {
        self.taken_bytes += report.backlog_bytes();
        if self.taken_bytes > self.options.backlog_bytes_max / TAKEN_NOTES_PER_BACKLOG {
            effects.push(Effect::Command(ProtocolCommand::TookReports(core::mem::take(&mut self.taken_bytes))));
        }
        match report {
            ProtocolReport::State(state) => self.on_state(state, effects),
            ProtocolReport::Role { leadership, epoch, role } => self.on_role(leadership, epoch, role, effects),
            ProtocolReport::Link { peer, is_up: true } => {
                self.linked.insert(peer);
                self.closing_links.remove(&peer);
            }
            ProtocolReport::Link { peer, is_up: false } => {
                self.linked.remove(&peer);
                if self.leader() == Some(peer) {
                    self.waiting.hurry_forwarded(self.now + self.options.lost_link_timeout);
                }
            }
            ProtocolReport::Apply(entries) => self.on_apply(entries, effects),
            ProtocolReport::ReadReady(id) => self.on_read_ready(id, effects),
            ProtocolReport::ReadDropped(id, reason) => self.on_read_dropped(id, reason, effects),
            ProtocolReport::TransferDropped(reason) => self.end_transfer(transfer::refusal(reason), effects),
            ProtocolReport::NotSent(requests) => self.on_not_sent(requests, effects),
            ProtocolReport::ForwardRefused(ids, reason) => self.refuse_forwarded(ids, reason, effects),
            ProtocolReport::ChangeJudged(judged) => self.on_change_judged(judged, effects),
            ProtocolReport::Told(from, note) => self.on_told(from, note, effects),
            ProtocolReport::Installing => self.on_install(),
            ProtocolReport::TimersChecked => self.on_timers_checked(),
            ProtocolReport::Probe(sent) => self.on_probe(sent, effects),
            ProtocolReport::Barrier => self.unsent.push_barrier(),
            ProtocolReport::Pinged => {}
        }
    }

    fn on_state(&mut self, state: ProtocolState, effects: &mut Effects<M>) {
        let served = core::mem::replace(&mut self.protocol, state).serving;
        if served && !state.serving {
            self.refuse_all(effects);
        }
        if served != state.serving {
            effects.push(Effect::Serving(state.serving));
        }
    }

    fn on_role(&mut self, leadership: u64, epoch: u64, role: Role, effects: &mut Effects<M>) {
        if epoch != self.epoch {
            self.given_back.clear();
        }
        (self.epoch, self.role) = (epoch, role);
        if core::mem::replace(&mut self.leadership, leadership) != leadership {
            (self.protocol.accepts_from, self.proposed_until) = (None, Position::ZERO);
            self.due.clear();
            if core::mem::take(&mut self.leading) {
                self.machine.abandon();
            }
        }
        self.note_leader_for_transfer(effects);
    }
}
