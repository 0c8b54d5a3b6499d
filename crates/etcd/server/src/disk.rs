//! The threads that touch the disk.
//!
//! ```text
//!   protocol ── Persist, Cut, Install ──▶ log thread  ── Persisted, Installed ──▶ protocol, which passes
//!            ── Fetch ──────────────────▶ read thread ── Fetched, Page ─────────▶ each `DataEvent` on
//!   replica  ── page ───────────────────▶                                         to the replica
//!            ── Flush, note ────────────▶ data thread ── Flushed ───────────────▶
//! ```
//!
//! The log thread does nothing but what must be synced soon; what is written and may take long is the data thread's, and who reads waits
//! for neither. What the machine changes is written to the data file behind it. Snapshots of peers are written and read by threads of their own, as
//! slow as the network. Single values that are not in memory are read on the spot.

mod bolt_snapshot;
pub(crate) mod data;
mod go_snapshot;
pub(crate) mod log;
pub(crate) mod reads;
mod release;
pub(crate) mod snapshot;
mod transfer;

pub(crate) use bolt_snapshot::BoltSnapshotReader;
pub(crate) use data::DataCommand;
pub(crate) use log::LogCommand;
pub(crate) use reads::ReadCommand;
pub(crate) use transfer::SnapshotTransfers;

use crate::error::FatalError;
use consensus::{Entry, FetchRecipient, Snapshot, Ticket};
use etcd_member::{DataFileId, HashJob};
use etcd_storage::Machine;
use keyspace::{HashKv, Page};
use storage::DurablePosition;
use tokio::sync::mpsc::UnboundedSender;

/// An event from the disk threads to the protocol's loop.
pub(crate) enum DiskThreadsEvent {
    /// Everything up to this ticket is synced.
    Persisted(Ticket),
    /// Old entries.
    Fetched { reader: FetchRecipient, entries: Vec<Entry> },
    /// For the replica.
    Data(DataEvent),
    /// The disk failed, or holds what cannot be understood: the member stops.
    Failed(FatalError),
}

/// An event about the data file.
pub(crate) enum DataEvent {
    /// What was flushed is durable.
    Flushed(DataFileId, DurablePosition),
    /// A page of the history was read.
    Page(DataFileId, Page),
    /// A checksum was taken.
    Hashed(DataFileId, Box<HashJob>, HashKv),
    /// The snapshot that arrived is in force, and this is the machine that it holds.
    Installed { snapshot: Snapshot, machine: Box<Machine> },
}

/// Tells the protocol's loop why a thread of the disk ended before its time.
fn failed(events: UnboundedSender<DiskThreadsEvent>) -> impl Fn(Option<FatalError>) + Send {
    move |why| {
        let _ = events.send(DiskThreadsEvent::Failed(why.unwrap_or(FatalError::Panicked)));
    }
}
