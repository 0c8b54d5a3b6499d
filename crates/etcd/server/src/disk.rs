//! The disk I/O threads.
//!
//! ```text
//!   protocol ── Persist, Compact, Install ──▶ log thread  ── Persisted, Installed ──▶ protocol, which forwards
//!            ── Fetch ──────────────────────▶ read thread ── Fetched, Page ─────────▶ each `DataEvent`
//!   replica  ── page ───────────────────────▶                                         to the replica
//!            ── Flush, Journal ─────────────▶ data thread ── Flushed ───────────────▶
//! ```
//!
//! The log thread handles only latency-critical syncs, the data thread handles slow writes, and
//! reads wait for neither. State machine changes are flushed to the data file in the background.
//! Snapshot transfers run on dedicated threads at the pace of the network. Single values that are
//! not cached are read inline.

mod bolt_snapshot;
mod cleaning;
pub(crate) mod data;
mod go_snapshot;
pub(crate) mod log;
pub(crate) mod reads;
pub(crate) mod scrub;
pub(crate) mod snapshot;
mod transfer;

pub(crate) use bolt_snapshot::BoltSnapshotReader;
pub(crate) use data::DataCommand;
pub(crate) use log::LogCommand;
pub(crate) use reads::ReadCommand;
pub(crate) use transfer::{RepairSnapshot, SnapshotTransfers};

use crate::error::FatalError;
use consensus::{Entry, FetchRecipient, Snapshot, Ticket};
use etcd_member::{DataFileId, HashJob};
use etcd_storage::Machine;
use keyspace::{HashKv, Page, ReadError};
use storage::DurablePosition;
use tokio::sync::mpsc::UnboundedSender;

/// An event from the disk threads to the protocol loop.
pub(crate) enum DiskThreadsEvent {
    /// Everything up to this ticket is synced.
    Persisted(Ticket),
    /// Entries read back from the WAL.
    Fetched { reader: FetchRecipient, entries: Vec<Entry> },
    /// An event to forward to the replica.
    Data(DataEvent),
    /// An I/O error or corrupt data, which stops the member.
    Failed(FatalError),
}

/// An event about the data file.
pub(crate) enum DataEvent {
    /// A flush is durable.
    Flushed(DataFileId, DurablePosition),
    /// The cleaner has replaced segments, whose space the state machine still holds.
    Cleaned,
    /// A page of the history was read.
    Page(DataFileId, Result<Page, ReadError>),
    /// A KV hash was computed.
    Hashed(DataFileId, Box<HashJob>, HashKv),
    /// A received snapshot was installed. `machine` is the restored state machine.
    Installed { snapshot: Snapshot, machine: Box<Machine> },
}

/// Returns a callback that reports a disk thread's failure to the protocol loop.
fn failure_reporter(
    events: UnboundedSender<DiskThreadsEvent>,
) -> impl Fn(Option<FatalError>) + Send {
    move |error| {
        let _ = events.send(DiskThreadsEvent::Failed(error.unwrap_or(FatalError::Panicked)));
    }
}
