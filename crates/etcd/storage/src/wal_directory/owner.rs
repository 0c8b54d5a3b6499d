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
use crate::marker::{RecordedWalDir, read, replace_with_copy, with_checksum};
use std::fmt;
use storage::{Disk, DiskError, Identity};

pub(super) const TEMP_FILE: &str = "quorate-log.tmp";

const FORMAT: u32 = 1;
const TITLE: &str = "quorate log folder, format ";

/// The owner of a separate WAL directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WalOwner {
    pub(crate) identity: Identity,
    /// Rotated at each start, to distinguish the directory from all others and from older copies of
    /// itself.
    pub(crate) id: u64,
    /// The data directory's path at the last start.
    pub(crate) data: String,
}

impl WalOwner {
    /// Reads the file, if there is one.
    pub(crate) fn read(disk: &Disk) -> Result<Option<WalOwner>, OpenError> {
        read(disk, LOG_MARKER, TITLE, FORMAT, WalOwner::parse)
    }

    /// Atomically and durably replaces the file.
    pub(super) fn write(&self, disk: &Disk) -> Result<(), DiskError> {
        replace_with_copy(disk, TEMP_FILE, LOG_MARKER, self.encode().as_bytes())
    }

    fn encode(&self) -> String {
        let WalOwner { identity, id, data } = self;
        let identity = u128::from_be_bytes(identity.0);
        with_checksum(format!(
            "{TITLE}{FORMAT}\nidentity {identity:032x}\nnumber {id:016x}\ndata {data}\n"
        ))
    }

    /// Parses the file's contents. Returns `None` if they are corrupt.
    pub(crate) fn parse(text: &str) -> Option<WalOwner> {
        // A path may contain newlines.
        let (body, _) = text.rsplit_once("\nchecksum ")?;
        let mut lines = body.splitn(4, '\n').skip(1);
        let identity = u128::from_str_radix(lines.next()?.strip_prefix("identity ")?, 16).ok()?;
        let id = u64::from_str_radix(lines.next()?.strip_prefix("number ")?, 16).ok()?;
        let data = lines.next()?.strip_prefix("data ")?.to_owned();
        let owner = WalOwner { identity: Identity(identity.to_be_bytes()), id, data };
        // Re-encoding verifies both the format and the checksum.
        (owner.encode() == text).then_some(owner)
    }
}

impl RecordedWalDir {
    /// Whether `owner` describes the recorded WAL directory, rather than another one or a stale
    /// copy.
    pub(crate) fn matches(&self, identity: Identity, owner: &WalOwner) -> bool {
        owner.identity == identity && self.ids.contains(&owner.id)
    }
}

impl fmt::Display for WalOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the WAL of {} (data directory {})", self.identity, self.data)
    }
}
