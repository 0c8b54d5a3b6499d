//! The `births` file, which stores the data directory id of every known member.
//!
//! ```text
//!   quorate births, format 1
//!   8211f1d0f64f3269=1f2e3d4c5b6a7988,91bc575307b13a21=…         see [`consensus::DirIds`]
//!   checksum 1f2e3d4c
//! ```
//!
//! The file is created at startup if the directory predates it. Updates replace it atomically and only add ids.

use crate::error::OpenError;
use crate::marker::{self, sealed};
use consensus::{Birth, Births, NodeId};
use storage::{Disk, Fault, replace_file};

/// Name of the file that stores the data directory ids.
pub const FILE: &str = "births";
const UNFINISHED: &str = "births.tmp";
const FORMAT: u32 = 1;
const TITLE: &str = "quorate births, format ";

/// Persists the known data directory ids.
#[derive(Debug)]
pub struct BirthsFile {
    disk: Disk,
}

impl BirthsFile {
    /// Loads the ids from the data directory of `member`, which the caller must have locked. If the file does not exist, creates
    /// it with `new_id` as the member's id.
    pub fn open(disk: &Disk, member: NodeId, drawn: Birth) -> Result<(BirthsFile, Births), OpenError> {
        let file = BirthsFile { disk: disk.clone() };
        let births = match BirthsFile::read(disk)? {
            Some(births) if births.get(member).is_some() => births,
            Some(_) => return Err(OpenError::BadMarker { file: disk.describe(FILE) }),
            None => {
                let births = Births::of(member, drawn);
                file.keep(&births)?;
                births
            }
        };
        Ok((file, births))
    }

    /// Durably replaces the stored ids.
    pub fn keep(&self, births: &Births) -> Result<(), Fault> {
        replace_file(&self.disk, UNFINISHED, FILE, text(births).as_bytes())
    }

    /// Reads the stored ids. Returns `None` if the file does not exist.
    pub fn read(disk: &Disk) -> Result<Option<Births>, OpenError> {
        marker::read(disk, FILE, TITLE, FORMAT, |said| {
            let births = Births::parse(said.lines().nth(1)?)?;
            // Re-encoding verifies both the format and the checksum.
            (text(&births) == said).then_some(births)
        })
    }
}

fn text(births: &Births) -> String {
    sealed(format!("{TITLE}{FORMAT}\n{births}\n"))
}
