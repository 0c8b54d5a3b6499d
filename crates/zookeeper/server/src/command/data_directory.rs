//! Reads `myid` and validates the data directories.

use super::error::ConfigError;
use cli::text;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// Returns `None` if the file does not exist.
pub(super) fn id(folder: &Path) -> Result<Option<u64>, ConfigError> {
    let path = folder.join("myid");
    let text = match text::read(&path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
        Err(error) => return Err(ConfigError::File { path, why: error.to_string() }),
    };
    let line = text.lines().next().unwrap_or_default().trim();
    match line.parse::<u64>().ok().filter(|&id| i64::try_from(id).is_ok()) {
        Some(id) => Ok(Some(id)),
        None => Err(ConfigError::Rule(format!(
            "{} contains the invalid id {line:?}: expected the number N of this server's server.N line",
            path.display()
        ))),
    }
}

/// Rejects paths that are not directories, and missing ones unless `may_create` is set.
pub(super) fn check(data: &Path, log: &Path, may_create: bool) -> Result<(), ConfigError> {
    for (key, folder) in [("dataDir", data), ("dataLogDir", log)] {
        let why = match fs::metadata(folder) {
            Ok(found) if found.is_dir() => continue,
            Ok(_) => "is a file",
            Err(error) if error.kind() == ErrorKind::NotFound && may_create => continue,
            Err(error) if error.kind() == ErrorKind::NotFound => "does not exist and datadir.autocreate=false",
            Err(_) => "is not accessible",
        };
        return Err(ConfigError::Folder(format!("{key}={} {why}: expected a directory", folder.display())));
    }
    Ok(())
}
