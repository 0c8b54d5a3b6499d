//! A growable copy-on-write array, which lets another thread read a point-in-time view of the tree.
//!
//! Slots are grouped into pages, and pages into segments, each behind an `Arc`. Cloning increments one reference count per
//! segment. While a clone exists, the first write to a page copies that page. Otherwise nothing is copied.

use alloc::sync::Arc;
use alloc::vec::Vec;

/// Chosen so that a page of nodes plus the `Arc` counters fits the allocator's 2 KiB size class.
const PAGE: usize = 14;
const SHELF: usize = 128;

type Shelf<T> = Vec<Arc<[T; PAGE]>>;

/// A two-level copy-on-write array.
#[derive(Clone)]
pub(crate) struct Slots<T> {
    shelves: Vec<Arc<Shelf<T>>>,
    len: usize,
}

impl<T: Clone> Slots<T> {
    pub(crate) fn new() -> Slots<T> {
        Slots { shelves: Vec::new(), len: 0 }
    }

    pub(crate) fn get(&self, slot: usize) -> &T {
        let page = slot / PAGE;
        &self.shelves[page / SHELF][page % SHELF][slot % PAGE]
    }

    pub(crate) fn get_mut(&mut self, slot: usize) -> &mut T {
        let page = slot / PAGE;
        let shelf = Arc::make_mut(&mut self.shelves[page / SHELF]);
        &mut Arc::make_mut(&mut shelf[page % SHELF])[slot % PAGE]
    }

    /// Appends a slot initialized with `vacant()`, and returns its index.
    pub(crate) fn grow(&mut self, vacant: impl Fn() -> T) -> usize {
        let slot = self.len;
        if slot.is_multiple_of(PAGE * SHELF) {
            self.shelves.push(Arc::default());
        }
        if slot.is_multiple_of(PAGE) {
            Arc::make_mut(&mut self.shelves[slot / PAGE / SHELF]).push(Arc::new(core::array::from_fn(|_| vacant())));
        }
        self.len += 1;
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_copies_one_page_and_leaves_the_clone_as_it_was() {
        let (mut slots, count) = (Slots::new(), 2 * PAGE * SHELF + 3);
        for number in 0..count {
            assert_eq!(slots.grow(|| 0), number);
            *slots.get_mut(number) = number;
        }
        let clone = slots.clone();
        *slots.get_mut(PAGE * SHELF) = 0;
        assert_eq!((0..count).filter(|&slot| !core::ptr::eq(slots.get(slot), clone.get(slot))).count(), PAGE);
        for slot in 0..count {
            slots.grow(|| 0);
            *slots.get_mut(slot) = 0;
        }
        assert!((0..count).all(|slot| (*clone.get(slot), *slots.get(slot)) == (slot, 0)));
    }
}
