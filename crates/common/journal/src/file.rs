//! The journal file: appending, rotation and syncing.
//!
//! ```text
//!   journal        the latest lines: a timestamp, a space, and the output of `encode`
//!   journal.old    the previous file; replaced when `journal` reaches 512 KiB
//! ```
//!
//! In a directory shared with other programs, the file has a different name that identifies its
//! owner.
//!
//! Syncing is best effort. A power failure may tear the last line or lose the last few; nothing
//! depends on them.

use std::{fmt, io};
use storage::{Disk, DiskError, DiskOperation, File, disk_error, escape_controls};

const LOCK: &str = "lock";
const FILE: &str = "journal";
const BYTES_MAX: u64 = 512 << 10;

/// One line of the journal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JournalLine {
    /// The timestamp, unparsed.
    pub time: String,
    /// The rest of the line.
    pub text: String,
}

impl fmt::Display for JournalLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} {}", self.time, self.text)
    }
}

/// The journal of a running member.
pub struct Journal {
    disk: Disk,
    name: &'static str,
    file: File,
    /// The rotated file, until its last lines are synced.
    unsynced: Option<File>,
    length: u64,
    /// The first line of each new file.
    header: Option<String>,
    /// Whether the file's directory entry still needs a sync.
    needs_dir_sync: bool,
}

impl Journal {
    /// Opens a member's journal for appending.
    pub fn open(disk: &Disk) -> Result<Journal, DiskError> {
        Journal::open_as(disk, FILE)
    }

    /// Like [`Journal::open`], with a custom file name.
    pub fn open_as(disk: &Disk, name: &'static str) -> Result<Journal, DiskError> {
        let (file, needs_dir_sync) = match disk.open(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => (disk.create(name), true),
            opened => (opened, false),
        };
        let file = file.map_err(disk_error(disk, DiskOperation::Open, name))?;
        let length = file.len().map_err(disk_error(disk, DiskOperation::Read, name))?;
        let mut journal = Journal {
            disk: disk.clone(),
            name,
            file,
            unsynced: None,
            length,
            header: None,
            needs_dir_sync,
        };
        if length > 0 {
            // Terminate the last line, which may be torn.
            journal.write(b"\n")?;
        }
        Ok(journal)
    }

    /// Appends a line to the journal of a stopped member, for example to record a startup failure.
    /// Does nothing if there is no journal or the directory is locked. Skips a duplicate of the
    /// last line, so that a restart loop cannot fill the journal.
    pub fn append_offline(disk: &Disk, time: &str, text: &str) -> Result<(), DiskError> {
        Journal::append_offline_as(disk, LOCK, FILE, time, text)
    }

    /// Like [`Journal::append_offline`], with custom lock and journal file names.
    pub fn append_offline_as(
        disk: &Disk,
        lock: &str,
        name: &'static str,
        time: &str,
        text: &str,
    ) -> Result<(), DiskError> {
        let Some(last) = Journal::tail_of(disk, name, 1)?.pop() else { return Ok(()) };
        let Ok(_lock) = disk.lock(lock) else { return Ok(()) };
        if last.text != one_line(text) {
            let mut journal = Journal::open_as(disk, name)?;
            journal.append(time, text)?;
            journal.sync()?;
        }
        Ok(())
    }

    /// Appends a line. Line breaks in `text` become spaces.
    pub fn append(&mut self, time: &str, text: &str) -> Result<(), DiskError> {
        if self.length >= BYTES_MAX {
            self.disk.rename(self.name, &rotated_name(self.name)).map_err(disk_error(
                &self.disk,
                DiskOperation::Rename,
                self.name,
            ))?;
            let file = self.disk.create(self.name).map_err(disk_error(
                &self.disk,
                DiskOperation::Create,
                self.name,
            ))?;
            self.unsynced = Some(std::mem::replace(&mut self.file, file));
            self.length = 0;
            self.needs_dir_sync = true;
            if let Some(header) = self.header.clone() {
                self.write(header.as_bytes())?;
            }
        }
        self.write(line(time, text).as_bytes())
    }

    /// Appends a line that also begins each later file, so that the newest file alone identifies
    /// its member.
    pub fn append_header(&mut self, time: &str, text: &str) -> Result<(), DiskError> {
        self.append(time, text)?;
        self.header = Some(line(time, text));
        Ok(())
    }

    /// Makes all appended lines durable.
    pub fn sync(&mut self) -> Result<(), DiskError> {
        if let Some(file) = self.unsynced.take() {
            file.sync().map_err(disk_error(
                &self.disk,
                DiskOperation::Sync,
                &rotated_name(self.name),
            ))?;
        }
        self.file.sync().map_err(disk_error(&self.disk, DiskOperation::Sync, self.name))?;
        if self.needs_dir_sync {
            self.disk.sync_dir("").map_err(disk_error(&self.disk, DiskOperation::Sync, ""))?;
            self.needs_dir_sync = false;
        }
        Ok(())
    }

    /// The last `count` lines of a member's journal, oldest first. Needs no lock: the member may be
    /// running.
    pub fn tail(disk: &Disk, count: usize) -> Result<Vec<JournalLine>, DiskError> {
        Journal::tail_of(disk, FILE, count)
    }

    /// Like [`Journal::tail`], with a custom file name.
    pub fn tail_of(disk: &Disk, name: &str, count: usize) -> Result<Vec<JournalLine>, DiskError> {
        let mut lines = Vec::new();
        for path in [&*rotated_name(name), name] {
            let bytes = match disk.open(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => opened.and_then(|file| {
                    // The writer rotates a file long before it has this size.
                    let length = file.len()?;
                    let start = length.saturating_sub(2 * BYTES_MAX);
                    let mut bytes = vec![0; (length - start) as usize];
                    let count = file.read_at(start, &mut bytes)?;
                    bytes.truncate(count);
                    if start > 0 {
                        let cut_line = bytes.iter().take_while(|&&byte| byte != b'\n').count();
                        bytes.drain(..cut_line);
                    }
                    Ok(bytes)
                }),
            };
            let bytes = bytes.map_err(disk_error(disk, DiskOperation::Read, path))?;
            lines.extend(bytes.split(|&byte| byte == b'\n').filter_map(parse));
        }
        lines.drain(..lines.len().saturating_sub(count));
        Ok(lines)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        self.file.write_at(self.length, bytes).map_err(disk_error(
            &self.disk,
            DiskOperation::Write,
            self.name,
        ))?;
        self.length += bytes.len() as u64;
        Ok(())
    }
}

fn line(time: &str, text: &str) -> String {
    format!("{time} {}\n", one_line(text))
}

fn one_line(text: &str) -> String {
    escape_controls(&text.replace(['\n', '\r'], " "), &['\t'])
}

fn rotated_name(name: &str) -> String {
    format!("{name}.old")
}

/// Parses a line. Returns `None` if a crash left it malformed.
fn parse(line: &[u8]) -> Option<JournalLine> {
    let (time, text) = std::str::from_utf8(line).ok()?.split_once(' ')?;
    Some(JournalLine { time: time.to_owned(), text: text.to_owned() })
}
