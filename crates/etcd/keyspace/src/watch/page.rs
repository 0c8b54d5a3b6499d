//! Pages of history, from which unsynced watchers catch up.
//!
//! ```text
//!   revisions   … 41  42  43 ┊ 44  45  46 ┊ 47  48 …
//!                            ╰─ one part ─╯
//!                            from       through       whole revisions only
//! ```
//!
//! A page has one part per group. A part is read through the index ([`super::walk`]), or by a scan
//! that all remaining parts share. A page that needs the disk is read from a [`ReadView`] on
//! another thread. History is immutable, so such a page cannot be stale.
//!
//! A page has about 256 KiB. A range with up to 1,024 keys, or with few events, is read through the
//! index, which takes 32 bytes per changed key.

use super::collect::{Collected, Collector, build_event};
use super::selector::Selector;
use super::walk::{NARROW_KEYS_MAX, ReadMethod, walk};
use crate::view::BorrowedKeyspaceView;
use crate::{ReadError, ReadValues, ReadView, Revision, ValueStore};
use alloc::sync::Arc;
use alloc::vec::Vec;

/// A request for a page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PageRequest {
    /// In order of priority: the last parts are omitted if the first fill the page.
    pub(super) parts: Vec<PartRequest>,
    /// The last revision to read: the head at the time of the request.
    pub(super) upto: i64,
    /// The size after which a walk or the scan starts no further revision.
    pub(super) page_bytes: usize,
    pub(super) revision_bytes_max: usize,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct PartRequest {
    pub(super) selector: Arc<Selector>,
    /// The first revision to read.
    pub(super) from: i64,
    /// The key limit for a walk, or `None` to join the scan.
    pub(super) keys_max: Option<usize>,
}

/// The events of some groups in a part of the history.
#[derive(Debug)]
pub struct Page(pub(super) Vec<Part>);

/// One group's events in a run of complete revisions.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) selector: Arc<Selector>,
    pub(super) from: i64,
    /// The last revision covered. Below `from` if the scan has not reached the part.
    pub(super) through: i64,
    pub(super) collected: Collected,
    pub(super) method: ReadMethod,
}

impl PageRequest {
    /// Reads the page.
    pub fn read<V: ReadValues>(&self, view: &ReadView<V>) -> Result<Page, ReadError> {
        self.read_from(&view.view())
    }

    /// Whether the replica can read the page itself: its changes are in memory, and it walks only
    /// narrow ranges.
    pub(super) fn is_quick(&self, values: &impl ValueStore) -> bool {
        self.parts.iter().all(|part| {
            values.is_in_memory(part.from)
                && part.keys_max.is_none_or(|keys| keys <= NARROW_KEYS_MAX)
        })
    }

    pub(super) fn read_from<V: ReadValues>(
        &self,
        view: &BorrowedKeyspaceView<'_, V>,
    ) -> Result<Page, ReadError> {
        let mut parts = Vec::new();
        let mut scanned = Vec::new();
        let mut bytes = 0;
        for request in &self.parts {
            let from = Revision::new(request.from, 0);
            let walked = (request.keys_max)
                .and_then(|keys| walk(view.index, &request.selector, from, self.upto, keys));
            match walked {
                Some(revisions) => parts.push(self.fetch(view, request, revisions, &mut bytes)?),
                None => scanned.push(request),
            }
            if bytes >= self.page_bytes {
                break;
            }
        }
        parts.extend(self.scan(view, &scanned)?);
        Ok(Page(parts))
    }

    /// Reads the changes that a walk has found, and adds their memory to `bytes`.
    fn fetch<V: ReadValues>(
        &self,
        view: &BorrowedKeyspaceView<'_, V>,
        request: &PartRequest,
        revisions: impl Iterator<Item = Revision>,
        bytes: &mut usize,
    ) -> Result<Part, ReadError> {
        // Each reader keeps its own position in the store.
        let mut read = view.values.reader();
        let mut read_previous = view.values.reader();
        let mut collector = Collector::new(self.revision_bytes_max);
        let mut through = self.upto;
        let mut last = None;
        for at in revisions {
            if last.replace(at.main).is_some_and(|last| last < at.main)
                && *bytes + collector.bytes() >= self.page_bytes
            {
                through = at.main - 1;
                break;
            }
            collector.push(at, &[0], || {
                build_event(view, &mut read_previous, at, read(at)?, request.selector.prev_kv)
            })?;
            if collector.is_large() {
                through = at.main;
                break;
            }
        }

        *bytes += collector.bytes();
        Ok(request.part(through, collector.finish().remove(&0), ReadMethod::Walked))
    }

    /// Reads the history from the lowest revision of `requests`, once for all of them.
    fn scan<V: ReadValues>(
        &self,
        view: &BorrowedKeyspaceView<'_, V>,
        requests: &[&PartRequest],
    ) -> Result<Vec<Part>, ReadError> {
        let Some((rearmost, &&PartRequest { from, .. })) =
            (0..).zip(requests).min_by_key(|(_, request)| request.from)
        else {
            return Ok(Vec::new());
        };

        let mut read_previous = view.values.reader();
        let mut collector = Collector::new(self.revision_bytes_max);
        let mut recipients = Vec::new();
        let mut through = self.upto;
        let mut last = None;
        // Bytes of the changes that the rearmost request does not select.
        let mut wasted_bytes = 0;
        for change in view.values.scan(Revision::new(from, 0)) {
            let (at, change) = change?;
            if at.main > self.upto {
                break;
            }
            if last.replace(at.main).is_some_and(|last| last < at.main)
                && (collector.is_large() || wasted_bytes + collector.bytes() >= self.page_bytes)
            {
                through = at.main - 1;
                break;
            }

            recipients.clear();
            let mut wants_prev_kv = false;
            for (number, request) in (0..).zip(requests) {
                if request.from <= at.main && request.selector.selects(&change) {
                    recipients.push(number);
                    wants_prev_kv |= request.selector.prev_kv;
                }
            }
            if !recipients.contains(&rearmost) {
                wasted_bytes += change.bytes() as usize;
            }
            if !recipients.is_empty() {
                let build = || build_event(view, &mut read_previous, at, change, wants_prev_kv);
                collector.push(at, &recipients, build)?;
            }

            // The rest of a large revision cannot add a recipient.
            if collector.is_large() && recipients.len() == requests.len() {
                through = at.main;
                break;
            }
        }

        // Only one group is charged for the waste. Otherwise a scan would pay for a walk of each.
        let mut lists = collector.finish();
        let part = |(number, request): (u32, &&PartRequest)| {
            let method = ReadMethod::Scanned {
                exceeded_keys_max: request.keys_max.is_some(),
                wasted_bytes: if number == rearmost { wasted_bytes } else { 0 },
            };
            request.part(through, lists.remove(&number), method)
        };
        Ok((0..).zip(requests).map(part).collect())
    }
}

impl PartRequest {
    fn part(&self, through: i64, collected: Option<Collected>, method: ReadMethod) -> Part {
        let collected = collected.unwrap_or_default();
        Part { selector: self.selector.clone(), from: self.from, through, collected, method }
    }
}
