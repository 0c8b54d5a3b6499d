//! Builds each event once, and lists it for the groups that select it.

use super::response::WatchEvent;
use crate::view::{BorrowedKeyspaceView, expect_put};
use crate::{KeyChange, ReadError, Revision};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The events that were collected for one group.
#[derive(Debug, Default)]
pub(super) struct Collected {
    /// The events of complete revisions.
    pub(super) events: Vec<Arc<WatchEvent>>,
    /// A later revision that has events for the group, but was too large to collect.
    pub(super) large_revision: Option<i64>,
}

/// Collects the events of consecutive revisions. A large revision must be the last.
#[derive(Debug)]
pub(super) struct Collector {
    revision_bytes_max: usize,
    /// The revision of the last change, and the memory of its events.
    revision: i64,
    revision_bytes: usize,
    is_large: bool,
    /// The memory of all events and lists.
    bytes: usize,
    lists: BTreeMap<u32, Collected>,
}

impl Collector {
    pub(super) fn new(revision_bytes_max: usize) -> Collector {
        Collector {
            revision_bytes_max,
            revision: 0,
            revision_bytes: 0,
            is_large: false,
            bytes: 0,
            lists: BTreeMap::new(),
        }
    }

    /// Adds the change at `at` to the lists of `recipients`. `build` is not called for the rest of
    /// a large revision.
    pub(super) fn push(
        &mut self,
        at: Revision,
        recipients: &[u32],
        build: impl FnOnce() -> Result<WatchEvent, ReadError>,
    ) -> Result<(), ReadError> {
        if at.main != self.revision {
            assert!(!self.is_large, "{at} follows the large revision {}", self.revision);
            self.revision = at.main;
            self.revision_bytes = 0;
        }
        if self.is_large {
            for &recipient in recipients {
                self.lists.entry(recipient).or_default().large_revision = Some(at.main);
            }
            return Ok(());
        }

        let event = Arc::new(build()?);
        let bytes = event.memory_bytes() + recipients.len() * size_of::<Arc<WatchEvent>>();
        self.revision_bytes += bytes;
        self.bytes += bytes;
        for &recipient in recipients {
            self.lists.entry(recipient).or_default().events.push(event.clone());
        }
        if self.revision_bytes > self.revision_bytes_max {
            self.drop_revision();
        }
        Ok(())
    }

    /// Replaces the events of the current revision by a note that it is large.
    fn drop_revision(&mut self) {
        self.is_large = true;
        for list in self.lists.values_mut() {
            let earlier = list.events.partition_point(|event| event.revision.main < self.revision);
            if earlier < list.events.len() {
                list.events.truncate(earlier);
                list.large_revision = Some(self.revision);
            }
        }
    }

    /// Whether the last revision is large.
    pub(super) fn is_large(&self) -> bool {
        self.is_large
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The lists that are not empty, by recipient.
    pub(super) fn finish(self) -> BTreeMap<u32, Collected> {
        self.lists
    }
}

/// Builds the event of a change. `read` fetches the previous value, if that is wanted and not
/// compacted. Matches the `prev_kv` lookup in etcd's sendLoop.
pub(super) fn build_event<V>(
    view: &BorrowedKeyspaceView<'_, V>,
    read: &mut impl FnMut(Revision) -> Result<KeyChange, ReadError>,
    at: Revision,
    change: KeyChange,
    wants_prev_kv: bool,
) -> Result<WatchEvent, ReadError> {
    let is_creation = matches!(&change, KeyChange::Put(kv) if kv.create_revision == at.main);
    let previous = (wants_prev_kv && !is_creation && at.main > view.compacted)
        .then(|| view.index.history(change.key())?.get(at.main - 1))
        .flatten();
    let prev_kv = match previous {
        Some(key_rev) => Some(expect_put(key_rev.at, read(key_rev.at)?)),
        None => None,
    };
    Ok(WatchEvent { revision: at, change, prev_kv })
}
