//! ZooKeeper's Fast Leader Election and Zab, as a pure function of messages and time.
//!
//! [`Zab`] is one server of an ensemble. It performs no I/O and reads no clock: a driver feeds it events ([`Input`]) and executes
//! the resulting actions ([`Output`]). The following driver runs three servers in memory:
//!
//! ```
//! use bytes::Bytes;
//! use consensus::{Configuration, Consensus, Input, Instant, NodeId, Output};
//! use std::collections::{BTreeMap, VecDeque};
//! use zab::{Config, Recovered, Zab};
//!
//! // The servers start with empty disks. After a restart, `Recovered` holds the persisted state.
//! let ids = [NodeId(1), NodeId(2), NodeId(3)];
//! let config = |id: NodeId| Config::new(id, Configuration::of(ids));
//! let mut servers = BTreeMap::from(ids.map(|id| (id, Zab::new(config(id), Recovered::default(), id.0, Instant::ZERO))));
//!
//! let (mut now, mut events, mut disk, mut applied) = (Instant::ZERO, VecDeque::new(), Vec::new(), Vec::new());
//! let mut command = Some(Bytes::from("hello"));
//! while applied.len() < 3 {
//!     // Wait for an event or until `deadline()`, when the next timer expires.
//!     let (id, input) = events.pop_front().unwrap_or_else(|| {
//!         let (deadline, id) = servers.iter().map(|(&id, zab)| (zab.deadline(), id)).min().unwrap();
//!         now = now.max(deadline);
//!         (id, Input::Timeout)
//!     });
//!     let zab = servers.get_mut(&id).unwrap();
//!     let mut outputs = Vec::new();
//!     zab.step(now, input, &mut outputs);
//!     for output in outputs {
//!         match output {
//!             // Write and fsync, then report `Persisted`. Until then `zab` withholds the messages that
//!             // depend on the write, such as ACKEPOCH and ACK.
//!             Output::Persist(persist) => {
//!                 let ticket = persist.ticket;
//!                 disk.push((id, persist));
//!                 events.push_back((id, Input::Persisted { ticket }));
//!             }
//!             // Send immediately and in order. The message does not depend on a pending write.
//!             Output::Send { to, message } => events.push_back((to, Input::Receive { from: id, message })),
//!             // Connect to the leader, then notify both ends.
//!             Output::Connect { peer, link } => {
//!                 events.push_back((id, Input::Connected { peer, link, incarnation: 0 }));
//!                 events.push_back((peer, Input::Connected { peer: id, link, incarnation: 0 }));
//!             }
//!             // Apply the committed transactions, then report `Applied`.
//!             Output::Apply { entries } => {
//!                 let position = entries.last().unwrap().position;
//!                 applied.extend(entries.into_iter().map(|entry| (id, entry.data)));
//!                 events.push_back((id, Input::Applied { position }));
//!             }
//!             // The other outputs cover disconnects, reads, log fetches, snapshots and status.
//!             _ => {}
//!         }
//!     }
//!     // Propose on the leader. `next()` returns `Some` once its epoch is established.
//!     if zab.next().is_some() && let Some(command) = command.take() {
//!         events.push_back((id, Input::Propose { commands: vec![command] }));
//!     }
//! }
//! applied.sort();
//! assert_eq!(applied, ids.map(|id| (id, Bytes::from("hello"))));
//! ```
//!
//! `examples/three_servers.rs` adds a leader crash, failover and recovery from disk.
//!
//! The crate implements Flavio Junqueira, Benjamin Reed and Marco Serafini, "Zab: High-performance broadcast for primary-backup
//! systems" (2011; cited as Zab paper) in the variant that ZooKeeper has used since 3.4 ("Zab 1.0", cited by class and method),
//! so it interoperates with Java servers.
//!
//! ```text
//!   phase 0   election          find the most recent history          3888, notifications
//!   phase 1   discovery         a quorum accepts the next epoch       2888, FOLLOWERINFO … ACKEPOCH
//!   phase 2   synchronization   a quorum adopts the leader's history  2888, DIFF | TRUNC | SNAP … NEWLEADER, UPTODATE
//!   phase 3   broadcast         PROPOSAL, ACK, COMMIT                 2888
//! ```
//!
//! The entry point is [`Consensus::step`]. A step handles expired timers, then its input. It emits entries to apply, completed
//! reads, at most one write, and the messages that do not depend on a pending write. Other messages are withheld in `disk` until
//! their write is durable, so the driver can execute every output immediately.
//!
//! In addition to the contracts of [`Output`] and [`Input`], a Zab driver must:
//!
//! - Open election links on demand, and quorum links only on `Output::Connect`.
//! - Report a failed connection attempt as `Input::Disconnected`.
//! - Close the link on `Output::Disconnect` and deliver no further messages from it. Reporting this disconnect is optional.
//! - Write the log entries of a `Persist` before its hard state, or both atomically.
//! - Complete a `Fetch` for a peer only after the link has accepted all earlier data. Otherwise a slow learner would exhaust
//!   memory.
//! - Stop reading from peers while [`Zab::needs_backpressure`] is true, for the same reason.
//!
//! Source layout:
//!
//! | Module | Purpose |
//! |---|---|
//! | `role`, `rejection` | role transitions; backoff after repeated rejection by a leader |
//! | `election`, `vote` | Fast Leader Election |
//! | `lead`, `leader_timers` | leader-side discovery and synchronization; timeouts and pings |
//! | `learner`, `sync` | the leader's per-learner state; learner synchronization |
//! | `broadcast`, `pacing`, `slow_disk` | proposals and commits; backpressure; limits on the local disk's lag |
//! | `follow`, `catch_up` | learner-side discovery; synchronization and broadcast |
//! | `poll`, `heartbeat`, `suspicion` | reachability of peers; failure detection on the leader and on learners |
//! | `master`, `observe` | observer masters; master selection |
//! | `apply`, `forward` | applying entries; forwarding session messages and client writes |
//! | `read`, `read_only` | linearizable reads (`sync`); reads without a leader |
//! | `confirm` | confirming leadership without waiting for the log |
//! | `unleased` | keeping sessions alive for servers that cannot confirm their leader |
//! | `history`, `disk` | the in-memory log tail; pending writes and withheld messages |
//! | `lists` | quorums during a membership change by rolling restart |
//! | `memberships` | quorums and leadership transfer during dynamic reconfiguration |
//! | `repair` | voting and recovery after the loss of the history |
//! | `transfer` | leadership transfer on request |
//! | `decision`, `reason` | decision events and their reasons |
//! | `invariant` | single-server invariants |

#![no_std]
#![forbid(unsafe_code)]
#![warn(missing_docs)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod apply;
mod broadcast;
mod catch_up;
mod config;
mod confirm;
mod decision;
mod disk;
mod election;
mod follow;
mod former_names;
mod forward;
mod heartbeat;
mod history;
mod invariant;
mod lead;
mod leader_timers;
mod learner;
mod lists;
mod master;
mod memberships;
mod message;
mod mutant;
mod observe;
mod pacing;
mod pause;
mod poll;
mod read;
mod read_only;
mod reason;
mod rejection;
mod repair;
mod role;
mod slow_disk;
mod status;
mod suspicion;
mod sync;
mod transfer;
mod unleased;
mod vote;

pub use config::{Config, Recovered};
pub use decision::Decision;
pub use former_names::{Believed, Beside, Dismissal, Downfall, ElectionEndReason, Leaving, Reconfiguration, Step, Sync};
pub use memberships::{Membership, ReconfigInfo, ReconfigSetup};
pub use message::{Message, Notification, Packet, State};
#[cfg(feature = "mutants")]
pub use mutant::{MembershipMutant, Mutant, RepairMutant};
pub use observe::ObserverConfig;
pub use reason::{DropLearnerReason, EpochPhase, FinalizeWaitEndReason, LeaveReason, StepDownReason, SyncMode};
pub use status::LearnerStatus;
pub use vote::Vote;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use apply::PendingReadForApply;
use broadcast::packet_to;
use consensus::{
    Consensus, DropReason, Dropped, FetchRecipient, HardState, Input, Instant, LinkKind, MonitoredLeader, NodeId, Output,
    Position, Rng, SideMessage, SmallMap, SmallSet, Ticket,
};
use core::mem;
use disk::PersistTracker;
use election::Looking;
use history::LogTail;
use lists::ServerLists;
use memberships::Memberships;
use observe::MasterSearch;
use poll::Polls;
use read_only::ReadOnlyMode;
use rejection::RejoinBackoff;
use role::{EarlyLearner, RoleState};
use suspicion::LeaderHealth;
use sync::PendingLogRead;
use transfer::ClientDrain;
use unleased::UnleasedServers;

type ZabOutput = Output<Message, Decision>;

/// Maximum epoch. The epoch is the upper half of a zxid, which Java compares as a signed integer.
const EPOCH_MAX: u64 = i32::MAX as u64;
/// Maximum plausible lead of a peer's epoch over ours. An election raises the epoch only slightly.
const EPOCH_JUMP_MAX: u64 = 1 << 24;

/// Maximum number of timer passes per step. Zero timeouts would otherwise cause an infinite loop.
const TIMER_PASSES_MAX: usize = 16;

/// One server of a ZooKeeper ensemble. Its driver steps it through [`Consensus`].
#[derive(Clone, Debug)]
pub struct Zab {
    config: Config,
    mutant: Option<mutant::MembershipMutant>,
    repair_mutant: Option<mutant::RepairMutant>,
    observer_config: ObserverConfig,
    read_only: ReadOnlyMode,
    lists: ServerLists,
    /// `Some` if dynamic reconfiguration is enabled.
    memberships: Option<Memberships>,
    rng: Rng,
    /// Time of the last step.
    now: Instant,
    /// When this server last detected a process pause.
    resumed_at: Instant,
    /// Whether the driver runs a failure detector.
    has_detector: bool,
    /// Whether the driver has stopped reading from peers.
    has_backpressure: bool,

    // Persistent state; see `disk`.
    /// acceptedEpoch: the last epoch accepted in discovery.
    accepted: u64,
    /// currentEpoch: the epoch of the last leader whose history this server adopted.
    current: u64,
    history: LogTail,
    disk: PersistTracker,
    /// False if the database may have lost data.
    trusted: bool,
    /// An upper bound of the lost history; see `repair`.
    repair_bound: Option<Position>,
    /// The newest durable snapshot.
    snapshot: Position,

    role: RoleState,
    /// Whether this server votes and may lead. Recomputed at the start of each election.
    is_voter: bool,
    /// Cached result of `is_participant()`, updated together with `is_voter`.
    is_participant: bool,
    /// The logical clock.
    round: i64,
    /// The winning vote of the last election, and its round.
    vote: Vote,
    vote_round: i64,
    /// Voters whose election port refused the connection.
    refused: SmallSet<NodeId>,
    polls: Polls,
    /// Backoff for the previous leader, if it rejected this server.
    rejoin_backoff: Option<RejoinBackoff>,
    /// The followers that this observer has tried as its master.
    master_search: Option<MasterSearch>,
    /// Initial vote for the election that follows a leadership transfer.
    successor_vote: Option<Vote>,
    /// Whether a leadership transfer waits for the driver to drain its clients.
    driver_drains: bool,
    client_drain: ClientDrain,
    /// The next epoch that this server proposes must exceed this value. Raised when a peer cannot follow because it accepted a
    /// later epoch.
    epoch_floor: u64,
    /// Learners that connected before the leader was known.
    early: SmallMap<NodeId, EarlyLearner>,

    committed: Position,
    applied: Position,
    /// The last entry of the in-flight `Output::Apply`.
    applying: Option<Position>,
    /// The in-flight log read for the state machine.
    apply_fetch: Option<PendingReadForApply>,
    /// Counter for learner connection ids, which keep a stale response from reaching a new connection.
    connections: u64,
    /// In-flight log reads for peers.
    peer_fetches: SmallMap<NodeId, PendingLogRead>,
    /// Peers that are receiving a snapshot.
    snapshots_in_flight: SmallSet<NodeId>,
    /// Position of the snapshot being installed.
    installing: Option<Position>,
    /// Touched sessions and their timeouts, to report in the next ping reply.
    touched: BTreeMap<i64, i32>,
    /// Position in the last ping. Cleared when a second reply has carried the touched sessions.
    pinged: Option<Position>,
    unleased: UnleasedServers,

    /// Epoch and role last reported to the driver.
    reported_role: (u64, consensus::Role),
    /// Network outputs of the current step.
    outbox: Vec<ZabOutput>,
    /// Other outputs of the current step.
    out: Vec<ZabOutput>,
}

impl Zab {
    /// Creates a server in the LOOKING state from its recovered data.
    ///
    /// `seed` is used only to randomize observer reconnects. Use a different seed for each server.
    ///
    /// # Panics
    ///
    /// Panics if `recovered` is inconsistent: `tail` must end at `last`, and `snapshot` must not exceed `last`.
    pub fn new(config: Config, recovered: Recovered, seed: u64, now: Instant) -> Zab {
        Zab::start(config, recovered, None, seed, now)
    }

    fn start(config: Config, recovered: Recovered, repair_bound: Option<Position>, seed: u64, now: Instant) -> Zab {
        let Recovered { promise, snapshot, last, tail, before, trusted } = recovered;
        let memberships = config
            .reconfiguration
            .as_ref()
            .map(|reconfiguration| Memberships::new(reconfiguration, promise, repair_bound.unwrap_or(last), &tail));
        let history = LogTail::new(before, tail);
        assert_eq!(history.last(), last, "recovered tail must end at the last log position");
        assert!(snapshot <= last, "snapshot {snapshot} is past the last position {last}");
        // The epoch files may be missing (Java recreates them from the last zxid). currentEpoch may also lag the log after a
        // crash between the two fsyncs; the stored currentEpoch remains authoritative in that case.
        let accepted = promise.epoch.max(promise.current).max(last.epoch);
        let earlier = if config.has_mutation(mutant::Mutant::OnlyOneListCounts) { Vec::new() } else { config.earlier.clone() };
        let lists = ServerLists::new(config.id, config.configuration.clone(), earlier);
        let mut zab = Zab {
            is_voter: false,
            is_participant: false,
            lists,
            memberships,
            config,
            mutant: None,
            observer_config: ObserverConfig::default(),
            read_only: ReadOnlyMode::disabled(now),
            rng: Rng::new(seed),
            now,
            resumed_at: Instant::ZERO,
            has_detector: false,
            has_backpressure: false,
            accepted,
            current: promise.current,
            disk: PersistTracker::new(last),
            history,
            trusted,
            repair_bound,
            repair_mutant: None,
            snapshot,
            role: RoleState::Looking(Looking::new(now)),
            round: 0,
            vote: Vote::NONE,
            vote_round: 0,
            refused: SmallSet::new(),
            polls: Polls::default(),
            rejoin_backoff: None,
            master_search: None,
            successor_vote: None,
            driver_drains: false,
            client_drain: ClientDrain::None,
            epoch_floor: 0,
            early: SmallMap::new(),
            committed: snapshot,
            applied: snapshot,
            applying: None,
            apply_fetch: None,
            connections: 0,
            peer_fetches: SmallMap::new(),
            snapshots_in_flight: SmallSet::new(),
            installing: None,
            touched: BTreeMap::new(),
            pinged: None,
            unleased: UnleasedServers::default(),
            // The role that a replica assumes before the first `ChangeRole`.
            reported_role: (accepted, consensus::Role::Follower { leader: None }),
            outbox: Vec::new(),
            out: Vec::new(),
        };
        zab.update_quorum_config();
        zab.update_voter_status();
        zab
    }
}

impl Consensus for Zab {
    type Message = Message;
    type Decision = Decision;

    fn step(&mut self, now: Instant, input: Input<Message>, out: &mut Vec<ZabOutput>) {
        mem::swap(&mut self.out, out);
        self.now = self.now.max(now);
        self.detect_pause();
        self.check_timers();
        match input {
            Input::Timeout => {}
            Input::Receive { from, message } => {
                self.receive(from, message);
                self.clear_reconfig_info();
            }
            Input::Connected { peer, link, .. } => self.on_connected(peer, link),
            Input::Disconnected { peer, link, how } => self.on_disconnected(peer, link, how),
            Input::Propose { commands } => self.on_propose(commands),
            Input::Read { id } => self.on_read(id),
            Input::Persisted { ticket } => self.on_persisted(ticket),
            Input::Applied { position } => self.on_applied(position),
            Input::Fetched { reader: FetchRecipient::Machine, entries } => self.on_fetched_for_apply(entries),
            Input::Fetched { reader: FetchRecipient::Peer(peer), entries } => self.on_fetched_for_peer(peer, entries),
            Input::SnapshotTaken { snapshot, .. } => self.on_snapshot_taken(&snapshot),
            Input::SnapshotSent { to, delivered } => self.on_snapshot_sent(to, delivered),
            Input::SnapshotArrived { from, message } => self.on_snapshot_arrived(from, message),
            Input::Installed { snapshot } => self.on_installed(snapshot),
            Input::Tell { to, note } => self.on_tell(to, note),
            Input::Reconfigure { .. } => {
                self.out.push(Output::Drop { what: Dropped::Reconfiguration, reason: DropReason::Unsupported });
            }
            Input::TransferLeadership { to } => self.on_transfer_request(to),
        }
        self.finish_step();
        mem::swap(&mut self.out, out);
        if cfg!(debug_assertions) {
            self.check();
        }
    }

    fn enable_failure_detector(&mut self) {
        self.has_detector = true;
    }

    fn monitored_leader(&self) -> Option<MonitoredLeader> {
        self.leader_with_heartbeats()
    }

    fn suspect_leader(&mut self, now: Instant, out: &mut Vec<ZabOutput>) {
        if self.monitored_leader().is_some() {
            self.set_leader_health(LeaderHealth::Unreachable);
        }
        self.step(now, Input::Timeout, out);
    }

    fn deadline(&self) -> Instant {
        let role = match &self.role {
            RoleState::Looking(looking) => self.looking_deadline(looking).min(self.read_only.deadline(self.now)),
            RoleState::Leading(leading) => self.leading_deadline(leading).min(leading.transfer_deadline()),
            RoleState::Following(following) => self.following_deadline(following),
        };
        role.min(self.early_deadline()).min(self.poll_deadline())
    }

    fn next(&self) -> Option<Position> {
        self.next_position()
    }

    fn is_sure(&self) -> bool {
        // After a pause, wait for ping replies, which carry the followers' session keep-alives.
        let has_resumed = self.resumed_at == Instant::ZERO || self.now.since(self.resumed_at) >= self.config.tick / 2;
        has_resumed && !self.awaits_lease_reports()
    }

    fn needs_backpressure(&self) -> bool {
        Zab::needs_backpressure(self)
    }

    fn set_backpressure(&mut self, has_backpressure: bool) {
        Zab::set_backpressure(self, has_backpressure);
    }

    fn keeps_sessions_alive(&self) -> bool {
        self.has_detached_servers()
    }

    fn epoch(&self) -> u64 {
        self.accepted
    }

    fn committed(&self) -> Position {
        self.committed
    }

    fn serving(&self) -> bool {
        self.is_serving()
    }
}

impl Zab {
    fn check_timers(&mut self) {
        self.check_election_timers();
        self.check_leader_timers();
        self.check_learner_timers();
        self.check_poll_timer();
        self.expire_early_learners();
    }

    fn receive(&mut self, from: NodeId, message: Message) {
        if from == self.id() {
            return;
        }
        match message {
            Message::Notification(notification) => self.on_notification(from, notification),
            Message::Packet(packet) => match &mut self.role {
                RoleState::Leading(leading) if leading.learners.contains_key(&from) => {
                    if let Some(learner) = leading.learners.get_mut(&from) {
                        learner.last_contact = self.now;
                        learner.heartbeats.unanswered = 0;
                    }
                    self.on_learner_packet(from, packet);
                }
                RoleState::Following(following) if following.leader == from => {
                    self.on_leader_contact();
                    self.on_leader_packet(from, packet);
                }
                RoleState::Following(following) if following.hosted.observers.contains_key(&from) => {
                    self.on_observer_packet(from, packet)
                }
                _ => self.on_first_packet(from, packet),
            },
        }
    }

    fn on_learner_packet(&mut self, from: NodeId, packet: Packet) {
        match packet {
            Packet::AckEpoch { current, last } => self.on_ack_epoch(from, current, last),
            Packet::Ack { position } => self.on_ack(from, position),
            Packet::Ping { last, touched } => self.on_ping_reply(from, last, touched),
            Packet::Revalidate(note) => self.on_revalidate(from, note),
            Packet::Request(request) => {
                self.credit_forwarded(from, request.len());
                self.on_side_message(from, SideMessage::Request(Vec::from([(consensus::EntryKind::Command, request)])));
            }
            Packet::SyncRequest => self.on_sync_request(from),
            _ => self.drop_learner(from, DropLearnerReason::Nonsense { what: "received a leader-only packet from a learner" }),
        }
    }

    fn on_leader_packet(&mut self, from: NodeId, packet: Packet) {
        let RoleState::Following(following) = &self.role else { return };
        if matches!(following.stage, follow::Stage::Connecting { .. }) {
            return;
        }
        match packet {
            Packet::LeaderInfo { epoch } => self.on_leader_info(epoch),
            Packet::Diff { upto } => self.on_diff(upto),
            Packet::Truncate { to } => self.on_truncate(to),
            Packet::NewLeader { epoch } => self.on_new_leader(epoch),
            Packet::UpToDate => self.on_up_to_date(),
            Packet::Proposal { entry } => self.on_proposal(entry),
            Packet::Commit { position } => self.on_commit(position),
            Packet::Inform { entry } => self.on_inform(entry),
            Packet::Ping { last, touched } => self.on_ping(last, &touched),
            Packet::Revalidate(note) => self.on_revalidate(from, note),
            Packet::Sync => self.on_sync(from),
            Packet::Activate { position } => self.on_activate(position),
            Packet::Snapshot { .. } => self.stop_following(LeaveReason::Nonsense { what: "received SNAP without snapshot data" }),
            Packet::LearnerInfo { .. }
            | Packet::AckEpoch { .. }
            | Packet::Ack { .. }
            | Packet::Request(_)
            | Packet::SyncRequest => {
                self.stop_following(LeaveReason::Nonsense { what: "received a learner-only packet from the leader" })
            }
        }
    }

    /// Handles a packet from a peer that believes that this server is its leader.
    fn on_first_packet(&mut self, from: NodeId, packet: Packet) {
        let Packet::LearnerInfo { accepted, observer, config_version } = packet else {
            // A late packet from a closed connection.
            return self.explain(Decision::Nonsense { from, what: "sender is neither the leader nor a connected learner" });
        };
        match &self.role {
            RoleState::Leading(_) => self.on_learner_info(from, packet),
            RoleState::Following(_) if observer && self.is_observer_master() => {
                self.on_observer_info(from, accepted, config_version)
            }
            // Our election may finish slightly after the learner's, or the learner may be first to see a reconfig that makes us
            // the leader.
            RoleState::Looking(_) | RoleState::Following(_) if self.may_lead_soon() => {
                let early = self.early.get_or_insert_with(from, || EarlyLearner { since: self.now, info: None });
                early.info = Some(packet);
            }
            _ => self.reject_learner(from, DropLearnerReason::DoesNotLead),
        }
    }

    /// Whether this server may soon lead: a peer that treats it as leader may have newer information.
    fn may_lead_soon(&self) -> bool {
        self.is_voter && !self.is_repairing() && (self.memberships.is_some() || matches!(self.role, RoleState::Looking(_)))
    }

    fn on_connected(&mut self, peer: NodeId, link: LinkKind) {
        match (link, &self.role) {
            (LinkKind::Election, _) => self.on_election_link(peer),
            (LinkKind::Quorum, RoleState::Following(following)) if following.leader == peer => self.on_leader_connected(),
            (LinkKind::Quorum, RoleState::Following(_)) if !self.may_lead_soon() && !self.is_observer_master() => {
                self.reject_learner(peer, DropLearnerReason::DoesNotLead)
            }
            (LinkKind::Quorum, _) => {
                self.remove_learner(peer);
                self.early.insert(peer, EarlyLearner { since: self.now, info: None });
            }
            (LinkKind::Peer, _) => {}
        }
    }

    fn on_disconnected(&mut self, peer: NodeId, link: LinkKind, loss: consensus::LinkLoss) {
        if link == LinkKind::Quorum {
            // The driver reports nothing about a closed connection, so no result will come for a snapshot that was being sent.
            self.snapshots_in_flight.remove(&peer);
        }
        match (link, &self.role) {
            (LinkKind::Election, _) => self.on_election_link_lost(peer, loss),
            (LinkKind::Quorum, RoleState::Following(following)) if following.leader == peer => self.on_leader_disconnected(loss),
            (LinkKind::Quorum, _) => {
                self.early.remove(&peer);
                self.remove_learner(peer);
            }
            _ => {}
        }
    }

    /// Removes a disconnected learner. Its ACKs no longer count, because it may later have to truncate those entries.
    fn remove_learner(&mut self, peer: NodeId) {
        // Discard packets queued for the old connection.
        self.outbox.retain(|out| !matches!(out, Output::Send { to, message: Message::Packet(_) } if *to == peer));
        self.disk.remove_peer(peer);
        self.on_learner_lost(peer, false);
        self.role.remove_learner(peer);
    }

    fn early_deadline(&self) -> Instant {
        self.early.values().map(|early| early.since + self.config.connect_timeout()).min().unwrap_or(Instant::NEVER)
    }

    /// Disconnects early learners that have waited for as long as a Java learner retries its connection.
    fn expire_early_learners(&mut self) {
        let waited = self.config.connect_timeout();
        let expired = self.early.iter().filter(|(_, early)| self.now.since(early.since) >= waited);
        for peer in expired.map(|(&peer, _)| peer).collect::<Vec<_>>() {
            self.reject_learner(peer, DropLearnerReason::CameTooEarly { waited });
        }
    }

    /// Resumes the work that was waiting for the writes up to `ticket`.
    fn on_persisted(&mut self, ticket: Ticket) {
        for (to, packet) in self.disk.on_persisted(self.now, ticket) {
            self.outbox.push(packet_to(to, packet));
        }
        self.leader_on_persisted();
        self.learner_on_persisted();
    }

    /// Advances derived state and emits the step's outputs in order.
    fn finish_step(&mut self) {
        self.unpin_disconnected_lists();
        self.prune_lists();
        self.step_down_if_replaced();
        self.advance_transfer();
        // A deadline of the new role may already have expired: a server elected during a disk stall must step down.
        self.check_looking_voters();
        for _ in 0..TIMER_PASSES_MAX {
            if self.deadline() > self.now {
                break;
            }
            self.check_timers();
        }
        self.read_only.on_step(self.is_serving(), self.now);
        self.advance_apply();
        self.send_up_to_date();
        self.measure_staleness();
        self.update_unleased();
        self.release_revalidations();
        self.release_reads();
        self.report_role();
        let hard_state = HardState { epoch: self.accepted, current: self.current, vote: None, committed: 0 };
        if let Some(persist) = self.disk.flush(self.now, hard_state) {
            self.out.push(Output::Persist(persist));
        }
        self.out.append(&mut self.outbox);
        self.shrink_history();
    }

    fn send(&mut self, to: NodeId, packet: Packet) {
        self.outbox.push(packet_to(to, packet));
    }

    /// Sends a packet once `until` is on disk.
    fn send_after(&mut self, until: Ticket, to: NodeId, packet: Packet) {
        if self.disk.is_synced(until) {
            self.send(to, packet);
        } else {
            self.disk.withhold(until, to, packet);
        }
    }

    fn explain(&mut self, decision: Decision) {
        self.out.push(Output::Explain(decision));
    }
}
