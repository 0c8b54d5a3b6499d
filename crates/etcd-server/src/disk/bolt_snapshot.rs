//! Exports a snapshot in etcd's format, for clients and Go members: the bbolt file that a Go member would have, built from our data
//! file at one point in time.
//!
//! Its length is sent before it, so it is written first: into a file without a name, which is gone once it was sent, and after a crash. Each has a
//! thread of its own, which gives way to all others.

use super::SnapshotTransfers;
use crate::priority::give_way;
use bolt::Writer;
use bytes::Bytes;
use etcd::backend::{EncodedBucket, KEYS, before_keys, behind_keys};
use etcd::v2_store::Membership;
use keyspace::{SnapshotHead, etcd_row};
use ring::digest::{Context, SHA256};
use std::io::{self, Seek, Write};
use std::thread;
use storage::{AnonymousTempFile, DataError, DataFile, DataFileExportReader, DataFolder, Fault};
use tokio::sync::{mpsc, oneshot};

/// How much is read at a time, to be sent in pieces.
const READ_BYTES: usize = 1 << 20;
/// How many of these wait.
const READS: usize = 2;

/// The reason why a snapshot was not exported.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The data file cannot be read.
    #[error(transparent)]
    Data(#[from] DataError),
    /// There can be no file beside it.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// It cannot be written or read.
    #[error("the snapshot's file beside the data file: {0}")]
    Disk(#[from] io::Error),
}

/// A complete snapshot, ready to be sent to a client or a Go member.
pub(crate) struct FinishedBoltSnapshotReader {
    /// Who is in the cluster as of its last entry.
    cluster: Membership,
    /// How much is left to be taken.
    remaining: u64,
    /// What was read and not taken yet.
    waiting: Bytes,
    /// What is read, and behind it the SHA-256 of all.
    reads: mpsc::Receiver<io::Result<Bytes>>,
}

impl SnapshotTransfers {
    /// Writes a snapshot of what the data file holds now. One at a time, for each takes as much room as all data.
    pub(crate) async fn export(&self) -> Result<FinishedBoltSnapshotReader, ExportError> {
        let turn = self.exporting.clone().acquire_owned().await;
        let (folder, file) = (self.folder.clone(), self.file());
        let (tell, written) = oneshot::channel();
        let work = move || {
            give_way();
            let written = write(&folder, &file);
            drop((turn, file));
            match written.and_then(|(file, cluster)| Ok((file.length()?, file, cluster))) {
                Ok((bytes, file, cluster)) => {
                    let (feed, reads) = mpsc::channel(READS);
                    let snapshot = FinishedBoltSnapshotReader { cluster, remaining: bytes, waiting: Bytes::new(), reads };
                    if tell.send(Ok(snapshot)).is_ok() {
                        read_all(&file, bytes, &feed);
                    }
                }
                Err(why) => {
                    let _ = tell.send(Err(why));
                }
            }
        };
        thread::Builder::new().name("snapshot".to_owned()).spawn(work)?;
        written.await.map_err(|_| stopped())?
    }
}

fn stopped() -> io::Error {
    io::Error::other("the thread that makes it has ended")
}

/// Reads the file and sends its chunks to `feed`.
fn read_all(file: &AnonymousTempFile, bytes: u64, feed: &mpsc::Sender<io::Result<Bytes>>) {
    let mut checksum = Context::new(&SHA256);
    let mut at = 0;
    while at < bytes {
        let length = READ_BYTES.min(usize::try_from(bytes - at).unwrap_or(READ_BYTES));
        let read = read(file, at, length).inspect(|read| checksum.update(read));
        at += length as u64;
        let failed = read.is_err();
        if feed.blocking_send(read).is_err() || failed {
            return;
        }
    }
    let _ = feed.blocking_send(Ok(Bytes::copy_from_slice(checksum.finish().as_ref())));
}

fn write(folder: &DataFolder, file: &DataFile) -> Result<(AnonymousTempFile, Membership), ExportError> {
    let moment = file.moment()?;
    let cluster = cluster(moment.head());
    let writer = Writer::new(folder.unnamed("snapshot")?)?;
    Ok((write_moment(moment, writer)?, cluster))
}

/// The cluster's membership in the form that Go members receive.
pub(crate) fn cluster(head: &SnapshotHead) -> Membership {
    Membership {
        position: head.applied,
        members: head.members.iter().map(|member| (member.id, member.clone())).collect(),
        removed: head.removed.clone(),
        cluster_version: head.cluster_version.clone(),
    }
}

/// Writes everything, row by row.
pub(crate) fn write_moment<W: Write + Seek>(mut moment: DataFileExportReader, mut writer: Writer<W>) -> Result<W, ExportError> {
    for bucket in before_keys(moment.head()) {
        write_bucket(&mut writer, &bucket)?;
    }
    writer.bucket(KEYS.as_bytes())?;
    let mut row = Vec::new();
    while let Some((at, change)) = moment.next_change()? {
        row.clear();
        let length = etcd_row(at, &change, &mut row);
        let (key, value) = row.split_at(length);
        writer.put(key, value)?;
    }
    for bucket in behind_keys(moment.head(), &moment.leases()?) {
        write_bucket(&mut writer, &bucket)?;
    }
    Ok(writer.finish()?)
}

fn write_bucket<W: Write + Seek>(writer: &mut Writer<W>, bucket: &EncodedBucket) -> io::Result<()> {
    writer.bucket(bucket.name.as_bytes())?;
    bucket.rows.iter().try_for_each(|(key, value)| writer.put(key, value))
}

fn read(file: &AnonymousTempFile, at: u64, length: usize) -> io::Result<Bytes> {
    let mut buffer = vec![0; length];
    let mut read = 0;
    while read < length {
        match file.read_at(at + read as u64, &mut buffer[read..])? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => read += count,
        }
    }
    Ok(buffer.into())
}

impl FinishedBoltSnapshotReader {
    /// Who is in the cluster, and the last entry whose effect this holds.
    pub(crate) fn cluster(&self) -> &Membership {
        &self.cluster
    }

    /// How much is left to be taken.
    pub(crate) fn remaining_bytes(&self) -> u64 {
        self.remaining
    }

    /// The next piece of at most so many bytes; empty after the last.
    pub(crate) async fn next_piece(&mut self, bytes: usize) -> Result<Bytes, ExportError> {
        if self.waiting.is_empty() && self.remaining > 0 {
            self.waiting = self.next_read().await?;
        }
        let piece = self.waiting.split_to(bytes.min(self.waiting.len()));
        self.remaining -= piece.len() as u64;
        Ok(piece)
    }

    /// The SHA-256 of the whole file, once its last piece was taken.
    pub(crate) async fn checksum(&mut self) -> Result<Bytes, ExportError> {
        Ok(self.next_read().await?)
    }

    async fn next_read(&mut self) -> io::Result<Bytes> {
        self.reads.recv().await.ok_or_else(stopped)?
    }
}
