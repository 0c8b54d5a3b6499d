//! A cluster member, split into a [`ProtocolRunner`], which runs a consensus protocol, and a
//! [`Replica`], which runs a [`StateMachine`].
//!
//! The two communicate only through a pair of message queues, so they can run on separate threads
//! and a slow command cannot delay heartbeats or votes. Neither performs I/O, reads a clock or
//! spawns threads. A driver (the server or the simulator) feeds them events and executes their
//! effects in order, with any delay.
//!
//! ```text
//!                Replica                                   ProtocolRunner
//!   request  ──▶ request.rs ──── ProtocolCommand::Propose ──▶ protocol.rs ──▶ Persist, Send
//!   response ◀── respond.rs ◀── apply.rs ◀── ProtocolReport::Apply ──┘
//! ```
//!
//! - `messages` defines the queue messages, and `protocol` runs the protocol.
//! - [`event_loop`] orders the protocol's inputs and effects for every driver, and `shutdown` the
//!   steps of a graceful shutdown.
//! - `replica` dispatches each event to the replica's parts. Each part owns its state, and reads
//!   the shared `context`.
//! - `request` proposes or forwards the writes in `unsent`, `apply` applies the committed entry,
//!   and `respond` routes the response to its client. `forwarded` admits the writes of other
//!   members, and `change` submits membership changes.
//! - `resubmit` repeats the writes that an election has lost, and `call` drops those whose clients
//!   have given up.
//! - `read` serves reads, and `transfer` reports the outcome of a leadership transfer.
//! - `timers` handles timer-generated commands, such as expirations, and `sessions` reports client
//!   activity to the leader.
//! - `snapshot` triggers snapshots, and `stall` detects a stalled replica.
//! - `batching` groups proposals into replication rounds, and `overload` implements admission
//!   control.
//! - `fair_share` decides which client connection waits when memory or request slots run out.
//! - `roster` is the membership of a state machine that has none of its own, and `catch_up` decides
//!   when a learner may vote.
//! - `priority` moves leadership to the preferred member.
//! - `space` classifies the free disk space, and `availability` decides when a member must look
//!   down to clients.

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
mod context;
mod event;
pub mod event_loop;
mod fair_share;
mod fencing;
mod fork;
mod forwarded;
mod messages;
mod overload;
mod priority;
mod protocol;
mod protocol_effect;
mod protocol_io;
mod read;
mod readiness;
mod replica;
mod request;
mod respond;
mod resubmit;
mod roster;
mod sessions;
mod shutdown;
mod snapshot;
mod space;
mod stall;
mod timers;
mod transfer;
mod unsent;

pub use apply::ApplyObserver;
pub use availability::{Availability, Impairment, PeerAbility};
pub use call::{CallGuard, CallHandle};
pub use catch_up::CatchUp;
pub use codec::{Codec, DecodedEntry, RequestId, Undecodable};
pub use event::{Effect, Event, Rejection, RequestResult, RequestToken};
pub use event_loop::{InputBatch, ProtocolLoop};
pub use fair_share::FairShare;
pub use fencing::{fencing_token, term_after_recovery};
pub use messages::{EncodedRequest, ProtocolCommand, ProtocolReport, ProtocolState};
pub use overload::OverloadPolicy;
pub use priority::{LeaderPriority, PriorityAnnouncement, PriorityTransfer, PriorityView};
pub use protocol::ProtocolRunner;
pub use protocol_effect::{ProtocolEffect, ProtocolEffects};
pub use protocol_io::{Diagnostic, NetworkOp, Notice, ProtocolIo, StorageOp};
pub use readiness::Readiness;
pub use replica::{Effects, Replica, Status};
pub use roster::{Roster, RosterChange, RosterError};
pub use shutdown::{Shutdown, ShutdownPlan, ShutdownStep, ShutdownView};
pub use space::{SpaceLevel, SpaceLimits};

use core::time::Duration;

/// Settings for the replica and the protocol runner.
#[derive(Clone, Debug)]
pub struct Options {
    /// Timeout for a request or query. etcd: 5 s plus two election timeouts.
    pub request_timeout: Duration,
    /// Whether to run a [`consensus::FailureDetector`]. The driver must then execute
    /// [`ProtocolEffect::ProbeHost`].
    pub failure_detector: bool,
    /// This member's preference as leader. Takes effect through [`ProtocolRunner::poll_priority`].
    pub leader_priority: LeaderPriority,
    /// The behavior under overload.
    pub overload: OverloadPolicy,
    /// Maximum size of pending requests under [`OverloadPolicy::Shed`].
    pub waiting_bytes_max: usize,
    /// Maximum size of the entries and peer messages queued for the replica. Above it, reading from
    /// peers pauses.
    pub backlog_bytes_max: usize,
    /// Maximum size of the entries that wait for the local disk while committed ones are applied
    /// regardless.
    pub early_apply_bytes_max: usize,
    /// Base interval for stall detection. A leader probes its replica twice per interval, and
    /// suspends expirations for one interval if a probe is half an interval late. After 20
    /// intervals (at least 20 s) without a response, it transfers leadership. A non-leader logs a
    /// warning if its replica applies nothing for that long.
    pub stall_timeout: Duration,
    /// Maximum size of the commands in one proposal or forwarded message.
    pub batch_bytes_max: usize,
    /// Maximum time that a leader batches proposals while earlier ones are uncommitted. Zero
    /// disables the delay.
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
