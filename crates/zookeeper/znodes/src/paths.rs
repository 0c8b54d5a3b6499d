//! Sets of paths that track their size in bytes.

use alloc::collections::BTreeSet;
use alloc::collections::btree_set::Iter;
use alloc::sync::Arc;
use core::ops::Deref;

/// A set of paths that tracks its encoded size. Dereferences to a [`BTreeSet`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PathSet {
    set: BTreeSet<Arc<str>>,
    bytes: usize,
}

/// Encoded size of a path, including its length prefix.
pub(crate) fn encoded_size(path: &str) -> usize {
    4 + path.len()
}

impl PathSet {
    /// Total encoded size of the paths.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn insert(&mut self, path: Arc<str>) {
        let bytes = encoded_size(&path);
        if self.set.insert(path) {
            self.bytes += bytes;
        }
    }

    pub(crate) fn remove(&mut self, path: &str) {
        if self.set.remove(path) {
            self.bytes -= encoded_size(path);
        }
    }

    pub(crate) fn into_set(self) -> BTreeSet<Arc<str>> {
        self.set
    }
}

impl Deref for PathSet {
    type Target = BTreeSet<Arc<str>>;

    fn deref(&self) -> &BTreeSet<Arc<str>> {
        &self.set
    }
}

impl<'a> IntoIterator for &'a PathSet {
    type Item = &'a Arc<str>;
    type IntoIter = Iter<'a, Arc<str>>;

    fn into_iter(self) -> Iter<'a, Arc<str>> {
        self.set.iter()
    }
}
