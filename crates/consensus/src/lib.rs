//! The interfaces on both sides of a replicated log: the consensus protocol and the state machine.
//!
//! - **To run a replicated service,** use the `raft-node` crate (`crates/raft-node/README.md`). It provides
//!   the WAL, the network and the event loop.
//! - **To drive `raft` or `zab` with your own I/O,** call [`Consensus::step`],
//!   [`Consensus::deadline`] and [`Consensus::next`]. The documentation of each crate has an
//!   example.
//! - **To write a state machine for either protocol,** start with [`StateMachine::apply`] and
//!   [`StateMachine::read`]. Most of that trait's methods are optional.
//!
//! # Design
//!
//! A *consensus protocol* ([`Consensus`]) orders commands in a log that is replicated to a quorum.
//! A *state machine* ([`StateMachine`]) applies that log and produces responses. This crate defines
//! the contract between the two. It covers both Raft and ZooKeeper's Zab, so the protocols share
//! one replica, one simulator and one script runner:
//!
//! ```text
//!              Input                     Output
//!   network ──────────▶ ┌───────────┐ ──────────▶ network   (Send)
//!   disk    ──────────▶ │ Consensus │ ──────────▶ disk      (Persist)
//!   clock   ──────────▶ └───────────┘ ──────────▶ StateMachine (Apply)
//! ```
//!
//! The crate performs no I/O. Every step takes the current [`Instant`], and [`Rng`] is seeded, so
//! the same inputs always produce identical outputs.
//!
//! **A driver may execute every output as soon as it is emitted.** The protocol withholds any
//! output that depends on an fsync until the matching [`Input::Persisted`] arrives.
//!
//! `Persisted` confirms all writes up to its ticket. Variants that only one protocol uses are
//! documented as such.

#![no_std]
#![forbid(unsafe_code)]
#![warn(missing_docs)]

extern crate alloc;

mod address_probe;
mod detector;
mod dir_ids;
mod gather;
mod input;
mod log;
mod machine;
mod output;
mod pacer;
mod peer_records;
mod quorum;
mod rng;
mod small;
mod time;

pub use address_probe::AddressProbeResult;
pub use detector::{
    DetectorAction, FailureDetector, HostProbe, MonitoredLeader, ProbeOutcome, Suspicion,
};
pub use dir_ids::{DirId, DirIdMismatch, DirIds};
pub use gather::{EntrySink, GatherBuffer};
pub use input::{Input, LinkKind, LinkLoss, ReadId, SessionMessage, SideMessage};
pub use log::{Entry, EntryKind, HardState, Position, Snapshot};
pub use machine::{DetachedSnapshot, LongQueryId, Restore, RestoreError, StateMachine, WallTime};
pub use output::{
    Append, DropReason, Dropped, Fetch, FetchRecipient, Output, Persist, Role, Ticket,
};
pub use pacer::RoundPacer;
pub use peer_records::{PeerRecord, PeerRecords};
pub use quorum::{Configuration, Hierarchy, VoteResult};
pub use rng::Rng;
pub use small::{SmallMap, SmallSet};
pub use time::Instant;

use alloc::vec::Vec;
use core::fmt;

/// A member's id: etcd's member id, ZooKeeper's `myid`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// A protocol that orders commands. It takes inputs and emits outputs.
///
/// A driver needs three methods:
///
/// - [`step`](Self::step) processes an [`Input`]. The driver executes the resulting [`Output`]s.
/// - [`deadline`](Self::deadline) is the time of the next [`Input::Timeout`].
/// - [`next`](Self::next) is `Some` while this member accepts [`Input::Propose`].
///
/// [`epoch`](Self::epoch) and [`committed`](Self::committed) report progress. The `raft-node` crate
/// has a complete driver for Raft.
///
/// Implementations are deterministic. They never read a clock, block or fail; a rejected request is
/// reported as an [`Output`].
///
/// # Optional methods
///
/// A driver calls a group only if it uses that feature.
///
/// - Membership changes: [`reconfigure`](Self::reconfigure).
/// - Log compaction: [`log_held_after`](Self::log_held_after).
/// - Fast failover: [`enable_failure_detector`](Self::enable_failure_detector),
///   [`monitored_leader`](Self::monitored_leader), [`suspect_leader`](Self::suspect_leader).
/// - Applying entries before the local fsync: [`enable_early_apply`](Self::enable_early_apply),
///   [`durable`](Self::durable).
/// - Retrying forwarded writes: [`binds_forwarded_writes`](Self::binds_forwarded_writes).
/// - Lease and session expiry: [`is_role_confirmed`](Self::is_sure),
///   [`keeps_sessions_alive`](Self::keeps_sessions_alive).
/// - Running Zab: [`serving`](Self::serving), [`needs_backpressure`](Self::needs_backpressure),
///   [`set_backpressure`](Self::set_backpressure).
pub trait Consensus {
    /// A message between members.
    type Message;

    /// A decision of the protocol with its reason. It is structured data; `Display` formats it as a
    /// sentence.
    type Decision: fmt::Display;

    /// Processes one input at time `now` and appends the resulting outputs to `out`.
    ///
    /// `now` must be monotonic. Every step also handles expired timers, so a paused process catches
    /// up with the clock on its first step, regardless of the input. Messages to the same peer must
    /// be delivered in output order.
    fn step(
        &mut self,
        now: Instant,
        input: Input<Self::Message>,
        out: &mut Vec<Output<Self::Message, Self::Decision>>,
    );

    /// The time at which to step with [`Input::Timeout`], unless another input arrives first.
    fn deadline(&self) -> Instant;

    /// The position that the next proposal would get: `Some` only on a leader that may propose now.
    fn next(&self) -> Option<Position>;

    /// The current epoch: Raft's term, Zab's acceptedEpoch.
    fn epoch(&self) -> u64;

    /// The last position known to be committed. Monotonic within one process.
    fn committed(&self) -> Position;

    /// Reports the new membership after the state machine has applied an
    /// [`EntryKind::Configuration`] entry. Call it before the [`Input::Applied`] that covers the
    /// entry. Protocols that do not change membership through the log ignore it.
    fn reconfigure(
        &mut self,
        _now: Instant,
        _configuration: Configuration,
        _out: &mut Vec<Output<Self::Message, Self::Decision>>,
    ) {
    }

    /// Entries after this index must be retained even if a snapshot covers them: a peer that is
    /// receiving a snapshot resumes from there. Log compaction must not go past it, either in the
    /// protocol ([`Input::SnapshotTaken`]) or on disk.
    fn log_held_after(&self) -> u64 {
        u64::MAX
    }

    /// Announces that the driver runs a [`FailureDetector`]. Call it before the first step.
    fn enable_failure_detector(&mut self) {}

    /// The leader that a [`FailureDetector`] should monitor. `None` if this member would not act on
    /// a suspicion.
    fn monitored_leader(&self) -> Option<MonitoredLeader> {
        None
    }

    /// Reports that the monitored leader has probably failed. This is a step: the member asks the
    /// other voters, and the leader is replaced only if a quorum agrees. The leader's next message
    /// ends the suspicion. A wrong report never affects safety.
    fn suspect_leader(
        &mut self,
        _now: Instant,
        _out: &mut Vec<Output<Self::Message, Self::Decision>>,
    ) {
    }

    /// Lets [`Output::Apply`] deliver committed entries before they are synced locally, as long as
    /// at most `backlog_bytes_max` wait for the local disk. The driver must then store no state
    /// beyond [`Consensus::durable`]. Call it before the first step.
    fn enable_early_apply(&mut self, _backlog_bytes_max: usize) {}

    /// The last position that the local log has synced. Needed only with
    /// [`Consensus::enable_early_apply`].
    fn durable(&self) -> Position {
        self.committed()
    }

    /// Whether a write that is forwarded to the leader now can be appended in the current epoch
    /// only.
    fn binds_forwarded_writes(&self) -> bool {
        false
    }

    /// Whether this member's view of its role is reliable. After a long pause it is not, until the
    /// member has been in contact with its peers again. Nothing may be expired based on its clocks
    /// in the meantime.
    fn is_role_confirmed(&self) -> bool {
        true
    }

    /// Whether a member that is cut off from the leader may still be serving sessions. This member
    /// must then touch all sessions on its behalf, and once more afterwards. ZooKeeper only.
    fn keeps_sessions_alive(&self) -> bool {
        false
    }

    /// Whether this member may serve clients. Always true for Raft, where a member consults the
    /// leader as needed. A ZooKeeper server serves only in Zab's broadcast phase; when that ends,
    /// it rejects pending requests and disconnects its clients.
    fn serving(&self) -> bool {
        true
    }

    /// Whether the driver must stop reading from its peers until a write has completed, to bound
    /// memory use.
    fn needs_backpressure(&self) -> bool {
        false
    }

    /// Reports whether the driver has stopped reading from its peers, which explains their silence.
    fn set_backpressure(&mut self, _has_backpressure: bool) {}
}
