//! The marker file: it names the owner of a data folder and the location of the log.
//!
//! ```text
//!   quorate data folder, format 1
//!   identity 00000000000000aa00000000000000bb
//!   state member                                  or: unborn
//!   checksum 1f2e3d4c
//! ```
//!
//! It is written twice when a member is created: *unborn* before anything else is in the folder, *member* after everything is durable. So the remains
//! of a crash in between can be distinguished from a member whose log is gone.
//!
//! A log that is in a folder of its own ([`crate::wal_directory`]) is named in one more line, of which earlier versions know nothing:
//!
//! ```text
//!   quorate data folder, format 2
//!   …
//!   log apart 1f2e3d4c5b6a7988 /fast/m1           or: moving, moved; with two numbers while one follows the other
//! ```

use crate::error::OpenError;
use crate::file_names::MARKER;
use std::fmt::Write;
use std::io;
use storage::{Disk, DiskOperation, Fault, Identity, fault, replace_file};

pub(crate) const UNFINISHED: &str = "quorate.tmp";

const FORMAT: u32 = 2;
const TITLE: &str = "quorate data folder, format ";
/// More than the longest path takes, or the births of a thousand members.
const BYTES_MAX: usize = 64 << 10;

/// The content of the marker file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MarkerFile {
    /// Whose data it is.
    pub(crate) identity: Identity,
    /// Whether the member came to be.
    pub(crate) born: bool,
    /// The folder for its log alone, if it was ever given one.
    pub(crate) log: Option<RecordedLogFolder>,
}

/// A folder for the log alone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RecordedLogFolder {
    /// How far the log has come there.
    pub(crate) stage: LogMoveStage,
    /// The folder has one of these. No other one is accepted.
    pub(crate) numbers: Vec<u64>,
    /// For people: where it was last.
    pub(crate) folder: String,
}

/// The stage of a move of the log. It decides which copy is valid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogMoveStage {
    /// The one beside the data. What is in the other folder is a copy that may not be whole.
    Moving,
    /// The one in the other folder. What is beside the data is still to go.
    Moved,
    /// The one in the other folder.
    Apart,
}

impl MarkerFile {
    /// Reads the file, if there is one.
    pub(crate) fn read(disk: &Disk) -> Result<Option<MarkerFile>, OpenError> {
        read(disk, MARKER, TITLE, FORMAT, MarkerFile::parse)
    }

    /// Writes the file, durably, in place of what it said before.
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
        // A path may hold line breaks.
        let (said, _) = text.rsplit_once("checksum ")?;
        let mut lines = said.splitn(4, '\n').skip(1);
        let identity = u128::from_str_radix(lines.next()?.strip_prefix("identity ")?, 16).ok()?;
        let born = lines.next()?.strip_prefix("state ")? == "member";
        let log = match lines.next()? {
            "" => None,
            line => Some(RecordedLogFolder::parse(line.strip_suffix('\n')?)?),
        };
        let marker = MarkerFile { identity: Identity(identity.to_be_bytes()), born, log };
        // What it would say, checksum and all, is what it says.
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

/// A text with its checksum.
pub(crate) fn sealed(mut text: String) -> String {
    let checksum = crc32c::crc32c(text.as_bytes());
    writeln!(text, "checksum {checksum:08x}").expect("a String takes everything");
    text
}

/// Reads a file that begins with `title` and its format, if there is one.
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
