//! Decides whether the archive belongs to this member's cluster.
//!
//! A cluster that was started on copies of the data directories has all the original's files, and
//! may have its addresses. It differs only in that it does not share the original's *new* writes.
//! So the members of one running cluster share a number, the *tenure*. A member joins the lease's
//! tenure when it finds a write in the archive that its own cluster committed after the member
//! started.
//!
//! | The member | May it write? |
//! |---|---|
//! | is in the lease's tenure or an earlier one, and its log continues the archive | Yes, when it keeps or takes the lease ([`super::turn`]) |
//! | has been running since an earlier tenure, and the owner archives none of its new writes | Yes, at once: its cluster is the original, and the owner is a copy |
//! | shares an address with the owner, and has started with data or has joined the owner's cluster | Yes, once the owner stops renewing the lease. This follows a restart, a recovery or a restore |
//! | has seen the owner run without its writes, or is none of the above | No, until an operator lets its cluster adopt the archive |

use super::view::{Relation, View};
use super::{Failure, Memory, Settings};
use crate::{Listing, Manifest, Origin};
use consensus::Position;

/// Number of lease renewals that prove that another cluster is running. A single one may be the
/// late write of a dead member.
const FOREIGN_RENEWALS_MIN: u32 = 2;
/// Maximum number of generations that an object store without conditional writes may lose.
const LOST_GENERATIONS_MAX: u64 = 8;
/// Number of generations between two updates of the stored [`Memory`].
const REMEMBER_GENERATIONS: u64 = 16;

/// A member's evidence of which cluster owns the archive.
pub(super) struct Ownership {
    settings: Settings,
    memory: Memory,
    /// Whether this process, and not only an earlier one on its data directory, has seen its tenure
    /// hold the lease. Otherwise it may have missed a recovery.
    has_seen_own_tenure: bool,
    has_seen_manifest: bool,
    /// Whether an earlier process has set [`Memory::started_empty`].
    started_empty_earlier: bool,
    /// The highest generation of a manifest that has matched the member's log.
    generation: u64,
    /// The manifest's generation and last entry at the previous call of [`Self::judge`].
    previous: Option<(u64, Option<Position>)>,
    /// The number of consecutive renewals by an owner that ignores this cluster's writes.
    foreign_renewals: u32,
    /// An archived position that the member has not applied: its timeline's id, the position, and
    /// when it was read.
    awaited: Option<(u64, Position, u64)>,
}

/// A member's permission to write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Right {
    pub(super) when: When,
    /// The tenure in which the member writes. `None` begins a new one.
    pub(super) tenure: Option<u64>,
    /// The reason to begin a new timeline. `None` continues the head.
    pub(super) new_timeline: Option<Origin>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum When {
    /// Regardless of the lease.
    Now,
    /// When the member holds the lease, or takes it over from another member of its cluster.
    InTurn,
    /// Once the owner has stopped renewing the lease.
    OwnerIsSilent,
}

impl Ownership {
    pub(super) fn new(settings: Settings, memory: Memory) -> Ownership {
        Ownership {
            settings,
            memory: Memory { started_empty: memory.started_empty || !settings.has_data, ..memory },
            has_seen_own_tenure: false,
            has_seen_manifest: false,
            started_empty_earlier: memory.started_empty,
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

    /// Fails if the archive has lost its manifest. Only a new archive, or one in the legacy format,
    /// has none.
    pub(super) fn check_without_manifest(&self, listing: &Listing) -> Result<(), Failure> {
        let is_legacy = self.memory.generation == 0 && !listing.legacy_segments.is_empty();
        let was_used = self.memory.has_used(self.settings.location) && !is_legacy;
        if was_used || self.has_seen_manifest || listing.needs_manifest() {
            Err(Failure::Vanished)
        } else {
            Ok(())
        }
    }

    /// Resolves `Behind` and `Adjoins`, for which the log alone does not show whether the archive
    /// has this cluster's history. `manifest` was read at `read_ms`.
    pub(super) fn refine(
        &mut self,
        relation: Relation,
        view: &View,
        manifest: &Manifest,
        read_ms: u64,
    ) -> Relation {
        let last = manifest.end();
        self.awaited.take_if(|(timeline, position, _)| {
            *timeline != manifest.timeline_id() || *position <= view.applied || *position > last
        });

        match relation {
            // An archived entry was committed. If a later sync does not reach it, this cluster did
            // not commit it.
            Relation::Behind => {
                let (_, _, read_ms) =
                    *self.awaited.get_or_insert((manifest.timeline_id(), last, read_ms));
                if view.progress.has_synced_since(read_ms + 1) {
                    Relation::Diverged
                } else {
                    relation
                }
            }
            Relation::Adjoins if self.tenure(view, manifest) == Some(manifest.lease.tenure) => {
                relation
            }
            Relation::Adjoins if manifest.generation == 0 && self.knows(manifest) => relation,
            Relation::Adjoins => Relation::Compacted,
            _ => relation,
        }
    }

    /// Decides whether and when the member may write. Returns `None` while it has to catch up.
    /// `process` is its id in the manifest.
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
            Relation::Behind if self.memory.rejected == manifest.archive => {
                return Err(Failure::OtherHistory);
            }
            Relation::Behind => return Ok(None),
            Relation::Matches | Relation::Adjoins => None,
            Relation::Empty => Some(Origin::Start),
            Relation::Compacted => Some(Origin::Gap),
            Relation::Diverged => Some(Origin::Recovery),
        };

        // An operator's adoption overrides all evidence.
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

        // A running cluster with an earlier tenure is the original, and takes the archive back from
        // a copy.
        let tenure = self.tenure(view, manifest);
        let is_original =
            self.has_seen_own_tenure && tenure.is_some_and(|tenure| tenure < manifest.lease.tenure);
        self.count_foreign_renewals(
            relation,
            view,
            manifest,
            tenure.is_none() || (is_original && new_timeline.is_some()),
        );

        let is_foreign =
            relation == Relation::Diverged || self.foreign_renewals >= FOREIGN_RENEWALS_MIN;
        if is_original
            && (is_foreign || (new_timeline.is_none() && view.progress.is_current(view.now)))
        {
            return right(When::Now, tenure);
        }

        // Without a tenure, this member may be a copy itself, so it waits for the owner's silence.
        self.check_not_foreign(relation, view, manifest)?;
        match relation {
            Relation::Empty => right(When::Now, None),
            Relation::Matches | Relation::Adjoins if manifest.generation == 0 => {
                right(When::Now, None)
            }
            Relation::Matches | Relation::Adjoins if tenure.is_some() => {
                right(When::InTurn, tenure)
            }
            _ if self.has_seen_own_tenure => right(When::OwnerIsSilent, tenure),
            _ => right(When::OwnerIsSilent, None),
        }
    }

    /// Joins the tenure of `manifest`, which this member or another of its cluster has written.
    pub(super) fn join(&mut self, manifest: &Manifest, view: &View) {
        self.remember(manifest);
        self.has_seen_own_tenure = true;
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

    /// Handles a manifest whose head the member's log continues.
    fn on_match(&mut self, relation: Relation, view: &View, manifest: &Manifest, process: u64) {
        // An entry that both the member and the holder applied after they started cannot come from
        // copied data. So if they share one, they are in the same running cluster.
        let lease = &manifest.lease;
        let inherited = view.progress.inherited().map(|inherited| inherited.max(lease.start()));
        let shares_new_write = relation == Relation::Matches
            && manifest
                .head()
                .zip(inherited)
                .is_some_and(|(head, inherited)| head.last > inherited);

        let is_member = shares_new_write
            || lease.holder == process
            || self.tenure(view, manifest) == Some(lease.tenure);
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

    /// Records the archive's id and a recent state of it.
    fn remember(&mut self, manifest: &Manifest) {
        if !self.knows(manifest) {
            self.memory = Memory {
                archive: manifest.archive,
                rejected: self.memory.rejected,
                ..Memory::default()
            };
            self.generation = 0;
            self.has_seen_own_tenure = false;
        }
        self.generation = self.generation.max(manifest.generation);
        self.memory.location = self.settings.location;
        self.memory.started_empty = false;

        let step =
            if self.memory.generation <= LOST_GENERATIONS_MAX { 0 } else { REMEMBER_GENERATIONS };
        if self.generation >= self.memory.generation + step {
            self.memory.generation = self.generation;
            self.memory.archived = manifest.head().map_or(Position::ZERO, |head| head.last);
        }
    }

    /// Fails if another archive, or an older state of this one, has replaced the one that the
    /// member knows. An older state is no loss if the member's log can bring it up to date.
    fn check_not_replaced(&self, manifest: &Manifest, can_continue: bool) -> Result<(), Failure> {
        let is_replaced = if self.knows(manifest) {
            !can_continue && manifest.generation + LOST_GENERATIONS_MAX < self.generation
        } else {
            let may_have_lost_first_race = (1..=LOST_GENERATIONS_MAX).contains(&self.generation);
            let is_adopted = manifest.tenure_min != 0;
            !may_have_lost_first_race && !is_adopted
        };
        if is_replaced && self.memory.has_used(self.settings.location) {
            Err(Failure::Replaced)
        } else {
            Ok(())
        }
    }

    /// Counts the renewals of an owner that does not archive this cluster's writes, and so must be
    /// another cluster. Unless its log has diverged, a member that can simply take over the lease
    /// does not count them.
    fn count_foreign_renewals(
        &mut self,
        relation: Relation,
        view: &View,
        manifest: &Manifest,
        has_no_turn: bool,
    ) {
        let lease = &manifest.lease;
        let last = manifest.head().map(|head| head.last);

        let previous = self.previous.replace((manifest.generation, last));
        if let Some((_, previous_last)) =
            previous.filter(|previous| *previous != (manifest.generation, last))
        {
            let has_all_writes = lease.is_current && !lease.has_backlog;
            let ignores_own_writes = !view.is_archived(manifest, relation)
                && (previous_last == last || relation == Relation::Compacted);
            let is_foreign = relation == Relation::Diverged
                || (has_no_turn && has_all_writes && ignores_own_writes);
            self.foreign_renewals =
                if is_foreign { self.foreign_renewals.saturating_add(1) } else { 0 };
        }
    }

    /// Fails if the owner is another cluster, to which this one is no successor.
    fn check_not_foreign(
        &mut self,
        relation: Relation,
        view: &View,
        manifest: &Manifest,
    ) -> Result<(), Failure> {
        // A member that has started empty may write only as a replacement in the owner's cluster. A
        // whole cluster that has started empty must not supersede the archive's latest state, not
        // even once it has as many writes.
        let is_other_cluster = relation == Relation::Diverged
            || manifest.head().is_some_and(|head| view.point < head.end.point)
            || manifest.lease.history.contradicts(&view.history);
        // An earlier process may have received the owner's data, and have stopped before it read
        // the archive.
        let has_owner_data =
            self.started_empty_earlier && manifest.lease.history.shares_directory(&view.history);
        let is_unrelated = is_other_cluster
            && !self.knows(manifest)
            && self.memory.started_empty
            && !has_owner_data;
        if is_unrelated || self.foreign_renewals >= FOREIGN_RENEWALS_MIN {
            self.memory.rejected = manifest.archive;
            self.memory.tenure = 0;
        }

        let lease = &manifest.lease;
        let has_tenure = self.tenure(view, manifest).is_some();
        let has_moved = self.knows(manifest) && self.memory.directory == self.settings.directory;
        // The legacy format names no addresses.
        let is_at_site = if lease.site.is_empty() {
            self.knows(manifest)
        } else {
            !lease.site.is_disjoint(&view.site)
        };
        if self.memory.rejected == manifest.archive {
            Err(Failure::OtherHistory)
        } else if has_tenure || has_moved || is_at_site || relation == Relation::Empty {
            Ok(())
        } else {
            Err(Failure::OtherSite)
        }
    }

    /// The member's tenure, if it is still valid. It is not if the lease has an earlier tenure, or
    /// if an adoption has ended it.
    fn tenure(&self, view: &View, manifest: &Manifest) -> Option<u64> {
        let Memory { directory, site, tenure, .. } = self.memory;
        let is_own = self.has_seen_own_tenure
            || (directory == self.settings.directory && site == site_hash(view));
        let is_valid = (manifest.tenure_min.max(1)..=manifest.lease.tenure).contains(&tenure);
        (self.knows(manifest) && is_own && is_valid).then_some(tenure)
    }

    /// Whether the member's log has matched this archive before.
    fn knows(&self, manifest: &Manifest) -> bool {
        self.memory.archive == manifest.archive
    }
}

fn site_hash(view: &View) -> u64 {
    view.site.iter().fold(0, |hash, address| hash ^ address)
}
