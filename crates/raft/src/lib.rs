//! Raft, as a pure function of messages and time.
//!
//! **To run a replicated service, use the `raft-node` crate** (`docs/raft-node.md`), which adds the WAL, the network and the event
//! loop. Use this crate directly to supply your own I/O.
//!
//! # Drive a member
//!
//! [`Raft`] is one member of a cluster. It performs no I/O and reads no clock. A driver feeds it events ([`Input`]) and executes
//! the resulting actions ([`Output`]):
//!
//! 1. Create the member with [`Raft::new`].
//! 2. Call [`step`](Consensus::step) for each event, and with [`Input::Timeout`] at the [`deadline`](Consensus::deadline).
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
//! let (mut now, mut events, mut disk, mut applied) = (Instant::ZERO, VecDeque::new(), Vec::new(), Vec::new());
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
//! The implementation follows Diego Ongaro and John Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014; cited
//! as §), and Ongaro's thesis "Consensus: Bridging Theory and Practice" (cited as thesis §), with etcd's extensions. [`Message`]
//! is equivalent to etcd's messages, so a member can run in a mixed cluster with etcd.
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
//! All inputs go through [`Consensus::step`]. A step handles expired timers, then its input. It then emits, in order: a role
//! change, at most one write, the messages that do not depend on a pending write, entries to apply, and reads that are ready.
//! Other messages are held in `disk` until their write is synced, so the driver can execute every output immediately.
//!
//! # Source layout
//!
//! | module | purpose |
//! |---|---|
//! | `role` | per-role state |
//! | `election`, `vote` | campaigning; granting votes |
//! | `check_quorum` | stepping down without contact with a quorum, or without replication to one |
//! | `lease` | vote leases and read leases |
//! | `replicate`, `progress` | the leader's side of replication; per-follower progress |
//! | `append` | the follower's side of replication |
//! | `lost_entries`, `abstain` | rejoining after the disk has lost entries, or also votes |
//! | `pause`, `slow_disk` | handling of process pauses and slow disks |
//! | `repair` | voting after the state machine was lost |
//! | `commit` | committing and applying entries |
//! | `read` | linearizable reads |
//! | `members`, `change` | quorums; membership changes |
//! | `commit_sharing` | sharing the commit index when no leader can be elected |
//! | `transfer`, `snapshot` | leadership transfer; snapshots for lagging followers |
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
mod change;
mod check_quorum;
mod commit;
mod commit_sharing;
mod config;
mod decision;
mod disk;
mod election;
mod former_names;
mod forward;
mod invariant;
mod lease;
mod log;
mod lost_entries;
mod members;
mod message;
mod pause;
mod progress;
mod read;
mod repair;
mod replicate;
mod retention;
mod rivals;
mod role;
mod slow_disk;
mod snapshot;
mod status;
mod transfer;
mod vote;

pub use config::{Config, Recovered};
pub use decision::{CampaignReason, Decision, Ineligibility, StepDownReason, VoteKind, VoteRejection};
pub use former_names::{Ballot, Downfall, Pace, Refusal, Unfit, Why};
pub use members::Joint;
pub use message::{Body, Message};
pub use progress::{Progress, ReplicationMode};

use abstain::Abstention;
use alloc::vec::Vec;
use consensus::{
    Configuration, Consensus, DropReason, Dropped, HardState, Input, Instant, MonitoredLeader, NodeId, Output, Position, Rng,
    SmallMap, SmallSet, Snapshot, Ticket,
};
use core::mem;
use disk::PersistTracker;
use log::Log;
use members::Members;
use read::LocalReads;
use repair::Witness;
use replicate::Peers;
use role::{FollowerState, Role};
use vote::VoteRequest;

type RaftOutput = Output<Message, Decision>;

/// Maximum valid term or index. Leaves enough headroom that additions cannot overflow.
const TERM_OR_INDEX_MAX: u64 = 1 << 62;
/// Maximum term that is accepted unconditionally. Elections never reach it, and a cluster pushed there by a bogus message keeps
/// working.
const UNCHECKED_TERM_MAX: u64 = 1 << 61;
/// Maximum term increase per message above `UNCHECKED_TERM_MAX`, so that one bogus message cannot exhaust the remaining terms.
const TERM_JUMP_MAX: u64 = 1 << 32;

/// One member of a Raft cluster. The driver steps it through [`Consensus`] and inspects it through the accessors.
#[derive(Clone, Debug)]
pub struct Raft {
    config: Config,
    rng: Rng,
    /// Time of the last step.
    now: Instant,
    /// Time at which this member last detected that it had been paused.
    resumed_at: Instant,

    // Persistent state: see `disk`.
    term: u64,
    vote: Option<NodeId>,
    log: Log,
    disk: PersistTracker,

    role: Role,
    /// Membership as of the last applied change.
    members: Members,
    /// Last time at which this member led, or had contact with a leader whose term has a committed entry.
    leader_seen_at: Instant,
    /// Last time at which this member sent its commit position to all voters.
    commit_shared_at: Instant,
    /// The last leader that this member followed, unless it has since taken part in an election.
    silent_leader: Option<NodeId>,
    /// This member has granted a pre-vote, and starts none before this time.
    withdrawn_until: Instant,
    /// With lease reads, this member grants no vote before this time.
    vote_lease_until: Instant,
    abstention: Option<Abstention>,
    /// Upper bound on the entries that the log has lost.
    lost: Option<Position>,
    /// See [`Raft::set_leader_eligible`].
    unfit: SmallSet<NodeId>,
    /// See [`Raft::set_accepts_bound_proposals`].
    binding_peers: SmallSet<NodeId>,
    /// Target and deadline of a transfer request that was forwarded to the leader.
    forwarded_transfer: Option<(NodeId, Instant)>,
    witness: Option<Witness>,

    applied: u64,
    /// Last index of the `Output::Apply` in flight.
    applying: Option<u64>,
    /// See [`Consensus::enable_early_apply`].
    early_apply_bytes_max: Option<usize>,

    reads: LocalReads,
    peers: Peers,

    /// The newest snapshot.
    snapshot: Snapshot,
    /// The snapshot being installed.
    installing: Option<Snapshot>,

    /// Term and role of the last `Output::ChangeRole`.
    reported_role: (u64, consensus::Role),
    /// Outgoing messages of the current step.
    outbox: Vec<(NodeId, Message)>,
    /// Outputs of the current step.
    out: Vec<RaftOutput>,
}

impl Raft {
    /// Starts a member at `now` from its recovered state.
    ///
    /// `seed` determines election timeouts and ReadIndex contexts. Use a different seed for every member and every start: equal
    /// timeouts split the vote, and a reused context lets a stale response match a new request.
    ///
    /// # Panics
    ///
    /// If `recovered` is inconsistent: `base <= applied <= last` must hold, and `terms` must cover the log.
    pub fn new(config: Config, recovered: Recovered, seed: u64, now: Instant) -> Raft {
        let Recovered { promise: hard_state, base, terms, last, applied, configuration } = recovered;
        assert!(
            base.index <= applied.index && applied.index <= last,
            "log {base}..={last} does not contain the applied position {applied}"
        );
        let mut rng = Rng::new(seed);
        let reads = LocalReads::new(config.id, rng.draw());
        let committed = hard_state.committed.max(applied.index).min(last);
        let follower = FollowerState {
            leader: None,
            last_contact: now,
            election_at: Instant::NEVER,
            campaign_reason: None,
            leader_resigned: false,
            lost_quorum: false,
            deferred_campaign: None,
            deferred_pre_votes: SmallMap::new(),
        };
        let mut raft = Raft {
            // Wait out any lease granted before the restart. A member at term 0 cannot have granted one.
            vote_lease_until: if hard_state.epoch > 0 || config.abstains { now + config.election_timeout } else { now },
            rng,
            now,
            resumed_at: Instant::ZERO,
            term: hard_state.epoch,
            vote: hard_state.vote,
            log: Log::new(base, terms, last, committed),
            disk: PersistTracker::new(last, hard_state.committed),
            role: Role::Follower(follower),
            snapshot: Snapshot { position: applied, configuration: configuration.clone() },
            members: Members::Simple(configuration),
            leader_seen_at: now,
            commit_shared_at: now,
            silent_leader: None,
            withdrawn_until: Instant::ZERO,
            abstention: config.abstains.then(|| Abstention::new(now)),
            lost: None,
            unfit: SmallSet::new(),
            binding_peers: SmallSet::new(),
            early_apply_bytes_max: None,
            config,
            forwarded_transfer: None,
            witness: None,
            applied: applied.index,
            applying: None,
            reads,
            peers: Peers::default(),
            installing: None,
            reported_role: (hard_state.epoch, consensus::Role::Follower { leader: None }),
            outbox: Vec::new(),
            out: Vec::new(),
        };
        raft.become_follower(None);
        if raft.is_sole_voter() {
            // A sole voter has no leader to wait for.
            raft.schedule_campaign(now, None);
        }
        raft.reported_role = (raft.term, raft.role.public());
        raft
    }
}

impl Consensus for Raft {
    type Message = Message;
    type Decision = Decision;

    fn step(&mut self, now: Instant, input: Input<Message>, out: &mut Vec<RaftOutput>) {
        self.run_step(now, out, |raft| raft.on_input(input));
    }

    fn reconfigure(&mut self, now: Instant, configuration: Configuration, out: &mut Vec<RaftOutput>) {
        self.change_members(now, Members::Simple(configuration), out);
    }

    fn enable_early_apply(&mut self, backlog_bytes_max: usize) {
        self.early_apply_bytes_max = Some(backlog_bytes_max);
    }

    fn durable(&self) -> Position {
        self.log.position(self.disk.synced()).unwrap_or(self.log.base())
    }

    fn binds_forwarded_writes(&self) -> bool {
        self.leader().is_some_and(|leader| self.binds_proposals_to(leader))
    }

    fn monitored_leader(&self) -> Option<MonitoredLeader> {
        let Role::Follower(following) = &self.role else { return None };
        let id = following.leader.filter(|_| self.config.uses_early_election())?;
        let interval = self.config.heartbeat_interval.max(self.config.election_timeout / 10);
        Some(MonitoredLeader { id, last_contact: following.last_contact, interval })
    }

    fn suspect_leader(&mut self, now: Instant, out: &mut Vec<RaftOutput>) {
        self.run_step(now, out, Raft::on_leader_suspected);
    }

    fn deadline(&self) -> Instant {
        let transfer = self.forwarded_transfer.map_or(Instant::NEVER, |(_, until)| until);
        let due = self.role_deadline().min(transfer).min(self.read_deadline());
        // A member can start as a non-voter, without a timer, while the entries that make it a voter are still unapplied.
        if due == Instant::NEVER && self.is_apply_ready() { self.now } else { due.min(self.commit_sharing_deadline()) }
    }

    fn next(&self) -> Option<Position> {
        let leading = self.role.leading()?;
        let accepts_proposals =
            leading.transfer.is_none() && leading.replication.uncommitted_bytes() < self.config.uncommitted_bytes_max;
        // Another leader may have been elected during a pause.
        let still_leader = self.now >= self.pause_grace_until() || self.last_quorum_contact(leading) >= Some(self.resumed_at);
        // The next step would start a transfer, and drop the proposal.
        (accepts_proposals && still_leader && !self.is_disk_overdue())
            .then(|| Position::new(self.term, self.log.last().index + 1))
    }

    fn is_sure(&self) -> bool {
        // Clients could not get through during the pause either. They retry within this time.
        self.resumed_at == Instant::ZERO || self.now.since(self.resumed_at) >= self.config.election_timeout
    }

    fn serving(&self) -> bool {
        !self.is_witness()
    }

    fn epoch(&self) -> u64 {
        self.term
    }

    fn committed(&self) -> Position {
        self.log.position(self.log.committed()).unwrap_or(self.log.base())
    }

    fn log_held_after(&self) -> u64 {
        self.retain_after()
    }
}

impl Raft {
    fn run_step(&mut self, now: Instant, out: &mut Vec<RaftOutput>, handler: impl FnOnce(&mut Raft)) {
        mem::swap(&mut self.out, out);
        self.now = self.now.max(now);
        self.detect_pause();
        self.check_timers();
        handler(self);
        self.finish_step();
        mem::swap(&mut self.out, out);
        self.check_after_step();
    }

    fn on_input(&mut self, input: Input<Message>) {
        match input {
            Input::Timeout => {}
            Input::Receive { from, message } => self.receive(from, message),
            Input::Connected { peer, incarnation, .. } => {
                self.on_follower_connected(peer, incarnation);
                self.resend_vote_request(peer);
                self.share_commit_if_witness(peer);
            }
            Input::Disconnected { peer, how, .. } => {
                self.on_follower_disconnected(peer);
                self.on_leader_link_lost(peer, how);
            }
            Input::Propose { commands } => self.on_propose(commands),
            Input::Read { id } => self.on_read(id),
            Input::Persisted { ticket } => self.on_persisted(ticket),
            Input::Applied { position } => self.on_applied(position),
            Input::Fetched { reader, entries } => self.on_fetched(reader, entries),
            Input::SnapshotTaken { snapshot, cut } => self.on_snapshot_taken(snapshot, cut),
            Input::SnapshotSent { to, delivered } => self.on_snapshot_sent(to, delivered),
            Input::SnapshotArrived { from, message } => self.snapshot_arrived(from, message),
            Input::Installed { snapshot } => self.on_installed(snapshot),
            Input::Tell { to, note } => self.on_tell(to, note),
            Input::Reconfigure { change } => self.on_reconfigure(change),
            Input::TransferLeadership { to } => self.on_local_transfer_request(to),
        }
    }

    /// Applies the term rules common to all messages (§5.1), then dispatches the message.
    fn receive(&mut self, from: NodeId, message: Message) {
        let Message { term, body } = message;
        if from == self.id() {
            return;
        }
        if !self.is_plausible_term(term) {
            self.explain(Decision::Nonsense { from, what: "implausibly high term" });
            // A bogus message may have pushed the peer slightly above the limit. Move up to the limit so that the terms can
            // converge.
            if self.term < UNCHECKED_TERM_MAX && term <= TERM_OR_INDEX_MAX {
                self.adopt_term(UNCHECKED_TERM_MAX, from);
            }
            return;
        }
        match body {
            // These messages are exempt from the term rules.
            Body::Propose { proposals } => return self.on_forwarded(from, term, proposals),
            Body::ReadIndex { context } => return self.on_read_index(from, term, context),
            Body::Refused { previous: 0, hint } if term == 0 => return self.on_shared_commit(from, hint),
            Body::TransferLeadership { to } if term <= self.term => return self.on_transfer_leadership(from, to),
            // Snapshots must arrive through `SnapshotArrived`.
            Body::InstallSnapshot { .. } => {
                return self.explain(Decision::Nonsense { from, what: "snapshot message without snapshot data" });
            }
            _ if term == 0 => return self.explain(Decision::Nonsense { from, what: "missing term" }),
            _ => {}
        }
        if let Some(request) = as_vote_request(from, term, &body) {
            let bypasses_lease = matches!(body, Body::RequestVote { transfer: true, .. });
            return self.receive_vote_request(request, bypasses_lease);
        }
        let granted_pre_vote = matches!(body, Body::PreVote { granted: true });
        if granted_pre_vote {
            // A granted pre-vote echoes the requested future term, which must not be adopted.
            if term == self.term + 1 {
                self.on_vote_response(from, VoteKind::Pre, true);
            }
            return;
        }
        if term > self.term {
            self.adopt_term(term, from);
        } else if term < self.term {
            if matches!(body, Body::Append { .. } | Body::Heartbeat { .. }) {
                self.on_stale_leader(from, term);
            }
            return;
        }
        self.dispatch(from, body);
    }

    /// Handles a message of the current term.
    fn dispatch(&mut self, from: NodeId, body: Body) {
        let is_leader = self.role.leading().is_some();
        match body {
            Body::Append { .. } | Body::Heartbeat { .. } if !self.may_lead(from) => {
                self.explain(Decision::Nonsense { from, what: "this term already has a different leader" });
            }
            Body::Append { previous, entries, commit } => self.on_append(from, previous, entries, commit),
            Body::Heartbeat { commit, context } => self.on_heartbeat(from, commit, context),
            Body::Appended { upto } if is_leader => self.on_appended(from, upto),
            Body::Refused { previous, hint } if is_leader => self.on_append_rejected(from, previous, hint),
            Body::HeartbeatAck { context } if is_leader => self.on_heartbeat_ack(from, &context),
            Body::Appended { .. } | Body::Refused { .. } | Body::HeartbeatAck { .. } => self.on_late_follower_response(),
            Body::PreVote { granted } => self.on_vote_response(from, VoteKind::Pre, granted),
            Body::Vote { granted } => self.on_vote_response(from, VoteKind::Real, granted),
            Body::ReadIndexReady { context, index } => {
                self.on_commit_confirmed(&context, index);
                self.reads.on_response(self.now, from, &context, index);
            }
            Body::TransferLeadership { to } => self.on_transfer_leadership(from, to),
            Body::TimeoutNow => self.on_timeout_now(from),
            // Handled before terms were compared.
            Body::RequestPreVote { .. }
            | Body::RequestVote { .. }
            | Body::InstallSnapshot { .. }
            | Body::Propose { .. }
            | Body::ReadIndex { .. } => {}
        }
    }

    fn receive_vote_request(&mut self, request: VoteRequest, bypasses_lease: bool) {
        if request.term < self.term {
            return self.on_stale_vote_request(request);
        }
        if self.abstains() {
            let VoteRequest { candidate, term, kind, .. } = request;
            return self.explain(Decision::RefusedVote { candidate, ballot: kind, term, because: VoteRejection::Abstains });
        }
        if request.term > self.term {
            self.release_lease_of(request.candidate);
            if let Some(because) = self.lease().filter(|_| !bypasses_lease) {
                return self.on_vote_request_in_lease(request, because);
            }
            if request.kind == VoteKind::Real {
                self.adopt_term(request.term, request.candidate);
            }
        } else if let Some(because @ VoteRejection::PromisedBefore { .. }) = self.lease()
            && self.vote.is_none()
            && !bypasses_lease
        {
            // A read lease outlasts its term, which a late rejection or a WAL repair may have ended (thesis §6.4.1).
            return self.on_vote_request_in_lease(request, because);
        }
        if request.kind == VoteKind::Real {
            self.on_rival_candidate(request);
        }
        self.on_vote_request(request);
    }

    /// Handles a fully received snapshot. It does not count as leader contact, because the transfer may have outlasted the
    /// sender's leadership.
    fn snapshot_arrived(&mut self, from: NodeId, message: Message) {
        let Body::InstallSnapshot { snapshot } = message.body else {
            self.explain(Decision::Nonsense { from, what: "snapshot data with a non-snapshot message" });
            return self.drop_request(Dropped::Snapshot, DropReason::Unsupported);
        };
        let position = snapshot.position;
        if !self.is_plausible_term(message.term) || position.index > TERM_OR_INDEX_MAX || position.epoch > message.term {
            return self.reject_snapshot(from, position.index, DropReason::Stale);
        }
        if message.term > self.term {
            self.adopt_term(message.term, from);
        }
        if message.term < self.term {
            // A snapshot contains only committed entries, so it is valid in any term (§5.4.3). Its sender is not treated as the
            // leader.
            self.on_stale_leader(from, message.term);
            if self.role.leading().is_some() {
                // A leader already has all committed entries, and must keep its log for those that it commits.
                return self.reject_snapshot(from, position.index, DropReason::Stale);
            }
        } else if !self.may_lead(from) {
            return self.reject_snapshot(from, position.index, DropReason::Stale);
        }
        self.install_snapshot(from, snapshot);
    }

    fn is_plausible_term(&self, term: u64) -> bool {
        term <= UNCHECKED_TERM_MAX.max(self.term.saturating_add(TERM_JUMP_MAX)).min(TERM_OR_INDEX_MAX)
    }

    /// Whether `from` can be the leader of this term, as far as this member knows (Election Safety, §5.2).
    fn may_lead(&self, from: NodeId) -> bool {
        self.leader().is_none_or(|leader| leader == from)
    }

    /// Resumes the work that was waiting for the writes up to `ticket`.
    fn on_persisted(&mut self, ticket: Ticket) {
        let released = self.disk.on_persisted(ticket, self.now);
        self.outbox.extend(released);
        self.end_abstention();
        self.count_own_vote();
        self.advance_commit();
        self.shrink_cache();
    }

    /// Emits the step's outputs in their documented order.
    fn finish_step(&mut self) {
        if self.role.leading().is_some() {
            self.leader_seen_at = self.now;
        }
        self.share_commit_if_due();
        self.leave_joint();
        self.advance_reads();
        self.advance_abstention();
        self.check_lost_entries();
        let current = (self.term, self.role.public());
        if current != self.reported_role {
            self.reported_role = current;
            self.out.push(Output::ChangeRole { epoch: current.0, role: current.1 });
        }
        let committed = self.disk.persistable_commit(self.log.committed());
        self.persist_commit_of_change(committed);
        let hard_state = HardState { epoch: self.term, current: 0, vote: self.vote, committed };
        if let Some(persist) = self.disk.flush(self.now, hard_state) {
            self.out.push(Output::Persist(persist));
        }
        for (to, message) in self.outbox.drain(..) {
            self.out.push(Output::Send { to, message });
        }
        self.advance_apply();
        self.release_reads();
    }

    /// Sends a message in the current term, once the term is durable.
    fn send(&mut self, to: NodeId, body: Body) {
        self.send_at(self.term, to, body, self.disk.hard_state_ticket());
    }

    /// Sends a message once the write `until` is durable.
    fn send_at(&mut self, term: u64, to: NodeId, body: Body, until: Ticket) {
        let message = Message { term, body };
        if self.disk.is_synced(until) {
            self.outbox.push((to, message));
        } else {
            self.disk.withhold(until, to, message);
        }
    }

    /// Sends a message that has no term and does not depend on persistent state.
    fn send_without_term(&mut self, to: NodeId, body: Body) {
        self.outbox.push((to, Message { term: 0, body }));
    }

    fn explain(&mut self, decision: Decision) {
        self.out.push(Output::Explain(decision));
    }

    fn drop_request(&mut self, what: Dropped, reason: DropReason) {
        self.out.push(Output::Drop { what, reason });
    }
}

fn as_vote_request(candidate: NodeId, term: u64, body: &Body) -> Option<VoteRequest> {
    let (last, kind) = match *body {
        Body::RequestPreVote { last } => (last, VoteKind::Pre),
        Body::RequestVote { last, .. } => (last, VoteKind::Real),
        _ => return None,
    };
    Some(VoteRequest { candidate, term, last, kind })
}
