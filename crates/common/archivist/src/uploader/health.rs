//! What a member has last found to be archived, and what has been wrong since when.

use super::{Failure, Status};
use crate::{Manifest, Origin};
use consensus::Position;

#[derive(Default)]
pub(super) struct Health {
    /// The archive's last entry when it last matched the log.
    archived: Option<Position>,
    written_ms: Option<u64>,
    lacks_base_since_ms: Option<u64>,
    /// Why the member cannot use the archive.
    access: Option<(Failure, u64)>,
    /// What is wrong with the archive's contents.
    contents: Option<(Failure, u64)>,
}

impl Health {
    pub(super) fn status<'a>(&'a self, job_failures: impl Iterator<Item = &'a (Failure, u64)>) -> Status {
        let is_foreign = matches!(self.access, Some((Failure::OtherProduct(_) | Failure::OtherHistory, _)));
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

    /// `manifest` has this cluster's writes. `skew_ms` is that of the member's clock if it holds the lease.
    /// `lag_ms` is the lag before these writes were archived. It continues until they have a base snapshot.
    pub(super) fn on_archived(&mut self, manifest: &Manifest, skew_ms: i64, lag_ms: u64, now_ms: u64) {
        let Some(head) = manifest.head() else { return };
        self.archived = Some(head.last);
        self.written_ms = Some(head.written_ms);

        let continues_legacy = manifest.timelines.last().is_none_or(|timeline| timeline.origin == Origin::Upgrade);
        let has_base = head.base_id != 0 || (continues_legacy && manifest.legacy.is_some_and(|it| it.head.base_id != 0));
        self.lacks_base_since_ms = (!has_base).then(|| self.lacks_base_since_ms.unwrap_or(now_ms.saturating_sub(lag_ms)));

        let skew = (skew_ms != 0).then_some(Failure::ClockSkew(skew_ms));
        update(&mut self.contents, manifest.is_damaged.then_some(Failure::Damaged).or(skew), now_ms);
    }
}

fn update(slot: &mut Option<(Failure, u64)>, failure: Option<Failure>, now_ms: u64) {
    let since_ms = slot.as_ref().map_or(now_ms, |(_, since_ms)| *since_ms);
    *slot = failure.map(|failure| (failure, since_ms));
}
