//! The file that records the owner of a separate WAL directory.
//!
//! ```text
//!   quorate log folder, format 1
//!   identity 00000000000000aa00000000000000bb
//!   number 1f2e3d4c5b6a7988                       the directory's id, also stored in the data directory's marker
//!   data /large/m1                                the data directory's path at the last start
//!   checksum 1f2e3d4c
//! ```

use crate::error::OpenError;
use crate::file_names::LOG_MARKER;
use crate::marker::{RecordedLogFolder, read, sealed};
use std::fmt;
use storage::{Disk, Fault, Identity, replace_file};

pub(super) const UNFINISHED: &str = "quorate-log.tmp";

const FORMAT: u32 = 1;
const TITLE: &str = "quorate log folder, format ";

/// The owner of a separate WAL directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LogOwner {
    pub(crate) identity: Identity,
    /// Rotated at each start, to distinguish the directory from all others and from older copies of itself.
    pub(crate) number: u64,
    /// The data directory's path at the last start.
    pub(crate) data: String,
}

impl LogOwner {
    /// Reads the file, if there is one.
    pub(crate) fn read(disk: &Disk) -> Result<Option<LogOwner>, OpenError> {
        read(disk, LOG_MARKER, TITLE, FORMAT, LogOwner::parse)
    }

    /// Atomically and durably replaces the file.
    pub(super) fn write(&self, disk: &Disk) -> Result<(), Fault> {
        replace_file(disk, UNFINISHED, LOG_MARKER, self.text().as_bytes())
    }

    fn text(&self) -> String {
        let LogOwner { identity, number, data } = self;
        let identity = u128::from_be_bytes(identity.0);
        sealed(format!("{TITLE}{FORMAT}\nidentity {identity:032x}\nnumber {number:016x}\ndata {data}\n"))
    }

    /// Parses the file's contents. Returns `None` if they are corrupt.
    pub(crate) fn parse(text: &str) -> Option<LogOwner> {
        // A path may contain newlines.
        let (said, _) = text.rsplit_once("\nchecksum ")?;
        let mut lines = said.splitn(4, '\n').skip(1);
        let identity = u128::from_str_radix(lines.next()?.strip_prefix("identity ")?, 16).ok()?;
        let number = u64::from_str_radix(lines.next()?.strip_prefix("number ")?, 16).ok()?;
        let data = lines.next()?.strip_prefix("data ")?.to_owned();
        let owner = LogOwner { identity: Identity(identity.to_be_bytes()), number, data };
        // Re-encoding verifies both the format and the checksum.
        (owner.text() == text).then_some(owner)
    }
}

impl RecordedLogFolder {
    /// Whether `owner` describes the recorded WAL directory, rather than another one or a stale copy.
    pub(crate) fn goes_with(&self, identity: Identity, owner: &LogOwner) -> bool {
        owner.identity == identity && self.numbers.contains(&owner.number)
    }
}

impl fmt::Display for LogOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the WAL of {} (data directory {})", self.identity, self.data)
    }
}
