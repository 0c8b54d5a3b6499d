//! The length of a key's newest value. With it, an answer is measured without reading its values.

use core::sync::atomic::{AtomicUsize, Ordering};

const UNKNOWN: usize = usize::MAX;

/// A length that may be unknown: a start reads no values. The first reader who measures the value notes it, through a shared index.
/// All who share it have the same value, so they can only note the same length.
#[derive(Debug)]
pub(crate) struct ValueLength(AtomicUsize);

impl ValueLength {
    pub(crate) fn new(bytes: Option<usize>) -> ValueLength {
        ValueLength(AtomicUsize::new(bytes.unwrap_or(UNKNOWN)))
    }

    pub(crate) fn get(&self) -> Option<usize> {
        Some(self.0.load(Ordering::Relaxed)).filter(|bytes| *bytes != UNKNOWN)
    }

    pub(crate) fn set(&self, bytes: usize) {
        self.0.store(bytes, Ordering::Relaxed);
    }
}

impl Clone for ValueLength {
    fn clone(&self) -> ValueLength {
        ValueLength::new(self.get())
    }
}
