//! A persistent ordered map: a copy-on-write B+ tree with reference-counted nodes.
//!
//! Cloning copies one pointer. A mutation first copies the shared nodes on its path, so clones are
//! unaffected. Without clones, nothing is copied.
//!
//! ```text
//!   copy ──▶ root            root' ◀── map
//!            ╱   ╲          ╱    ╲
//!        leaf a   leaf b ◀─╯      leaf a'     after a change in leaf a
//! ```
//!
//! Each branch stores the number of live entries in its subtrees ([`Counted`]), so a range can be
//! counted without visiting every entry. The persistent maps of `im` and `imbl` cannot do that, and
//! `left-right` would store the index twice.

mod count;
mod edit;
#[cfg(test)]
mod tests;

pub use count::{Counted, LiveCount};
pub use edit::LeafMut;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::hint::black_box;
use core::{fmt, slice};

/// Number of entries or children at which a node is split.
const SPLIT_THRESHOLD: usize = 32;

/// A copy-on-write ordered map. Invariants: all leaves are at the same depth, and no node is empty.
#[derive(Clone)]
pub struct SharedMap<K, V>(Option<Arc<Node<K, V>>>);

#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Child<K, V>>),
}

#[derive(Clone)]
struct Child<K, V> {
    /// Inclusive lower bound of this subtree and exclusive upper bound of the previous one. Unused
    /// for the first child.
    lower_bound: K,
    count: LiveCount,
    node: Arc<Node<K, V>>,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> SharedMap<K, V> {
        SharedMap(None)
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    /// The entry of `key`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        let (leaf, _) = self.leaf(key);
        position(leaf, key).ok().map(|at| &leaf[at])
    }

    /// Returns a function like [`SharedMap::get`], which is faster if a key is near the previous one.
    pub fn finder<'a>(&'a self) -> impl FnMut(&K) -> Option<&'a (K, V)> {
        let mut leaf: &[(K, V)] = &[];
        move |key| {
            if !matches!(leaf, [(first, _), .., (last, _)] if first <= key && key <= last) {
                (leaf, _) = self.leaf(key);
            }
            position(leaf, key).ok().map(|at| &leaf[at])
        }
    }

    /// The entry with the lowest key.
    pub fn first(&self) -> Option<&(K, V)> {
        let mut node = self.0.as_deref()?;
        loop {
            match node {
                Node::Leaf(entries) => return entries.first(),
                Node::Branch(children) => node = &children[0].node,
            }
        }
    }

    /// The entry with the highest key that is at most `key`.
    pub fn floor(&self, key: &K) -> Option<&(K, V)> {
        self.0.as_deref()?.floor(key)
    }

    /// Iterates in order, starting at `key`.
    pub fn iter_from(&self, key: &K) -> Iter<'_, K, V> {
        let (leaf, next) = self.leaf(key);
        Iter {
            map: self,
            entries: leaf[partition_point(leaf, |(other, _)| other < key)..].iter(),
            next,
        }
    }

    /// The entries of the leaf for `key`, and the next leaf's lower bound.
    fn leaf<Q: Ord + ?Sized>(&self, key: &Q) -> (&[(K, V)], Option<&K>)
    where
        K: Borrow<Q>,
    {
        let Some(mut node) = self.0.as_deref() else { return (&[], None) };
        let mut next = None;
        loop {
            match node {
                Node::Leaf(entries) => return (entries, next),
                Node::Branch(children) => {
                    let at = child_for(children, key);
                    next = children.get(at + 1).map(|child| &child.lower_bound).or(next);
                    node = &children[at].node;
                }
            }
        }
    }
}

impl<K: Ord, V> Node<K, V> {
    fn floor(&self, key: &K) -> Option<&(K, V)> {
        match self {
            Node::Leaf(entries) => {
                entries[..partition_point(entries, |(other, _)| other <= key)].last()
            }
            Node::Branch(children) => children[..=child_for(children, key)]
                .iter()
                .rev()
                .find_map(|child| child.node.floor(key)),
        }
    }
}

fn child_for<K: Borrow<Q>, V, Q: Ord + ?Sized>(children: &[Child<K, V>], key: &Q) -> usize {
    partition_point(&children[1..], |child| child.lower_bound.borrow() <= key)
}

/// The index of `key` in a leaf, or else its insertion point.
fn position<K: Borrow<Q>, V, Q: Ord + ?Sized>(entries: &[(K, V)], key: &Q) -> Result<usize, usize> {
    let at = partition_point(entries, |(other, _)| other.borrow() < key);
    if entries.get(at).is_some_and(|(other, _)| other.borrow() == key) { Ok(at) } else { Err(at) }
}

/// Like the method of slices, which avoids branches and so waits for each key's cache miss in turn.
/// With a branch, the processor loads the next key meanwhile. In maps of a thousand to a million
/// `Bytes`, that saves 30 to 55% of a lookup.
fn partition_point<T>(items: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    let mut low = 0;
    let mut high = items.len();
    while low < high {
        let middle = (low + high) / 2;
        if is_before(&items[middle]) {
            // Keeps the compiler from turning the branch into a conditional move.
            black_box(());
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

/// An iterator over the entries, in order.
pub struct Iter<'a, K, V> {
    map: &'a SharedMap<K, V>,
    entries: slice::Iter<'a, (K, V)>,
    /// The next leaf's lower bound.
    next: Option<&'a K>,
}

impl<'a, K: Ord, V> Iterator for Iter<'a, K, V> {
    type Item = &'a (K, V);

    fn next(&mut self) -> Option<&'a (K, V)> {
        self.entries.next().or_else(|| {
            let (leaf, next) = self.map.leaf(self.next?);
            self.entries = leaf.iter();
            self.next = next;
            self.entries.next()
        })
    }
}

impl<K, V> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedMap")
    }
}
