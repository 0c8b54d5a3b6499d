//! Unlinked temporary files, which disappear on close or after a crash.

use super::directory::DataFileDir;
use std::io::{self, Write};
use storage::{DiskError, DiskOperation, File, disk_error};

/// An unlinked file in the data file's directory, with appending writes and positional reads.
pub struct AnonymousTempFile {
    file: File,
    write_offset: u64,
}

impl DataFileDir {
    /// Creates a file and unlinks it. `name` is visible only between a crash and the next startup.
    pub fn create_temp_file(&self, name: &str) -> Result<AnonymousTempFile, DiskError> {
        let path = self.temp_path(name);
        let disk = self.disk();
        let file = disk.create(&path).map_err(disk_error(disk, DiskOperation::Create, &path))?;
        disk.remove(&path).map_err(disk_error(disk, DiskOperation::Remove, &path))?;
        Ok(AnonymousTempFile { file, write_offset: 0 })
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
        self.file.write_at(self.write_offset, data)?;
        self.write_offset += data.len() as u64;
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
