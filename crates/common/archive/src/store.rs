//! The storage of an archive.

mod addressing;
mod clock;
mod conditional;
mod connector;
mod directory;
mod endpoints;
mod environment;
mod error;
mod failure;
mod http;
mod profile;
mod progress;
mod proxy;
mod retry;
mod s3;
mod signing;
mod variables;

pub use error::{LocationError, StoreError};

use bytes::Bytes;
use retry::Retries;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use variables::Variables;

/// Maximum size of an object, and of its payload. One has about 8 MiB, or a single larger entry, and
/// no Raft message carries more than 512 MiB.
pub(crate) const OBJECT_BYTES_MAX: usize = 1 << 30;

/// An opaque token for the state of an object. Equal contents may have the same version.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Version(pub String);

/// Whole objects by name. Every call may block, and calls from several threads run in parallel.
pub trait Store: Send + Sync {
    /// Writes an object durably. It appears completely or not at all. In a directory, an empty
    /// object needs no free space.
    fn put(&self, name: &str, contents: Bytes) -> Result<(), StoreError>;

    /// Writes if the object still has the version `expected`, or does not exist if that is `None`.
    /// Returns `None` on a conflict, which may be with this call's own write if a response was
    /// lost. Not every store compares and writes atomically.
    fn put_if(
        &self,
        name: &str,
        contents: Bytes,
        expected: Option<&Version>,
    ) -> Result<Option<Version>, StoreError>;

    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError>;

    /// Fails unless the object can be read now. An object in cold storage is listed, but cannot be
    /// read.
    fn check_readable(&self, name: &str) -> Result<(), StoreError> {
        self.get(name)?.map(drop).ok_or_else(|| StoreError::Missing(name.to_owned()))
    }

    fn get_versioned(&self, name: &str) -> Result<Option<(Bytes, Version)>, StoreError>;

    /// Lists the objects below a top-level directory, in any order.
    fn list(&self, dir: &str) -> Result<Vec<String>, StoreError>;

    /// Succeeds if the object does not exist.
    fn delete(&self, name: &str) -> Result<(), StoreError>;

    /// Bounds of the archive's own clock now, in milliseconds since the Unix epoch, if known. Sends
    /// no S3 request.
    fn clock_ms(&self) -> Option<RangeInclusive<u64>>;
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Location {
    Directory(PathBuf),
    S3 { bucket: String, prefix: String },
}

impl Location {
    /// Parses a path, a `file://` URL or an `s3://` URL.
    pub fn parse(text: &str) -> Result<Location, LocationError> {
        let Some((scheme, rest)) = text.split_once("://") else {
            let is_mistyped = text.is_empty()
                || ["s3:", "file:"]
                    .iter()
                    .any(|scheme| text.to_ascii_lowercase().starts_with(scheme));
            return if is_mistyped {
                Err(LocationError::Syntax)
            } else {
                Location::directory(text)
            };
        };
        match scheme.to_ascii_lowercase().as_str() {
            "file" if rest.starts_with('/') => Location::directory(
                &percent_encoding::percent_decode_str(rest)
                    .decode_utf8()
                    .map_err(|_| LocationError::Syntax)?,
            ),
            "s3" if rest.contains(['@', '?']) => Err(LocationError::Credentials),
            "s3" => {
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                if bucket.is_empty()
                    || !bucket.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
                {
                    return Err(LocationError::Bucket);
                }
                Ok(Location::S3 { bucket: bucket.to_owned(), prefix: s3::parse_prefix(prefix)? })
            }
            "http" | "https" => Err(LocationError::HttpUrl),
            _ => Err(LocationError::Syntax),
        }
    }

    fn directory(path: &str) -> Result<Location, LocationError> {
        std::path::absolute(path).map(Location::Directory).map_err(LocationError::Path)
    }

    /// Opens an existing archive for a command, which retries transient errors for about two
    /// minutes. Prints any warnings.
    pub fn open(&self) -> Result<Arc<dyn Store>, StoreError> {
        self.open_with(false, &[], Retries::COMMAND, |warning| {
            cli::text::print_error(format_args!("warning: {warning}"))
        })
    }

    /// A missing directory is created only if `is_new`: it may be a mount that has failed. The
    /// archive leaves space for the member's directories if it shares a file system with one.
    pub(crate) fn open_for_member(
        &self,
        is_new: bool,
        member_dirs: &[PathBuf],
    ) -> Result<Arc<dyn Store>, StoreError> {
        self.open_with(is_new, member_dirs, Retries::MEMBER, |warning| {
            tracing::warn!("in the backup's S3 settings, {warning}")
        })
    }

    /// The problems that opening the archive would report about the `AWS_` variables. Sends no
    /// request.
    pub(crate) fn check_variables(&self, environment_file: &[(String, String)]) -> Vec<String> {
        let Location::S3 { bucket, .. } = self else { return Vec::new() };
        let mut warnings = Vec::new();
        let result = Variables::from_file_or_process(environment_file).and_then(|variables| {
            environment::configure(bucket, variables, Arc::default(), &mut warnings)
        });
        warnings.extend(result.err().map(|error| format!("the backup would fail: {error}")));
        warnings
    }

    fn open_with(
        &self,
        is_new: bool,
        member_dirs: &[PathBuf],
        retries: Retries,
        warn: fn(&str),
    ) -> Result<Arc<dyn Store>, StoreError> {
        Ok(match self {
            Location::Directory(root) => {
                Arc::new(directory::Directory::open(root, is_new, member_dirs)?)
            }
            Location::S3 { bucket, prefix } => {
                Arc::new(s3::Bucket::open(bucket, prefix, retries, warn)?)
            }
        })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Directory(root) => root.display().fmt(f),
            Location::S3 { bucket, prefix } => write!(f, "s3://{bucket}/{prefix}"),
        }
    }
}

fn digest(contents: &[u8]) -> String {
    tls::crypto::sha256(contents).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_normalized_and_errors_reveal_no_credentials() {
        for (text, expected) in [
            ("/a/b", "/a/b"),
            ("file:///a%20b", "/a b"),
            ("S3://b/x/y/", "s3://b/x/y"),
            ("s3://b", "s3://b/"),
        ] {
            assert_eq!(Location::parse(text).unwrap().to_string(), expected);
        }
        for text in [
            "s3://key:secret@b/x",
            "s3://b/x?key=secret",
            "https://secret/b",
            "s3:/secret",
            "s3://h:9000/secret",
            "s3://b/../secret",
        ] {
            assert!(!Location::parse(text).unwrap_err().to_string().contains("secret"), "{text}");
        }
    }
}
