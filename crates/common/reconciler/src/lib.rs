//! Keeps a cluster's membership equal to the pods of a StatefulSet, for either product.
//! `quorate pod` runs these decisions.
//!
//! Each pod publishes a [`Report`]. In every round, it polls the other pods' reports, observes its
//! own server, and passes both to [`Pod::step`]. No pod sends a request to another, so only a
//! process that responds at a pod's DNS name has any influence.
//!
//! ```text
//!   empty volume ── pod 0, and every pod is empty ──────────────────────────▶ bootstrap a cluster of one
//!        │
//!        └── reports a ticket ──▶ the leader removes the pod's old member
//!                                 the leader admits the ticket ─────────────▶ start without a vote ──▶ catch up ──▶ voter
//!
//!   volume with data ───────────────────────────────────────────────────────▶ start
//! ```
//!
//! **Silence is never evidence.** A voter is removed only if its pod reports an empty volume or its
//! ordinal exceeds the desired size, and a cluster is bootstrapped or recovered only on reports of
//! empty volumes.
//!
//! A *ticket* is a random number that one process draws and never stores. An admission names a
//! ticket, so no later process on an empty volume can use it to vote in the place of a member that
//! lost its data (DESIGN: identity).

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod attempts;
mod leader;
mod names;
mod outdated;
mod pod;
mod recovery;
mod report;
mod rivals;
mod scale_down;
mod traffic;
mod wait;

pub use identity::Lineage;
pub use leader::{Change, Joining};
pub use names::{NameError, PodNames};
pub use pod::{Action, Marks, Pod, Start};
pub use recovery::{RecoveryRejection, check_recovery};
pub use report::{Admission, Member, Poll, Probe, Report, ServerState, Sizes, Volume};
pub use scale_down::{ScaleDownObstacle, check_scale_down};
pub use wait::Wait;

/// Maximum number of members. Pods with higher ordinals are never polled.
pub const SIZE_MAX: u8 = 9;
