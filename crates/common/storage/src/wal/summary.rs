//! The summary: a second copy of the WAL's hard state and end, outside the segments.
//!
//! One corrupt block can erase the last records together with their sync mark. The summary proves
//! that they existed, and has what a repair needs to know about them (Alagappan et al.,
//! "Protocol-Aware Recovery for Consensus-Based Storage", §3.3).
//!
//! ```text
//!   magic, identity, segment, next, last, lost, epoch, current, committed, vote, ignored, flags, CRC-32C     little-endian
//!   flags:   1 vote is set   2 the log was closed
//! ```
//!
//! The summary is overwritten after each sync of the WAL, before anything is acknowledged. It is
//! synced only if the term, the vote or the segment has changed. These three are therefore always
//! current, but the end can be an earlier one unless the log was closed. A volume can lose its
//! unsynced writes without any sign, such as a reboot.

use crate::disk::{Disk, File, disk_error, is_unreadable, remove_if_exists};
use crate::error::{DiskError, DiskOperation};
use crate::identity::Identity;
use bytes::{Buf, BufMut};
use consensus::{HardState, NodeId, Position};
use std::io;

/// Name of the summary, beside the directory of the segments.
pub const LOG_SUMMARY: &str = "wal-summary";

const MAGIC: [u8; 8] = *b"QUORSUM1";
const BYTES: usize = 124;
const VOTED: u64 = 1;
const CLOSED: u64 = 2;

/// The state of a log after a sync.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Summary {
    /// The last segment's number.
    pub(super) segment: u64,
    /// The next record's number.
    pub(super) next: u64,
    pub(super) last: Position,
    /// See [`super::Log::lost`].
    pub(super) lost: Option<Position>,
    pub(super) hard_state: HardState,
    /// Whether no later summary can have been lost.
    pub(super) is_closed: bool,
}

/// The result of reading the summary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StoredSummary {
    Valid(Summary),
    /// Earlier releases wrote none.
    Missing,
    Corrupt,
}

impl StoredSummary {
    pub(super) fn read(disk: &Disk, identity: Identity) -> Result<StoredSummary, DiskError> {
        let mut bytes = [0; BYTES];
        match disk.open(LOG_SUMMARY).and_then(|file| file.read_at(0, &mut bytes)) {
            Ok(_) => Ok(Summary::decode(&bytes, identity)
                .map_or(StoredSummary::Corrupt, StoredSummary::Valid)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(StoredSummary::Missing),
            Err(error) if is_unreadable(&error) => Ok(StoredSummary::Corrupt),
            Err(error) => Err(disk_error(disk, DiskOperation::Read, LOG_SUMMARY)(error)),
        }
    }

    pub(super) fn valid(self) -> Option<Summary> {
        if let StoredSummary::Valid(summary) = self { Some(summary) } else { None }
    }
}

impl Summary {
    fn needs_sync_after(&self, previous: &Summary) -> bool {
        let durable = |of: &Summary| {
            (of.hard_state.epoch, of.hard_state.vote, of.segment, of.lost, of.is_closed)
        };
        durable(self) != durable(previous)
    }

    fn encode(&self, identity: Identity, ignored: u64) -> Vec<u8> {
        let HardState { epoch, current, vote, committed } = self.hard_state;
        let lost = self.lost.unwrap_or(Position::ZERO);
        let flags =
            if vote.is_some() { VOTED } else { 0 } | if self.is_closed { CLOSED } else { 0 };
        let mut bytes = Vec::with_capacity(BYTES);
        bytes.put_slice(&MAGIC);
        bytes.put_slice(&identity.0);
        let end =
            [self.segment, self.next, self.last.epoch, self.last.index, lost.epoch, lost.index];
        let state = [epoch, current, committed, vote.map_or(0, |vote| vote.0), ignored, flags];
        for number in end.into_iter().chain(state) {
            bytes.put_u64_le(number);
        }
        bytes.put_u32_le(crc32c::crc32c(&bytes));
        bytes
    }

    fn decode(bytes: &[u8; BYTES], identity: Identity) -> Option<Summary> {
        let mut rest = &bytes[MAGIC.len() + identity.0.len()..];
        let mut number = || rest.get_u64_le();
        let segment = number();
        let next = number();
        let last = Position::new(number(), number());
        let lost = Position::new(number(), number());
        let epoch = number();
        let current = number();
        let committed = number();
        let vote = number();
        let ignored = number();
        let flags = number();
        let summary = Summary {
            segment,
            next,
            last,
            lost: (lost != Position::ZERO).then_some(lost),
            hard_state: HardState {
                epoch,
                current,
                vote: (flags & VOTED != 0).then_some(NodeId(vote)),
                committed,
            },
            is_closed: flags & CLOSED != 0,
        };
        // Re-encoding verifies the magic, the identity and the checksum.
        (summary.encode(identity, ignored) == bytes).then_some(summary)
    }
}

/// The open summary of a log.
pub(super) struct SummaryFile {
    file: File,
    identity: Identity,
    written: Summary,
}

impl SummaryFile {
    /// Durably replaces a missing or corrupt summary, whose block may be unusable.
    pub(super) fn create(
        disk: &Disk,
        identity: Identity,
        summary: Summary,
    ) -> Result<SummaryFile, DiskError> {
        remove_if_exists(disk, LOG_SUMMARY)?;
        disk.create(LOG_SUMMARY).map_err(disk_error(disk, DiskOperation::Create, LOG_SUMMARY))?;
        SummaryFile::open(disk, identity, summary)
    }

    /// Durably overwrites the existing summary.
    pub(super) fn open(
        disk: &Disk,
        identity: Identity,
        summary: Summary,
    ) -> Result<SummaryFile, DiskError> {
        let file =
            disk.open(LOG_SUMMARY).map_err(disk_error(disk, DiskOperation::Open, LOG_SUMMARY))?;
        let mut opened = SummaryFile { file, identity, written: summary };
        opened.write(disk, summary)?;
        opened.sync(disk)?;
        disk.sync_dir("").map_err(disk_error(disk, DiskOperation::Sync, ""))?;
        Ok(opened)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.written.is_closed
    }

    pub(super) fn write(&mut self, disk: &Disk, summary: Summary) -> Result<(), DiskError> {
        self.file.write_at(0, &summary.encode(self.identity, 0)).map_err(disk_error(
            disk,
            DiskOperation::Write,
            LOG_SUMMARY,
        ))?;
        let previous = std::mem::replace(&mut self.written, summary);
        if summary.needs_sync_after(&previous) { self.sync(disk) } else { Ok(()) }
    }

    fn sync(&self, disk: &Disk) -> Result<(), DiskError> {
        self.file.sync().map_err(disk_error(disk, DiskOperation::Sync, LOG_SUMMARY))
    }
}
