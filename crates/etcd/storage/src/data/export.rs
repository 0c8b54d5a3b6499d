//! Reads one commit of a data file row by row, for export to another format.

use super::error::DataError;
use super::file::{DataFile, Latest};
use keyspace::row::{WireRow, decode_lease};
use keyspace::{LeaseTerms, Revision, RowError, SnapshotHead};

/// A point-in-time view of a live data file. It holds the space of its segments.
pub struct DataFileExportReader {
    file: DataFile,
    state: Latest,
    head: SnapshotHead,
}

impl DataFile {
    /// Returns a reader for the current contents of the file.
    pub fn export_reader(&self) -> Result<DataFileExportReader, DataError> {
        let (state, head) = self.state()?;
        Ok(DataFileExportReader { file: self.clone(), state, head })
    }
}

impl DataFileExportReader {
    /// The keyspace metadata.
    pub fn head(&self) -> &SnapshotHead {
        &self.head
    }

    /// Returns the leases, sorted by id.
    pub fn leases(&self) -> Result<Vec<(i64, LeaseTerms)>, DataError> {
        let leases = self.state.leases.iter().map(|(id, row)| Some((*id, decode_lease(row)?)));
        let invalid = || RowError { at: None, expected: "valid lease terms".to_owned() };
        leases.collect::<Option<_>>().ok_or_else(|| self.file.invalid_row(invalid()))
    }

    /// Passes each change to `visit`, in revision order.
    pub fn visit_rows<E: From<DataError>>(
        &self,
        mut visit: impl FnMut(WireRow<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut result = Ok(());
        let mut reader = self.file.reader();
        let read = self.state.commit.visit_rows(&mut reader, Revision::default(), &mut |row| {
            result = visit(row);
            result.is_ok()
        });
        read.map_err(|error| self.file.fail(error))?;
        result
    }
}
