//! ZooKeeper's Fast Leader Election and Zab, as a pure function of messages and time.
//!
//! For a replicated service that does not need ZooKeeper's protocol, use the `raft-node` crate
//! (`crates/raft-node/README.md`), which includes storage and networking.
//!
//! # Drive a server
//!
//! [`Zab`] is one server of an ensemble. It performs no I/O and reads no clock: a driver feeds it
//! events ([`Input`]) and executes the resulting actions ([`Output`]):
//!
//! 1. Create the server with [`Zab::new`].
//! 2. Call [`step`](Consensus::step) for each event, and with [`Input::Timeout`] at the
//!    [`deadline`](Consensus::deadline).
//! 3. Submit commands with [`Input::Propose`] while [`next`](Consensus::next) is `Some`.
//!
//! [`Consensus`] groups its other methods by feature. This driver runs three servers in memory:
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
//! In addition to the contracts of [`Output`] and [`Input`], a Zab driver must:
//!
//! - Open election links on demand, and quorum links only on `Output::Connect`.
//! - Report a failed connection attempt as `Input::Disconnected`.
//! - Close the link on `Output::Disconnect` and deliver no further messages from it. Reporting this
//!   disconnect is optional.
//! - Write the log entries of a `Persist` before its hard state, or both atomically.
//! - Complete a `Fetch` for a peer only after the link has accepted all earlier data. Otherwise a
//!   slow learner would exhaust memory.
//! - Stop reading from peers while [`Zab::needs_backpressure`] is true, for the same reason.
//!
//! # Design
//!
//! The crate implements Flavio Junqueira, Benjamin Reed and Marco Serafini, "Zab: High-performance
//! broadcast for primary-backup systems" (2011; cited as Zab paper) in the variant that ZooKeeper
//! has used since 3.4 ("Zab 1.0", cited by class and method), so it interoperates with Java
//! servers.
//!
//! ```text
//!   phase 0   election          find the most recent history          3888, notifications
//!   phase 1   discovery         a quorum accepts the next epoch       2888, FOLLOWERINFO … ACKEPOCH
//!   phase 2   synchronization   a quorum adopts the leader's history  2888, DIFF | TRUNC | SNAP … NEWLEADER, UPTODATE
//!   phase 3   broadcast         PROPOSAL, ACK, COMMIT                 2888
//! ```
//!
//! The entry point is [`Consensus::step`]. A step handles expired timers, then its input. It emits
//! entries to apply, completed reads, at most one write, and the messages that do not depend on a
//! pending write. Other messages are withheld in `disk` until their write is durable, so the driver
//! can execute every output immediately.
//!
//! # ZooKeeper's protocol and the trait
//!
//! This section maps ZooKeeper's wire protocol to the inputs and outputs of [`Consensus`], which
//! Raft also implements.
//!
//! ## Links
//!
//! ZooKeeper has two links per pair of servers, `LinkKind::{Election, Quorum}`; Raft has one. Zab
//! requires FIFO links that fail as a whole, so no message from a link is delivered after its
//! `Input::Disconnected`. As in Raft, `LinkLoss::Refused` shortens an election.
//!
//! ## Election (port 3888)
//!
//! | ZooKeeper | Trait |
//! |---|---|
//! | Notification | `Send`/`Receive` of `Message::Notification` with `Notification { state, vote, round }`. `Vote: Ord` is the election rule |
//! | Notification timeout, backoff | `deadline()` and `Input::Timeout` |
//! | finalizeWait | The same. It ends early after `Disconnected { link: Election, cause: Refused }` for every silent voter, except a leader that has just failed |
//! | Poll (Quorate only) | A notification for which `is_poll()` is true. A transport that queues only the newest notification should queue polls separately |
//! | Failure detection (Quorate only) | After `enable_failure_detector()`, the leader sends `Packet::HEARTBEAT`, and learners report it in `monitored_leader()`. `suspect_leader()` polls the voters. A driver that stops reading from peers calls `Zab::set_backpressure` |
//! | LOOKING → FOLLOWING, LEADING, OBSERVING | `ChangeRole` with `Role::Follower { leader }`, `Role::Leader` or `Role::Learner { leader }`. LOOKING is `Role::Candidate` |
//!
//! ## Discovery and synchronization (port 2888)
//!
//! | ZooKeeper | Trait |
//! |---|---|
//! | A learner connects | `Output::Connect { link: Quorum }`, then `Input::Connected` |
//! | FOLLOWERINFO, OBSERVERINFO | `Send`. acceptedEpoch is `HardState::epoch` |
//! | LEADERINFO(newEpoch) | `Receive`, then `Persist { hard_state: epoch := newEpoch }`. ACKEPOCH waits until that ticket is `Persisted` |
//! | ACKEPOCH | `Send`. currentEpoch is `HardState::current`, and the last zxid is a `Position` |
//! | DIFF + PROPOSAL, COMMIT | The leader sends from memory, or from its log after `Fetch { reader: Peer }`. The learner emits `Persist { append }` |
//! | TRUNC | The learner emits `Persist { append: Append { after, entries: [] } }` |
//! | SNAP | The leader emits `SendSnapshot` with its latest durable snapshot. The learner receives `SnapshotArrived` and stages it |
//! | NEWLEADER | After SNAP, the learner emits an atomic `InstallSnapshot { snapshot, entries }` and receives `Installed`. In all cases it then emits `Persist { hard_state: current := newEpoch, append }` under one ticket, which syncs the log before the epoch. The ACK waits for that ticket |
//! | UPTODATE | `ChangeRole { epoch, Follower { leader } }` was already emitted. `Apply` outputs begin, and `serving()` becomes true |
//!
//! ## Broadcast
//!
//! | ZooKeeper | Trait |
//! |---|---|
//! | REQUEST | The follower's replica submits `SendSideMessage { to: leader, note: SideMessage::Request }`, and the leader emits `SideMessageReceived`. Its replica calls `StateMachine::prepare` with the zxid from `next()`, and submits `Propose`. Failed writes also get a zxid |
//! | PROPOSAL, ACK | `Send`. The follower's ACK waits until its ticket is persisted |
//! | COMMIT, INFORM | `Apply` |
//! | PING with touched sessions | The protocol generates heartbeats. Sessions travel as `SendSideMessage`/`SideMessageReceived` with `SideMessage::Sessions` in the next PING response, and reach the leader's `StateMachine::on_session_message` |
//! | REVALIDATE and its response | `SendSideMessage`/`SideMessageReceived` with `SideMessage::Sessions`. The leader logs the session's move, which it gets from `StateMachine::take_session_request` |
//! | SYNC | `Input::Read`, then `ReadReady`. A follower sends SYNC and waits for the response. The leader waits for outstanding proposals, and for a quorum to confirm its leadership |
//! | Observer master | `Zab::with_observing`. An observer's `Connect`, `Role::Learner` and `observer_master()` refer to a follower. The follower's driver listens while `is_observer_master()` is true. The protocol relays all traffic without involving the follower's replica |
//! | Session expiry | `StateMachine::due` on the leader, replicated as closeSession. While `Consensus::keeps_sessions_alive` is true, the replica touches all of `StateMachine::session_timeouts` |
//! | zxid rollover | `next()` returns `None` when the counter is exhausted, and the leader steps down |
//!
//! `StateMachine::lead` restarts session timers in a new epoch. `on_step_down` discards state that
//! was prepared against outstanding changes.
//!
//! # Source layout
//!
//! | Module | Purpose |
//! |---|---|
//! | `dispatch`, `outputs` | routing of inputs and timers; the order of outputs |
//! | `role`, `rejection` | role transitions, and the parts that each role may use; backoff after repeated rejection by a leader |
//! | `election`, `vote` | Fast Leader Election |
//! | `lead`, `leader_timers` | leader-side discovery and synchronization; timeouts and pings |
//! | `links`, `learner`, `sync` | incoming quorum links; the leader's per-learner state; learner synchronization |
//! | `broadcast`, `pacing`, `slow_disk` | proposals and commits; backpressure; limits on the local disk's lag |
//! | `follow`, `catch_up` | learner-side discovery; synchronization and broadcast |
//! | `poll`, `heartbeat`, `suspicion` | reachability of peers; failure detection on the leader and on learners |
//! | `master`, `observe` | observer masters; master selection |
//! | `apply`, `forward` | applying entries; forwarding session messages and client writes |
//! | `read`, `read_only` | linearizable reads (`sync`); reads without a leader |
//! | `confirm` | confirming leadership without waiting for the log |
//! | `unleased` | keeping sessions alive for servers that cannot confirm their leader |
//! | `log`, `history`, `disk` | epochs and history; the in-memory log tail; pending writes and withheld messages |
//! | `ensemble`, `lists` | voters and quorums; joint quorums during a membership change by rolling restart |
//! | `lists::split`, `separation` | server lists that keep no quorum of the previous voters: growth, shrink or split |
//! | `ensemble::memberships` | quorums and leadership transfer during dynamic reconfiguration |
//! | `repair` | voting and recovery after the loss of the history |
//! | `forgotten`, `empty_quorum` | voting after a wiped or reverted disk |
//! | `divergence`, `epoch_history` | a leader that lacks a committed transaction |
//! | `transfer` | leadership transfer on request |
//! | `decision`, `reason` | decision events and their reasons |
//! | `invariant` | single-server invariants |
//!
//! # Differences from Java
//!
//! COMPATIBILITY.md has those that affect a migration. These are the others:
//!
//! | | Java 3.9.3 | Quorate |
//! |---|---|---|
//! | The leader is unreachable or hung | Followers wait for `syncLimit` or `initLimit` | They leave as soon as a quorum suspects it. An established Java leader keeps `syncLimit` |
//! | The leader's followers are silent | It steps down after `syncLimit` | After 2 s with `tickTime=2000`. Java followers keep `syncLimit` |
//! | The leader votes in a new election, or its election port refuses connections | Followers wait for `syncLimit` or `initLimit` | Followers leave after one tick of silence |
//! | The best candidate reaches some voters, but no quorum | Is elected repeatedly, and never leads | Withdraws, so that Quorate servers elect another whose log is as recent as a quorum's. A Java candidate still blocks the election |
//! | The best candidate's quorum port is blocked | Is elected repeatedly, and never leads | Withdraws after 2 s. Quorate voters also give up on a Java candidate |
//! | A server considers itself elected, but its voters elect another | It and its followers wait for `initLimit` | If it received their votes and no quorum connects, it restarts the election after half a second |
//! | A peer sends a worse vote in the same election round | No reply | Replies with the better vote, which the peer may have missed |
//! | A server finds no leader | Resends its vote with a backoff of up to `fastleader.maxNotificationInterval` | Also polls its peers, at least every 750 ms at `tickTime=2000`. Java logs a poll as a notification of round 0 |
//! | A server joins a leader of an earlier round, and cannot connect | Repeats its round, and ignores a leader that its first vote elected | Votes in a new round |
//! | A learner's disk is slow | A follower is dropped if an ACK is `syncLimit` late. An observer queues without limit | It stays while its disk makes progress and it lags by less than 128 MiB (observer: 256 MiB) |
//! | A follower joins while writes are uncommitted | Sends them before NEWLEADER. A Java 3.8.0 follower then fails, retries, and may log them twice (ZOOKEEPER-4394) | Sends them after NEWLEADER |
//! | Transactions from the leader | Up to `jute.maxbuffer` | Up to that or 64 MiB, whichever is larger |
//! | `reconfig` needs a follower that has just become an observer | Accepted, and may never commit | NEWCONFIGNOQUORUM |
//! | A server joins during an uncommitted `reconfig` | Announces the new membership as committed, which can lose acknowledged writes | Waits for the commit, but adopts a later membership that peers announce during an election |
//! | `reconfig` after data directories were restored | Ignored while its zxid is below the membership's version | Takes effect: a Quorate leader starts an epoch above that version |
//! | No observer master is available | The observer retries forever | It connects to the leader after `initLimit`, or at once if a pending `reconfig` makes it a voter |
//! | An observer is ahead of its observer master | The follower truncates the observer's log | A follower waits until it has caught up. An observer leaves a Java follower that would truncate its log |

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
mod dispatch;
mod divergence;
mod election;
mod empty_epoch;
mod empty_quorum;
mod ensemble;
mod epoch_history;
mod fallback;
mod follow;
mod forgotten;
mod forward;
mod heartbeat;
mod history;
mod invariant;
mod lead;
mod leader_timers;
mod learner;
mod links;
mod lists;
mod log;
mod master;
mod message;
mod observe;
mod outputs;
mod pacing;
mod pause;
mod poll;
mod read;
mod read_only;
mod reason;
mod rejection;
mod repair;
mod role;
mod separation;
mod slow_disk;
mod status;
mod suspicion;
mod sync;
mod transfer;
mod unleased;
mod vote;

pub use config::{Config, Recovered};
pub use decision::Decision;
pub use ensemble::memberships::{Membership, ReconfigInfo, ReconfigSetup};
pub use epoch_history::EpochHistory;
pub use forgotten::PeerReport;
pub use lists::KeptVoters;
pub use message::{Message, Notification, Packet, State};
pub use observe::ObserverConfig;
pub use reason::{
    DropLearnerReason, EpochPhase, FinalizeWaitEndReason, LeaveReason, StepDownReason, SyncMode,
};
pub use separation::SplitDecision;
pub use status::LearnerStatus;
pub use vote::Vote;

use alloc::vec::Vec;
use apply::Applier;
use consensus::{
    Configuration, Consensus, HardState, Input, Instant, MonitoredLeader, NodeId, Output, Position,
    Rng,
};
use core::time::Duration;
use election::{ElectionState, Looking, Reachability};
use ensemble::Ensemble;
use ensemble::memberships::Memberships;
use forgotten::LossDetector;
use links::LearnerLinks;
use log::Log;
use observe::MasterSelector;
use outputs::Outputs;
use poll::Polls;
use read_only::ReadOnlyMode;
use role::RoleState;
use suspicion::LeaderHealth;
use transfer::Handover;
use unleased::UnleasedServers;

type ZabOutput = Output<Message, Decision>;

/// Maximum epoch. The epoch is the upper half of a zxid, which Java compares as a signed integer.
const EPOCH_MAX: u64 = i32::MAX as u64;
/// Maximum plausible lead of a peer's epoch over ours. An election raises the epoch only slightly.
const EPOCH_JUMP_MAX: u64 = 1 << 24;
/// Maximum [epoch floor](Zab::set_epoch_floor) that is plausible for every peer, even an empty one.
pub const EPOCH_FLOOR_MAX: u64 = 3 << 29;

/// One server of a ZooKeeper ensemble. Its driver steps it through [`Consensus`].
#[derive(Clone, Debug)]
pub struct Zab {
    /// Time of the last step.
    now: Instant,
    /// When this server last detected a process pause.
    resumed_at: Instant,
    /// Whether the driver runs a failure detector.
    has_detector: bool,
    rng: Rng,
    role: RoleState,
    ensemble: Ensemble,
    log: Log,
    applier: Applier,
    read_only: ReadOnlyMode,
    election_state: ElectionState,
    polls: Polls,
    masters: MasterSelector,
    links: LearnerLinks,
    handover: Handover,
    unleased: UnleasedServers,
    /// `None` unless the driver stores peer records.
    loss_detector: Option<LossDetector>,
    out: Outputs,
}

impl Zab {
    /// Creates a server in the LOOKING state from its recovered data.
    ///
    /// `seed` is used only to randomize observer reconnects. Use a different seed for each server.
    ///
    /// # Panics
    ///
    /// Panics if `recovered` is inconsistent: `tail` must end at `last`, and `snapshot` must not
    /// exceed `last`.
    pub fn new(config: Config, recovered: Recovered, seed: u64, now: Instant) -> Zab {
        Zab::start(config, recovered, None, seed, now)
    }

    /// Creates a server whose history is corrupt. It starts with an empty state machine, and gets a
    /// snapshot from a leader.
    ///
    /// `hard_state.epoch` must be intact. `hard_state.current` and `bound` must be at or beyond the
    /// lost currentEpoch and last transaction. If that transaction is unknown, pass the last
    /// possible zxid of the epoch.
    ///
    /// The repair ends with the first `Persist` after `Input::Installed` whose hard state has two
    /// equal epochs. Until that write is durable, the driver must use this constructor at every
    /// restart.
    pub fn repairing(
        config: Config,
        hard_state: HardState,
        bound: Position,
        seed: u64,
        now: Instant,
    ) -> Zab {
        let recovered = Recovered { hard_state, trusted: false, ..Recovered::default() };
        // Java names a snapshot after the start of an epoch, which every server of that
        // currentEpoch has reached.
        let is_implied = bound == Position::new(hard_state.current, 0);
        Zab::start(
            config,
            recovered,
            Some(if is_implied { Position::ZERO } else { bound }),
            seed,
            now,
        )
    }

    fn start(
        config: Config,
        recovered: Recovered,
        repair_bound: Option<Position>,
        seed: u64,
        now: Instant,
    ) -> Zab {
        let memberships = config.reconfiguration.as_ref().map(|setup| {
            Memberships::new(
                setup,
                recovered.hard_state,
                repair_bound.unwrap_or(recovered.last),
                &recovered.tail,
            )
        });
        let log = Log::new(recovered, repair_bound);

        Zab {
            now,
            resumed_at: Instant::ZERO,
            has_detector: false,
            rng: Rng::new(seed),
            role: RoleState::Looking(Looking::new(now)),
            ensemble: Ensemble::new(config, memberships, &log),
            applier: Applier::new(log.snapshot()),
            out: Outputs::new(log.accepted()),
            log,
            read_only: ReadOnlyMode::disabled(now),
            election_state: ElectionState {
                round: 0,
                vote: Vote::NONE,
                vote_round: 0,
                rejoin_backoff: None,
                interrupted_sync: None,
                has_snapshot_timed_out: false,
                reachability: Reachability::default(),
                is_first_election: true,
            },
            polls: Polls::default(),
            masters: MasterSelector::default(),
            links: LearnerLinks::default(),
            handover: Handover::default(),
            unleased: UnleasedServers::default(),
            loss_detector: None,
        }
    }

    /// Configures observer connections. Call before the first step.
    #[must_use]
    pub fn with_observing(mut self, config: ObserverConfig) -> Zab {
        self.ensemble.observer_config = config;
        self
    }

    /// Enables read-only mode after `delay` without a leader; `None`, the default, disables it. To
    /// be called before the first step.
    ///
    /// In that mode `Output::Apply` delivers the log that was recovered at startup, including
    /// uncommitted transactions. If a leader discards them, `Output::InstallSnapshot` replaces the
    /// state machine before the server is `serving()` again.
    #[must_use]
    pub fn with_read_only_after(mut self, delay: Option<Duration>) -> Zab {
        self.read_only.set_delay(delay);
        self
    }

    /// Enables [`keeps_sessions_alive`](consensus::Consensus::keeps_sessions_alive). Call before
    /// the first step.
    ///
    /// `has_leases` promises that this server stops responding to a session in time unless the
    /// leader confirms its quorum. Without this call, peers assume that it does not. `timeout_max`
    /// is the maximum session timeout.
    #[must_use]
    pub fn with_sessions(mut self, has_leases: bool, timeout_max: Duration) -> Zab {
        self.unleased.enable(self.now, has_leases, timeout_max);
        self
    }

    /// Sets the floor of a restored history, which may lack epochs that clients have seen. If this
    /// server leads before it has synchronized with another leader, it proposes an epoch above
    /// `floor`. Peers need not agree on the floor, because only the leader's applies. Zero, the
    /// default, removes it. Peers may reject a floor above [`EPOCH_FLOOR_MAX`].
    pub fn set_epoch_floor(&mut self, floor: u64) {
        self.ensemble.restore_floor = floor;
    }

    /// Makes leadership transfers wait for this server's clients. The driver must then call
    /// [`take_drain_request`](Zab::take_drain_request) after its steps. Call before the first step.
    #[must_use]
    pub fn with_client_drain(mut self) -> Zab {
        self.handover.driver_drains = true;
        self
    }

    /// Sets a forwarded request that becomes a transaction without effect. Call before the first
    /// step.
    ///
    /// A leader outputs it as if a learner had sent it, when a [Java server](Zab::set_peer_is_java)
    /// with uncommitted transactions joins an epoch that has none yet. Without this call, that
    /// server gets TRUNC, and may keep those transactions in its tree.
    #[must_use]
    pub fn with_empty_write(mut self, request: bytes::Bytes) -> Zab {
        self.links.empty_write = Some(request);
        self
    }

    /// Records the server lists that a peer uses, starting with its current list. While lists
    /// differ, a quorum must satisfy every list that its members use. Takes effect at the next
    /// step.
    ///
    /// Needed only for membership changes by rolling restart: the driver sends
    /// [`configuration`](Zab::configuration) and
    /// [`previous_configurations`](Zab::previous_configurations) with each notification. Ignored if
    /// dynamic reconfiguration is enabled.
    pub fn record_peer_configurations(&mut self, server: NodeId, lists: &[Configuration]) {
        self.ensemble.record_peer_configurations(&self.log, server, lists);
    }

    /// Records whether a peer is a Java server, which opens its quorum port only after it has won
    /// an election. Its voters then retry refused connections for an additional
    /// [`Config::finalize_wait`]. Applies until the election link to the peer changes.
    ///
    /// A learner with uncommitted transactions of an earlier epoch gets SNAP instead of TRUNC,
    /// unless it is known not to be Java.
    pub fn set_peer_is_java(&mut self, server: NodeId, is_java: bool) {
        self.polls.set_java(server, is_java);
    }

    /// Reports whether the driver has stopped reading from its peers. Meanwhile, failure detection
    /// ignores their silence; syncLimit and initLimit still apply.
    pub fn set_backpressure(&mut self, has_backpressure: bool) {
        self.polls.has_backpressure = has_backpressure;
    }

    /// Reports that the pending writes cannot complete for now, as on a full disk. The next step
    /// acts as if they had been stalled for syncLimit, so that this server's clients move at once.
    pub fn report_blocked_disk(&mut self) {
        self.log.disk.backdate(self.ensemble.config.sync_timeout(), self.now);
    }

    /// Reports that the driver delays the state machine. For two seconds from the last step, the
    /// leader then proposes only as fast as this server applies. Takes effect at the next step.
    ///
    /// A Java leader ignores this, and an observer master does not pass it on.
    pub fn pace_writes(&mut self) {
        let until = self.now + pacing::PACING_TIME;
        match &mut self.role {
            RoleState::Leading(leading) => leading.paced_until = until,
            RoleState::Following(following) => following.paced_until = until,
            RoleState::Looking(_) => {}
        }
    }

    /// Supplies the metadata of an incoming message. Call it just before the step that delivers the
    /// message.
    pub fn receive_reconfig_info(&mut self, info: ReconfigInfo) {
        self.ensemble.receive_reconfig_info(info);
    }

    /// Returns `true` once per leadership transfer. The driver then admits no more writes until
    /// this server has stopped serving, and calls [`on_clients_drained`](Zab::on_clients_drained)
    /// when the pending ones have completed.
    pub fn take_drain_request(&mut self) -> bool {
        self.role.is_serving(self.applied()) && self.handover.take_drain_request()
    }

    /// Reports that no client of this server has a pending write. Takes effect at the next step.
    pub fn on_clients_drained(&mut self) {
        self.handover.on_clients_drained();
    }
}

impl Consensus for Zab {
    type Message = Message;
    type Decision = Decision;

    fn step(&mut self, now: Instant, input: Input<Message>, out: &mut Vec<ZabOutput>) {
        self.out.begin_step(out);
        self.now = self.now.max(now);
        // Detect a pause before the timers run, or every peer would appear to have timed out.
        if pause::detect_pause(
            &mut self.role,
            &self.ensemble,
            &mut self.log.disk,
            &mut self.out,
            self.now,
            self.resumed_at,
        ) {
            self.resumed_at = self.now;
        }

        self.assess_loss();
        self.check_timers();
        self.dispatch(input);
        self.finish_step();

        self.out.end_step(out);
        self.check_after_step();
    }

    fn enable_failure_detector(&mut self) {
        self.has_detector = true;
    }

    fn enable_early_apply(&mut self, backlog_bytes_max: usize) {
        self.applier.early_bytes_max = Some(backlog_bytes_max);
    }

    fn durable(&self) -> Position {
        self.log.disk.synced()
    }

    /// A request is valid only on its connection, which ends with the leader's epoch.
    fn binds_forwarded_writes(&self) -> bool {
        true
    }

    fn monitored_leader(&self) -> Option<MonitoredLeader> {
        let RoleState::Following(following) = &self.role else { return None };
        following.leader_with_heartbeats(self.config())
    }

    fn suspect_leader(&mut self, now: Instant, out: &mut Vec<ZabOutput>) {
        if self.monitored_leader().is_some() {
            self.monitor(|monitor| monitor.set_leader_health(LeaderHealth::Unreachable));
        }
        self.step(now, Input::Timeout, out);
    }

    fn deadline(&self) -> Instant {
        let config = self.config();
        let log = &self.log;
        let now = self.now;
        let role = match &self.role {
            RoleState::Looking(looking) => election::looking_deadline(looking, config, log, now)
                .min(self.read_only.deadline(now)),
            // A peer's server lists can change between steps.
            RoleState::Leading(leading)
                if leader_timers::blocked_voter(leading, &self.ensemble, now).is_some() =>
            {
                now
            }
            RoleState::Leading(leading) => {
                leader_timers::leading_deadline(leading, config, log, now)
                    .min(leading.transfer_deadline())
            }
            RoleState::Following(following) => following.deadline(config, log, now),
        };

        let polls = self.polls.deadline(&self.role, config, self.has_detector);
        role.min(self.links.deadline(config)).min(polls).min(self.announcement_deadline())
    }

    fn next(&self) -> Option<Position> {
        let RoleState::Leading(leading) = &self.role else { return None };
        broadcast::next_position(leading, self.config(), &self.log, self.applied(), self.now)
    }

    fn is_role_confirmed(&self) -> bool {
        // After a pause, wait for ping replies, which carry the followers' session keep-alives.
        let has_resumed = self.resumed_at == Instant::ZERO
            || self.now.since(self.resumed_at) >= self.config().tick / 2;
        let is_cut_off = matches!(&self.role, RoleState::Leading(leading) if self.now < leading.timers_resume_at);
        has_resumed && !is_cut_off && !self.unleased.awaits_lease_reports(&self.role)
    }

    fn needs_backpressure(&self) -> bool {
        Zab::needs_backpressure(self)
    }

    fn set_backpressure(&mut self, has_backpressure: bool) {
        Zab::set_backpressure(self, has_backpressure);
    }

    fn keeps_sessions_alive(&self) -> bool {
        self.unleased.has_detached_servers(&self.role, self.applied())
    }

    fn epoch(&self) -> u64 {
        self.log.accepted()
    }

    fn committed(&self) -> Position {
        self.log.committed()
    }

    fn serving(&self) -> bool {
        self.role.is_serving(self.applied())
    }
}
