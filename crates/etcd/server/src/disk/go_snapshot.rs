//! Exchanges snapshots with Go members, which send their database file.
//!
//! ```text
//!   Go leader ── bbolt file ──▶ anonymous temporary file ── row by row ──▶ data file
//!   data file ── row by row, as a bbolt file ──▶ Go follower
//! ```
//!
//! The message that precedes the file carries the membership. Up to etcd 3.5, it takes precedence
//! over the membership in the file.

use super::snapshot::{SnapshotChunk, SnapshotWriteError};
use consensus::Snapshot;
use etcd_migrate::backend::GoFile;
use etcd_migrate::bolt::ReadAt;
use etcd_storage::{AnonymousTempFile, DataFileDir, SealedData};
use etcd_wire::v2_store::Membership;
use std::io::{self, Write};
use std::path::Path;
use tokio::sync::mpsc;

/// A database file received from a Go member. It exists only while it is being read.
struct ReceivedFile(AnonymousTempFile);

impl ReadAt for ReceivedFile {
    fn read_exact_at(&self, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
        while !buffer.is_empty() {
            match self.0.read_at(offset, buffer)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => {
                    offset += count as u64;
                    buffer = &mut buffer[count..];
                }
            }
        }
        Ok(())
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }
}

/// Receives a Go leader's snapshot and converts it to a data file. Returns `None` if the transfer
/// was interrupted.
pub(super) fn write(
    dir: &DataFileDir,
    snapshot: &Snapshot,
    cluster: Membership,
    received: &mut mpsc::Receiver<SnapshotChunk>,
) -> Option<Result<SealedData, SnapshotWriteError>> {
    let mut file = match dir.create_temp_file("from-go") {
        Ok(file) => file,
        Err(error) => return Some(Err(error.into())),
    };
    while let SnapshotChunk::Content(chunk) = received.blocking_recv()? {
        if let Err(error) = file.write_all(&chunk) {
            return Some(Err(error.into()));
        }
    }
    Some(convert(dir, snapshot, cluster, ReceivedFile(file)))
}

fn convert(
    dir: &DataFileDir,
    snapshot: &Snapshot,
    cluster: Membership,
    file: ReceivedFile,
) -> Result<SealedData, SnapshotWriteError> {
    let mut file = GoFile::read(Path::new("the received database file"), file)?;
    let contents = &mut file.contents;
    if contents.applied.index != snapshot.position.index {
        return Err(SnapshotWriteError::WrongGoPosition {
            declared: snapshot.position,
            actual: contents.applied,
        });
    }

    let Membership { members, removed, cluster_version, .. } = cluster;
    contents.applied = snapshot.position;
    if !members.is_empty() {
        contents.members = members;
        contents.removed = removed;
        contents.cluster_version = cluster_version;
    } else if !contents.has_authoritative_members() {
        return Err(SnapshotWriteError::NoMembership);
    }

    let mut failure = None;
    let mut chunks = file.chunks(&mut failure)?;
    let result = dir.receive(&mut chunks);
    drop(chunks);
    // A read failure truncates the stream and makes `receive` fail, so report that failure as the
    // cause.
    result.map_err(|error| match failure {
        Some(cause) => SnapshotWriteError::GoFile(cause),
        None => SnapshotWriteError::Receive(error),
    })
}
