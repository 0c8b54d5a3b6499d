//! Buffers peer request bodies, with limits on size, time and total memory.

use crate::budget::Budget;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use replica::FairShare;
use std::time::Duration;

/// Maximum size of a posted message. Raft appends are limited to 1 MiB unless a single entry is
/// larger, and the client request limit is far below this value.
pub(super) const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Maximum size of a request for a lease or a hash. A batch of renewals has 32 KiB.
pub(super) const QUERY_BYTES_MAX: usize = 64 << 10;
/// Maximum total size of partially received bodies.
const BUFFERED_BYTES_MAX: usize = 128 << 20;
/// Timeout for each read, as in etcd's listener.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates the memory budget shared by all requests.
pub(super) fn budget() -> Budget {
    // All requests use one account, which gets half of the limit.
    Budget::new(FairShare::bytes(2 * BUFFERED_BYTES_MAX, 0))
}

/// Reads the whole body. Returns `None` if it is too large, is truncated, stalls or exceeds the
/// budget.
pub(super) async fn read_all(
    mut body: Incoming,
    bytes_max: usize,
    budget: &Budget,
) -> Option<Bytes> {
    if body.size_hint().lower() > bytes_max as u64 {
        return None;
    }
    let mut reservation = budget.charge(0);
    let mut buffer = BytesMut::new();
    while let Some(frame) = tokio::time::timeout(READ_TIMEOUT, body.frame()).await.ok()? {
        let data = frame.ok()?.into_data().unwrap_or_default();
        if buffer.len() + data.len() > bytes_max
            || !reservation.try_resize(buffer.len() + data.len(), 0)
        {
            return None;
        }
        buffer.extend_from_slice(&data);
    }
    Some(buffer.freeze())
}
