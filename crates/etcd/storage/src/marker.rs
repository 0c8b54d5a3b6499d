//! The marker file, which records the owner of a data directory and the location of its WAL.
//!
//! ```text
//!   quorate data folder, format 4
//!   identity 00000000000000aa00000000000000bb
//!   state member                                  or: unborn
//!   checksum 1f2e3d4c
//! ```
//!
//! Creating a member writes the marker twice: with state `unborn` before any other data, and with
//! state `member` once everything is durable. This distinguishes an interrupted creation from a
//! member that has lost its WAL.
//!
//! A separate WAL directory ([`crate::wal_directory`]) adds a line:
//!
//! ```text
//!   log apart 1f2e3d4c5b6a7988 /fast/m1           or: moving, moved; two ids while the id is being rotated
//! ```
//!
//! Formats 1 to 3 have the same lines. The number keeps out the releases that cannot read the rest of
//! the directory.

use crate::error::OpenError;
use crate::file_names::MARKER;
use std::fmt::Write;
use std::io;
use storage::{Disk, DiskError, DiskOperation, Identity, disk_error, replace_file};

pub(crate) const TEMP_FILE: &str = "quorate.tmp";

const FORMAT: u32 = 4;
const TITLE: &str = "quorate data folder, format ";
/// Maximum file size: enough for the longest path, or for the data directory ids of a thousand
/// members.
pub(crate) const BYTES_MAX: usize = 64 << 10;

/// The content of the marker file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MarkerFile {
    /// The member that owns the directory.
    pub(crate) identity: Identity,
    /// Whether member creation completed.
    pub(crate) initialized: bool,
    /// The separate WAL directory, if one was ever configured.
    pub(crate) log: Option<RecordedWalDir>,
}

/// The marker file's record of a separate WAL directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RecordedWalDir {
    /// Progress of the move to this directory.
    pub(crate) stage: WalMoveStage,
    /// The accepted ids of the WAL directory.
    pub(crate) ids: Vec<u64>,
    /// The last known path, shown in error messages.
    pub(crate) dir: String,
}

/// The stage of a move to a separate WAL directory. It determines which copy is authoritative.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WalMoveStage {
    /// The WAL in the data directory is authoritative. The new copy may be incomplete.
    Moving,
    /// The new copy is authoritative. The old one awaits removal.
    Moved,
    /// The move is complete.
    Separate,
}

impl MarkerFile {
    /// Reads the file, if there is one.
    pub(crate) fn read(disk: &Disk) -> Result<Option<MarkerFile>, OpenError> {
        read(disk, MARKER, TITLE, FORMAT, MarkerFile::parse)
    }

    /// Atomically and durably replaces the file.
    pub(crate) fn write(&self, disk: &Disk) -> Result<(), DiskError> {
        // A restored `unborn` marker would discard the member's files, so it has no copy.
        let replace = if self.initialized { replace_with_copy } else { replace_file };
        replace(disk, TEMP_FILE, MARKER, self.encode(FORMAT).as_bytes())
    }

    /// Rewrites a member's marker in the current format.
    pub(crate) fn upgrade(disk: &Disk) -> Result<(), DiskError> {
        match MarkerFile::read(disk) {
            Ok(Some(marker)) if marker.initialized => marker.write(disk),
            Err(OpenError::Disk(error)) => Err(error),
            _ => Ok(()),
        }
    }

    fn encode(&self, format: u32) -> String {
        let identity = u128::from_be_bytes(self.identity.0);
        let state = if self.initialized { "member" } else { "unborn" };
        let log = self.log.as_ref().map(RecordedWalDir::encode).unwrap_or_default();
        with_checksum(format!("{TITLE}{format}\nidentity {identity:032x}\nstate {state}\n{log}"))
    }

    pub(crate) fn parse(text: &str) -> Option<MarkerFile> {
        // A path may contain newlines.
        let (body, _) = text.rsplit_once("checksum ")?;
        let mut lines = body.splitn(4, '\n').skip(1);
        let identity = u128::from_str_radix(lines.next()?.strip_prefix("identity ")?, 16).ok()?;
        let initialized = lines.next()?.strip_prefix("state ")? == "member";
        let log = match lines.next()? {
            "" => None,
            line => Some(RecordedWalDir::parse(line.strip_suffix('\n')?)?),
        };
        let marker = MarkerFile { identity: Identity(identity.to_be_bytes()), initialized, log };
        // Re-encoding verifies both the format and the checksum.
        (1..=FORMAT).any(|format| marker.encode(format) == text).then_some(marker)
    }
}

impl WalMoveStage {
    fn as_str(self) -> &'static str {
        match self {
            WalMoveStage::Moving => "moving",
            WalMoveStage::Moved => "moved",
            WalMoveStage::Separate => "apart",
        }
    }
}

impl RecordedWalDir {
    fn encode(&self) -> String {
        let ids: Vec<String> = self.ids.iter().map(|id| format!("{id:016x}")).collect();
        format!("log {} {} {}\n", self.stage.as_str(), ids.join(","), self.dir)
    }

    fn parse(line: &str) -> Option<RecordedWalDir> {
        let mut fields = line.strip_prefix("log ")?.splitn(3, ' ');
        let word = fields.next()?;
        let stage = [WalMoveStage::Moving, WalMoveStage::Moved, WalMoveStage::Separate]
            .into_iter()
            .find(|stage| stage.as_str() == word)?;
        let ids = fields
            .next()?
            .split(',')
            .map(|id| u64::from_str_radix(id, 16).ok())
            .collect::<Option<_>>()?;
        Some(RecordedWalDir { stage, ids, dir: fields.next()?.to_owned() })
    }
}

/// Like [`replace_file`], and first replaces the copy for [`crate::repair_metadata`].
pub(crate) fn replace_with_copy(
    disk: &Disk,
    temp_name: &str,
    name: &str,
    bytes: &[u8],
) -> Result<(), DiskError> {
    replace_file(disk, temp_name, &copy_name(name), bytes)?;
    replace_file(disk, temp_name, name, bytes)
}

pub(crate) fn copy_name(name: &str) -> String {
    format!("{name}.copy")
}

/// Appends the checksum line.
pub(crate) fn with_checksum(mut text: String) -> String {
    let checksum = crc32c::crc32c(text.as_bytes());
    writeln!(text, "checksum {checksum:08x}").expect("writing to a String cannot fail");
    text
}

/// Reads and parses a file that starts with `title` and a format version. Returns `None` if it does
/// not exist.
pub(crate) fn read<T>(
    disk: &Disk,
    name: &str,
    title: &str,
    supported: u32,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, OpenError> {
    let file = match disk.open(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(disk_error(disk, DiskOperation::Open, name))?,
    };
    let mut bytes = vec![0; BYTES_MAX];
    let count = file.read_at(0, &mut bytes).map_err(disk_error(disk, DiskOperation::Read, name))?;
    let text = std::str::from_utf8(&bytes[..count]).ok();
    let format = text.and_then(|text| text.strip_prefix(title)?.lines().next()?.parse().ok());
    match format {
        Some(found) if found > supported => {
            Err(OpenError::Version { file: disk.describe(name), found, supported })
        }
        _ => match text.and_then(parse) {
            Some(parsed) => Ok(Some(parsed)),
            None => Err(OpenError::BadMarker { file: disk.describe(name) }),
        },
    }
}
