//! Locates the parts of a data directory that may be corrupt, for offline verification and salvage.

use crate::data::{self, DataFileSurvey};
use crate::dir_ids::DirIdsFile;
use crate::error::OpenError;
use crate::file_names::{LOG_MARKER, MARKER};
use crate::layout::Layout;
use crate::lock::lock;
use crate::marker::{MarkerFile, WalMoveStage, copy_name};
use crate::membership;
use crate::metadata_repair::read_intact;
use crate::wal_directory::WalOwner;
use std::path::Path;
use storage::repair::{Component, Damage};
use storage::{Disk, Identity, Lock, LogSurvey};

/// The locked directories of a stopped member.
pub struct SurveyedDirs {
    pub identity: Identity,
    pub data: Disk,
    /// The disk with the WAL.
    pub log: Disk,
    /// The data file or, if it is missing, the one that a repair has set aside.
    pub data_file: Option<DataFileSurvey>,
    /// The other data files that repairs have set aside.
    pub set_aside: Vec<DataFileSurvey>,
    /// Corrupt metadata files, and missing files.
    pub damage: Vec<Damage>,
    _locks: Vec<Lock>,
}

impl SurveyedDirs {
    /// `open` must return read-only disks. Returns `None` if no file identifies a member.
    pub fn open(
        layout: &Layout,
        wal_dir: Option<&Path>,
        open: fn(&Path) -> Disk,
    ) -> Result<Option<SurveyedDirs>, OpenError> {
        let data = layout.disk(open);
        let separate = wal_dir.map(open);
        let _locks = separate.iter().chain([&data]).map(lock).collect::<Result<_, _>>()?;

        let mut damage = Vec::new();
        let marker = required(MarkerFile::read(&data), data.describe(MARKER), &mut damage)?;
        let marker =
            marker.or_else(|| MarkerFile::parse(&read_intact(&data, &copy_name(MARKER)).ok()??));
        // Earlier releases did not write this file.
        required(
            DirIdsFile::read(&data).map(Some),
            data.describe(crate::DIR_IDS_FILE),
            &mut damage,
        )?;

        // The marker, the WAL and the data file each name the member, so any one of them suffices.
        let log = wal_disk(&data, separate, marker.as_ref(), &mut damage)?;
        let identity = marker.map(|marker| marker.identity).or_else(|| LogSurvey::identity(&log));
        let Some(identity) = identity.or_else(|| data::recorded_identity(&layout.data_file()))
        else {
            return Ok(None);
        };

        // A repair may have set the data file aside without replacing it.
        let (mut set_aside, mut data_file) = DataFileSurvey::all(&data, identity)?;
        if data_file.is_none() {
            damage.push(Damage {
                component: Component::DataFile,
                file: data.describe(data::FILE),
                detail: "the file is missing".to_owned(),
            });
            data_file = set_aside.pop();
        }
        Ok(Some(SurveyedDirs { identity, data, log, data_file, set_aside, damage, _locks }))
    }

    /// The corrupt files that only repeat other files. Startup rewrites them.
    pub fn corrupt_copies(&self) -> Vec<String> {
        let in_data_dir =
            [copy_name(MARKER), copy_name(crate::DIR_IDS_FILE), membership::FILE.to_owned()];
        let copies = in_data_dir
            .into_iter()
            .map(|name| (&self.data, name))
            .chain([(&self.log, copy_name(LOG_MARKER))]);
        let corrupt = copies.filter(|(disk, name)| {
            disk.open(name).is_ok() && matches!(read_intact(disk, name), Ok(None))
        });
        corrupt.map(|(disk, name)| disk.describe(&name)).collect()
    }
}

/// The recorded WAL directory is never used implicitly: for a copy of a data directory, it would be
/// the original's.
fn wal_disk(
    data: &Disk,
    separate: Option<Disk>,
    marker: Option<&MarkerFile>,
    damage: &mut Vec<Damage>,
) -> Result<Disk, OpenError> {
    let Some(&MarkerFile { identity, log: ref recorded, .. }) = marker else {
        return Ok(separate.unwrap_or_else(|| data.clone()));
    };
    let log = recorded.as_ref().map_or_else(|| data.describe(""), |recorded| recorded.dir.clone());
    let mismatch = |disk: &Disk, found| {
        Err(OpenError::WalMismatch {
            identity,
            data: data.describe(""),
            log: log.clone(),
            configured: disk.describe(""),
            found,
        })
    };
    match (recorded, separate) {
        (None, None) => Ok(data.clone()),
        (None, Some(disk)) => mismatch(&disk, "no WAL of this member".to_owned()),
        (Some(recorded), _) if recorded.stage == WalMoveStage::Moving => Ok(data.clone()),
        (Some(_), None) => {
            Err(OpenError::WalDirRequired { identity, data: data.describe(""), log })
        }
        (Some(recorded), Some(disk)) => {
            match required(WalOwner::read(&disk), disk.describe(LOG_MARKER), damage)? {
                Some(owner) if !recorded.matches(identity, &owner) => {
                    mismatch(&disk, owner.to_string())
                }
                _ => Ok(disk),
            }
        }
    }
}

/// Records a missing or corrupt metadata file.
fn required<T>(
    read: Result<Option<T>, OpenError>,
    file: String,
    damage: &mut Vec<Damage>,
) -> Result<Option<T>, OpenError> {
    let detail = match read {
        Ok(None) => "the file is missing",
        Err(OpenError::BadMarker { .. }) => "the checksum does not match",
        read => return read,
    };
    damage.push(Damage { component: Component::Metadata, file, detail: detail.to_owned() });
    Ok(None)
}
