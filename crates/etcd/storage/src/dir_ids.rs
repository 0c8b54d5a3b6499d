//! The `births` file, which stores the data directory id of every known member.
//!
//! ```text
//!   quorate births, format 1
//!   8211f1d0f64f3269=1f2e3d4c5b6a7988,91bc575307b13a21=…         see [`consensus::DirIds`]
//!   checksum 1f2e3d4c
//! ```
//!
//! The file is created at startup if the directory predates it. Updates replace it atomically and
//! only add ids.

use crate::error::OpenError;
use crate::marker::{self, replace_with_copy, with_checksum};
use consensus::{DirId, DirIds, NodeId};
use storage::{Disk, DiskError};

/// Name of the file that stores the data directory ids.
pub const FILE: &str = "births";
const TEMP_FILE: &str = "births.tmp";
const FORMAT: u32 = 1;
const TITLE: &str = "quorate births, format ";

/// Persists the known data directory ids.
#[derive(Debug)]
pub struct DirIdsFile {
    disk: Disk,
}

impl DirIdsFile {
    /// Loads the ids from the data directory of `member`, which the caller must have locked. If the
    /// file does not exist, creates it with `new_id` as the member's id.
    pub fn open(
        disk: &Disk,
        member: NodeId,
        new_id: DirId,
    ) -> Result<(DirIdsFile, DirIds), OpenError> {
        let file = DirIdsFile { disk: disk.clone() };
        let dir_ids = match DirIdsFile::read(disk)? {
            Some(dir_ids) if dir_ids.get(member).is_some() => dir_ids,
            Some(_) => return Err(OpenError::BadMarker { file: disk.describe(FILE) }),
            None => {
                let dir_ids = DirIds::of(member, new_id);
                file.save(&dir_ids)?;
                dir_ids
            }
        };
        Ok((file, dir_ids))
    }

    /// Durably replaces the stored ids.
    pub fn save(&self, dir_ids: &DirIds) -> Result<(), DiskError> {
        replace_with_copy(&self.disk, TEMP_FILE, FILE, encode(dir_ids).as_bytes())
    }

    /// Reads the stored ids. Returns `None` if the file does not exist.
    pub fn read(disk: &Disk) -> Result<Option<DirIds>, OpenError> {
        marker::read(disk, FILE, TITLE, FORMAT, |contents| {
            let dir_ids = DirIds::parse(contents.lines().nth(1)?)?;
            // Re-encoding verifies both the format and the checksum.
            (encode(&dir_ids) == contents).then_some(dir_ids)
        })
    }
}

fn encode(dir_ids: &DirIds) -> String {
    with_checksum(format!("{TITLE}{FORMAT}\n{dir_ids}\n"))
}
