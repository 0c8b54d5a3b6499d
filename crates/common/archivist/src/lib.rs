//! The decisions of the continuous backup (DESIGN: backup). The `archive` crate and the simulation
//! perform the I/O.
//!
//! An *archive* is a directory or an S3 prefix from which a cluster can be restored to a point in
//! time. As in PostgreSQL, a restore loads a base snapshot and replays the archived log on it.
//! Every member runs an [`Uploader`], and one of them at a time appends the newly committed
//! entries. The members coordinate only through conditional writes of one small object, the
//! [`Manifest`].
//!
//! | Module | Responsibility |
//! |---|---|
//! | `uploader` | [`Uploader`]: when a member reads, writes and deletes |
//! | `progress` | [`Progress`]: when the writes that are not archived yet were committed |
//! | `catalog` | [`Catalog`]: what can be restored, and which state a time selects |
//! | `manifest`, `name`, `segment`, `listing` | The archive's objects and their names |
//! | `clock` | Errors and steps of the uploaders' wall clocks |
//! | `retention` | What expires, and which objects can then be deleted |
//!
//! # Terms
//!
//! The contents of an archive:
//!
//! | Term | Meaning |
//! |---|---|
//! | Segment | An object with consecutive log entries. It names its parent, the segment that it continues |
//! | Base snapshot | A snapshot of the state machine, on which later segments are replayed |
//! | Timeline | A chain of segments with its base snapshots. A new one begins if the cluster's log does not continue the last one |
//! | Head | The last segment of a timeline. The archive's head is that of its newest timeline |
//! | Point | An etcd revision or a ZooKeeper zxid |
//! | Generation | The version number of the manifest |
//! | Age | The time for which running members have used the archive. It is the only clock that retention uses |
//! | Legacy format | The format of version 0.2.0, which has no manifest |
//!
//! The right to write to it:
//!
//! | Term | Meaning |
//! |---|---|
//! | Lease, holder | The manifest's record of the process that uploads, and that process. Another member takes over if it fails |
//! | Owner | The cluster of the holder. Other clusters, such as one that runs on copies of its data, must not write |
//! | Tenure | A number that identifies one running cluster as the owner. Its members share it, and a later owner has a higher one |
//! | Adoption, heir | An operator's transfer of the archive to another cluster, and the process that is to take the lease |
//! | Site | The hashes of a cluster's member addresses |
//! | Sync | A linearizable read that a member repeats, to learn how far it lags. Not an fsync |
//! | Current | A member is current if a sync that began within the last [`TIME_TOLERANCE_MS`] has completed |
//!
//! # Invariants
//!
//! - Every object except the manifest is written once, under a new name. It is part of the archive
//!   only if a version of the manifest refers to it, directly or through a chain of segments.
//! - Each segment contains the version of the manifest that adds it. So a copy of the objects
//!   restores without the stored manifest.
//! - Each version of the manifest describes a valid archive. So if the object store loses a
//!   conditional write, work is only repeated.
//! - A member extends a timeline only if its own log has the timeline's last entry.
//! - No wall clock decides which member uploads, or deletes a restorable state.
//!
//! # Failures and restarts
//!
//! | Situation | Result |
//! |---|---|
//! | A ZooKeeper ensemble has an empty log, as after a restore | A server logs one transaction that changes nothing, with which the timeline begins |
//! | A member stops | It spends up to 2 s on its last writes |
//! | All members' machines have restarted, or the cluster was recovered | The members wait for three intervals, in case they are a copy and the original still runs. If they stop before, their writes are archived after the next start |
//! | A copy with the original's addresses starts while the original cannot write | The copy continues the archive, as after a recovery. The original takes it back, but needs an adoption if it has restarted and the copy was still running |
//! | The archive rejects all writes | The members still delete expired objects. `verify` reports them as missing until the archive accepts writes again |
//! | An object is lost | Every few minutes, or up to an hour for a large archive, the holder lists the objects. It then reads from the newest base snapshot, and from the first and the largest segment after it, and replaces the base snapshot if necessary |
//! | The manifest is lost | An adoption takes it from the last segment |
//! | A restore needs a damaged base snapshot | It uses an earlier one if possible |
//!
//! Retention keeps the newest base snapshot that is older than the limit, and everything after it.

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
pub use name::{BaseName, Moment, Note, PartName, Product, SegmentFormat, SegmentName};
pub use progress::Progress;
pub use segment::{Mark, Segment, StateHash};
pub use uploader::{
    Event, Failure, Job, JobResult, LogLookup, Member, Memory, Request, Response, SEGMENT_BYTES,
    Settings, Status, Uploader,
};
