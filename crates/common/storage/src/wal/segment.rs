//! WAL segment files.

use super::header::{FirstSector, HEADER_BYTES, Header};
use crate::disk::{Disk, File, ReadBuffer, disk_error, list_dir};
use crate::error::{DiskError, DiskOperation};
use consensus::Position;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The subdirectory that contains the segments.
pub(super) const DIR: &str = "log";

const SUFFIX: &str = ".log";
/// Marks a replaced segment that may have the last copy of lost entries.
const KEPT_SUFFIX: &str = ".kept";

/// A segment in use.
pub(super) struct Segment {
    pub(super) number: u64,
    /// The last entry before this segment that has not been truncated.
    pub(super) base: Position,
    pub(super) file: Arc<File>,
}

/// The path of a segment.
pub(super) fn path(number: u64) -> String {
    format!("{DIR}/{number:016}{SUFFIX}")
}

pub(super) fn number(name: &str) -> Option<u64> {
    name.strip_suffix(SUFFIX).filter(|digits| digits.len() == 16)?.parse().ok()
}

/// A segment file before recovery.
pub(super) struct SegmentFile {
    pub(super) number: u64,
    pub(super) file: File,
    pub(super) length: u64,
    pub(super) first_sector: FirstSector,
}

impl SegmentFile {
    /// The header, if it is valid.
    pub(super) fn header(&self) -> Option<&Header> {
        match &self.first_sector {
            FirstSector::Header(header) => Some(header),
            FirstSector::UnsupportedFormat(_) | FirstSector::Invalid => None,
        }
    }
}

/// Opens all segments in order. Other files are ignored.
pub(super) fn list(disk: &Disk) -> Result<Vec<SegmentFile>, DiskError> {
    // A missing directory may be a link to a disk that is not mounted, so it does not count as
    // missing segments.
    disk.list(DIR).map_err(disk_error(disk, DiskOperation::List, DIR))?;
    numbers(disk)?.into_iter().map(|number| open(disk, number)).collect()
}

/// Returns the numbers of all segments in order, or an empty list if there is no log.
pub(super) fn numbers(disk: &Disk) -> Result<Vec<u64>, DiskError> {
    let names = list_dir(disk, DIR)?.unwrap_or_default();
    Ok(names.iter().filter_map(|name| number(name)).collect())
}

/// Returns the paths of all segments, or an empty list if there is no log.
pub(super) fn paths(disk: &Disk) -> Result<Vec<String>, DiskError> {
    Ok(numbers(disk)?.into_iter().map(path).collect())
}

/// Removes a replaced segment, or keeps it under another name for a salvage. Does not sync the
/// directory.
pub(super) fn retire(disk: &Disk, number: u64, keep: bool) -> Result<(), DiskError> {
    let path = path(number);
    let retired =
        if keep { disk.rename(&path, &format!("{path}{KEPT_SUFFIX}")) } else { disk.remove(&path) };
    retired.map_err(disk_error(disk, DiskOperation::Remove, &path))
}

/// Returns the numbers and paths of the segments that [`retire`] has kept.
pub(super) fn kept(disk: &Disk) -> Result<BTreeMap<u64, String>, DiskError> {
    let names = list_dir(disk, DIR)?.unwrap_or_default();
    Ok(names
        .iter()
        .filter_map(|name| {
            Some((number(name.strip_suffix(KEPT_SUFFIX)?)?, format!("{DIR}/{name}")))
        })
        .collect())
}

fn open(disk: &Disk, number: u64) -> Result<SegmentFile, DiskError> {
    let path = path(number);
    let file = disk.open(&path).map_err(disk_error(disk, DiskOperation::Open, &path))?;
    let length = file.len().map_err(disk_error(disk, DiskOperation::Read, &path))?;
    let mut window = ReadBuffer::with_capacity(&file, HEADER_BYTES as usize);
    let first_sector = Header::decode(window.at(0, HEADER_BYTES as usize).map_err(disk_error(
        disk,
        DiskOperation::Read,
        &path,
    ))?);
    // A header that does not match the file name is invalid.
    let first_sector = match first_sector {
        FirstSector::Header(header) if header.segment != number => FirstSector::Invalid,
        first_sector => first_sector,
    };
    Ok(SegmentFile { number, file, length, first_sector })
}
