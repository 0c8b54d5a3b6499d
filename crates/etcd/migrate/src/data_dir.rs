//! Detects which program owns a directory, before anything in it is modified.

use crate::backend::GoFile;
use crate::import;
use crate::staging::Staging;
use cli::paths::resolved;
use etcd_storage::is_data_file;
use etcd_storage::layout::{Contents, Layout, LayoutError, MEMBER};
use std::path::{Path, PathBuf};
use std::{fs, io};
use storage::DiskError;
use storage::permissions::{LoosePermissions, restrict_entries};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DirContents {
    /// The directory has no data, or does not exist.
    Empty,
    /// Data of a Quorate member, possibly only partly initialized.
    Quorate,
    /// Unrelated files that do not conflict with a member's. Holds the name of one of them.
    Unrelated(String),
    /// Another program's data, with a description such as "Go etcd data (member)".
    Foreign(String),
    Unreadable(String),
}

/// Directory entries that indicate foreign data, each with a description.
const FOREIGN_ENTRIES: [(&str, &str); 5] = [
    (".restoring", "partially restored"),
    ("quorate-log", "WAL directory"),
    ("proxy", "Go etcd proxy"),
    ("version-2", "ZooKeeper"),
    ("myid", "ZooKeeper"),
];

/// Directory entries that a Quorate member creates.
const MEMBER_ENTRIES: [&str; 9] =
    [MEMBER, "quorate", "births", "lock", "log", "data", "snapshot", "journal", "journal.old"];

/// Removes other users' access to a member's data, including the copies that conversions have kept.
pub fn restrict_permissions(data_dir: &Path, wal_dir: Option<&Path>) -> Vec<LoosePermissions> {
    let conversions = [Staging::import(data_dir), Staging::export(data_dir)];
    let mut loose = restrict_entries(data_dir, |name| {
        name == MEMBER || conversions.iter().any(|it| it.is_backup(name))
    });
    loose.extend(wal_dir.into_iter().flat_map(|dir| restrict_entries(dir, |name| name == "log")));
    loose
}

/// Classifies the contents of a directory.
pub fn contents(dir: &Path) -> DirContents {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return DirContents::Empty,
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            return DirContents::Foreign("a file, not a directory".to_owned());
        }
        Err(error) => return DirContents::Unreadable(error.to_string()),
    };
    let mut names: Vec<String> =
        entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    if let Some((name, owner)) =
        FOREIGN_ENTRIES.into_iter().find(|(name, _)| names.iter().any(|found| found == name))
    {
        return DirContents::Foreign(format!("{owner} data ({name})"));
    }
    match inspect_data_dir(dir) {
        Ok(Contents::Empty) => {}
        Ok(Contents::GoEtcd) => return DirContents::Foreign("Go etcd data (member)".to_owned()),
        Ok(Contents::Current | Contents::Legacy | Contents::Migrating) | Err(_) => {
            return DirContents::Quorate;
        }
    }
    // A new file system contains `lost+found`.
    match names
        .into_iter()
        .find(|name| name != "lost+found" && !MEMBER_ENTRIES.contains(&name.as_str()))
    {
        Some(name) => DirContents::Unrelated(name),
        None => DirContents::Empty,
    }
}

/// Resolves `--wal-dir`. Returns `None` if it names the default location. That includes Go etcd's
/// default, because tools pass it explicitly.
pub fn resolve_wal_dir(data_dir: &Path, wal_dir: &Path) -> Result<Option<PathBuf>, WalDirError> {
    let wal_dir = std::path::absolute(wal_dir)
        .map_err(|error| WalDirError::Invalid { wal_dir: wal_dir.to_owned(), error })?;
    let data = resolved(data_dir);
    let Ok(relative) = resolved(&wal_dir).strip_prefix(&data).map(Path::to_owned) else {
        return Ok(Some(wal_dir));
    };
    if ["", "log", "member/wal"].iter().any(|default_path| relative == Path::new(default_path)) {
        return Ok(None);
    }
    let first = relative.iter().next().unwrap_or_default();
    if MEMBER_ENTRIES
        .into_iter()
        .chain(FOREIGN_ENTRIES.map(|(name, _)| name))
        .any(|name| name == first)
    {
        return Err(WalDirError::Conflict { wal_dir, data_dir: data_dir.to_owned() });
    }
    Ok(Some(wal_dir))
}

/// An unusable `--wal-dir`.
#[derive(Debug, thiserror::Error)]
pub enum WalDirError {
    #[error("--wal-dir={}: {error}", wal_dir.display())]
    Invalid { wal_dir: PathBuf, error: io::Error },
    #[error(
        "--wal-dir={} conflicts with the member's files in {}; use a path outside the data \
         directory",
        .wal_dir.display(),
        .data_dir.display()
    )]
    Conflict { wal_dir: PathBuf, data_dir: PathBuf },
}

/// An error that prevents a member from starting on a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The data directory is incomplete or ambiguous.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// The data directory is half converted for Go etcd.
    #[error("`quorate to-etcd` was interrupted in {}; run it again to complete the conversion for Go \
         etcd", .0.display())]
    InterruptedExport(PathBuf),
    /// A snapshot was copied over the data file.
    #[error(
        "the data file was replaced with a snapshot or another database, {}, which does not match \
         this member's WAL. Make a new data directory from that file with `etcdutl snapshot restore`",
        .0.display()
    )]
    ReplacedDataFile(PathBuf),
}

/// Classifies the member data in `data_dir` without modifying it.
pub fn inspect_data_dir(data_dir: &Path) -> Result<Contents, DataDirError> {
    if Staging::export(data_dir).is_interrupted() {
        return Err(DataDirError::InterruptedExport(data_dir.to_owned()));
    }
    if import::is_interrupted(data_dir) {
        return Ok(Contents::Migrating);
    }
    let contents = Contents::of(data_dir)?;
    let db = Layout::current(data_dir).data_file();
    match replacement(&db) {
        Some(path) if contents == Contents::Current => Err(DataDirError::ReplacedDataFile(path)),
        _ => Ok(contents),
    }
}

/// Finds a database that was copied over the data file. `cp` puts it inside the directory.
fn replacement(db: &Path) -> Option<PathBuf> {
    let Ok(entries) = fs::read_dir(db) else {
        return (!is_data_file(db) && GoFile::open(db).is_ok()).then(|| db.to_owned());
    };
    let mut paths = entries.flatten().map(|entry| entry.path());
    paths.find(|path| is_data_file(path) || GoFile::open(path).is_ok())
}

/// Deletes the output of unfinished conversions. The caller must hold the lock of the data
/// directory.
pub fn clear_staging(data_dir: &Path) -> Result<(), DiskError> {
    [Staging::import(data_dir), Staging::export(data_dir)].iter().try_for_each(Staging::clear)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_wal_dir_is_recognized_in_any_spelling() {
        let root = tempfile::tempdir().expect("create temp dir");
        let data = root.path().join("m1");
        std::os::unix::fs::symlink(root.path(), root.path().join("link")).expect("create symlink");
        let resolve = |wal: &str| {
            resolve_wal_dir(&data, &root.path().join(wal)).map_err(|error| error.to_string())
        };
        for default_path in ["m1", "m1/", "m1/log", "m1/member/wal", "link/m1/member/wal"] {
            assert_eq!(resolve(default_path), Ok(None), "{default_path}");
        }
        for separate in ["fast", "m10", "m1/fast", "link/fast/m1"] {
            assert_eq!(resolve(separate), Ok(Some(root.path().join(separate))), "{separate}");
        }
        for conflicting in
            ["m1/data", "m1/log/m1", "m1/member/log", "m1/../m1/data", "fast/../m1/fast/../data"]
        {
            assert!(
                resolve(conflicting).is_err_and(|error| error.contains("conflicts with")),
                "{conflicting}"
            );
        }
    }

    #[test]
    fn detects_the_owner_of_a_directory() {
        let root = tempfile::tempdir().expect("create temp dir");
        for (sub, names, expected) in [
            ("absent", &[][..], DirContents::Empty),
            ("fresh", &["lost+found"], DirContents::Empty),
            ("ours", &["member/quorate"], DirContents::Quorate),
            ("legacy", &["quorate", "log/1.log"], DirContents::Quorate),
            ("never joined", &["member/lock"], DirContents::Empty),
            ("begun", &["data/keyspace.data"], DirContents::Quorate),
            ("etcd", &["member/snap/db"], DirContents::Foreign("Go etcd data (member)".to_owned())),
            (
                "log",
                &["log", "quorate-log"],
                DirContents::Foreign("WAL directory data (quorate-log)".to_owned()),
            ),
            (
                "zookeeper",
                &["version-2"],
                DirContents::Foreign("ZooKeeper data (version-2)".to_owned()),
            ),
            ("else", &["thesis.tex"], DirContents::Unrelated("thesis.tex".to_owned())),
        ] {
            let dir = root.path().join(sub);
            for name in names {
                let path = dir.join(name);
                fs::create_dir_all(path.parent().unwrap())
                    .and_then(|()| fs::write(&path, ""))
                    .unwrap();
            }
            assert_eq!(contents(&dir), expected, "{sub}");
        }
    }
}
