//! The interfaces on both sides of a replicated log: the consensus protocol and the state machine.
//!
//! A *consensus protocol* decides in which order commands enter a log that a quorum of members keeps ([`Consensus`]). A *state
//! machine* turns that log into answers ([`StateMachine`]). This crate holds what the two promise each other, in words that fit
//! Raft and ZooKeeper's Zab alike, so that one replica, one simulator and one script runner serve both:
//!
//! ```text
//!              Input                     Output
//!   network ──────────▶ ┌───────────┐ ──────────▶ network   (Send)
//!   disk    ──────────▶ │ Consensus │ ──────────▶ disk      (Persist)
//!   clock   ──────────▶ └───────────┘ ──────────▶ StateMachine (Apply)
//! ```
//!
//! Nothing here does IO. Time and chance are arguments: [`Instant`] comes with every step and [`Chance`] is seeded, so the same
//! inputs give the same outputs, byte for byte.
//!
//! The rule that keeps drivers simple: **an output may be carried out the moment it is emitted.** A core withholds whatever
//! depends on a sync until the matching [`Input::Persisted`] arrives.

#![no_std]
#![forbid(unsafe_code)]
#![warn(missing_docs)]

extern crate alloc;

mod address_probe;
mod births;
mod chance;
mod former_names;
mod gather;
mod input;
mod log;
mod machine;
mod output;
mod quorum;
mod small;
mod time;

pub use address_probe::AddressProbeResult;
pub use births::{Birth, BirthMismatch, Births};
pub use chance::Chance;
pub use former_names::{AddressProbe, Difference, Home, How, Link, LongQuery, Note, Reader, Tally, Wall};
pub use gather::{EntrySink, GatherBuffer};
pub use input::{Input, LinkKind, LinkLoss, ReadId, SessionNote, SideMessage};
pub use log::{Entry, EntryKind, Position, Promise, Snapshot};
pub use machine::{DetachedSnapshot, LongQueryId, Restore, RestoreError, StateMachine, WallTime};
pub use output::{Append, DropReason, Dropped, Fetch, FetchRecipient, Output, Persist, Role, Ticket};
pub use quorum::{Configuration, Hierarchy, VoteResult};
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
/// Implementations are deterministic. They never read a clock, never block, and never fail: what they refuse they say in an
/// [`Output`].
pub trait Consensus {
    /// A message between members.
    type Message;

    /// A decision of the protocol with its reason. It is structured data; `Display` formats it as a sentence.
    type Decision: fmt::Display;

    /// Takes one input at time `now` and appends what follows from it to `out`.
    ///
    /// `now` never goes back. Every step also notices timers that have run out, so a process that was paused learns the true
    /// time with its first step, whatever the input. Outputs to one peer are to be delivered in the order in which they appear.
    fn step(&mut self, now: Instant, input: Input<Self::Message>, out: &mut Vec<Output<Self::Message, Self::Decision>>);

    /// The state machine has applied an entry of [`EntryKind::Configuration`], and the members are these now. Told before the
    /// [`Input::Applied`] that covers the entry. Protocols whose members do not change through the log do not listen.
    fn reconfigure(
        &mut self,
        _now: Instant,
        _configuration: Configuration,
        _out: &mut Vec<Output<Self::Message, Self::Decision>>,
    ) {
    }

    /// When to step with [`Input::Timeout`] if nothing else comes first.
    fn deadline(&self) -> Instant;

    /// The position that the next proposal would get: `Some` only on a leader that may propose now.
    fn next(&self) -> Option<Position>;

    /// The epoch that this member takes part in: Raft's term, Zab's acceptedEpoch.
    fn epoch(&self) -> u64;

    /// The last position known to be committed. Never goes back within one process.
    fn committed(&self) -> Position;

    /// The log after this index is to stay, whatever snapshot covers it: a peer that is being sent a snapshot goes on from there. Who
    /// cuts the log asks first, and then cuts no further, here ([`Input::SnapshotTaken`]) and on the disk.
    fn log_held_after(&self) -> u64 {
        u64::MAX
    }

    /// Whether this member knows what it is. Who stood still for long does not, before it has heard the others: nothing may run out by its
    /// clocks until then.
    fn is_sure(&self) -> bool {
        true
    }

    /// Whether clients may be served. A Raft member always may: what it does not know it asks the leader. A ZooKeeper server
    /// serves only in Zab's broadcast phase; when that ends, everything that waits here is refused and its clients are let go.
    fn serving(&self) -> bool {
        true
    }
}
