//! Reads `myid` and validates the data directories.

use super::error::ConfigError;
use cli::text;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// Returns `None` if the file does not exist.
pub(super) fn myid(dir: &Path) -> Result<Option<u64>, ConfigError> {
    let path = dir.join("myid");
    let text = match text::read(&path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        Err(error) => return Err(ConfigError::File { path, reason: error.to_string() }),
    };
    let line = text.lines().next().unwrap_or_default().trim();
    match line.parse::<u64>().ok().filter(|&myid| i64::try_from(myid).is_ok()) {
        Some(myid) => Ok(Some(myid)),
        None => Err(ConfigError::Validation(format!(
            "{} contains the invalid id {line:?}: expected the number N of this server's server.N \
             line. If the file is corrupt, write that number into it and restart",
            path.display()
        ))),
    }
}

/// Rejects paths that are not directories, and missing ones unless `may_create` is set.
pub(super) fn check(data: &Path, log: &Path, may_create: bool) -> Result<(), ConfigError> {
    for (key, dir) in [("dataDir", data), ("dataLogDir", log)] {
        let reason = match fs::metadata(dir) {
            Ok(metadata) if metadata.is_dir() => continue,
            Ok(_) => "is a file",
            Err(error) if error.kind() == ErrorKind::NotFound && may_create => continue,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                "does not exist and datadir.autocreate=false"
            }
            Err(_) => "is not accessible",
        };
        return Err(ConfigError::DataDir(format!(
            "{key}={} {reason}: expected a directory",
            dir.display()
        )));
    }
    Ok(())
}
