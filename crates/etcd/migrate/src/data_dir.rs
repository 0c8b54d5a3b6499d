//! Detects which program owns a directory, before anything in it is modified.

use crate::backend::GoFile;
use crate::import;
use crate::staging::Staging;
use cli::paths::resolved;
use etcd_storage::is_data_file;
use etcd_storage::layout::{Contents, LayoutError, MEMBER};
use std::path::{Path, PathBuf};
use std::{fs, io};
use storage::Fault;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FolderContents {
    /// The directory has no data, or does not exist.
    Nothing,
    /// Data of a Quorate member, possibly only partly initialized.
    Ours,
    /// Unrelated files that do not conflict with a member's. Holds the name of one of them.
    Others(String),
    /// Another program's data, with a description such as "Go etcd data (member)".
    Foreign(String),
    Unreadable(String),
}

/// Directory entries that indicate foreign data, each with a description.
const OTHERS: [(&str, &str); 5] = [
    (".restoring", "partially restored"),
    ("quorate-log", "WAL directory"),
    ("proxy", "Go etcd proxy"),
    ("version-2", "ZooKeeper"),
    ("myid", "ZooKeeper"),
];

/// Directory entries that a Quorate member creates.
const OURS: [&str; 9] = [MEMBER, "quorate", "births", "lock", "log", "data", "snapshot", "journal", "journal.old"];

/// Classifies the contents of a directory.
pub fn contents(folder: &Path) -> FolderContents {
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return FolderContents::Nothing,
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            return FolderContents::Foreign("a file, not a directory".to_owned());
        }
        Err(error) => return FolderContents::Unreadable(error.to_string()),
    };
    let mut names: Vec<String> = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    if let Some((name, whose)) = OTHERS.into_iter().find(|(name, _)| names.iter().any(|found| found == name)) {
        return FolderContents::Foreign(format!("{whose} data ({name})"));
    }
    match inspect_data_dir(folder) {
        Ok(Contents::Empty) => {}
        Ok(Contents::GoEtcd) => return FolderContents::Foreign("Go etcd data (member)".to_owned()),
        Ok(Contents::Current | Contents::Legacy | Contents::Migrating) | Err(_) => return FolderContents::Ours,
    }
    // A new file system contains `lost+found`.
    match names.into_iter().find(|name| name != "lost+found" && !OURS.contains(&name.as_str())) {
        Some(name) => FolderContents::Others(name),
        None => FolderContents::Nothing,
    }
}

/// Resolves `--wal-dir`. Returns `None` if it names the default location. That includes Go etcd's default, because tools pass it
/// explicitly.
pub fn log_folder(data_dir: &Path, wal_dir: &Path) -> Result<Option<PathBuf>, String> {
    let wal_dir = std::path::absolute(wal_dir).map_err(|error| format!("--wal-dir={}: {error}", wal_dir.display()))?;
    let data = resolved(data_dir);
    let Ok(within) = resolved(&wal_dir).strip_prefix(&data).map(Path::to_owned) else { return Ok(Some(wal_dir)) };
    if ["", "log", "member/wal"].iter().any(|place| within == Path::new(place)) {
        return Ok(None);
    }
    let first = within.iter().next().unwrap_or_default();
    if OURS.into_iter().chain(OTHERS.map(|(name, _)| name)).any(|name| name == first) {
        let (wal_dir, data_dir) = (wal_dir.display(), data_dir.display());
        return Err(format!(
            "--wal-dir={wal_dir} conflicts with the member's files in {data_dir}; use a path outside the data directory"
        ));
    }
    Ok(Some(wal_dir))
}

/// An error that prevents a member from starting on a data directory.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The data directory is incomplete or ambiguous.
    #[error(transparent)]
    Layout(#[from] LayoutError),
    /// The data directory is half converted for Go etcd.
    #[error("`quorate to-etcd` was interrupted in {}; run it again to complete the conversion for Go etcd", .0.display())]
    InterruptedExport(PathBuf),
    /// A snapshot was copied over the data file.
    #[error(
        "{} was replaced with a snapshot or a Go etcd database, which does not match this member's WAL. Make a new data directory from that \
         file with `etcdutl snapshot restore`",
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
    let (contents, db) = (Contents::of(data_dir)?, data_dir.join("member/snap/db"));
    if contents == Contents::Current && !is_data_file(&db) && GoFile::open(&db).is_ok() {
        return Err(DataDirError::ReplacedDataFile(db));
    }
    Ok(contents)
}

/// Deletes the output of unfinished conversions. The caller must hold the lock of the data directory.
pub fn clear_staging(data_dir: &Path) -> Result<(), Fault> {
    [Staging::import(data_dir), Staging::export(data_dir)].iter().try_for_each(Staging::clear)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_place_of_the_log_is_beside_the_data_however_it_is_written() {
        let root = tempfile::tempdir().expect("create temp dir");
        let data = root.path().join("m1");
        std::os::unix::fs::symlink(root.path(), root.path().join("link")).expect("create symlink");
        let place = |wal: &str| log_folder(&data, &root.path().join(wal));
        for beside in ["m1", "m1/", "m1/log", "m1/member/wal", "link/m1/member/wal"] {
            assert_eq!(place(beside), Ok(None), "{beside}");
        }
        for apart in ["fast", "m10", "m1/fast", "link/fast/m1"] {
            assert_eq!(place(apart), Ok(Some(root.path().join(apart))), "{apart}");
        }
        for in_the_way in ["m1/data", "m1/log/m1", "m1/member/log", "m1/../m1/data", "fast/../m1/fast/../data"] {
            assert!(place(in_the_way).is_err_and(|why| why.contains("conflicts with")), "{in_the_way}");
        }
    }

    #[test]
    fn tells_whose_data_it_is() {
        let root = tempfile::tempdir().expect("create temp dir");
        for (sub, names, expected) in [
            ("absent", &[][..], FolderContents::Nothing),
            ("fresh", &["lost+found"], FolderContents::Nothing),
            ("ours", &["member/quorate"], FolderContents::Ours),
            ("legacy", &["quorate", "log/1.log"], FolderContents::Ours),
            ("never joined", &["member/lock"], FolderContents::Nothing),
            ("begun", &["data/keyspace.data"], FolderContents::Ours),
            ("etcd", &["member/snap/db"], FolderContents::Foreign("Go etcd data (member)".to_owned())),
            ("log", &["log", "quorate-log"], FolderContents::Foreign("WAL directory data (quorate-log)".to_owned())),
            ("zookeeper", &["version-2"], FolderContents::Foreign("ZooKeeper data (version-2)".to_owned())),
            ("else", &["thesis.tex"], FolderContents::Others("thesis.tex".to_owned())),
        ] {
            let folder = root.path().join(sub);
            for name in names {
                let path = folder.join(name);
                fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(&path, "")).unwrap();
            }
            assert_eq!(contents(&folder), expected, "{sub}");
        }
    }
}
