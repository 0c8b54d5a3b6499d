//! Reads a point-in-time view of a data file row by row, for export to another format.

use super::error::DataError;
use super::file::{DataFile, FileView, Rows};
use super::stream::REVISION_MAX;
use keyspace::{KeyChange, LeaseTerms, Revision, SnapshotHead, row};

/// A point-in-time view of a live data file. It pins the pages that it refers to.
pub struct DataFileExportReader {
    view: FileView,
    head: SnapshotHead,
    changes: Rows,
}

impl DataFile {
    /// Returns a reader for the current contents of the file.
    pub fn export_reader(&self) -> Result<DataFileExportReader, DataError> {
        let view = self.view()?;
        let (_, head) = view.head()?;
        let changes = view.rows(Revision::default(), REVISION_MAX)?;
        Ok(DataFileExportReader { view, head, changes })
    }
}

impl DataFileExportReader {
    /// The keyspace metadata.
    pub fn head(&self) -> &SnapshotHead {
        &self.head
    }

    /// Returns the leases, sorted by id.
    pub fn leases(&self) -> Result<Vec<(i64, LeaseTerms)>, DataError> {
        let mut leases = Vec::new();
        self.view.leases(|id, row| leases.push((id, row::decode_lease(row))))?;
        let decoded =
            leases.into_iter().map(|(id, terms)| Some((id, terms?))).collect::<Option<_>>();
        decoded.ok_or_else(|| self.view.file().invalid_row("valid lease terms"))
    }

    /// Restarts at the first change.
    pub fn rewind(&mut self) -> Result<(), DataError> {
        self.changes = self.view.rows(Revision::default(), REVISION_MAX)?;
        Ok(())
    }

    /// Returns the next change in revision order, or `None` at the end.
    pub fn next_change(&mut self) -> Result<Option<(Revision, KeyChange)>, DataError> {
        let Some((revision, row)) = self.view.next(&mut self.changes).transpose()? else {
            return Ok(None);
        };
        Ok(Some((revision, self.view.decode(revision, row.value())?)))
    }
}
