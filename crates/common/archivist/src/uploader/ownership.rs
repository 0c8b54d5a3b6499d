//! Decides whether the archive is this cluster's.
//!
//! A copy of a cluster has all its files, and may have its addresses. What it lacks is the running cluster. So the members of one
//! running cluster share a *tenure*, which a member joins when it finds a new write of its own cluster in the archive.
//!
//! | The member | Its right |
//! |---|---|
//! | is in the lease's tenure or an earlier one, and its log continues the archive | It takes turns with the holder |
//! | has been running since an earlier tenure, and the owner has none of its new writes | It is the original, and takes the archive back |
//! | shares an address with the owner, and has started with data or has joined its cluster | After a restart, a recovery or a restore: it takes over once the owner is silent |
//! | has seen the owner run without its writes, or is none of the above | None, until an operator names it as the heir |

use super::view::{Relation, View};
use super::{Failure, Memory, Settings};
use crate::{Listing, Manifest, Origin};
use consensus::Position;

/// The number of renewals that show another cluster to be running. A single one may be the late write of a dead member.
const FOREIGN_RENEWALS_MIN: u32 = 2;
/// The number of generations that a server without conditional writes may lose.
const LOST_GENERATIONS_MAX: u64 = 8;
/// The memory is updated after this number of generations.
const REMEMBER_GENERATIONS: u64 = 16;

pub(super) struct Ownership {
    settings: Settings,
    memory: Memory,
    /// Whether this process has seen its tenure hold the lease. Otherwise it may have missed a recovery.
    is_witness: bool,
    has_seen_manifest: bool,
    /// The highest generation that has matched the log.
    generation: u64,
    /// The generation and the last entry at the previous judgment.
    previous: Option<(u64, Option<Position>)>,
    foreign_renewals: u32,
    /// A timeline, a position of it that the member has not applied, and when it was read.
    awaited: Option<(u64, Position, u64)>,
}

/// What a member may write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Right {
    pub(super) when: When,
    /// `None` begins a tenure.
    pub(super) tenure: Option<u64>,
    /// `None` continues the head.
    pub(super) new_timeline: Option<Origin>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum When {
    Now,
    InTurn,
    OwnerIsSilent,
}

impl Ownership {
    pub(super) fn new(settings: Settings, memory: Memory) -> Ownership {
        Ownership {
            settings,
            memory: Memory { started_empty: memory.started_empty || !settings.has_data, ..memory },
            is_witness: false,
            has_seen_manifest: false,
            generation: memory.generation,
            previous: None,
            foreign_renewals: 0,
            awaited: None,
        }
    }

    pub(super) fn memory(&self) -> Memory {
        self.memory
    }

    /// The generation after `manifest`. It never repeats one that the archive has lost.
    pub(super) fn next_generation(&self, manifest: &Manifest) -> u64 {
        manifest.generation.max(if self.knows(manifest) { self.generation } else { 0 }) + 1
    }

    /// Succeeds if an archive without a manifest is new, or in the legacy format.
    pub(super) fn check_without_manifest(&self, listing: &Listing) -> Result<(), Failure> {
        let is_legacy = self.memory.generation == 0 && !listing.legacy_segments.is_empty();
        let was_used = self.memory.has_used(self.settings.location) && !is_legacy;
        if was_used || self.has_seen_manifest || listing.needs_manifest() { Err(Failure::Vanished) } else { Ok(()) }
    }

    /// Settles the relations that the log alone leaves open. `manifest` had been read at `read_ms`.
    pub(super) fn refine(&mut self, relation: Relation, view: &View, manifest: &Manifest, read_ms: u64) -> Relation {
        let last = manifest.end();
        self.awaited.take_if(|(timeline, position, _)| {
            *timeline != manifest.timeline_id() || *position <= view.applied || *position > last
        });

        match relation {
            // An archived entry is committed, so a later sync must bring it.
            Relation::Behind => {
                let (_, _, read_ms) = *self.awaited.get_or_insert((manifest.timeline_id(), last, read_ms));
                if view.progress.has_synced_since(read_ms + 1) { Relation::Diverged } else { relation }
            }
            Relation::Adjoins if self.tenure(view, manifest) == Some(manifest.lease.tenure) => relation,
            Relation::Adjoins if manifest.generation == 0 && self.knows(manifest) => relation,
            Relation::Adjoins => Relation::Compacted,
            _ => relation,
        }
    }

    /// Returns `None` while the member has to catch up. `process` is the member's id in the manifest.
    pub(super) fn judge(
        &mut self,
        relation: Relation,
        view: &View,
        manifest: &Manifest,
        process: u64,
    ) -> Result<Option<Right>, Failure> {
        self.has_seen_manifest |= manifest.generation > 0;
        if let Some(head) = manifest.head().filter(|head| head.product != self.settings.product) {
            return Err(Failure::OtherProduct(head.product));
        }

        let new_timeline = match relation {
            Relation::Behind if self.memory.rejected == manifest.archive => return Err(Failure::OtherHistory),
            Relation::Behind => return Ok(None),
            Relation::Matches | Relation::Adjoins => None,
            Relation::Empty => Some(Origin::Start),
            Relation::Compacted => Some(Origin::Gap),
            Relation::Diverged => Some(Origin::Recovery),
        };
        let right = |when, tenure| Ok(Some(Right { when, tenure, new_timeline }));
        if manifest.heir == Some(process) {
            return right(When::Now, None);
        }
        if manifest.heir.is_some() && manifest.lease.holder == 0 {
            return Err(Failure::Vanished);
        }

        self.check_not_replaced(manifest, new_timeline.is_none())?;
        if new_timeline.is_none() {
            self.on_match(relation, view, manifest, process);
        }

        let tenure = self.tenure(view, manifest);
        let is_original = self.is_witness && tenure.is_some_and(|tenure| tenure < manifest.lease.tenure);
        self.count_foreign_renewals(relation, view, manifest, tenure.is_none() || (is_original && new_timeline.is_some()));
        let is_foreign = relation == Relation::Diverged || self.foreign_renewals >= FOREIGN_RENEWALS_MIN;
        if is_original && (is_foreign || (new_timeline.is_none() && view.progress.is_current(view.now))) {
            return right(When::Now, tenure);
        }

        self.check_not_foreign(relation, view, manifest)?;
        match relation {
            Relation::Empty => right(When::Now, None),
            Relation::Matches | Relation::Adjoins if manifest.generation == 0 => right(When::Now, None),
            Relation::Matches | Relation::Adjoins if tenure.is_some() => right(When::InTurn, tenure),
            _ => right(When::OwnerIsSilent, tenure.filter(|_| self.is_witness)),
        }
    }

    /// Records that the member has written `manifest`, or is in the cluster that has.
    pub(super) fn join(&mut self, manifest: &Manifest, view: &View) {
        self.remember(manifest);
        self.is_witness = true;
        self.has_seen_manifest = true;
        self.foreign_renewals = 0;
        self.memory = Memory {
            directory: self.settings.directory,
            site: site_hash(view),
            tenure: manifest.lease.tenure,
            rejected: 0,
            ..self.memory
        };
    }

    fn on_match(&mut self, relation: Relation, view: &View, manifest: &Manifest, process: u64) {
        // An entry that neither side can have inherited was committed by a cluster that both are in.
        let lease = &manifest.lease;
        let inherited = view.progress.inherited().map(|inherited| inherited.max(lease.start()));
        let shares_new_write = relation == Relation::Matches
            && manifest.head().zip(inherited).is_some_and(|(head, inherited)| head.last > inherited);

        let is_member = shares_new_write || lease.holder == process || self.tenure(view, manifest) == Some(lease.tenure);
        if is_member && lease.tenure != 0 {
            self.join(manifest, view);
        } else {
            self.remember(manifest);
        }

        // The owner has archived this cluster's last write, as after an adoption.
        if view.is_archived(manifest, relation) {
            self.memory.rejected = 0;
        }
    }

    fn remember(&mut self, manifest: &Manifest) {
        if !self.knows(manifest) {
            self.memory = Memory { archive: manifest.archive, rejected: self.memory.rejected, ..Memory::default() };
            self.generation = 0;
            self.is_witness = false;
        }
        self.generation = self.generation.max(manifest.generation);
        self.memory.location = self.settings.location;
        self.memory.started_empty = false;

        let step = if self.memory.generation <= LOST_GENERATIONS_MAX { 0 } else { REMEMBER_GENERATIONS };
        if self.generation >= self.memory.generation + step {
            self.memory.generation = self.generation;
            self.memory.archived = manifest.head().map_or(Position::ZERO, |head| head.last);
        }
    }

    /// An older state of the archive is no loss if the log can bring it up to date.
    fn check_not_replaced(&self, manifest: &Manifest, can_continue: bool) -> Result<(), Failure> {
        let is_replaced = if self.knows(manifest) {
            !can_continue && manifest.generation + LOST_GENERATIONS_MAX < self.generation
        } else {
            let may_have_lost_first_race = (1..=LOST_GENERATIONS_MAX).contains(&self.generation);
            let is_adopted = manifest.tenure_min != 0;
            !may_have_lost_first_race && !is_adopted
        };
        if is_replaced && self.memory.has_used(self.settings.location) { Err(Failure::Replaced) } else { Ok(()) }
    }

    /// An owner that ignores this cluster's writes is foreign, unless the member could take its turn instead of waiting.
    fn count_foreign_renewals(&mut self, relation: Relation, view: &View, manifest: &Manifest, has_no_turn: bool) {
        let lease = &manifest.lease;
        let last = manifest.head().map(|head| head.last);

        let previous = self.previous.replace((manifest.generation, last));
        if let Some((_, previous_last)) = previous.filter(|previous| *previous != (manifest.generation, last)) {
            let has_all_writes = lease.is_current && !lease.has_backlog;
            let ignores_own_writes =
                !view.is_archived(manifest, relation) && (previous_last == last || relation == Relation::Compacted);
            let is_foreign = relation == Relation::Diverged || (has_no_turn && has_all_writes && ignores_own_writes);
            self.foreign_renewals = if is_foreign { self.foreign_renewals.saturating_add(1) } else { 0 };
        }
    }

    fn check_not_foreign(&mut self, relation: Relation, view: &View, manifest: &Manifest) -> Result<(), Failure> {
        // A member that has started empty may only replace one of the owner's. A cluster that has started empty must not replace
        // the latest state, not even once it has as many writes.
        let is_other_cluster = relation == Relation::Diverged
            || manifest.head().is_some_and(|head| view.point < head.end.point)
            || manifest.lease.history.contradicts(&view.history);
        let is_unrelated = is_other_cluster && !self.knows(manifest) && self.memory.started_empty;
        if is_unrelated || self.foreign_renewals >= FOREIGN_RENEWALS_MIN {
            self.memory.rejected = manifest.archive;
            self.memory.tenure = 0;
        }

        let lease = &manifest.lease;
        let has_tenure = self.tenure(view, manifest).is_some();
        let has_moved = self.knows(manifest) && self.memory.directory == self.settings.directory;
        // The legacy format names no addresses.
        let is_at_site = if lease.site.is_empty() { self.knows(manifest) } else { !lease.site.is_disjoint(&view.site) };
        if self.memory.rejected == manifest.archive {
            Err(Failure::OtherHistory)
        } else if has_tenure || has_moved || is_at_site || relation == Relation::Empty {
            Ok(())
        } else {
            Err(Failure::OtherSite)
        }
    }

    /// The member's tenure, unless the lease's is earlier or an operator has ended it.
    fn tenure(&self, view: &View, manifest: &Manifest) -> Option<u64> {
        let Memory { directory, site, tenure, .. } = self.memory;
        let is_own = self.is_witness || (directory == self.settings.directory && site == site_hash(view));
        let is_valid = (manifest.tenure_min.max(1)..=manifest.lease.tenure).contains(&tenure);
        (self.knows(manifest) && is_own && is_valid).then_some(tenure)
    }

    fn knows(&self, manifest: &Manifest) -> bool {
        self.memory.archive == manifest.archive
    }
}

fn site_hash(view: &View) -> u64 {
    view.site.iter().fold(0, |hash, address| hash ^ address)
}
