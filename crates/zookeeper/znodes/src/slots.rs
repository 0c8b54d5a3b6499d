//! A growing array whose clones share their memory, so that another thread can read the tree of one moment.
//!
//! Slots lie in pages, and pages on shelves, each behind an `Arc`. A clone raises one reference count for each shelf.
//! While it lives, the first change in a page copies that page. Without a clone nothing is copied.

use alloc::sync::Arc;
use alloc::vec::Vec;

/// Slots of a page. So many nodes and the `Arc`'s counts fit the allocator's size class of 2 KiB.
const PAGE: usize = 14;
/// Pages of a shelf.
const SHELF: usize = 128;

type Shelf<T> = Vec<Arc<[T; PAGE]>>;

/// Values by their number, in pages on shelves.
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

    /// Adds a slot that holds `vacant()`, and returns its number.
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
