//! The marker file, which records the owner of a data directory and the location of its WAL.
//!
//! ```text
//!   quorate data folder, format 1
//!   identity 00000000000000aa00000000000000bb
//!   state member                                  or: unborn
//!   checksum 1f2e3d4c
//! ```
//!
//! Creating a member writes the marker twice: with state `unborn` before any other data, and with state `member` once everything
//! is durable. This distinguishes an interrupted creation from a member that has lost its WAL.
//!
//! A separate WAL directory ([`crate::wal_directory`]) adds a line that earlier releases do not support:
//!
//! ```text
//!   quorate data folder, format 2
//!   …
//!   log apart 1f2e3d4c5b6a7988 /fast/m1           or: moving, moved; two ids while the id is being rotated
//! ```

use crate::error::OpenError;
use crate::file_names::MARKER;
use std::fmt::Write;
use std::io;
use storage::{Disk, DiskOperation, Fault, Identity, fault, replace_file};

pub(crate) const UNFINISHED: &str = "quorate.tmp";

const FORMAT: u32 = 2;
const TITLE: &str = "quorate data folder, format ";
/// Maximum file size: enough for the longest path, or for the data directory ids of a thousand members.
const BYTES_MAX: usize = 64 << 10;

/// The content of the marker file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MarkerFile {
    /// The member that owns the directory.
    pub(crate) identity: Identity,
    /// Whether member creation completed.
    pub(crate) born: bool,
    /// The separate WAL directory, if one was ever configured.
    pub(crate) log: Option<RecordedLogFolder>,
}

/// The marker file's record of a separate WAL directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RecordedLogFolder {
    /// Progress of the move to this directory.
    pub(crate) stage: LogMoveStage,
    /// The accepted ids of the WAL directory.
    pub(crate) numbers: Vec<u64>,
    /// The last known path, shown in error messages.
    pub(crate) folder: String,
}

/// The stage of a move to a separate WAL directory. It determines which copy is authoritative.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogMoveStage {
    /// The WAL in the data directory is authoritative. The new copy may be incomplete.
    Moving,
    /// The new copy is authoritative. The old one awaits removal.
    Moved,
    /// The move is complete.
    Apart,
}

impl MarkerFile {
    /// Reads the file, if there is one.
    pub(crate) fn read(disk: &Disk) -> Result<Option<MarkerFile>, OpenError> {
        read(disk, MARKER, TITLE, FORMAT, MarkerFile::parse)
    }

    /// Atomically and durably replaces the file.
    pub(crate) fn write(&self, disk: &Disk) -> Result<(), Fault> {
        replace_file(disk, UNFINISHED, MARKER, self.text().as_bytes())
    }

    fn text(&self) -> String {
        let identity = u128::from_be_bytes(self.identity.0);
        let state = if self.born { "member" } else { "unborn" };
        let (format, log) = self.log.as_ref().map_or((1, String::new()), |log| (2, log.text()));
        sealed(format!("{TITLE}{format}\nidentity {identity:032x}\nstate {state}\n{log}"))
    }

    fn parse(text: &str) -> Option<MarkerFile> {
        // A path may contain newlines.
        let (said, _) = text.rsplit_once("checksum ")?;
        let mut lines = said.splitn(4, '\n').skip(1);
        let identity = u128::from_str_radix(lines.next()?.strip_prefix("identity ")?, 16).ok()?;
        let born = lines.next()?.strip_prefix("state ")? == "member";
        let log = match lines.next()? {
            "" => None,
            line => Some(RecordedLogFolder::parse(line.strip_suffix('\n')?)?),
        };
        let marker = MarkerFile { identity: Identity(identity.to_be_bytes()), born, log };
        // Re-encoding verifies both the format and the checksum.
        (marker.text() == text).then_some(marker)
    }
}

impl LogMoveStage {
    fn word(self) -> &'static str {
        match self {
            LogMoveStage::Moving => "moving",
            LogMoveStage::Moved => "moved",
            LogMoveStage::Apart => "apart",
        }
    }
}

impl RecordedLogFolder {
    fn text(&self) -> String {
        let numbers: Vec<String> = self.numbers.iter().map(|number| format!("{number:016x}")).collect();
        format!("log {} {} {}\n", self.stage.word(), numbers.join(","), self.folder)
    }

    fn parse(line: &str) -> Option<RecordedLogFolder> {
        let mut words = line.strip_prefix("log ")?.splitn(3, ' ');
        let word = words.next()?;
        let stage =
            [LogMoveStage::Moving, LogMoveStage::Moved, LogMoveStage::Apart].into_iter().find(|stage| stage.word() == word)?;
        let numbers = words.next()?.split(',').map(|number| u64::from_str_radix(number, 16).ok()).collect::<Option<_>>()?;
        Some(RecordedLogFolder { stage, numbers, folder: words.next()?.to_owned() })
    }
}

/// Appends the checksum line.
pub(crate) fn sealed(mut text: String) -> String {
    let checksum = crc32c::crc32c(text.as_bytes());
    writeln!(text, "checksum {checksum:08x}").expect("writing to a String cannot fail");
    text
}

/// Reads and parses a file that starts with `title` and a format version. Returns `None` if it does not exist.
pub(crate) fn read<T>(
    disk: &Disk,
    name: &str,
    title: &str,
    known: u32,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, OpenError> {
    let file = match disk.open(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(fault(disk, DiskOperation::Open, name))?,
    };
    let mut bytes = vec![0; BYTES_MAX];
    let count = file.read_at(0, &mut bytes).map_err(fault(disk, DiskOperation::Read, name))?;
    let text = std::str::from_utf8(&bytes[..count]).ok();
    let format = text.and_then(|text| text.strip_prefix(title)?.lines().next()?.parse().ok());
    match format {
        Some(found) if found > known => Err(OpenError::Version { file: disk.describe(name), found, known }),
        _ => match text.and_then(parse) {
            Some(said) => Ok(Some(said)),
            None => Err(OpenError::BadMarker { file: disk.describe(name) }),
        },
    }
}
