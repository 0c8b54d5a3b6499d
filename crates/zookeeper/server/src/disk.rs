//! The disk I/O threads.
//!
//! ```text
//!   member ── Persist, Roll ─────────────▶ log thread  ── Persisted ──▶ member
//!          ── Fetch, Save, Journal ──────▶ data thread ── Fetched … ──▶
//!          ── Merge, Replace ──▶ data thread ── Install ──▶ log thread ── Installed ──▶
//! ```
//!
//! The log thread handles only latency-critical writes; slow work runs on the data thread. Snapshot
//! transfers run at network speed, so they use separate threads.

mod batch_limit;
pub(crate) mod data;
mod event;
pub(crate) mod log;
pub(crate) mod origin;
mod restore;
mod rewrites;
mod transfer;
mod upload;

pub(crate) use data::SnapshotAndFetchCommand;
pub(crate) use event::DiskEvent;
pub(crate) use log::LogCommand;
pub(crate) use restore::TreeFactory;
pub(crate) use rewrites::RewriteQueue;
pub(crate) use transfer::{ReceivedSnapshot, SnapshotTransfers};
pub(crate) use upload::{UploadError, UploadedSnapshotImporter, UploadedTree};
