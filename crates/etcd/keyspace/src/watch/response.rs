//! Watch requests and responses.

use crate::{AuthError, KeyChange, KeyValue, Revision};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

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
        events: Vec<Arc<WatchEvent>>,
        /// Whether the watcher requested previous key-value pairs.
        prev_kv: bool,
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

/// Approximate overhead in bytes per response and per event.
const OVERHEAD: usize = 64;

impl WatchEvent {
    /// Approximate size in bytes when sent to one watcher.
    pub fn weight(&self, prev_kv: bool) -> usize {
        let bytes = |kv: &KeyValue| kv.key.len() + kv.value.len();
        let current = match &self.change {
            KeyChange::Put(kv) => bytes(kv),
            KeyChange::Delete { key } => key.len(),
        };
        let previous = if prev_kv { self.prev_kv.as_ref().map_or(0, bytes) } else { 0 };
        OVERHEAD + current + previous
    }
}

impl WatchResponse {
    /// Approximate size in bytes. It never changes, so the amount that [`crate::WatchDispatcher`]
    /// charges equals the amount later passed to [`crate::WatchDispatcher::release`].
    pub fn weight(&self) -> usize {
        match &self.payload {
            WatchPayload::Events { events, prev_kv, .. } => {
                OVERHEAD + events.iter().map(|event| event.weight(*prev_kv)).sum::<usize>()
            }
            _ => OVERHEAD,
        }
    }
}
