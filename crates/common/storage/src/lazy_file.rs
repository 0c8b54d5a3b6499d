//! A small file that may lag its owner, or be lost. It keeps frequent changes off the write path.
//!
//! The file has one line of text and its checksum. It is overwritten in place, so an update needs no disk space, and a tool that copies
//! the directory meets no temporary file.

use crate::{Disk, without_reserve};
use std::io::{self, ErrorKind};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Minimum time between two writes in the background.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const BYTES_MAX: usize = 64 << 10;

/// Writes a file in the background. Its thread writes the last change and exits once this is dropped.
pub struct LazyFile {
    writer: Arc<Writer>,
    _keeps_running: Sender<()>,
}

struct Writer {
    disk: Disk,
    name: &'static str,
    unwritten: Mutex<Option<String>>,
    /// Held during a write, so that an older text cannot replace a newer one.
    writing: Mutex<()>,
}

impl LazyFile {
    /// Returns the stored line, or `None` if the file is missing, unreadable or corrupt.
    pub fn read(disk: &Disk, name: &str) -> Option<String> {
        let mut bytes = vec![0; BYTES_MAX];
        let count = disk.open(name).ok()?.read_at(0, &mut bytes).ok()?;
        let line = std::str::from_utf8(bytes[..count].split(|&byte| byte == b'\n').next()?).ok()?;
        bytes.starts_with(encode(line).as_bytes()).then(|| line.to_owned())
    }

    /// Starts the thread. It drops `guard`, such as the directory's lock, after its last write.
    pub fn start(disk: Disk, name: &'static str, guard: impl Send + 'static) -> io::Result<(LazyFile, JoinHandle<()>)> {
        let writer = Arc::new(Writer { disk, name, unwritten: Mutex::default(), writing: Mutex::default() });
        let (_keeps_running, dropped) = channel();
        let file = LazyFile { writer: writer.clone(), _keeps_running };

        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
            // A write that fails is repeated. The log's own writes report a failing disk.
            while dropped.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                drop(writer.flush());
            }
            drop(writer.flush());
            drop(guard);
        })?;
        Ok((file, thread))
    }

    /// Replaces the line. Never waits for the disk.
    pub fn set(&self, line: String) {
        *lock(&self.writer.unwritten) = Some(line);
    }

    /// Waits until the current line is durable.
    pub fn flush(&self) -> io::Result<()> {
        self.writer.flush()
    }
}

impl Writer {
    fn flush(&self) -> io::Result<()> {
        let _writing = lock(&self.writing);
        let Some(line) = lock(&self.unwritten).take() else { return Ok(()) };
        let (written, _) = without_reserve(|| self.write(&line));
        if written.is_err() {
            lock(&self.unwritten).get_or_insert(line);
        }
        written
    }

    fn write(&self, line: &str) -> io::Result<()> {
        let file = match self.disk.open(self.name) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let created = self.disk.create(self.name)?;
                self.disk.sync_dir("")?;
                created
            }
            opened => opened?,
        };
        file.write_at(0, encode(line).as_bytes())?;
        file.sync()
    }
}

fn encode(line: &str) -> String {
    format!("{line}\nchecksum {:08x}\n", crc32c::crc32c(line.as_bytes()))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_line_is_stored_and_a_corrupt_one_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::real(dir.path());
        let read = || LazyFile::read(&disk, "file");
        let (file, thread) = LazyFile::start(disk.clone(), "file", ()).unwrap();
        assert_eq!(read(), None);

        file.set("a long line".to_owned());
        file.flush().unwrap();
        assert_eq!(read().unwrap(), "a long line");

        file.set("short".to_owned());
        drop(file);
        thread.join().unwrap();
        assert_eq!(read().unwrap(), "short");

        disk.open("file").unwrap().write_at(0, b"S").unwrap();
        assert_eq!(read(), None);
    }
}
