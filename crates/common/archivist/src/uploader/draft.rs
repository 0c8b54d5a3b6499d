//! Prepares the next version of the manifest, and the segment that it adds.

use super::view::{View, checksum};
use super::{Event, Failure, Member};
use crate::clock::{Period, WriterClock};
use crate::manifest::{Base, Timeline};
use crate::{
    BaseName, Manifest, Moment, Origin, Product, Segment, SegmentFormat, SegmentName, StateHash,
    TIME_TOLERANCE_MS,
};
use alloc::format;
use alloc::vec::Vec;
use consensus::{Entry, Position};

/// Minimum size of the archived log that makes a base snapshot due. After a larger snapshot, the
/// log must reach that snapshot's size.
const LOG_BYTES_MIN: u64 = 1 << 30;

/// A version of the manifest that is not written yet.
pub(super) struct Draft {
    pub(super) manifest: Manifest,
    /// The generation of the version that `manifest` replaces.
    pub(super) parent_generation: u64,
    /// `None` once it is sent, or if there is nothing to add.
    pub(super) segment: Option<(SegmentName, Segment)>,
    pub(super) view: View,
    /// The position up to which the archive has the member's log once the manifest is written.
    pub(super) archived: Position,
    /// The events to report once the manifest is written.
    pub(super) events: Vec<Event>,
    /// The time that the requests have taken.
    pub(super) took_ms: u64,
}

/// The results of jobs that wait to be archived. Each goes with the first segment that reaches its
/// state.
#[derive(Clone, Copy, Default)]
pub(super) struct Attachments {
    /// A base snapshot, and its size.
    pub(super) base: Option<(BaseName, u64)>,
    pub(super) hash: Option<StateHash>,
}

impl Draft {
    pub(super) fn new(manifest: Manifest, parent_generation: u64, view: View) -> Draft {
        Draft {
            manifest,
            parent_generation,
            segment: None,
            archived: view.applied,
            view,
            events: Vec::new(),
            took_ms: 0,
        }
    }

    /// Begins a timeline with a segment that has no entries. Its name identifies the `last` entry,
    /// so that members can check whether their logs continue it.
    pub(super) fn begin_timeline(
        &mut self,
        origin: Origin,
        product: Product,
        id: u64,
        last: &Entry,
        clock: WriterClock,
    ) {
        let manifest = &mut self.manifest;
        let end = Moment { time_ms: clock.now.wall_ms, point: self.view.point };
        let name = SegmentName {
            sequence: manifest.head().map_or(0, |head| head.sequence + 1),
            last: last.position,
            last_checksum: checksum(last),
            id,
            parent: 0,
            archive: manifest.archive,
            timeline: manifest.timelines.last().map_or(1, |timeline| timeline.head.timeline + 1),
            end,
            written_ms: end.time_ms,
            base_id: 0,
            has_hash: false,
            product,
            format: SegmentFormat::Current { after: last.position, bytes: 0 },
        };

        let mut timeline = Timeline::new(name, origin);
        let period = timeline.periods.resume(
            &name,
            WriterClock { previous: None, ..clock },
            manifest.lease.tenure,
        );
        let (_, confirmed_ms) = self.view.progress.marks_upto(self.archived, clock.now);
        extend_period(period, &name, confirmed_ms, manifest.age_ms);

        manifest.point_max = manifest.highest_point();
        // Without a base snapshot, the previous timeline can restore nothing.
        manifest
            .timelines
            .pop_if(|previous| previous.bases.is_empty() && previous.origin != Origin::Upgrade);
        manifest.timelines.push(timeline);
        manifest.next_base.claim = None;
        self.segment = Some((name, Segment::default()));
        self.events.push(Event::BeganTimeline { number: name.timeline, origin, at: end });
    }

    /// Adds the next entries of the member's log, which must continue the head.
    pub(super) fn extend(
        &mut self,
        member: &impl Member,
        id: u64,
        attachments: Attachments,
        clock: WriterClock,
    ) -> Result<(), Failure> {
        let head = self.manifest.head().expect("the log continues a head");
        let entries = self.read_entries(member, head.last)?;
        let bytes = entries.iter().map(|entry| entry.data.len() as u64).sum();
        let mut name = child_of(&head, id, entries.last(), bytes);

        let manifest = &mut self.manifest;
        if head.is_legacy() {
            manifest.timelines.push(Timeline::new(name, Origin::Upgrade));
        }
        let timeline = manifest.timelines.last_mut().expect("the head has a timeline");

        let period = timeline.periods.resume(&head, clock, manifest.lease.tenure);
        let (mut marks, confirmed_ms) = self.view.progress.marks_upto(self.archived, clock.now);
        marks.retain(|mark| mark.position > head.last && !entries.is_empty());
        for mark in &mut marks {
            mark.position = mark.position.min(name.last);
            mark.earliest_ms = mark.earliest_ms.max(period.confirmed_ms);
        }

        // Within a period, the segments' times never decrease.
        name.end.time_ms = confirmed_ms.max(if period.after == head.sequence {
            period.from_ms
        } else {
            head.end.time_ms
        });
        if let Some(moment) = marks.last().map(|mark| mark.moment) {
            name.end = Moment { time_ms: name.end.time_ms.max(moment.time_ms), ..moment };
            name.written_ms = moment.time_ms;
        }

        // A base snapshot or a hash waits until the archived log has reached its state.
        let next_base = &mut manifest.next_base;
        next_base.log_bytes_left = next_base.log_bytes_left.saturating_sub(bytes);
        let base = attachments.base.filter(|(base, _)| base.position <= self.archived);
        if let Some((base, bytes)) = base {
            name.base_id = base.id;
            timeline.bases.push(Base { name: base, age_ms: manifest.age_ms });
            next_base.log_bytes_left = bytes.max(LOG_BYTES_MIN);
            next_base.claim = None;
        }
        let hash = attachments
            .hash
            .filter(|hash| !manifest.lease.has_backlog && hash.point <= name.end.point);
        name.has_hash = hash.is_some();

        // A round without news only extends the period, which needs no segment.
        if !entries.is_empty() || base.is_some() || hash.is_some() || head.is_legacy() {
            timeline.head = name;
            self.segment = Some((name, Segment { marks, hash, entries, manifest: None }));
        }
        extend_period(
            period,
            &SegmentName { end: name.end, ..timeline.head },
            confirmed_ms,
            manifest.age_ms,
        );
        Ok(())
    }

    /// Reads the entries for one segment. Omits trailing entries without data, because a segment is
    /// identified by its last entry's checksum.
    fn read_entries(
        &mut self,
        member: &impl Member,
        after: Position,
    ) -> Result<Vec<Entry>, Failure> {
        let Some(goal) =
            self.view.last.as_ref().map(|last| last.position).filter(|goal| *goal > after)
        else {
            return Ok(Vec::new());
        };

        let mut entries = member.read(after, goal).map_err(Failure::io)?;
        while entries.pop_if(|entry| entry.data.is_empty()).is_some() {}
        let last = entries.last().ok_or_else(|| {
            Failure::Io(format!("the log no longer has the entries after {after}"))
        })?;
        if last.position < goal {
            self.archived = last.position;
            self.manifest.lease.has_backlog = true;
        }
        Ok(entries)
    }
}

fn child_of(head: &SegmentName, id: u64, last: Option<&Entry>, bytes: u64) -> SegmentName {
    SegmentName {
        sequence: head.sequence + 1,
        last: last.map_or(head.last, |last| last.position),
        last_checksum: last.map_or(head.last_checksum, checksum),
        id,
        parent: head.id,
        timeline: if head.is_legacy() { 1 } else { head.timeline },
        base_id: if head.is_legacy() { 0 } else { head.base_id },
        format: SegmentFormat::Current { after: head.last, bytes },
        ..*head
    }
}

fn extend_period(period: &mut Period, head: &SegmentName, confirmed_ms: u64, age_ms: u64) {
    period.last = head.sequence;
    period.age_ms = age_ms;
    period.confirmed_ms = period.confirmed_ms.max(confirmed_ms);
    period.until_ms =
        period.until_ms.max(head.end.time_ms.min(period.confirmed_ms + TIME_TOLERANCE_MS));
}
