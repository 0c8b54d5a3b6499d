//! Reads objects ahead of their use, because a day of log has thousands of small ones.

use crate::Store;
use crate::format::{ReadError, read_payload};
use archivist::{PartName, SegmentFormat, SegmentName};
use bytes::Bytes;
use std::collections::VecDeque;
use std::thread;

/// Maximum number of requests in flight.
const REQUESTS_MAX: usize = 32;
/// No further request starts while the objects in flight have this size.
const BYTES_MAX: usize = 40 << 20;

pub(crate) type Payloads<'a> = &'a mut dyn Iterator<Item = Result<Bytes, ReadError>>;

pub(crate) trait ObjectName: ToString + Sync {
    /// The approximate size of the payload, if the name has it.
    fn bytes(&self) -> Option<usize> {
        None
    }
}

impl ObjectName for PartName {}

impl ObjectName for SegmentName {
    fn bytes(&self) -> Option<usize> {
        match self.format {
            SegmentFormat::Current { bytes, .. } => bytes.try_into().ok(),
            SegmentFormat::Legacy { .. } => None,
        }
    }
}

/// Passes the payloads of `names` to `consume`, in order.
pub(crate) fn prefetch<T>(
    store: &dyn Store,
    names: &[impl ObjectName],
    consume: impl FnOnce(Payloads<'_>) -> T,
) -> T {
    thread::scope(|scope| {
        let mut unread = names;
        let mut in_flight = VecDeque::new();
        let mut recent_bytes = BYTES_MAX / 4;

        consume(&mut std::iter::from_fn(|| {
            for name in unread.iter().take(window(unread, recent_bytes)).skip(in_flight.len()) {
                let read = move || read_payload(store, &name.to_string());
                in_flight
                    .push_back(thread::Builder::new().spawn_scoped(scope, read).map_err(|_| read));
            }
            unread = unread.get(1..)?;

            let payload = match in_flight.pop_front()? {
                Ok(thread) => {
                    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
                }
                // The process may start no more threads.
                Err(read) => read(),
            };
            recent_bytes = payload.as_ref().map_or(0, Bytes::len).max(recent_bytes * 3 / 4);
            Some(payload)
        }))
    })
}

/// The number of objects to have in flight. One of unknown size counts like the recent ones.
fn window(names: &[impl ObjectName], recent_bytes: usize) -> usize {
    let mut total_bytes = 0_usize;
    let last = names.iter().take(REQUESTS_MAX).position(|name| {
        total_bytes = total_bytes.saturating_add(name.bytes().unwrap_or(recent_bytes));
        total_bytes >= BYTES_MAX
    });
    last.map_or(REQUESTS_MAX, |last| last + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    impl ObjectName for usize {
        fn bytes(&self) -> Option<usize> {
            Some(*self)
        }
    }

    #[test]
    fn backlog_after_small_segments_narrows_the_window() {
        assert_eq!(window(&[100_usize; 100], 100), REQUESTS_MAX);
        assert_eq!(window(&[8_usize << 20; 100], 100), 5);
    }
}
