//! A small file that may lag its owner, or be lost. It keeps frequent changes off the write path.
//!
//! The file has one line of text and its checksum. It is overwritten in place, so an update needs
//! no disk space, and a tool that copies the directory meets no temporary file.

use crate::{Disk, File, without_reserve};
use std::io::{self, ErrorKind};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Minimum time between two writes in the background, and between two syncs.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
const BYTES_MAX: usize = 64 << 10;

/// Writes a file in the background. Its thread syncs the last change and exits once this is
/// dropped.
pub struct LazyFile {
    writer: Arc<Writer>,
    changes: SyncSender<()>,
}

struct Writer {
    disk: Disk,
    name: &'static str,
    line: Mutex<String>,
    /// Held during a write, so that an older line cannot replace a newer one.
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
    pub fn start(
        disk: Disk,
        name: &'static str,
        guard: impl Send + 'static,
    ) -> io::Result<(LazyFile, JoinHandle<()>)> {
        let writer =
            Arc::new(Writer { disk, name, line: Mutex::default(), writing: Mutex::default() });
        let (changes, changed) = sync_channel(1);
        let file = LazyFile { writer: writer.clone(), changes };

        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
            writer.run(&changed);
            drop(guard);
        })?;
        Ok((file, thread))
    }

    /// Replaces the line. Never waits for the disk.
    pub fn set(&self, line: String) {
        *lock(&self.writer.line) = line;
        let _ = self.changes.try_send(());
    }

    /// Waits until the line of the last [`set`](Self::set) is durable.
    pub fn flush(&self) -> io::Result<()> {
        self.writer.write()?.sync()
    }
}

impl Writer {
    /// A write that fails is repeated. The log's own writes report a failing disk.
    fn run(&self, changed: &Receiver<()>) {
        while changed.recv().is_ok() {
            let sync_at = Instant::now() + SYNC_INTERVAL;
            let is_dropped = loop {
                drop(self.write());
                thread::sleep(WRITE_INTERVAL);
                match changed.recv_timeout(sync_at.saturating_duration_since(Instant::now())) {
                    Ok(()) if Instant::now() < sync_at => {}
                    result => break result == Err(RecvTimeoutError::Disconnected),
                }
            };

            while self.write().and_then(|file| file.sync()).is_err() && !is_dropped {
                if changed.recv_timeout(SYNC_INTERVAL) == Err(RecvTimeoutError::Disconnected) {
                    return;
                }
            }
        }
    }

    fn write(&self) -> io::Result<File> {
        let _writing = lock(&self.writing);
        let text = encode(&lock(&self.line));
        let (written, _) = without_reserve(|| {
            let file = match self.disk.open(self.name) {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    let created = self.disk.create(self.name)?;
                    self.disk.sync_dir("")?;
                    created
                }
                opened => opened?,
            };
            file.write_at(0, text.as_bytes()).map(|()| file)
        });
        written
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
