//! The threads that touch the disk.
//!
//! ```text
//!   member ── Persist, Cut ──────────────▶ log thread  ── Persisted ──▶ member
//!          ── Fetch, snapshot, note ─────▶ data thread ── Fetched … ──▶
//!          ── Merge, Replace ──▶ data thread ── Install ──▶ log thread ── Installed ──▶
//! ```
//!
//! The log thread does nothing but what must be synced soon; everything that may take long is the data thread's. Snapshots of
//! other servers are written and read by threads of their own, as slow as the network.

pub(crate) mod data;
mod event;
pub(crate) mod log;
mod restore;
mod transfer;
mod upload;

pub(crate) use data::SnapshotAndFetchCommand;
pub(crate) use event::DiskEvent;
pub(crate) use log::LogCommand;
pub(crate) use restore::TreeFactory;
pub(crate) use transfer::{ReceivedSnapshot, SnapshotTransfers};
pub(crate) use upload::{UploadedSnapshotImporter, UploadedTree};
