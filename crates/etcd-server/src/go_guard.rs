//! Prevents Go etcd from starting as an empty member on a Quorate data folder.
//!
//! Go etcd looks for its data in the folder `member`. On a folder of ours it finds none, and begins as an empty member with the same id: who goes back
//! to it without [`give_to_etcd`](crate::give_to_etcd) gets a healthy cluster without any keys. A file of that name stops it.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use tracing::warn;

const NAME: &str = "member";
const TEXT: &str = "This folder holds the data of a Quorate member, which Go etcd cannot read. This file keeps Go etcd from beginning here without it.
To give the data to Go etcd, stop the member and run `quorate to-etcd` with this folder.
";

/// Puts the file there, unless there is something.
pub(crate) fn put(data_dir: &Path) {
    let created = File::options().write(true).create_new(true).mode(0o600).open(data_dir.join(NAME));
    let written = created.and_then(|mut file| file.write_all(TEXT.as_bytes()));
    if let Err(error) = written
        && error.kind() != ErrorKind::AlreadyExists
    {
        warn!(%error, "there is no guard against Go etcd, which would begin anew in {}", data_dir.display());
    }
}

/// Makes room for Go etcd's folder.
pub(crate) fn remove(data_dir: &Path) -> io::Result<()> {
    let guard = data_dir.join(NAME);
    if guard.is_file() { fs::remove_file(guard) } else { Ok(()) }
}
