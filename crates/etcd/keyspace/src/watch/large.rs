//! A revision whose events do not fit in memory: a large delete with its previous values, or one
//! large value while unread streams hold many others. The dispatcher sends only a cursor, and the
//! stream reads the events as its client takes them.

use super::collect::build_event;
use super::response::WatchEvent;
use super::selector::Selector;
use super::walk::{NARROW_KEYS_MAX, walk};
use crate::{KeyChange, KeyspaceError, ReadError, ReadValues, ReadView, Revision};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A position in one watcher's events of a large revision. There is at least one event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LargeRevision {
    selector: Arc<Selector>,
    /// Whether previous values are wanted, and were not compacted when the cursor was created.
    prev_kv: bool,
    /// The first unread change, or `None` at the end.
    next: Option<Revision>,
}

impl LargeRevision {
    pub(super) fn new(selector: Arc<Selector>, revision: i64, compacted: i64) -> LargeRevision {
        let prev_kv = selector.prev_kv && revision > compacted;
        LargeRevision { selector, prev_kv, next: Some(Revision::new(revision, 0)) }
    }

    /// Whether all events were read.
    pub fn is_done(&self) -> bool {
        self.next.is_none()
    }

    /// Reads about `bytes` of the revision, and returns the watcher's events among them. Any view
    /// that has the revision can continue. The first one should be an
    /// [unswept view](crate::Keyspace::unswept_view) of the iteration that sent the cursor.
    pub fn read<V: ReadValues>(
        &mut self,
        view: &ReadView<V>,
        bytes: usize,
    ) -> Result<Vec<Arc<WatchEvent>>, KeyspaceError> {
        let Some(from) = self.next else { return Ok(Vec::new()) };
        let view = view.view();
        view.revision_to_read(from.main)?;
        view.revision_to_read(from.main - i64::from(self.prev_kv))?;

        let changes: Box<dyn Iterator<Item = Result<(Revision, KeyChange), ReadError>>> =
            match walk(view.index, &self.selector, from, from.main, NARROW_KEYS_MAX) {
                Some(revisions) => {
                    let mut read = view.values.reader();
                    Box::new(revisions.map(move |at| Ok((at, read(at)?))))
                }
                None => Box::new(view.values.scan(from)),
            };

        let mut read_previous = view.values.reader();
        let mut events = Vec::new();
        let mut read_bytes = 0;
        self.next = None;
        for change in changes {
            let (at, change) = change?;
            if at.main != from.main {
                break;
            }
            if self.selector.selects(&change) {
                let event = build_event(&view, &mut read_previous, at, change, self.prev_kv)?;
                read_bytes += event.memory_bytes();
                events.push(Arc::new(event));
            } else {
                read_bytes += change.bytes() as usize;
            }
            if read_bytes >= bytes {
                self.next = Some(Revision::new(at.main, at.sub + 1));
                break;
            }
        }
        Ok(events)
    }

    /// Moves the cursor to an event that it has returned.
    pub fn rewind_to(&mut self, event: &WatchEvent) {
        self.next = Some(event.revision);
    }
}
