//! Tracks the backup's status as one member sees it: the last archived write, and the current
//! failures with their start times.

use super::{Failure, Status};
use crate::{Manifest, Origin};
use consensus::Position;

#[derive(Default)]
pub(super) struct Health {
    /// The archive's last entry when the archive last matched the member's log.
    archived: Option<Position>,
    written_ms: Option<u64>,
    lacks_base_since_ms: Option<u64>,
    /// Why the member cannot use the archive.
    access: Option<(Failure, u64)>,
    /// A problem with the archive's contents, such as a lost object.
    contents: Option<(Failure, u64)>,
}

impl Health {
    pub(super) fn status<'a>(
        &'a self,
        job_failures: impl Iterator<Item = &'a (Failure, u64)>,
    ) -> Status {
        let is_foreign =
            matches!(self.access, Some((Failure::OtherProduct(_) | Failure::OtherHistory, _)));
        let failures = || self.access.iter().chain(&self.contents);
        let oldest = failures().chain(job_failures).min_by_key(|(_, since_ms)| *since_ms);
        Status {
            needed_from: (!is_foreign).then(|| self.archived.unwrap_or(Position::ZERO)),
            written_ms: self.written_ms,
            lacks_base_since_ms: self.lacks_base_since_ms,
            failure: oldest.map(|oldest| (failures().next().unwrap_or(oldest).0.clone(), oldest.1)),
        }
    }

    pub(super) fn archived(&self) -> Option<Position> {
        self.archived
    }

    pub(super) fn failing_since_ms(&self) -> Option<u64> {
        self.access.as_ref().map(|(_, since_ms)| *since_ms)
    }

    pub(super) fn set_access(&mut self, failure: Option<Failure>, now_ms: u64) {
        update(&mut self.access, failure, now_ms);
    }

    /// Records that `manifest` has this cluster's writes. `holder_skew_ms` is the skew of the
    /// member's clock if it holds the lease. `lag_ms` is the lag before these writes were archived.
    /// The lag keeps growing until a base snapshot makes them restorable.
    pub(super) fn on_archived(
        &mut self,
        manifest: &Manifest,
        holder_skew_ms: Option<i64>,
        lag_ms: u64,
        now_ms: u64,
    ) {
        let Some(head) = manifest.head() else { return };
        self.archived = Some(head.last);
        self.written_ms = Some(head.written_ms);

        let continues_legacy =
            manifest.timelines.last().is_none_or(|timeline| timeline.origin == Origin::Upgrade);
        let has_base = head.base_id != 0
            || (continues_legacy && manifest.legacy.is_some_and(|it| it.head.base_id != 0));
        self.lacks_base_since_ms =
            (!has_base).then(|| self.lacks_base_since_ms.unwrap_or(now_ms.saturating_sub(lag_ms)));

        let skew = holder_skew_ms.filter(|skew_ms| *skew_ms != 0).map(Failure::ClockSkew);
        let unreadable = (manifest.lease.is_unreadable && holder_skew_ms.is_none())
            .then_some(Failure::Unreadable);
        update(
            &mut self.contents,
            manifest.is_damaged.then_some(Failure::Damaged).or(unreadable).or(skew),
            now_ms,
        );
    }
}

/// Replaces a failure, and keeps the time at which it began.
pub(super) fn update(slot: &mut Option<(Failure, u64)>, failure: Option<Failure>, now_ms: u64) {
    let since_ms = slot.as_ref().map_or(now_ms, |(_, since_ms)| *since_ms);
    *slot = failure.map(|failure| (failure, since_ms));
}
