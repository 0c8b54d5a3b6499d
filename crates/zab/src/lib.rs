//! ZooKeeper's Fast Leader Election and Zab, as a pure function of messages and time.
//!
//! [`Zab`] is one server of an ensemble. It does no IO and reads no clock. That is the work of a driver, which passes events in ([`Input`]) and
//! carries out what comes back ([`Output`]). This driver runs three servers in memory:
//!
//! ```
//! use bytes::Bytes;
//! use consensus::{Configuration, Consensus, Input, Instant, NodeId, Output};
//! use std::collections::{BTreeMap, VecDeque};
//! use zab::{Config, Recovered, Zab};
//!
//! // New servers, whose disks are empty. After a restart, `Recovered` tells what is on the disk.
//! let ids = [NodeId(1), NodeId(2), NodeId(3)];
//! let config = |id: NodeId| Config::new(id, Configuration::of(ids));
//! let mut servers = BTreeMap::from(ids.map(|id| (id, Zab::new(config(id), Recovered::default(), id.0, Instant::ZERO))));
//!
//! let (mut now, mut events, mut disk, mut applied) = (Instant::ZERO, VecDeque::new(), Vec::new(), Vec::new());
//! let mut command = Some(Bytes::from("hello"));
//! while applied.len() < 3 {
//!     // Wait for an event, but not beyond `deadline()`: then a vote or a ping is due, or a time limit ends.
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
//!             // First write this and sync it, then say `Persisted`. Until then `zab` holds back all messages that
//!             // depend on this write: the promise of an epoch, for example, or the acknowledgement of a transaction.
//!             Output::Persist(persist) => {
//!                 let ticket = persist.ticket;
//!                 disk.push((id, persist));
//!                 events.push_back((id, Input::Persisted { ticket }));
//!             }
//!             // Send this at once, in order. It depends on no write that is still open.
//!             Output::Send { to, message } => events.push_back((to, Input::Receive { from: id, message })),
//!             // Open a link to the leader, then tell both ends.
//!             Output::Connect { peer, link } => {
//!                 events.push_back((id, Input::Connected { peer, link, incarnation: 0 }));
//!                 events.push_back((peer, Input::Connected { peer: id, link, incarnation: 0 }));
//!             }
//!             // These transactions are committed: apply them, then say `Applied`.
//!             Output::Apply { entries } => {
//!                 let position = entries.last().unwrap().position;
//!                 applied.extend(entries.into_iter().map(|entry| (id, entry.data)));
//!                 events.push_back((id, Input::Applied { position }));
//!             }
//!             // The other outputs close links, and serve reads, long logs, snapshots and status.
//!             _ => {}
//!         }
//!     }
//!     // A client's command goes to the leader: there `next()` is `Some`, once a quorum follows.
//!     if zab.next().is_some() && let Some(command) = command.take() {
//!         events.push_back((id, Input::Propose { commands: vec![command] }));
//!     }
//! }
//! applied.sort();
//! assert_eq!(applied, ids.map(|id| (id, Bytes::from("hello"))));
//! ```
//!
//! In `examples/three_servers.rs` the leader dies, another takes over, and the first comes back with what is on its disk.
//!
//! This follows Flavio Junqueira, Benjamin Reed and Marco Serafini, "Zab: High-performance broadcast for primary-backup systems"
//! (2011; cited as Zab paper), as ZooKeeper's servers practise it since 3.4 ("Zab 1.0", cited by class and method), so that a
//! server can serve beside Java's.
//!
//! ```text
//!   phase 0   election          who has the best history?            3888, notifications
//!   phase 1   discovery         a quorum promises the next epoch     2888, FOLLOWERINFO … ACKEPOCH
//!   phase 2   synchronization   a quorum takes the leader's history  2888, DIFF | TRUNC | SNAP … NEWLEADER, UPTODATE
//!   phase 3   broadcast         PROPOSAL, ACK, COMMIT                2888
//! ```
//!
//! Everything goes through [`Consensus::step`]. A step looks at the time first, then at its input. Then it emits what follows: entries to apply,
//! reads to answer, at most one write, and the messages that need not wait for a write. Other messages wait in `disk` until their write is
//! synced. So the driver carries out each output at once.
//!
//! Beyond what [`Output`] and [`Input`] say, a driver of Zab keeps to these rules:
//!
//! - It opens election links itself, whenever there is something to send. It opens a quorum link only for `Output::Connect`.
//! - If a link cannot be made, it reports `Input::Disconnected`, as for a link that is lost.
//! - After `Output::Disconnect` it closes the link and delivers nothing more from it. It need not report the link's end.
//! - It writes a `Persist`'s log entries before its promise, or both as one.
//! - It answers a `Fetch` for a peer only when that peer's link has taken what was sent before. Otherwise a learner that lags would fill the
//!   memory.
//!
//! The files, for readers of the source:
//!
//! | file | idea |
//! |---|---|
//! | `role`, `rejection` | the roles, and how a server changes its role; a leader that turns this server away again and again |
//! | `election`, `vote` | Fast Leader Election |
//! | `lead`, `watch` | the leader's discovery and synchronization; its time limits and pings |
//! | `learner`, `sync` | what a leader knows of a learner; how it brings one up to date |
//! | `broadcast`, `pacing` | the leader's proposals and commits; when they wait for a learner |
//! | `follow`, `catch_up` | the learner's discovery; its synchronization and broadcast |
//! | `master`, `observe` | a follower that serves observers in its leader's place; how an observer finds one |
//! | `apply`, `tell` | what reaches the state machine; sessions and clients' writes, which travel beside the log |
//! | `read`, `read_only` | linearizable reads (`sync`); reads without a leader |
//! | `history`, `disk` | the log's newest part; what is being written, and which messages wait for it |
//! | `lists` | which servers make a quorum while the list of servers is being changed |
//! | `memberships` | which servers make a quorum if the log changes the list, and who leads then |
//! | `decision`, `reason` | what a server decided, and why |
//! | `invariant` | what is always true of one server |

#![no_std]
#![forbid(unsafe_code)]
#![warn(missing_docs)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod absence;
mod apply;
mod broadcast;
mod catch_up;
mod config;
mod decision;
mod disk;
mod election;
mod follow;
mod former_names;
mod history;
mod invariant;
mod lead;
mod learner;
mod lists;
mod master;
mod memberships;
mod message;
mod mutant;
mod observe;
mod pacing;
mod read;
mod read_only;
mod reason;
mod rejection;
mod role;
mod status;
mod sync;
mod tell;
mod vote;
mod watch;

pub use config::{Config, Recovered};
pub use decision::Decision;
pub use former_names::{Believed, Beside, Dismissal, Downfall, ElectionEndReason, Leaving, Reconfiguration, Step, Sync};
pub use memberships::{Membership, ReconfigInfo, ReconfigSetup};
pub use message::{Message, Notification, Packet, State};
#[cfg(feature = "mutants")]
pub use mutant::Mutant;
pub use observe::ObserverConfig;
pub use reason::{DropLearnerReason, EpochPhase, FinalizeWaitEndReason, LeaveReason, StepDownReason, SyncMode};
pub use status::LearnerStatus;
pub use vote::Vote;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use apply::PendingReadForApply;
use broadcast::packet_to;
use consensus::{
    Chance, Consensus, DropReason, Dropped, FetchRecipient, Input, Instant, LinkKind, NodeId, Output, Position, Promise,
    SideMessage, SmallMap, SmallSet, Ticket,
};
use core::mem;
use disk::PersistTracker;
use election::Looking;
use history::LogTail;
use lists::ServerLists;
use memberships::Memberships;
use observe::MasterSearch;
use read_only::ReadOnlyMode;
use rejection::RejoinBackoff;
use role::{EarlyLearner, RoleState};
use sync::PendingLogRead;

type ZabOutput = Output<Message, Decision>;

/// Epochs are the high halves of zxids, which Java's servers compare as signed numbers.
const EPOCH_MAX: u64 = i32::MAX as u64;
/// Each election raises the epoch only a little. A peer that is further ahead than this is not trusted.
const EPOCH_LEAP_MAX: u64 = 1 << 24;

/// One thing leads to another within a step, but limits of no time at all would lead on without end.
const SETTLE_MAX: usize = 16;

/// One server of a ZooKeeper ensemble. Its driver steps it through [`Consensus`].
#[derive(Clone, Debug)]
pub struct Zab {
    config: Config,
    observing: ObserverConfig,
    read_only: ReadOnlyMode,
    lists: ServerLists,
    /// If the log may change the list of servers.
    memberships: Option<Memberships>,
    chance: Chance,
    /// The moment of the last step.
    now: Instant,
    /// When this server last found that it had stood still.
    returned: Instant,

    // What must not be forgotten: see `disk`.
    /// acceptedEpoch: the last epoch promised.
    accepted: u64,
    /// currentEpoch: the epoch whose leader shaped this server's history.
    current: u64,
    history: LogTail,
    disk: PersistTracker,
    /// Whether its data can be trusted.
    trusted: bool,
    /// The newest durable snapshot.
    snapshot: Position,

    is: RoleState,
    /// It votes, and may lead; else it only observes. Settled whenever it begins to look for a leader.
    votes: bool,
    /// It follows as a voter does: see `takes_part()`. Settled with `votes`.
    takes_part: bool,
    /// The logical clock.
    round: i64,
    /// The vote that stands, and its round.
    vote: Vote,
    vote_round: i64,
    /// Voters at whose election port no process listens.
    refused: SmallSet<NodeId>,
    /// The leader that it left last, if that did not keep it.
    rebuff: Option<RejoinBackoff>,
    /// Which followers this observer has tried.
    search: Option<MasterSearch>,
    /// The vote for the next election, after this server has handed leadership over.
    hands_over_to: Option<Vote>,
    /// An epoch accepted by a peer that therefore could not follow. The next epoch that this server begins is higher.
    epoch_floor: u64,
    /// Learners that came before it was known who leads.
    early: SmallMap<NodeId, EarlyLearner>,

    committed: Position,
    applied: Position,
    /// The last entry that the state machine was handed and has not confirmed.
    applying: Option<Position>,
    /// What is being read of the log for the machine.
    reading: Option<PendingReadForApply>,
    /// Counts the connections of learners, so that what was asked for one is not given to the next.
    connections: u64,
    /// What is asked of the log for peers.
    asked: SmallMap<NodeId, PendingLogRead>,
    /// Peers that a snapshot is being sent to.
    sending: SmallSet<NodeId>,
    /// What the snapshot that is being put into force will hold.
    installing: Option<Position>,
    /// Sessions to tell the leader of with the next answer to a ping, and their time-outs.
    touched: BTreeMap<i64, i32>,
    /// The position in the last ping, until sessions were sent after its answer.
    pinged: Option<Position>,

    /// Epoch and role as they were last shown.
    shown: (u64, consensus::Role),
    /// What this step says to peers.
    outbox: Vec<ZabOutput>,
    /// What this step asks for.
    out: Vec<ZabOutput>,
}

impl Zab {
    /// Starts a server at `now` with what is on its disk. It looks for a leader.
    ///
    /// `seed` only spreads the moments at which observers look for a new leader. Give every server another one.
    ///
    /// # Panics
    ///
    /// If `recovered` contradicts itself: `tail` must end at `last`, and `snapshot` must not be later.
    pub fn new(config: Config, recovered: Recovered, seed: u64, now: Instant) -> Zab {
        let Recovered { promise, snapshot, last, tail, before, trusted } = recovered;
        let memberships = config
            .reconfiguration
            .as_ref()
            .map(|reconfiguration| Memberships::new(reconfiguration, promise.current, last, &tail));
        let history = LogTail::new(before, tail);
        assert_eq!(history.last(), last, "the tail of the log does not end where the log ends");
        assert!(snapshot <= last, "the snapshot {snapshot} is later than everything: {last}");
        // Data without epochs (Java creates the files from the last zxid), or whose currentEpoch lags behind its log: a crash
        // between the sync of the transactions and that of currentEpoch, which is then still what counts.
        let accepted = promise.epoch.max(promise.current).max(last.epoch);
        let earlier = if config.is_bent(mutant::Mutant::OnlyOneListCounts) { Vec::new() } else { config.earlier.clone() };
        let lists = ServerLists::new(config.id, config.configuration.clone(), earlier);
        let mut zab = Zab {
            votes: false,
            takes_part: false,
            lists,
            memberships,
            config,
            observing: ObserverConfig::default(),
            read_only: ReadOnlyMode::disabled(now),
            chance: Chance::new(seed),
            now,
            returned: Instant::ZERO,
            accepted,
            current: promise.current,
            disk: PersistTracker::new(last),
            history,
            trusted,
            snapshot,
            is: RoleState::Looking(Looking::new(now)),
            round: 0,
            vote: Vote::NOBODY,
            vote_round: 0,
            refused: SmallSet::new(),
            rebuff: None,
            search: None,
            hands_over_to: None,
            epoch_floor: 0,
            early: SmallMap::new(),
            committed: snapshot,
            applied: snapshot,
            applying: None,
            reading: None,
            connections: 0,
            asked: SmallMap::new(),
            sending: SmallSet::new(),
            installing: None,
            touched: BTreeMap::new(),
            pinged: None,
            // What a replica believes of a protocol that has said nothing.
            shown: (accepted, consensus::Role::Follower { leader: None }),
            outbox: Vec::new(),
            out: Vec::new(),
        };
        zab.count_by_memberships();
        zab.settle_part();
        zab
    }
}

impl Consensus for Zab {
    type Message = Message;
    type Decision = Decision;

    fn step(&mut self, now: Instant, input: Input<Message>, out: &mut Vec<ZabOutput>) {
        mem::swap(&mut self.out, out);
        self.now = self.now.max(now);
        self.notice_absence();
        self.on_time();
        match input {
            Input::Timeout => {}
            Input::Receive { from, message } => {
                self.receive(from, message);
                self.forget_beside();
            }
            Input::Connected { peer, link, .. } => self.on_connected(peer, link),
            Input::Disconnected { peer, link, how } => self.on_disconnected(peer, link, how),
            Input::Propose { commands } => self.on_propose(commands),
            Input::Read { id } => self.on_read(id),
            Input::Persisted { ticket } => self.on_persisted(ticket),
            Input::Applied { position } => self.on_applied(position),
            Input::Fetched { reader: FetchRecipient::Machine, entries } => self.on_fetched_for_machine(entries),
            Input::Fetched { reader: FetchRecipient::Peer(peer), entries } => self.on_fetched_for(peer, entries),
            Input::SnapshotTaken { snapshot, .. } => self.on_snapshot_taken(&snapshot),
            Input::SnapshotSent { to, delivered } => self.on_snapshot_sent(to, delivered),
            Input::SnapshotArrived { from, message } => self.on_snapshot_arrived(from, message),
            Input::Installed { snapshot } => self.on_installed(snapshot),
            Input::Tell { to, note } => self.on_tell(to, note),
            Input::Reconfigure { .. } => {
                self.out.push(Output::Drop { what: Dropped::Reconfiguration, reason: DropReason::Unsupported });
            }
            Input::TransferLeadership { to } => self.on_transfer_wanted(to),
        }
        self.settle();
        mem::swap(&mut self.out, out);
        if cfg!(debug_assertions) {
            self.check();
        }
    }

    fn deadline(&self) -> Instant {
        let role = match &self.is {
            RoleState::Looking(looking) => self.looking_deadline(looking).min(self.read_only.deadline(self.now)),
            RoleState::Leading(leading) => self.leading_deadline(leading),
            RoleState::Following(following) => self.following_deadline(following),
        };
        role.min(self.early_deadline())
    }

    fn next(&self) -> Option<Position> {
        self.next_position()
    }

    fn is_sure(&self) -> bool {
        // What followers know of their clients' signs of life comes with their pings.
        self.returned == Instant::ZERO || self.now.since(self.returned) >= self.config.tick / 2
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
    /// What time has brought.
    fn on_time(&mut self) {
        self.look_on_time();
        self.lead_on_time();
        self.follow_on_time();
        self.turn_away_early();
    }

    fn receive(&mut self, from: NodeId, message: Message) {
        if from == self.id() {
            return;
        }
        match message {
            Message::Notification(notification) => self.on_notification(from, notification),
            Message::Packet(packet) => match &mut self.is {
                RoleState::Leading(leading) if leading.learners.contains_key(&from) => {
                    if let Some(learner) = leading.learners.get_mut(&from) {
                        learner.heard = self.now;
                    }
                    self.on_learner_packet(from, packet);
                }
                RoleState::Following(following) if following.leader == from => {
                    following.heard = self.now;
                    self.on_leader_packet(from, packet);
                }
                RoleState::Following(following) if following.hosted.observers.contains_key(&from) => {
                    self.on_observer_packet(from, packet)
                }
                _ => self.on_first_packet(from, packet),
            },
        }
    }

    /// A packet from a learner that this server leads.
    fn on_learner_packet(&mut self, from: NodeId, packet: Packet) {
        match packet {
            Packet::AckEpoch { current, last } => self.on_ack_epoch(from, current, last),
            Packet::Ack { position } => self.on_ack(from, position),
            Packet::Ping { last, touched } => self.on_ping_answer(from, last, touched),
            Packet::Revalidate(note) => self.on_revalidate(from, note),
            Packet::Request(request) => {
                self.credit_forwarded(from, request.len());
                self.on_learner_note(from, SideMessage::Request(Vec::from([(consensus::EntryKind::Command, request)])));
            }
            Packet::SyncRequest => self.on_sync_request(from),
            _ => self.dismiss(from, DropLearnerReason::Nonsense { what: "a packet that only leaders send" }),
        }
    }

    /// A packet from the leader that this server follows.
    fn on_leader_packet(&mut self, from: NodeId, packet: Packet) {
        let RoleState::Following(following) = &self.is else { return };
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
            Packet::Ping { last, .. } => self.on_ping(last),
            Packet::Revalidate(note) => self.on_revalidate(from, note),
            Packet::Sync => self.on_sync(from),
            Packet::Activate { position } => self.on_activate(position),
            Packet::Snapshot { .. } => self.leave(LeaveReason::Nonsense { what: "a snapshot without its bytes" }),
            Packet::LearnerInfo { .. }
            | Packet::AckEpoch { .. }
            | Packet::Ack { .. }
            | Packet::Request(_)
            | Packet::SyncRequest => self.leave(LeaveReason::Nonsense { what: "a packet that only learners send" }),
        }
    }

    /// Handles a packet from a peer that believes that this server is its leader.
    fn on_first_packet(&mut self, from: NodeId, packet: Packet) {
        let Packet::LearnerInfo { accepted, observer, config_version } = packet else {
            // Late words over a link that was closed.
            return self.explain(Decision::Nonsense { from, what: "a packet from nobody that it leads or follows" });
        };
        match &self.is {
            RoleState::Leading(_) => self.on_learner_info(from, packet),
            RoleState::Following(_) if observer && self.is_observer_master() => {
                self.on_observer_info(from, accepted, config_version)
            }
            // Its election may end a moment later than the learner's did.
            // Or a change of the servers makes it the leader, and its follower has heard that first.
            RoleState::Looking(_) | RoleState::Following(_) if self.may_lead_soon() => {
                let early = self.early.get_or_insert_with(from, || EarlyLearner { since: self.now, info: None });
                early.info = Some(packet);
            }
            _ => self.turn_away(from, DropLearnerReason::DoesNotLead),
        }
    }

    /// Whether this server may soon lead: a peer that treats it as leader may have newer information.
    fn may_lead_soon(&self) -> bool {
        self.votes && (self.memberships.is_some() || matches!(self.is, RoleState::Looking(_)))
    }

    fn on_connected(&mut self, peer: NodeId, link: LinkKind) {
        match (link, &self.is) {
            (LinkKind::Election, _) => self.on_election_link(peer),
            (LinkKind::Quorum, RoleState::Following(following)) if following.leader == peer => self.on_leader_link(),
            (LinkKind::Quorum, RoleState::Following(_)) if !self.may_lead_soon() && !self.is_observer_master() => {
                self.turn_away(peer, DropLearnerReason::DoesNotLead)
            }
            (LinkKind::Quorum, _) => {
                self.forget_learner(peer);
                self.early.insert(peer, EarlyLearner { since: self.now, info: None });
            }
            (LinkKind::Peer, _) => {}
        }
    }

    fn on_disconnected(&mut self, peer: NodeId, link: LinkKind, how: consensus::LinkLoss) {
        if link == LinkKind::Quorum {
            // The driver reports nothing about a closed connection, so no result will come for a snapshot that was being sent.
            self.sending.remove(&peer);
        }
        match (link, &self.is) {
            (LinkKind::Election, _) if how == consensus::LinkLoss::Refused => self.on_election_refused(peer),
            (LinkKind::Quorum, RoleState::Following(following)) if following.leader == peer => self.on_leader_link_lost(how),
            (LinkKind::Quorum, _) => {
                self.early.remove(&peer);
                self.forget_learner(peer);
            }
            _ => {}
        }
    }

    /// A learner's link is gone, and what it acknowledged over it counts no more: it may be told to cut it.
    fn forget_learner(&mut self, peer: NodeId) {
        // What this step has said to it was meant for that link.
        self.outbox.retain(|out| !matches!(out, Output::Send { to, message: Message::Packet(_) } if *to == peer));
        self.disk.forget(peer);
        self.is.forget_learner(peer);
    }

    fn early_deadline(&self) -> Instant {
        self.early.values().map(|early| early.since + self.config.patience()).min().unwrap_or(Instant::NEVER)
    }

    /// Who came too early is kept waiting for as long as Java's learners try to connect.
    fn turn_away_early(&mut self) {
        let waited = self.config.patience();
        let over = self.early.iter().filter(|(_, early)| self.now.since(early.since) >= waited);
        for peer in over.map(|(&peer, _)| peer).collect::<Vec<_>>() {
            self.turn_away(peer, DropLearnerReason::CameTooEarly { waited });
        }
    }

    /// Everything up to `ticket` is on disk: what waited for it happens.
    fn on_persisted(&mut self, ticket: Ticket) {
        for (to, packet) in self.disk.on_persisted(ticket) {
            self.outbox.push(packet_to(to, packet));
        }
        self.lead_on_persisted();
        self.follow_on_persisted();
    }

    /// What follows from a step, in the order in which it is shown.
    fn settle(&mut self) {
        self.release_lists_of_lost();
        self.let_go_of_lists();
        self.retire();
        // A deadline of the new role may have passed long ago: a server that is elected while its disk hangs cannot lead.
        self.consider_voters_who_look();
        for _ in 0..SETTLE_MAX {
            if self.deadline() > self.now {
                break;
            }
            self.on_time();
        }
        self.read_only.on_step(self.is_serving(), self.now);
        self.advance_apply();
        self.let_serve();
        self.release_reads();
        self.show();
        let promise = Promise { epoch: self.accepted, current: self.current, vote: None, committed: 0 };
        if let Some(persist) = self.disk.flush(self.now, promise) {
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
