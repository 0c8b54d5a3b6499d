//! Temporary files without a name. They disappear when they are closed, and after a crash.

use super::directory::DataFolder;
use std::io::{self, Write};
use storage::{DiskOperation, Fault, File, fault};

/// A file without a name, beside the data file. Writes go to its end; reads go anywhere.
pub struct AnonymousTempFile {
    file: File,
    at: u64,
}

impl DataFolder {
    /// Creates a file and unlinks it. `name` is visible only to an operator who looks just after a crash.
    pub fn unnamed(&self, name: &str) -> Result<AnonymousTempFile, Fault> {
        let path = self.unfinished(name);
        let disk = self.disk();
        let file = disk.create(&path).map_err(fault(disk, DiskOperation::Create, &path))?;
        disk.remove(&path).map_err(fault(disk, DiskOperation::Remove, &path))?;
        Ok(AnonymousTempFile { file, at: 0 })
    }
}

impl AnonymousTempFile {
    /// How long it is.
    pub fn length(&self) -> io::Result<u64> {
        self.file.len()
    }

    /// Reads at most `buffer.len()` bytes from `offset` on; fewer only at the end.
    pub fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }
}

impl Write for AnonymousTempFile {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.file.write_at(self.at, data)?;
        self.at += data.len() as u64;
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
