//! The births file: the ids of the disks on which the members were created, for the members that this one has met.
//!
//! ```text
//!   quorate births, format 1
//!   8211f1d0f64f3269=1f2e3d4c5b6a7988,91bc575307b13a21=…         see [`consensus::Births`]
//!   checksum 1f2e3d4c
//! ```
//!
//! A folder that was made before there was such a file gets one at its next start. It is replaced as a whole, and only ever grows.

use crate::error::OpenError;
use crate::marker::{self, sealed};
use consensus::{Birth, Births, NodeId};
use storage::{Disk, Fault, replace_file};

/// The name of the births file.
pub const FILE: &str = "births";
const UNFINISHED: &str = "births.tmp";
const FORMAT: u32 = 1;
const TITLE: &str = "quorate births, format ";

/// The file in which a member stores the births that it knows.
#[derive(Debug)]
pub struct BirthsFile {
    disk: Disk,
}

impl BirthsFile {
    /// What is known in the folder of `member`, which this process has locked. If that is nothing, not even its own birth, `drawn` is.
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

    /// Makes durable what is known now.
    pub fn keep(&self, births: &Births) -> Result<(), Fault> {
        replace_file(&self.disk, UNFINISHED, FILE, text(births).as_bytes())
    }

    /// What is known in a folder, if anything was ever written down there.
    pub fn read(disk: &Disk) -> Result<Option<Births>, OpenError> {
        marker::read(disk, FILE, TITLE, FORMAT, |said| {
            let births = Births::parse(said.lines().nth(1)?)?;
            // What it would say, checksum and all, is what it says.
            (text(&births) == said).then_some(births)
        })
    }
}

fn text(births: &Births) -> String {
    sealed(format!("{TITLE}{FORMAT}\n{births}\n"))
}
