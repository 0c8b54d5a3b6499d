//! Makes requests wait while the member is overloaded. Clients treat most errors as final, and then
//! lose a watch, a lock or a write.
//!
//! Writes compete for the log, so they wait in order ([`WriteQueue`]). Any other request that finds
//! a limit reached has had no effect, and is repeated after [`overload_retry_delay`].

use alloc::collections::VecDeque;
use consensus::Instant;
use core::time::Duration;

const RETRY_DELAY_MIN: Duration = Duration::from_millis(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);
/// Maximum number of slots that an empty queue keeps allocated.
const IDLE_SLOTS_MAX: usize = 4096;

/// The delay before the next attempt of a request that has already `waited`. It adds at most a
/// quarter to a long wait.
pub fn overload_retry_delay(waited: Duration) -> Duration {
    (waited / 4).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX)
}

/// Writes that wait until the replica and the data file have room. The caller limits their memory.
#[derive(Debug)]
pub struct WriteQueue<W> {
    /// Each write with its arrival time and size.
    writes: VecDeque<(Instant, usize, W)>,
    /// The number of urgent writes, which are at the front.
    urgent: usize,
    timeout: Duration,
}

/// A write that leaves a [`WriteQueue`].
#[derive(PartialEq, Eq, Debug)]
pub enum DequeuedWrite<W> {
    /// Submit it to the replica.
    Admitted(W),
    /// It has timed out, or its client has stopped waiting. It has had no effect.
    Expired(W),
}

impl<W> WriteQueue<W> {
    /// Creates a queue in which a write waits for at most `timeout`.
    pub fn new(timeout: Duration) -> WriteQueue<W> {
        WriteQueue { writes: VecDeque::new(), urgent: 0, timeout }
    }

    /// The number of waiting writes.
    pub fn pending(&self) -> usize {
        self.writes.len()
    }

    /// Queues a write that will take at most `bytes` of the replica's capacity.
    pub fn push(&mut self, now: Instant, bytes: usize, write: W) {
        self.writes.push_back((now, bytes, write));
    }

    /// Queues a write that a client needs to keep its lease, ahead of the ordinary ones.
    pub fn push_urgent(&mut self, now: Instant, bytes: usize, write: W) {
        self.writes.insert(self.urgent, (now, bytes, write));
        self.urgent += 1;
    }

    /// When [`WriteQueue::pop`] next returns a write, unless `capacity` changes.
    pub fn deadline(&self, capacity: Option<usize>) -> Instant {
        let deadline = |&(arrival, ..): &(Instant, usize, W)| {
            if capacity.is_some() { Instant::ZERO } else { arrival + self.timeout }
        };
        self.writes.front().map_or(Instant::NEVER, deadline)
    }

    /// Takes the oldest write if it may leave, and deducts an admitted one from `capacity`
    /// ([`Replica::write_capacity`](replica::Replica::write_capacity)).
    pub fn pop(
        &mut self,
        now: Instant,
        capacity: &mut Option<usize>,
        is_cancelled: impl Fn(&W) -> bool,
    ) -> Option<DequeuedWrite<W>> {
        let Some((arrival, _, write)) = self.writes.front() else {
            self.writes.shrink_to(IDLE_SLOTS_MAX);
            return None;
        };
        if *arrival + self.timeout <= now || is_cancelled(write) {
            return self.pop_front().map(|(_, write)| DequeuedWrite::Expired(write));
        }
        let available = (*capacity)?;
        let (bytes, write) = self.pop_front()?;
        *capacity = available.checked_sub(bytes);
        Some(DequeuedWrite::Admitted(write))
    }

    fn pop_front(&mut self) -> Option<(usize, W)> {
        self.urgent = self.urgent.saturating_sub(1);
        self.writes.pop_front().map(|(_, bytes, write)| (bytes, write))
    }
}

#[cfg(test)]
mod tests {
    use super::DequeuedWrite::{Admitted, Expired};
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn urgent_writes_overtake_in_their_own_order() {
        let mut queue = WriteQueue::new(Duration::from_secs(7));
        queue.push(Instant::ZERO, 1, 3);
        (1..=2).for_each(|write| queue.push_urgent(Instant::ZERO, 1, write));
        let order = core::iter::from_fn(|| queue.pop(Instant::ZERO, &mut Some(9), |_| false));
        assert_eq!(Vec::from_iter(order), [Admitted(1), Admitted(2), Admitted(3)]);
    }

    #[test]
    fn writes_wait_in_order_until_they_fit_time_out_or_are_cancelled() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let drain = |queue: &mut WriteQueue<u8>, now, mut capacity| {
            Vec::from_iter(core::iter::from_fn(|| {
                queue.pop(at(now), &mut capacity, |&write| write == 3)
            }))
        };
        let mut queue = WriteQueue::new(Duration::from_secs(7));
        (1..=5).for_each(|write| queue.push(at(1), 10, write));
        assert_eq!(drain(&mut queue, 1, None), []);
        assert_eq!((queue.deadline(None), queue.deadline(Some(0))), (at(8), Instant::ZERO));
        assert_eq!(drain(&mut queue, 1, Some(15)), [Admitted(1), Admitted(2), Expired(3)]);
        queue.push(at(2), 1, 6);
        assert_eq!(drain(&mut queue, 2, Some(5)), [Admitted(4)]);
        assert_eq!(drain(&mut queue, 8, None), [Expired(5)]);
        assert_eq!(drain(&mut queue, 8, Some(0)), [Admitted(6)]);
        assert_eq!(queue.deadline(Some(0)), Instant::NEVER);
    }
}
