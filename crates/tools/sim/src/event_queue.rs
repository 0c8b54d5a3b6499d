//! The queue of scheduled events.

use consensus::Instant;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// Allows 2^24 pending events and 2^40 events in total.
const SLOT_BITS: u32 = 24;

/// Events ordered by time, with ties broken by insertion order so that runs are deterministic.
#[derive(Debug)]
pub(crate) struct EventQueue<T> {
    /// Time, sequence and slot in one number, so that the heap moves little data and compares
    /// without branches.
    heap: BinaryHeap<Reverse<u128>>,
    slots: Vec<Option<T>>,
    free: Vec<usize>,
    sequence: u64,
}

impl<T> EventQueue<T> {
    pub(crate) fn new() -> EventQueue<T> {
        EventQueue { heap: BinaryHeap::new(), slots: Vec::new(), free: Vec::new(), sequence: 0 }
    }

    /// Schedules `event` at `time`.
    pub(crate) fn push(&mut self, time: Instant, event: T) {
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot] = Some(event);
                slot
            }
            None => {
                self.slots.push(Some(event));
                self.slots.len() - 1
            }
        };
        assert!(
            slot >> SLOT_BITS == 0 && self.sequence >> (64 - SLOT_BITS) == 0,
            "too many events"
        );
        self.heap.push(Reverse(
            u128::from(time.as_nanos()) << 64
                | u128::from(self.sequence << SLOT_BITS | slot as u64),
        ));
        self.sequence += 1;
    }

    /// Iterates over the pending events in order.
    pub(crate) fn scheduled(&self) -> impl Iterator<Item = &T> {
        let mut order: Vec<_> = self.heap.iter().map(|Reverse(entry)| *entry).collect();
        order.sort_unstable();
        order.into_iter().filter_map(|key| self.slots[slot(key)].as_ref())
    }

    /// Removes the next event.
    pub(crate) fn pop(&mut self) -> Option<(Instant, T)> {
        let Reverse(key) = self.heap.pop()?;
        self.free.push(slot(key));
        let event = self.slots[slot(key)].take().expect("each scheduled slot has an event");
        Some((Instant::from_nanos((key >> 64) as u64), event))
    }
}

fn slot(key: u128) -> usize {
    key as usize & ((1 << SLOT_BITS) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_by_time_then_insertion() {
        let mut event_queue = EventQueue::new();
        for (time, name) in [(5, "b"), (1, "a"), (5, "c"), (9, "d")] {
            event_queue.push(Instant::from_nanos(time), name);
        }
        assert_eq!(event_queue.scheduled().copied().collect::<String>(), "abcd");
        let order: Vec<&str> =
            std::iter::from_fn(|| event_queue.pop().map(|(_, name)| name)).collect();
        assert_eq!(order, ["a", "b", "c", "d"]);
    }
}
