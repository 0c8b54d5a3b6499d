//! Streams a data file to a peer as a chunked snapshot.
//!
//! The stream reads a point-in-time view while the member keeps running. [`keyspace::row`] defines
//! the format.

use super::error::DataError;
use super::file::{DataFile, FileView, Rows};
use bytes::Bytes;
use keyspace::{Revision, SnapshotHead, row};

pub(super) const REVISION_MAX: Revision = Revision::new(i64::MAX, i64::MAX);

/// A snapshot that is being streamed.
pub struct SnapshotStream {
    view: FileView,
    head: SnapshotHead,
    bytes: u64,
    checksum: u32,
    stage: Stage,
}

enum Stage {
    /// The metadata and leases, encoded when the stream was created.
    Preamble(Vec<u8>),
    Changes(Box<Rows>),
    Ended,
}

impl DataFile {
    /// Reads every change, and fails at the first that is unreadable.
    pub(crate) fn read_all(&self) -> Result<(), DataError> {
        const CHUNK_BYTES: usize = 1 << 20;
        let mut stream = self.stream()?;
        while stream.next_chunk(CHUNK_BYTES)?.is_some() {}
        Ok(())
    }

    /// Starts a snapshot of the file's current contents.
    pub fn stream(&self) -> Result<SnapshotStream, DataError> {
        let view = self.view()?;
        let (bytes, head) = view.head()?;
        let total = bytes.len() as u64 + view.totals()?.bytes + row::SNAPSHOT_END_BYTES;
        let mut preamble = bytes.to_vec();
        view.leases(|id, row| row::lease_frame(id, row, &mut preamble))?;
        Ok(SnapshotStream {
            view,
            head,
            bytes: total,
            checksum: 0,
            stage: Stage::Preamble(preamble),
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
        self.bytes
    }

    /// Returns the next chunk of about `budget` bytes, or `None` at the end.
    pub fn next_chunk(&mut self, budget: usize) -> Result<Option<Bytes>, DataError> {
        // The last row exceeds the budget.
        let mut out =
            Vec::with_capacity(budget.saturating_add(budget / 4).min(self.bytes as usize));
        let mut ended = false;
        while out.len() < budget.max(1) && !ended {
            match &mut self.stage {
                Stage::Preamble(preamble) => {
                    out.append(preamble);
                    self.stage = Stage::Changes(Box::new(
                        self.view.rows(Revision::default(), REVISION_MAX)?,
                    ));
                }
                Stage::Changes(rows) => match self.view.next(rows).transpose()? {
                    Some((revision, row)) => row::change_frame(revision, row.value(), &mut out),
                    None => ended = true,
                },
                Stage::Ended => return Ok(None),
            }
        }
        self.checksum = crc32c::crc32c_append(self.checksum, &out);
        if ended {
            row::snapshot_end(self.checksum, &mut out);
            self.stage = Stage::Ended;
        }
        Ok(Some(out.into()))
    }
}
