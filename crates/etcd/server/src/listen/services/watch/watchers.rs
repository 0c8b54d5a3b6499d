//! The watchers of one stream: the keys that each may read, and the memory that is charged to their
//! connection.

use crate::budget::Reservation;
use crate::listen::access::OngoingAccess;
use crate::listen::connections::Activity;
use bytes::Bytes;
use etcd_member::WatchStreamRequest;
use keyspace::{CreateWatchRequest, Query, RangeRequest, WatchPayload, WatchResponse};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeBounds;
use tonic::{Code, Status};

/// Measured memory of a watcher that is alone in its group, without its keys.
const WATCHER_BYTES: usize = 768;

/// Tracks a stream's watchers from their create request until they end.
pub(super) struct StreamWatchers {
    reservation: Reservation,
    activity: Activity,
    /// The requests in flight, in order. A create request has keys.
    pending: VecDeque<Option<WatchedKeys>>,
    active: BTreeMap<i64, WatchedKeys>,
    /// The watchers that have lost their permission, until the member has canceled them.
    denied: BTreeSet<i64>,
}

struct WatchedKeys {
    key: Box<[u8]>,
    range_end: Box<[u8]>,
}

impl StreamWatchers {
    pub(super) fn new(reservation: Reservation, activity: Activity) -> StreamWatchers {
        StreamWatchers {
            reservation,
            activity,
            pending: VecDeque::new(),
            active: BTreeMap::new(),
            denied: BTreeSet::new(),
        }
    }

    pub(super) fn requests_in_flight(&self) -> usize {
        self.pending.len()
    }

    /// Records a request as in flight. Returns false if its watcher would exceed the budget.
    pub(super) fn admit(&mut self, request: &WatchStreamRequest) -> bool {
        let keys = match request {
            WatchStreamRequest::CreateAsUser { request, .. } => Some(WatchedKeys::of(request)),
            _ => None,
        };
        let fits = self
            .reservation
            .try_resize(self.reservation.amount() + keys.as_ref().map_or(0, WatchedKeys::bytes), 0);
        self.pending.extend(fits.then_some(keys));
        fits
    }

    /// Records the outcome of the oldest request in flight. Returns the id of the watcher that it
    /// created.
    pub(super) fn complete(&mut self, response: Option<&WatchResponse>) -> Option<i64> {
        let keys = self.pending.pop_front().expect("each reply has a request")?;
        let Some(&WatchResponse { watch_id, payload: WatchPayload::Created, .. }) = response else {
            self.release(&keys);
            return None;
        };
        if self.active.insert(watch_id, keys).is_none() {
            self.activity.add_watcher();
        }
        Some(watch_id)
    }

    /// Forgets a watcher if this is its last response. Returns whether it ends because it was
    /// denied.
    pub(super) fn remove_if_ended(&mut self, response: &WatchResponse) -> bool {
        if !matches!(response.payload, WatchPayload::Canceled | WatchPayload::Compacted { .. }) {
            return false;
        }
        if let Some(keys) = self.active.remove(&response.watch_id) {
            self.activity.remove_watchers(1);
            self.release(&keys);
        }
        self.denied.remove(&response.watch_id)
    }

    /// Checks the permissions of the watchers in `ids`. Returns those that have lost theirs, each
    /// with a cancel request in flight that the caller must send. Fails if the client has to
    /// authenticate again.
    pub(super) fn check(
        &mut self,
        access: &OngoingAccess,
        ids: impl RangeBounds<i64>,
    ) -> Result<Vec<i64>, Status> {
        let mut denied = Vec::new();
        for (&id, keys) in self.active.range(ids) {
            match access.check(&keys.query()) {
                Ok(()) => {}
                Err(status) if status.code() == Code::PermissionDenied => {
                    denied.extend(self.denied.insert(id).then_some(id))
                }
                Err(status) => return Err(status),
            }
        }
        self.pending.extend(denied.iter().map(|_| None));
        Ok(denied)
    }

    pub(super) fn has_denied(&self) -> bool {
        !self.denied.is_empty()
    }

    /// Whether the client must not get this response. Progress would claim that a denied watcher
    /// has received its events.
    pub(super) fn withholds(&self, response: &WatchResponse) -> bool {
        match response.payload {
            WatchPayload::Events { .. } | WatchPayload::LargeRevision { .. } => {
                self.denied.contains(&response.watch_id)
            }
            WatchPayload::Progress => self.has_denied(),
            _ => false,
        }
    }

    fn release(&mut self, keys: &WatchedKeys) {
        self.reservation.resize(self.reservation.amount() - keys.bytes());
    }
}

impl Drop for StreamWatchers {
    fn drop(&mut self) {
        self.activity.remove_watchers(self.active.len());
    }
}

impl WatchedKeys {
    /// Copies the keys, because slices would keep the entire request message alive.
    fn of(request: &CreateWatchRequest) -> WatchedKeys {
        // An empty key means the smallest possible key.
        let key: &[u8] = if request.key.is_empty() { b"\0" } else { &request.key };
        WatchedKeys { key: key.into(), range_end: request.range_end[..].into() }
    }

    /// The dispatcher has a second copy of the keys.
    fn bytes(&self) -> usize {
        WATCHER_BYTES + 2 * (self.key.len() + self.range_end.len())
    }

    fn query(&self) -> Query {
        let key = Bytes::copy_from_slice(&self.key);
        let range_end = Bytes::copy_from_slice(&self.range_end);
        Query::Range(RangeRequest { key, range_end, ..RangeRequest::default() })
    }
}
