//! Streams a data file to a peer as a chunked snapshot.
//!
//! The stream reads one commit while the member keeps running. [`keyspace::row`] defines the format.

use super::commit::Commit;
use super::error::DataError;
use super::file::DataFile;
use bytes::Bytes;
use keyspace::{Revision, SnapshotHead, row};
use std::sync::Arc;

/// A snapshot that is being streamed.
pub struct SnapshotStream {
    file: DataFile,
    commit: Arc<Commit>,
    head: SnapshotHead,
    /// The metadata and leases, until they are returned.
    preamble: Vec<u8>,
    /// The revision to continue from, or `None` at the end.
    next: Option<Revision>,
    checksum: u32,
}

impl DataFile {
    /// Reads every change, and fails at the first that is unreadable.
    pub(crate) fn read_all(&self) -> Result<(), DataError> {
        self.commit().visit_rows(&mut self.reader(), Revision::default(), &mut |_| true)
    }

    /// Starts a snapshot of the file's current contents.
    pub fn stream(&self) -> Result<SnapshotStream, DataError> {
        let (latest, head) = self.state()?;
        let mut preamble = latest.commit.head.to_vec();
        latest.leases.iter().for_each(|(id, row)| row::lease_frame(*id, row, &mut preamble));
        Ok(SnapshotStream {
            file: self.clone(),
            commit: latest.commit,
            head,
            preamble,
            next: Some(Revision::default()),
            checksum: 0,
        })
    }
}

impl SnapshotStream {
    /// The snapshot's metadata.
    pub fn head(&self) -> &SnapshotHead {
        &self.head
    }

    /// Total size of all chunks.
    pub fn content_bytes(&self) -> u64 {
        self.commit.head.len() as u64 + self.commit.bytes + row::SNAPSHOT_END_BYTES
    }

    /// Returns the next chunk of about `budget` bytes, or `None` at the end.
    pub fn next_chunk(&mut self, budget: usize) -> Result<Option<Bytes>, DataError> {
        let Some(from) = self.next else { return Ok(None) };
        // The last row exceeds the budget.
        let capacity = budget.saturating_add(budget / 4).min(self.content_bytes() as usize);
        let mut out = Vec::with_capacity(capacity);
        out.append(&mut self.preamble);

        let mut next = None;
        let visited = self.commit.visit_rows(&mut self.file.reader(), from, &mut |row| {
            if out.len() >= budget.max(1) {
                next = Some(row.change.at);
            } else {
                row.change.encode_frame(&mut out);
            }
            next.is_none()
        });
        visited.map_err(|error| self.file.fail(error))?;

        self.next = next;
        self.checksum = crc32c::crc32c_append(self.checksum, &out);
        if next.is_none() {
            row::snapshot_end(self.checksum, &mut out);
        }
        Ok(Some(out.into()))
    }
}
