//! The file that names the owner of a log folder.
//!
//! ```text
//!   quorate log folder, format 1
//!   identity 00000000000000aa00000000000000bb
//!   number 1f2e3d4c5b6a7988                       the same stands in the data folder's marker
//!   data /large/m1                                for people: where that was at the last start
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

/// The owner of a log folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LogOwner {
    /// The member.
    pub(crate) identity: Identity,
    /// What tells the folder, since its last start, from all others and from copies of itself.
    pub(crate) number: u64,
    /// Where the member's data was.
    pub(crate) data: String,
}

impl LogOwner {
    /// Reads the file, if there is one.
    pub(crate) fn read(disk: &Disk) -> Result<Option<LogOwner>, OpenError> {
        read(disk, LOG_MARKER, TITLE, FORMAT, LogOwner::parse)
    }

    /// Writes the file, durably.
    pub(super) fn write(&self, disk: &Disk) -> Result<(), Fault> {
        replace_file(disk, UNFINISHED, LOG_MARKER, self.text().as_bytes())
    }

    fn text(&self) -> String {
        let LogOwner { identity, number, data } = self;
        let identity = u128::from_be_bytes(identity.0);
        sealed(format!("{TITLE}{FORMAT}\nidentity {identity:032x}\nnumber {number:016x}\ndata {data}\n"))
    }

    /// Reads what the file says; `None` if it is damaged.
    pub(crate) fn parse(text: &str) -> Option<LogOwner> {
        // A path may hold line breaks.
        let (said, _) = text.rsplit_once("\nchecksum ")?;
        let mut lines = said.splitn(4, '\n').skip(1);
        let identity = u128::from_str_radix(lines.next()?.strip_prefix("identity ")?, 16).ok()?;
        let number = u64::from_str_radix(lines.next()?.strip_prefix("number ")?, 16).ok()?;
        let data = lines.next()?.strip_prefix("data ")?.to_owned();
        let owner = LogOwner { identity: Identity(identity.to_be_bytes()), number, data };
        // What it would say, checksum and all, is what it says.
        (owner.text() == text).then_some(owner)
    }
}

impl RecordedLogFolder {
    /// Whether this is the folder, and no copy from before another start.
    pub(crate) fn goes_with(&self, identity: Identity, owner: &LogOwner) -> bool {
        owner.identity == identity && self.numbers.contains(&owner.number)
    }
}

impl fmt::Display for LogOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the log of {}, whose data is in {}", self.identity, self.data)
    }
}
