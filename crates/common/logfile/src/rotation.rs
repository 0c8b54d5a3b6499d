//! Log rotation with the settings and file names of etcd's library, lumberjack:
//!
//! ```text
//!   etcd.log ──▶ etcd-2026-11-21T21-13-06.875.log ──▶ etcd-2026-11-21T21-13-06.875.log.gz ──▶ deleted
//! ```
//!
//! A thread that logs only renames the file. The other steps run in the background, because
//! compressing 100 MiB takes longer than an election timeout. A file that cannot be renamed, such
//! as a mount point, keeps growing, as with Java's Logback.
//!
//! Rotation libraries name their files differently, so they would not delete etcd's old logs, and
//! operators' patterns would not match.

use crate::followed::{FollowedFile, directory};
use flate2::write::GzEncoder;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};

const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";

/// When a file is rotated, and which backups are kept.
#[derive(Clone, Debug)]
pub struct Rotation {
    /// Size above which the file is rotated. Must not be zero.
    pub bytes_max: usize,
    /// Maximum age of a backup.
    pub days_max: Option<usize>,
    /// Maximum number of backups.
    pub backups_max: Option<usize>,
    /// The time zone of the backups' names.
    pub zone: TimeZone,
    /// Whether backups are compressed with gzip.
    pub compress: bool,
}

impl Default for Rotation {
    fn default() -> Rotation {
        Rotation {
            bytes_max: 100 << 20,
            days_max: None,
            backups_max: None,
            zone: TimeZone::UTC,
            compress: false,
        }
    }
}

impl Rotation {
    /// Deletes and compresses the backups of `log`.
    fn clean_up(&self, log: &Path) -> io::Result<()> {
        let now = self.zone.to_datetime(Timestamp::now());
        for (position, backup) in Backup::list(log)?.into_iter().rev().enumerate() {
            let days = usize::try_from(now.duration_since(backup.0).as_hours() / 24).unwrap_or(0);
            let [plain, compressed] = backup.paths(log);
            if self.backups_max.is_some_and(|max| position >= max)
                || self.days_max.is_some_and(|max| days >= max)
            {
                [plain, compressed]
                    .iter()
                    .filter(|path| path.exists())
                    .try_for_each(fs::remove_file)?;
            } else if self.compress && plain.exists() {
                let output = options_like(&plain).write(true).truncate(true).open(compressed)?;
                let mut encoder = GzEncoder::new(output, flate2::Compression::default());
                io::copy(&mut File::open(&plain)?, &mut encoder)?;
                encoder.finish()?.sync_all()?;
                fs::remove_file(plain)?;
            }
        }
        Ok(())
    }
}

/// A log file that is rotated between writes.
pub struct RotatingFile {
    file: FollowedFile,
    rotation: Rotation,
    last_backup: Option<Backup>,
    /// Whether the last rotation failed.
    is_overdue: bool,
    /// Takes the result of each rotation. The logger itself must not log.
    cleaner: Sender<io::Result<()>>,
}

impl RotatingFile {
    /// Opens `path` for appending, and creates it and its directory if necessary.
    pub fn open(path: &Path, rotation: &Rotation) -> io::Result<RotatingFile> {
        let log = std::path::absolute(path)?;
        fs::create_dir_all(directory(&log))?;
        let mut file = FollowedFile::open(&log)?;
        if !file.follow()?.is_file() {
            return Err(io::Error::other("log rotation requires a regular file"));
        }
        let (cleaner, results) = channel();
        let settings = rotation.clone();
        std::thread::Builder::new().name("log rotation".to_owned()).spawn(move || {
            for result in [Ok(())].into_iter().chain(results) {
                match result.map(|()| settings.clean_up(&log)) {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => tracing::warn!(%error, "cannot compress or delete the backups of {}", log.display()),
                    Err::<_, io::Error>(error) => tracing::warn!(
                        %error,
                        "cannot rotate {}, so it keeps growing; mount its directory instead of the \
                         file, and make that writable",
                        log.display()
                    ),
                }
            }
        })?;
        Ok(RotatingFile {
            file,
            rotation: rotation.clone(),
            last_backup: None,
            is_overdue: false,
            cleaner,
        })
    }

    fn rotate(&mut self) -> io::Result<()> {
        let log = self.file.path();
        let now = Backup(self.rotation.zone.to_datetime(Timestamp::now()));
        let mut backup = now.max(self.last_backup.unwrap_or(now));
        while self.last_backup == Some(backup) || backup.paths(log).iter().any(|path| path.exists())
        {
            backup.0 += SignedDuration::from_millis(1);
        }
        let [plain, _] = backup.paths(log);
        fs::rename(log, plain)?;
        self.last_backup = Some(backup);
        Ok(())
    }
}

impl Write for RotatingFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if self.file.follow()?.len() > self.rotation.bytes_max as u64 {
            let result = self.rotate();
            let was_overdue = std::mem::replace(&mut self.is_overdue, result.is_err());
            if result.is_ok() || !was_overdue {
                let _ = self.cleaner.send(result);
            }
        }
        self.file.write(lines)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Options that create a file with the permissions of `path`, or else for its owner only.
fn options_like(path: &Path) -> OpenOptions {
    let mut options = OpenOptions::new();
    options
        .create(true)
        .mode(fs::metadata(path).map_or(0o600, |metadata| metadata.permissions().mode()));
    options
}

/// A rotated file, identified by the time in its name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Backup(DateTime);

impl Backup {
    fn list(log: &Path) -> io::Result<BTreeSet<Backup>> {
        let (prefix, extension) = name_parts(log);
        let parse = |name: &str| {
            let time = name
                .strip_suffix(".gz")
                .unwrap_or(name)
                .strip_prefix(&prefix)?
                .strip_suffix(&extension)?;
            DateTime::strptime(TIME_FORMAT, time).ok().map(Backup)
        };
        Ok(fs::read_dir(directory(log))?
            .flatten()
            .filter_map(|entry| parse(entry.file_name().to_str()?))
            .collect())
    }

    /// The paths before and after compression.
    fn paths(self, log: &Path) -> [PathBuf; 2] {
        let (prefix, extension) = name_parts(log);
        ["", ".gz"].map(|gz| log.with_file_name(format!("{prefix}{self}{extension}{gz}")))
    }
}

/// The text before and after the time in a backup's name.
fn name_parts(log: &Path) -> (String, String) {
    let extension = log.extension().map(|extension| format!(".{}", extension.display()));
    (format!("{}-", log.file_stem().unwrap_or_default().display()), extension.unwrap_or_default())
}

impl fmt::Display for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.strftime(TIME_FORMAT))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_keeps_every_line_whole_and_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("new/etcd.log");
        let mut file =
            RotatingFile::open(&log, &Rotation { bytes_max: 3, ..Rotation::default() }).unwrap();
        for number in 1..=7 {
            file.write_all(format!("{number}\n").as_bytes()).unwrap();
        }
        let paths = Backup::list(&log)
            .unwrap()
            .into_iter()
            .map(|backup| backup.paths(&log)[0].clone())
            .chain([log.clone()]);
        assert_eq!(
            paths.map(|path| fs::read_to_string(path).unwrap()).collect::<Vec<_>>(),
            ["1\n2\n", "3\n4\n", "5\n6\n", "7\n"]
        );
    }

    #[test]
    fn backups_of_go_etcd_are_compressed_and_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let path = |year: u32, extension: &str| {
            dir.path().join(format!("etcd-{year}-01-02T03-04-05.060.{extension}"))
        };
        let files = [
            path(2001, "log.gz"),
            path(2002, "log"),
            path(9000, "log.gz"),
            path(2001, "txt"),
            path(2002, "log.gz"),
        ];
        files[..4].iter().for_each(|path| fs::write(path, "line").unwrap());
        let remaining_after = |rotation: Rotation| {
            rotation.clean_up(&dir.path().join("etcd.log")).unwrap();
            files.each_ref().map(|path| path.exists())
        };
        assert_eq!(remaining_after(Rotation::default()), [true, true, true, true, false]);
        assert_eq!(
            remaining_after(Rotation {
                backups_max: Some(2),
                compress: true,
                ..Rotation::default()
            }),
            [false, false, true, true, true]
        );
        assert_eq!(
            io::read_to_string(flate2::read::GzDecoder::new(File::open(&files[4]).unwrap()))
                .unwrap(),
            "line"
        );
        assert_eq!(
            remaining_after(Rotation { days_max: Some(7), ..Rotation::default() }),
            [false, false, true, true, false]
        );
    }

    #[test]
    fn file_that_cannot_be_renamed_keeps_every_line() {
        let dir = tempfile::tempdir().unwrap();
        // The name of a backup would exceed the file system's limit.
        let log = dir.path().join("n".repeat(250));
        let mut file =
            RotatingFile::open(&log, &Rotation { bytes_max: 1, ..Rotation::default() }).unwrap();
        ["1\n", "2\n", "3\n"].iter().for_each(|line| file.write_all(line.as_bytes()).unwrap());
        assert_eq!(fs::read_to_string(log).unwrap(), "1\n2\n3\n");
    }
}
