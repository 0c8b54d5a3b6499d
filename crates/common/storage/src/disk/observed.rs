//! A read-only disk that another process may be appending to.
//!
//! A log is filled with zeros ahead of its records. A reader that found zeros, and later found
//! records after them, would report corruption. So each file keeps the end of data that it had when
//! it was opened, and looks like a file after a crash: at most its last write is incomplete.

use super::{Disk, DiskFile, File, FileSystem, Lock};
use std::io;

/// Size of one read of the search for the end of data.
const BLOCK_BYTES: u64 = 64 << 10;

pub(super) struct ObservedDir(pub(super) Disk);

struct ObservedFile {
    file: File,
    length: u64,
    /// The bytes from here to `length` read as zeros.
    data_end: u64,
}

impl FileSystem for ObservedDir {
    fn open(&self, path: &str) -> io::Result<File> {
        let file = self.0.open(path)?;
        let length = file.len()?;
        let data_end = find_data_end(&file, length)?;
        Ok(Box::new(ObservedFile { file, length, data_end }))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    /// Takes no lock, so that the owner can run and restart.
    fn lock(&self, _: &str) -> io::Result<Lock> {
        Ok(Box::new(()))
    }

    fn describe(&self, path: &str) -> String {
        self.0.describe(path)
    }

    fn create(&self, path: &str) -> io::Result<File> {
        self.0.create(path)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.0.remove(path)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.0.create_dir(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.0.sync_dir(dir)
    }
}

/// Searches backward, against the writer, so that all bytes before the result have been written.
fn find_data_end(file: &File, length: u64) -> io::Result<u64> {
    let zeros = vec![0; BLOCK_BYTES as usize];
    let mut block = zeros.clone();
    let mut end = length;
    while end > 0 {
        let start = end.saturating_sub(BLOCK_BYTES);
        let count = file.read_at(start, &mut block[..(end - start) as usize])?;
        if block[..count] != zeros[..count] {
            let last = block[..count].iter().rposition(|byte| *byte != 0);
            return Ok(start + last.map_or(0, |last| last as u64 + 1));
        }
        end = start;
    }
    Ok(0)
}

impl DiskFile for ObservedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let upto = |end: u64| end.saturating_sub(offset).min(buffer.len() as u64) as usize;
        let count = upto(self.length);
        let data_count = upto(self.data_end);

        let read = self.file.read_at(offset, &mut buffer[..data_count])?;
        buffer[read..count].fill(0);
        Ok(count)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.length)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_at(offset, data)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_appends_are_invisible() {
        let dir = tempfile::tempdir().unwrap();
        let writer = Disk::real(dir.path()).create("log").unwrap();
        writer.write_at(0, &[0; 200_000]).unwrap();
        writer.write_at(70_000, b"old").unwrap();

        let file = Disk::observed(dir.path()).open("log").unwrap();
        writer.write_at(70_003, &[1; 200_000]).unwrap();

        let mut bytes = [9; 5];
        assert_eq!(file.read_at(70_000, &mut bytes).unwrap(), 5);
        assert_eq!(&bytes, b"old\0\0");
        assert_eq!(file.read_at(199_998, &mut bytes).unwrap(), 2);
    }
}
