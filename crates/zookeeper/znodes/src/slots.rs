//! A growable copy-on-write array, which lets another thread read a point-in-time view of the tree.
//!
//! Slots are grouped into pages, and pages into segments, each behind an `Arc`. Cloning increments
//! one reference count per segment. While a clone exists, the first write to a page copies that
//! page. Otherwise nothing is copied.

use alloc::sync::Arc;
use alloc::vec::Vec;

/// Chosen so that a page of nodes plus the `Arc` counters fits the allocator's 2 KiB size class.
const SLOTS_PER_PAGE: usize = 14;
const PAGES_PER_SEGMENT: usize = 128;

type Segment<T> = Vec<Arc<[T; SLOTS_PER_PAGE]>>;

/// A two-level copy-on-write array.
#[derive(Clone)]
pub(crate) struct Slots<T> {
    segments: Vec<Arc<Segment<T>>>,
    len: usize,
}

impl<T: Clone> Slots<T> {
    pub(crate) fn new() -> Slots<T> {
        Slots { segments: Vec::new(), len: 0 }
    }

    pub(crate) fn get(&self, slot: usize) -> &T {
        let page = slot / SLOTS_PER_PAGE;
        &self.segments[page / PAGES_PER_SEGMENT][page % PAGES_PER_SEGMENT][slot % SLOTS_PER_PAGE]
    }

    pub(crate) fn get_mut(&mut self, slot: usize) -> &mut T {
        let page = slot / SLOTS_PER_PAGE;
        let segment = Arc::make_mut(&mut self.segments[page / PAGES_PER_SEGMENT]);
        &mut Arc::make_mut(&mut segment[page % PAGES_PER_SEGMENT])[slot % SLOTS_PER_PAGE]
    }

    /// Appends a slot initialized with `vacant()`, and returns its index.
    pub(crate) fn grow(&mut self, vacant: impl Fn() -> T) -> usize {
        let slot = self.len;
        if slot.is_multiple_of(SLOTS_PER_PAGE * PAGES_PER_SEGMENT) {
            self.segments.push(Arc::default());
        }
        if slot.is_multiple_of(SLOTS_PER_PAGE) {
            Arc::make_mut(&mut self.segments[slot / SLOTS_PER_PAGE / PAGES_PER_SEGMENT])
                .push(Arc::new(core::array::from_fn(|_| vacant())));
        }
        self.len += 1;
        slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_copies_one_page_and_preserves_clone() {
        let mut slots = Slots::new();
        let count = 2 * SLOTS_PER_PAGE * PAGES_PER_SEGMENT + 3;
        for index in 0..count {
            assert_eq!(slots.grow(|| 0), index);
            *slots.get_mut(index) = index;
        }
        let clone = slots.clone();
        *slots.get_mut(SLOTS_PER_PAGE * PAGES_PER_SEGMENT) = 0;
        assert_eq!(
            (0..count).filter(|&slot| !core::ptr::eq(slots.get(slot), clone.get(slot))).count(),
            SLOTS_PER_PAGE
        );
        for slot in 0..count {
            slots.grow(|| 0);
            *slots.get_mut(slot) = 0;
        }
        assert!((0..count).all(|slot| (*clone.get(slot), *slots.get(slot)) == (slot, 0)));
    }
}
