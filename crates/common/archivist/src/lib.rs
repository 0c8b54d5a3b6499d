//! The decisions of the continuous backup (DESIGN 39). The `archive` crate and the simulation perform the I/O.
//!
//! An archive has one or more *timelines*. Each is a chain of log segments from one history of the cluster, with the base snapshots
//! on which they can be replayed. A small [`Manifest`] names the timelines, the cluster that owns them, and the retention.
//!
//! | module | responsibility |
//! |---|---|
//! | `uploader` | [`Uploader`]: when a member reads, writes and deletes |
//! | `progress` | [`Progress`]: when the writes that are not archived yet were committed |
//! | `catalog` | [`Catalog`]: what can be restored, and which state a time selects |
//! | `manifest`, `name`, `segment`, `listing` | the objects |
//! | `clock` | the periods in which the uploaders' wall clocks ran without a step |
//! | `retention` | what expires, and which objects can then be deleted |
//!
//! # Invariants
//!
//! - Every object but the manifest is written once, under a new name. It counts only when the manifest leads to it.
//! - Each version of the manifest describes a valid archive. So a server that loses a conditional write costs only repeated work.
//! - A member extends a timeline only if its own log has the timeline's last entry.
//! - No wall clock decides who uploads or what is deleted.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod catalog;
mod clock;
mod listing;
mod manifest;
mod name;
mod progress;
mod retention;
mod segment;
mod uploader;

pub use catalog::{Catalog, Missing, Range, Run, SegmentReader, TimeError, TimeSelection};
pub use clock::{Now, TIME_TOLERANCE_MS};
pub use listing::Listing;
pub use manifest::{Manifest, Origin};
pub use name::{BaseName, Moment, PartName, Product, SegmentFormat, SegmentName};
pub use progress::Progress;
pub use segment::{Mark, Segment, StateHash};
pub use uploader::{
    Event, Failure, Job, JobResult, LogLookup, Member, Memory, Request, Response, SEGMENT_BYTES, Settings, Status, Uploader,
};
