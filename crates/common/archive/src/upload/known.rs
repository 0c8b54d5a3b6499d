//! The archive that a member has found to match its log. It is the only evidence left when the log no longer has the archive's
//! last entry. A cluster that is restored from a snapshot lacks the file, and so cannot continue its origin's archive.
//!
//! The file has three hexadecimal numbers: the CRC-32C of the location, the archive's id, and a recent sequence number.

use crate::name::{SEGMENTS_PER_DIR, SegmentName};
use crate::{Location, Result};
use std::fs;
use std::path::PathBuf;

pub(super) struct KnownArchive {
    file: PathBuf,
    location: u64,
    stored: [u64; 3],
}

impl KnownArchive {
    pub(super) fn load(file: PathBuf, location: &Location) -> KnownArchive {
        let text = fs::read_to_string(&file).unwrap_or_default();
        let numbers: Vec<u64> = text.split_whitespace().map_while(|number| u64::from_str_radix(number, 16).ok()).collect();
        let location = crc32c::crc32c(location.to_string().as_bytes()).into();
        KnownArchive { file, location, stored: numbers.try_into().unwrap_or_default() }
    }

    pub(super) fn has_used_location(&self) -> bool {
        self.stored[0] == self.location
    }

    pub(super) fn is(&self, archive: u64) -> bool {
        self.stored[1] == archive
    }

    /// Where the search for the head can start.
    pub(super) fn sequence(&self) -> u64 {
        self.stored[2]
    }

    pub(super) fn remember(&mut self, head: &SegmentName) -> Result<()> {
        self.store([self.location, head.archive, head.sequence - head.sequence % SEGMENTS_PER_DIR])
    }

    pub(super) fn forget(&mut self) -> Result<()> {
        self.store([self.location, 0, 0])
    }

    fn store(&mut self, numbers: [u64; 3]) -> Result<()> {
        if self.stored != numbers {
            let (dir, name) =
                (self.file.parent().unwrap_or(&self.file), self.file.file_name().unwrap_or_default().to_string_lossy());
            let text = format!("{:x} {:x} {:x}\n", numbers[0], numbers[1], numbers[2]);
            let written = storage::replace_file(&storage::Disk::private(dir), &format!("{name}.tmp"), &name, text.as_bytes());
            written.map_err(|error| error.to_string())?;
            self.stored = numbers;
        }
        Ok(())
    }
}
