//! WAL segment files.

use super::header::{FirstSector, HEADER, Header};
use crate::disk::{Disk, File, ReadBuffer, fault, list_dir};
use crate::error::{DiskOperation, Fault};
use consensus::Position;
use std::sync::Arc;

/// The subdirectory that contains the segments.
pub(super) const FOLDER: &str = "log";

const SUFFIX: &str = ".log";

/// A segment in use.
pub(super) struct Segment {
    pub(super) number: u64,
    /// The last entry before this segment that has not been truncated.
    pub(super) base: Position,
    pub(super) file: Arc<File>,
}

/// The path of a segment.
pub(super) fn path(number: u64) -> String {
    format!("{FOLDER}/{number:016}{SUFFIX}")
}

fn number(name: &str) -> Option<u64> {
    name.strip_suffix(SUFFIX).filter(|digits| digits.len() == 16)?.parse().ok()
}

/// A segment file before recovery.
pub(super) struct FoundSegment {
    pub(super) number: u64,
    pub(super) file: File,
    pub(super) length: u64,
    pub(super) found: FirstSector,
}

impl FoundSegment {
    /// The header, if it is valid.
    pub(super) fn header(&self) -> Option<&Header> {
        match &self.found {
            FirstSector::Header(header) => Some(header),
            FirstSector::Later(_) | FirstSector::Bad => None,
        }
    }
}

/// Opens all segments in order. Other files are ignored.
pub(super) fn list(disk: &Disk) -> Result<Vec<FoundSegment>, Fault> {
    let names = disk.list(FOLDER).map_err(fault(disk, DiskOperation::List, FOLDER))?;
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| number(name)).collect();
    numbers.sort_unstable();
    numbers.into_iter().map(|number| look(disk, number)).collect()
}

/// Returns the paths of all segments, or an empty list if there is no log.
pub(super) fn paths(disk: &Disk) -> Result<Vec<String>, Fault> {
    let names = list_dir(disk, FOLDER)?.unwrap_or_default();
    Ok(names.iter().filter_map(|name| number(name)).map(path).collect())
}

fn look(disk: &Disk, number: u64) -> Result<FoundSegment, Fault> {
    let path = path(number);
    let file = disk.open(&path).map_err(fault(disk, DiskOperation::Open, &path))?;
    let length = file.len().map_err(fault(disk, DiskOperation::Read, &path))?;
    let mut window = ReadBuffer::of(&file, HEADER as usize);
    let found = Header::decode(window.at(0, HEADER as usize).map_err(fault(disk, DiskOperation::Read, &path))?);
    // A header that does not match the file name is invalid.
    let found = match found {
        FirstSector::Header(header) if header.segment != number => FirstSector::Bad,
        found => found,
    };
    Ok(FoundSegment { number, file, length, found })
}
