//! Reads a point-in-time view of a data file row by row, for export to another format.

use super::error::DataError;
use super::file::{DataFile, FileView, Rows};
use super::stream::LAST;
use keyspace::{KeyChange, LeaseTerms, Revision, SnapshotHead, row};

/// A point-in-time view of a data file, while the member continues. As long as this is held, the file keeps what it refers to.
pub struct DataFileExportReader {
    view: FileView,
    head: SnapshotHead,
    changes: Rows,
}

impl DataFile {
    /// What the file holds now.
    pub fn moment(&self) -> Result<DataFileExportReader, DataError> {
        let view = self.view()?;
        let (_, head) = view.head()?;
        let changes = view.rows(Revision::default(), LAST)?;
        Ok(DataFileExportReader { view, head, changes })
    }
}

impl DataFileExportReader {
    /// Everything small.
    pub fn head(&self) -> &SnapshotHead {
        &self.head
    }

    /// The leases, by id.
    pub fn leases(&self) -> Result<Vec<(i64, LeaseTerms)>, DataError> {
        let mut leases = Vec::new();
        self.view.leases(|id, row| leases.push((id, row::decode_lease(row))))?;
        let understood = leases.into_iter().map(|(id, terms)| Some((id, terms?))).collect::<Option<_>>();
        understood.ok_or_else(|| self.view.file().senseless("the terms of a lease"))
    }

    /// Begins again with the first change.
    pub fn rewind(&mut self) -> Result<(), DataError> {
        self.changes = self.view.rows(Revision::default(), LAST)?;
        Ok(())
    }

    /// The next change, by revision; `None` after the last.
    pub fn next_change(&mut self) -> Result<Option<(Revision, KeyChange)>, DataError> {
        let Some((at, row)) = self.view.next(&mut self.changes).transpose()? else { return Ok(None) };
        Ok(Some((at, self.view.decode(at, row.value())?)))
    }
}
