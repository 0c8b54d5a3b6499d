//! Resolves paths that may not exist yet.

use std::fs;
use std::path::{Component, Path, PathBuf};

/// Canonicalizes the existing prefix of `path` and resolves the rest lexically.
pub fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    path.components().fold(PathBuf::new(), |prefix, component| {
        let next = if component == Component::ParentDir {
            prefix.parent().unwrap_or(&prefix).to_owned()
        } else {
            prefix.join(component)
        };
        fs::canonicalize(&next).unwrap_or(next)
    })
}
