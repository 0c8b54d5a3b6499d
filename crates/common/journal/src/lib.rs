//! The journal: a member's elections, decisions and failures, recorded for later diagnosis.
//!
//! Each line has a timestamp, a sentence for the operator, a tab, and the same [`Event`] as JSON:
//!
//! ```text
//! 2026-12-18T16:49:07.123Z m1 follows m2 in term 3<TAB>{"kind":"following","leader":"m2","term":3,"member":"m1"}
//! ```
//!
//! `cut -f1` prints the sentences and `cut -sf2` the events. Programs use only the event, so
//! sentences can change freely. Kinds, reason codes and field names are a stable format: add new
//! ones, but do not rename them. A field that is added to an existing kind needs a default.
//!
//! Earlier releases wrote only the sentence. The `legacy` module converts their lines to events.

#![forbid(unsafe_code)]

mod event;
mod file;
mod from_raft;
#[cfg(feature = "zab")]
mod from_zab;
mod legacy;
mod reason;
mod record;
mod status;

pub use event::{Event, ProbeResult, millis};
pub use file::{Journal, JournalLine};
pub use from_raft::affects_leadership;
pub use legacy::legacy_started_as_only_voter;
pub use reason::Reason;
pub use record::{Record, Source, encode, parse};
pub use status::StatusEvent;

/// The prefix of the cluster id in [`Event::Started`] that distinguishes a `raft-node` service from
/// etcd.
pub const RAFT_NODE_PREFIX: &str = "raft-node-";
