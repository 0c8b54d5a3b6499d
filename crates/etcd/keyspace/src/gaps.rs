//! Gaps: the revisions that a cluster skips after a restore or a recovery, because clients may have
//! seen them in the lost history.
//!
//! ```text
//!   … 41  42 │ 43 … 21999999999999 │ 22000000000000   22000000000001 …
//!   restored │ gap                 │ keyless row      new writes
//! ```
//!
//! A gap ends with a put of the empty key, which no client can read or write. That is the row with
//! which `etcdutl snapshot restore` bumps a revision, so Go members and snapshot files keep the
//! revision. The gap itself is not stored: it starts after the row before.
//!
//! A read or a watch from inside a gap fails as compacted. Applying a command ignores gaps, because
//! Go members do not know them.

use crate::restore::COUNTER_MAX;
use crate::write::WriteInProgress;
use crate::{Keyspace, Member, Revision, ValueStore};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::WallTime;
use core::ops::Range;
use core::time::Duration;

/// Number of revisions that a lost history is assumed to have beyond the known ones, if the clock
/// is wrong.
pub const LOST_REVISIONS_MAX: i64 = 1_000_000_000;

/// The time of revision 0 on the clock: 2020-01-01.
const CLOCK_START: Duration = Duration::from_secs(1_577_836_800);
/// The range of times at which a clock may be right: from 2026 to 2200.
const PLAUSIBLE_TIMES: Range<Duration> =
    Duration::from_secs(1_767_225_600)..Duration::from_secs(7_258_118_400);
/// The clock's revisions per millisecond. It outruns a cluster's writes, and needs only 14 digits
/// until 2051, which Lua prints exactly.
const REVISIONS_PER_MILLI: i64 = 100;
/// The rate at which a wrong clock adds to the known revision.
const WRONG_CLOCK_REVISIONS_PER_MILLI: i64 = 10;
/// The revision above which a wrong clock adds nothing. Revisions must stay below 2^53, which JSON
/// can represent.
const WRONG_CLOCK_REVISION_MAX: i64 = 1 << 52;

/// The revision at which a cluster continues after a restore or a recovery. `known` is the highest
/// revision of the remaining data.
///
/// No margin above `known` is enough: a second restore of one snapshot would repeat the revisions
/// of the first. The clock is above both, and gets no margin, which would put this cluster ahead of
/// the next restore. If the clock is implausible or not above `known`, it is wrong or an earlier
/// one was. The result is then above `known`, and still rises from one attempt to the next.
pub fn revision_after_restore(known: i64, now: WallTime) -> i64 {
    let millis = |time: Duration| {
        i64::try_from(time.min(PLAUSIBLE_TIMES.end).as_millis()).expect("the time is bounded")
    };
    let by_clock = millis(now.0.saturating_sub(CLOCK_START)) * REVISIONS_PER_MILLI;
    if PLAUSIBLE_TIMES.contains(&now.0) && by_clock > known {
        return by_clock;
    }

    let rate = if known < WRONG_CLOCK_REVISION_MAX { WRONG_CLOCK_REVISIONS_PER_MILLI } else { 0 };
    known.saturating_add(LOST_REVISIONS_MAX + millis(now.0) * rate)
}

/// The gaps of a history, in order. Clones are cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gaps(Arc<Vec<Range<i64>>>);

impl Gaps {
    /// Records a keyless row at revision `end`, which follows a row at revision `previous`, or 0 if
    /// it is the first.
    pub(crate) fn push(&mut self, previous: i64, end: i64) {
        // Revision 1 is the empty keyspace, and has no row.
        Arc::make_mut(&mut self.0).push(previous.max(1) + 1..end);
    }

    pub(crate) fn contains(&self, revision: i64) -> bool {
        self.0.iter().any(|gap| gap.contains(&revision))
    }

    /// The first revision from `start` on at which a watch may start. A client that starts directly
    /// before a gap may have seen a lost history if no write separates that gap from the previous
    /// one, so adjacent gaps count as one.
    pub(crate) fn first_watchable(&self, start: i64) -> i64 {
        let mut previous_end = None;
        self.0.iter().fold(start, |start, gap| {
            let adjoins = previous_end.replace(gap.end) == Some(start) && gap.start == start + 1;
            if adjoins || gap.contains(&start) { gap.end } else { start }
        })
    }
}

impl<V: ValueStore> Keyspace<V> {
    /// Continues at revision `to`, unless the keyspace has reached it. The history stays readable.
    ///
    /// Go etcd cannot reproduce this from a log. So a member that joins later must start from a
    /// snapshot.
    pub fn skip_revisions(&mut self, to: i64) {
        if to <= self.revision || to > COUNTER_MAX {
            return;
        }
        self.index.gaps.push(self.revision, to);

        let mut write = WriteInProgress::resume(self, Revision::new(to, 0));
        write.put_value(&Bytes::new(), Bytes::new(), 0, None);
        write.finish();
    }

    /// Whether a member may have served clients. None does before it has published its client URLs,
    /// which a restore clears.
    pub fn has_served(&self) -> bool {
        Member::any_has_served(self.members())
    }

    /// Whether the last change is that of `etcdutl snapshot restore --bump-revision
    /// --mark-compacted`.
    pub fn ends_with_bump(&self) -> bool {
        self.compacted == self.revision
            && self.index.history(b"").is_some_and(|bumps| bumps.latest().at.main == self.revision)
    }
}

impl Member {
    /// See [`Keyspace::has_served`].
    pub fn any_has_served<'a>(members: impl IntoIterator<Item = &'a Member>) -> bool {
        members.into_iter().any(|member| !member.client_urls.is_empty())
    }
}
