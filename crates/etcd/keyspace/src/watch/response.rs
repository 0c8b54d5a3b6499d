//! Watch requests and responses.

use super::large::LargeRevision;
use crate::{AuthError, KeyChange, KeyValue, Revision};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use core::ops::Deref;
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A request to create a watcher, mirroring etcd's WatchCreateRequest.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CreateWatchRequest {
    /// The key, or the start of the range. Empty means the smallest key.
    pub key: Bytes,
    /// The end of the range: see [`crate::KeyRange`].
    pub range_end: Bytes,
    /// The first revision to deliver, or 0 for future changes only.
    pub start_revision: i64,
    /// The watcher's id, or 0 to assign one automatically.
    pub watch_id: i64,
    /// Filter out put events.
    pub no_put: bool,
    /// Filter out delete events.
    pub no_delete: bool,
    /// Include the previous key-value pair in each event.
    pub prev_kv: bool,
    /// Large responses may be split.
    pub fragment: bool,
    /// Send periodic progress notifications while idle.
    pub progress_notify: bool,
}

/// One response to a stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchResponse {
    /// The target watcher, or -1 if the response applies to none or all.
    pub watch_id: i64,
    /// The header revision. In an event response, the watcher has received all events up to it.
    pub revision: i64,
    /// The response content.
    pub payload: WatchPayload,
}

/// clientv3's InvalidWatchID.
pub(super) const INVALID_WATCH_ID: i64 = -1;

/// The content of a watch response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchPayload {
    /// The watcher was created.
    Created,
    /// Creation failed. etcd reports this as both created and canceled.
    Rejected(WatchRejection),
    /// The watcher was canceled at the client's request.
    Canceled,
    /// The watcher was canceled because its next revision was compacted. The header revision is 0,
    /// as in etcd.
    Compacted {
        /// The first revision that can be watched.
        compact_revision: i64,
    },
    /// The events of one or more complete revisions.
    Events {
        /// The events in revision order.
        events: EventList,
        /// Whether the watcher requested previous key-value pairs.
        prev_kv: bool,
        /// Whether the response may be split.
        fragment: bool,
    },
    /// The events of the header revision, which the stream reads itself.
    LargeRevision {
        /// A cursor at the first event.
        events: Box<LargeRevision>,
        /// Whether the response may be split.
        fragment: bool,
    },
    /// The watcher (or, for -1, every watcher on the stream) has received all events up to the
    /// header revision.
    Progress,
}

/// Why a watcher was not created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchRejection {
    /// The end is not after the key.
    EmptyRange,
    /// The start revision is negative.
    NegativeStart,
    /// The stream already has a watcher with that id.
    DuplicateId,
    /// The caller is unauthenticated or lacks read permission.
    Auth(AuthError),
    /// The auth token is invalid.
    InvalidToken,
}

impl WatchRejection {
    /// etcd's cancel_reason (server/mvcc/watcher.go).
    pub fn reason(self) -> &'static str {
        match self {
            WatchRejection::EmptyRange => "mvcc: watcher range is empty",
            WatchRejection::NegativeStart => {
                "etcdserver: mvcc: required revision has been compacted"
            }
            WatchRejection::DuplicateId => "mvcc: duplicate watch ID provided on the WatchStream",
            // Go's format for gRPC errors, which clientv3 matches to decide whether to
            // reauthenticate.
            WatchRejection::Auth(AuthError::UserEmpty) => {
                "rpc error: code = InvalidArgument desc = etcdserver: user name is empty"
            }
            WatchRejection::Auth(AuthError::OldRevision) => {
                "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old"
            }
            WatchRejection::Auth(_) => {
                "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
            }
            WatchRejection::InvalidToken => {
                "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"
            }
        }
    }
}

/// An event on a key, shared by all watchers that receive it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchEvent {
    /// The revision of the change.
    pub revision: Revision,
    /// The put or delete.
    pub change: KeyChange,
    /// The previous key-value pair, if still readable. Looked up only if a watcher requested it.
    pub prev_kv: Option<KeyValue>,
}

/// Events in revision order, shared by the responses to the watchers of a group.
#[derive(Clone, Debug)]
pub struct EventList(Arc<SharedEvents>);

#[derive(Debug)]
struct SharedEvents {
    events: Vec<Arc<WatchEvent>>,
    weight: usize,
    /// The counter that includes the list until its last response is dropped.
    memory: Option<EventMemory>,
}

/// Counts the memory of a dispatcher's event lists. Weights cannot, because they count a list once
/// per watcher.
#[derive(Clone, Debug, Default)]
pub(super) struct EventMemory(Arc<AtomicUsize>);

/// Approximate overhead in bytes per response and per event.
const OVERHEAD: usize = 64;
/// The weight of a large revision. It limits the number of them that a stream has queued.
const LARGE_REVISION_WEIGHT: usize = 256 << 10;

impl WatchEvent {
    /// Approximate size in memory.
    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<WatchEvent>() + self.data_bytes(true)
    }

    /// The size of the keys and values.
    fn data_bytes(&self, prev_kv: bool) -> usize {
        let bytes = |kv: &KeyValue| kv.key.len() + kv.value.len();
        let current = match &self.change {
            KeyChange::Put(kv) => bytes(kv),
            KeyChange::Delete { key } => key.len(),
        };
        current + self.prev_kv.as_ref().filter(|_| prev_kv).map_or(0, bytes)
    }
}

impl EventList {
    /// `prev_kv` is whether the events are sent with their previous values.
    pub fn new(events: Vec<Arc<WatchEvent>>, prev_kv: bool) -> EventList {
        EventList(Arc::new(SharedEvents::new(events, prev_kv)))
    }
}

impl Deref for EventList {
    type Target = [Arc<WatchEvent>];

    fn deref(&self) -> &[Arc<WatchEvent>] {
        &self.0.events
    }
}

impl PartialEq for EventList {
    fn eq(&self, other: &EventList) -> bool {
        self.0.events == other.0.events
    }
}

impl Eq for EventList {}

impl SharedEvents {
    fn new(events: Vec<Arc<WatchEvent>>, prev_kv: bool) -> SharedEvents {
        let weight = events.iter().map(|event| OVERHEAD + event.data_bytes(prev_kv)).sum();
        SharedEvents { events, weight, memory: None }
    }

    fn memory_bytes(&self) -> usize {
        self.weight + self.events.len() * (size_of::<WatchEvent>() - OVERHEAD)
    }
}

impl Drop for SharedEvents {
    fn drop(&mut self) {
        if let Some(EventMemory(bytes)) = &self.memory {
            bytes.fetch_sub(self.memory_bytes(), Relaxed);
        }
    }
}

impl EventMemory {
    /// Like [`EventList::new`], and counts the list.
    pub(super) fn list(&self, events: Vec<Arc<WatchEvent>>, prev_kv: bool) -> EventList {
        let mut shared = SharedEvents::new(events, prev_kv);
        shared.memory = Some(self.clone());
        self.0.fetch_add(shared.memory_bytes(), Relaxed);
        EventList(Arc::new(shared))
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.load(Relaxed)
    }
}

impl WatchResponse {
    /// Approximate size in bytes. It never changes, so the amount that [`crate::WatchDispatcher`]
    /// charges equals the amount later passed to [`crate::WatchDispatcher::release`].
    pub fn weight(&self) -> usize {
        match &self.payload {
            WatchPayload::Events { events, .. } => OVERHEAD + events.0.weight,
            WatchPayload::LargeRevision { .. } => LARGE_REVISION_WEIGHT,
            _ => OVERHEAD,
        }
    }
}
