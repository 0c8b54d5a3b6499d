//! Interrupts the user's code that reads or writes a snapshot.

use std::io::{self, BufRead, Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};

/// A reader or a writer that fails once the member has stopped.
pub(crate) struct UntilStopped<'a, T> {
    pub(crate) inner: T,
    pub(crate) has_stopped: &'a AtomicBool,
}

impl<T> UntilStopped<'_, T> {
    fn checked(&mut self) -> io::Result<&mut T> {
        if self.has_stopped.load(Ordering::Relaxed) {
            return Err(io::Error::other("the member has stopped"));
        }
        Ok(&mut self.inner)
    }
}

impl<R: BufRead> BufRead for UntilStopped<'_, R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.checked()?.fill_buf()
    }

    fn consume(&mut self, count: usize) {
        self.inner.consume(count);
    }
}

impl<R: Read> Read for UntilStopped<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.checked()?.read(buffer)
    }
}

impl<W: Write> Write for UntilStopped<'_, W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.checked()?.write(data)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.checked()?.flush()
    }
}
