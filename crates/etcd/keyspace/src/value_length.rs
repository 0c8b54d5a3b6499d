//! The cached length of a key's latest value, used to size a response without reading its values.

use core::sync::atomic::{AtomicUsize, Ordering};

const UNKNOWN: usize = usize::MAX;

/// A lazily cached length, unknown after a restore from a snapshot. The first reader to
/// measure the value stores it through the shared index. Races are benign, since all readers
/// measure the same value.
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
