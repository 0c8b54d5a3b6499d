//! Reads objects ahead of their use, because a day of log has thousands of small ones.

use crate::Store;
use crate::format::{ReadError, read_payload};
use bytes::Bytes;
use std::collections::VecDeque;
use std::thread;

/// Maximum number of requests in flight.
const REQUESTS_MAX: usize = 32;
/// Maximum size of the objects in flight, if they are as large as the recent ones.
const BYTES_MAX: usize = 48 << 20;

pub(crate) type Payloads<'a> = &'a mut dyn Iterator<Item = Result<Bytes, ReadError>>;

/// Passes the payloads of `names` to `consume`, in order.
pub(crate) fn prefetch<T>(store: &dyn Store, names: &[impl ToString + Sync], consume: impl FnOnce(Payloads<'_>) -> T) -> T {
    thread::scope(|scope| {
        let mut names = names.iter();
        let mut in_flight = VecDeque::new();
        let mut object_bytes = BYTES_MAX / 4;

        consume(&mut std::iter::from_fn(|| {
            let window = (BYTES_MAX / object_bytes.max(1)).clamp(1, REQUESTS_MAX);
            for name in names.by_ref().take(window.saturating_sub(in_flight.len())) {
                let read = move || read_payload(store, &name.to_string());
                in_flight.push_back(thread::Builder::new().spawn_scoped(scope, read).map_err(|_| read));
            }

            let payload = match in_flight.pop_front()? {
                Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                // The process may start no more threads.
                Err(read) => read(),
            };
            object_bytes = payload.as_ref().map_or(0, Bytes::len).max(object_bytes * 3 / 4);
            Some(payload)
        }))
    })
}
