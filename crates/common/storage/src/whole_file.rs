//! Reads a file that a parser needs in one piece.
//!
//! The path may name the wrong file, or a device without an end, so each read has a limit. The size
//! in the metadata is not used, because a pipe has none.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Maximum size of a configuration file, a marker or a secret. A Kubernetes ConfigMap has the same
/// limit.
pub const BYTES_MAX: usize = 1 << 20;
/// Maximum size of a file with keys, certificates or revocations, or of a copied journal.
const LARGE_BYTES_MAX: usize = 64 << 20;

/// Reads a file of at most [`BYTES_MAX`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_up_to(File::open(path)?, BYTES_MAX)
}

/// Like [`read`], for UTF-8.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(read(path)?.as_slice())
}

/// Reads a file of at most 64 MiB.
pub fn read_large(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_up_to(File::open(path)?, LARGE_BYTES_MAX)
}

fn read_up_to(source: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        let reason = format!(
            "the file exceeds the limit of {} MiB; check that the path names the right file",
            bytes_max >> 20
        );
        return Err(io::Error::new(ErrorKind::FileTooLarge, reason));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_may_have_exactly_the_limit() {
        let file = |bytes| io::repeat(7).take(bytes);
        assert_eq!(read_up_to(file(100), 100).unwrap().len(), 100);
        assert_eq!(read_up_to(file(101), 100).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }

    #[test]
    fn endless_file_is_rejected() {
        assert!(read_to_string("/dev/zero").unwrap_err().to_string().contains("limit of 1 MiB"));
    }
}
