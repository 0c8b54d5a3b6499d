//! Unlinked temporary files, which disappear on close or after a crash.

use super::directory::DataFolder;
use std::io::{self, Write};
use storage::{DiskOperation, Fault, File, fault};

/// An unlinked file in the data file's directory, with appending writes and positional reads.
pub struct AnonymousTempFile {
    file: File,
    at: u64,
}

impl DataFolder {
    /// Creates a file and unlinks it. `name` is visible only between a crash and the next startup.
    pub fn unnamed(&self, name: &str) -> Result<AnonymousTempFile, Fault> {
        let path = self.unfinished(name);
        let disk = self.disk();
        let file = disk.create(&path).map_err(fault(disk, DiskOperation::Create, &path))?;
        disk.remove(&path).map_err(fault(disk, DiskOperation::Remove, &path))?;
        Ok(AnonymousTempFile { file, at: 0 })
    }
}

impl AnonymousTempFile {
    /// The file's length in bytes.
    pub fn length(&self) -> io::Result<u64> {
        self.file.len()
    }

    /// Reads into `buffer` at `offset`. Short reads occur only at EOF.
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
