//! A member's part in the backup. The members coordinate through the manifest alone, so the leader
//! may run Go or Java.
//!
//! The uploader works in *rounds*, each a little shorter than the backup interval. It reads the
//! manifest, compares it with the member's log, and decides whether to write. If so, it uploads a
//! segment, and commits it by replacing the manifest. The holder of the lease skips the read.
//!
//! ```text
//!   Waiting ──▶ Reading ──▶ Deciding ──▶ Uploading ──▶ Committing ──▶ Holding ──▶ Deciding …
//!      ▲                       │  └─▶ Probing, Signaling    │
//!      └───────────────────────┴────────┴───────────────────┘  another member holds the lease, a conflict, or an error
//! ```
//!
//! | Module | Responsibility |
//! |---|---|
//! | `view` | How the member's log relates to the archive |
//! | `ownership`, `memory` | Whether the archive belongs to this cluster |
//! | `turn` | Which member of that cluster holds the lease |
//! | `draft` | The next segment and manifest |
//! | `jobs`, `audit` | Base snapshots, hashes, lost objects and deletions |
//! | `health`, `report` | The status, failures and events for the operator |

mod audit;
mod draft;
mod health;
mod interface;
mod jobs;
mod memory;
mod ownership;
mod report;
mod turn;
mod view;

pub use interface::{
    Job, JobResult, LogLookup, Member, Request, Response, SEGMENT_BYTES, Settings, Status,
};
pub use memory::Memory;
pub use report::{Event, Failure};

use crate::clock::{WriterClock, measure_skew};
use crate::manifest::{Lease, StoredHistory};
use crate::{Manifest, Note, Now, Origin, Progress};
use alloc::boxed::Box;
use alloc::vec::Vec;
use consensus::Rng;
use core::mem;
use draft::Draft;
use health::Health;
use jobs::Jobs;
use ownership::{Ownership, Right, When};
use turn::{JITTER_PERCENT, Turn, Vacancy};
use view::{Relation, View};

/// Number of unarchived entries at which the holder uploads before its next round, because the log
/// keeps only a limited backlog.
const URGENT_ENTRIES: u64 = 50_000;
/// Number of backup intervals of failed writes after which the archive is assumed to be full. The
/// member then writes [notes](Note).
const FULL_INTERVALS: u64 = 10;
/// Time without a change after which a holder renews its lease less often. The latest restorable
/// time then lags, which a brief pause in the writes must not cause.
const IDLE_AFTER_MS: u64 = 8000;

/// The state machine that decides one member's requests to the archive.
pub struct Uploader {
    settings: Settings,
    /// The random id of this process.
    process: u64,
    rng: Rng,
    phase: Phase,
    /// When the request in flight was sent.
    sent_ms: u64,
    /// The version that was last read or written, and the monotonic time since which this process
    /// has known it.
    manifest: Manifest,
    manifest_ms: u64,
    /// A draft whose segment was uploaded, but whose manifest write failed.
    unfinished: Option<Box<Draft>>,
    /// Whether this member should extend the archive, but its last write failed.
    is_blocked: bool,
    /// The generation for which this process has written a note with its retention.
    noted_generation: Option<u64>,
    is_stopping: bool,
    /// How far the wall clock is ahead of the archive's.
    skew_ms: i64,
    /// The clocks at this process's last write, and the archive's age in it.
    written_at: Option<(Now, u64)>,
    /// When this process last wrote more than a renewal of the lease.
    changed_ms: u64,
    ownership: Ownership,
    turn: Turn,
    jobs: Jobs,
    health: Health,
    events: Vec<Event>,
}

enum Phase {
    Waiting {
        until_ms: u64,
    },
    /// Another member of this cluster holds the lease. `awaits_sync`: this member has overdue
    /// writes, and reads the manifest again as soon as it is current.
    StandingBy {
        awaits_sync: bool,
    },
    Reading,
    /// Waits until the local log has every entry that the member had applied at this time.
    Deciding(Box<Progress>, Now),
    /// Awaits the result of [`Request::Probe`].
    Probing,
    /// Awaits the result of a request that archives nothing. Its success does not clear a failure,
    /// and the next read shows its effect.
    Signaling {
        until_ms: u64,
    },
    /// Awaits the write of the segment.
    Uploading(Box<Draft>),
    Uploaded(Box<Draft>),
    /// Awaits the write of the manifest.
    Committing(Box<Draft>),
    /// This member holds the lease, and waits for its next round.
    Holding {
        until_ms: u64,
    },
    Stopped,
}

impl Uploader {
    /// `seed` must be random.
    pub fn new(settings: Settings, memory: Memory, seed: u64) -> Uploader {
        let mut rng = Rng::new(seed);
        let process = new_id(&mut rng);
        Uploader {
            settings,
            process,
            phase: Phase::Waiting { until_ms: 0 },
            sent_ms: 0,
            manifest: Manifest::default(),
            manifest_ms: 0,
            unfinished: None,
            is_blocked: false,
            noted_generation: None,
            is_stopping: false,
            skew_ms: 0,
            written_at: None,
            changed_ms: 0,
            ownership: Ownership::new(settings, memory),
            turn: Turn::new(settings, rng.below(settings.part(JITTER_PERCENT) + 1)),
            jobs: Jobs::new(settings, process),
            health: Health::default(),
            events: Vec::new(),
            rng,
        }
    }

    /// Returns the request that is due. Call this and [`Self::poll_job`] after each response, and a
    /// hundred times per backup interval.
    pub fn poll(&mut self, member: &impl Member) -> Option<Request> {
        let request = self.next_request(member).unwrap_or_else(|failure| {
            self.fail(failure, member.now().monotonic_ms);
            None
        })?;
        self.sent_ms = member.now().monotonic_ms;
        Some(request)
    }

    pub fn on_response(&mut self, response: Response, member: &impl Member) {
        let now_ms = member.now().monotonic_ms;
        let took_ms = now_ms - self.sent_ms;
        match (mem::replace(&mut self.phase, Phase::Waiting { until_ms: now_ms }), response) {
            (Phase::Reading, response) => self.on_read(response, member),
            (Phase::Probing, Response::Written) => {
                self.turn.on_probed(&self.manifest, took_ms, now_ms)
            }
            (Phase::Signaling { until_ms }, Response::Written | Response::Conflict) => {
                self.phase = Phase::Waiting { until_ms }
            }
            (Phase::Uploading(mut draft), Response::Written) => {
                draft.took_ms = took_ms;
                self.phase = Phase::Uploaded(draft);
            }
            (Phase::Committing(draft), Response::Written) => {
                self.turn.on_uploaded(draft.took_ms + took_ms, now_ms);
                self.on_committed(*draft, member);
            }
            (Phase::Committing(draft), Response::Conflict) => {
                self.turn.on_uploaded(draft.took_ms + took_ms, now_ms);
                self.unfinished = Some(draft);
                let delay_ms = self.turn.on_failure();
                self.phase = Phase::Waiting {
                    until_ms: if self.is_stopping { now_ms } else { now_ms + delay_ms },
                };
            }
            (phase, Response::Failed(error)) => {
                self.unfinished =
                    if let Phase::Committing(draft) = phase { Some(draft) } else { None };
                self.fail(Failure::Io(error), now_ms);
                self.is_blocked = true;
            }
            (_, response) => panic!("unexpected response {response:?}"),
        }
    }

    /// Returns the job that is due, unless one is running.
    pub fn poll_job(&mut self, now: Now) -> Option<Job> {
        let now_ms = now.monotonic_ms;
        match self.health.failing_since_ms() {
            _ if self.is_stopping => None,
            None if self.is_holder() && matches!(self.phase, Phase::Holding { .. }) => {
                self.jobs.start(&self.manifest, &mut self.rng, now_ms)
            }
            _ if self.is_full(now_ms) => {
                self.jobs.start_audit(&self.manifest, Some(now_ms - self.manifest_ms), now_ms)
            }
            _ => None,
        }
    }

    pub fn on_job_result(&mut self, result: JobResult, now: Now) {
        self.jobs.on_result(result, now);
        self.jobs.on_manifest(&self.manifest);
        if self.jobs.attachments().base.is_some() {
            self.hurry();
        }
    }

    /// Uploads the remaining writes even if another member holds the lease, because the whole
    /// cluster may be stopping. Poll until [`Self::has_stopped`].
    pub fn stop(&mut self) {
        if !mem::replace(&mut self.is_stopping, true) {
            self.hurry();
        }
    }

    pub fn has_stopped(&self) -> bool {
        matches!(self.phase, Phase::Stopped)
    }

    pub fn status(&self) -> Status {
        self.health.status(self.jobs.failures(self.is_holder()))
    }

    /// The state that must survive a restart. The member stores it whenever it changes.
    pub fn memory(&self) -> Memory {
        self.ownership.memory()
    }

    /// The id with which an operator lets this member's cluster adopt the archive.
    pub fn process(&self) -> u64 {
        self.process
    }

    pub fn take_events(&mut self) -> Vec<Event> {
        mem::take(&mut self.events)
    }

    fn next_request(&mut self, member: &impl Member) -> Result<Option<Request>, Failure> {
        let now_ms = member.now().monotonic_ms;
        let oldest_ms = member.progress().oldest_ms();
        let applied = member.progress().applied().map(|(position, _)| position);
        let has_synced = member.progress().inherited().is_some() || self.is_stopping;
        let is_urgent = applied.zip(self.manifest.head()).is_some_and(|(applied, head)| {
            applied.epoch == head.last.epoch && applied.index > head.last.index + URGENT_ENTRIES
        });

        match mem::replace(&mut self.phase, Phase::Stopped) {
            Phase::Waiting { .. } | Phase::Holding { .. }
                if self.is_stopping && oldest_ms.is_none() =>
            {
                Ok(None)
            }
            Phase::Waiting { until_ms } if now_ms >= until_ms && has_synced => {
                Ok(Some(self.read()))
            }
            Phase::StandingBy { awaits_sync: true }
                if member.progress().is_current(member.now()) =>
            {
                Ok(Some(self.read()))
            }
            Phase::StandingBy { .. }
                if now_ms >= self.turn.next_read_ms(&self.manifest, oldest_ms) =>
            {
                Ok(Some(self.read()))
            }
            // An idle holder must read: it sends no conditional write whose conflict would reveal
            // an operator's request or a takeover.
            Phase::Holding { until_ms }
                if now_ms >= until_ms
                    && self.manifest.lease.idle_ms != 0
                    && oldest_ms.is_none() =>
            {
                Ok(Some(self.read()))
            }
            Phase::Holding { until_ms } if now_ms >= until_ms || is_urgent || self.is_stopping => {
                self.begin_decision(member);
                self.next_request(member)
            }
            Phase::Deciding(progress, now) => match View::new(member, &progress, now)? {
                Some(view) => self.decide(view, member),
                None => {
                    let is_outdated = now_ms >= now.monotonic_ms + self.turn.round_ms();
                    self.phase = if is_outdated {
                        Phase::Waiting { until_ms: now_ms }
                    } else {
                        Phase::Deciding(progress, now)
                    };
                    Ok(None)
                }
            },
            Phase::Uploaded(draft) => Ok(Some(self.send(draft))),
            phase => {
                self.phase = phase;
                Ok(None)
            }
        }
    }

    fn read(&mut self) -> Request {
        self.phase = Phase::Reading;
        Request::Read
    }

    fn on_read(&mut self, response: Response, member: &impl Member) {
        let now_ms = member.now().monotonic_ms;
        self.turn.set_read_cost(if let Response::NoManifest(listing) = &response {
            listing.requests()
        } else {
            1
        });
        let result = match response {
            Response::Manifest(manifest) => Ok(*manifest),
            Response::NoManifest(listing) => self
                .ownership
                .check_without_manifest(&listing)
                .map(|()| Manifest::rebuild(&listing, self.process)),
            Response::CorruptManifest => Err(Failure::CorruptManifest),
            Response::Failed(error) => Err(Failure::Io(error)),
            Response::Written | Response::Conflict => panic!("unexpected response to a read"),
        };

        match result {
            Ok(manifest) => {
                let has_changed = manifest != self.manifest;
                self.turn.on_read(has_changed, self.sent_ms, now_ms);
                if has_changed {
                    self.set_manifest(manifest, now_ms);
                }
                self.begin_decision(member);
            }
            Err(failure) => {
                self.turn.on_unreadable();
                self.fail(failure, now_ms);
            }
        }
    }

    fn begin_decision(&mut self, member: &impl Member) {
        let archive_ms = member.archive_clock_ms();
        let progress = Box::new(member.progress().clone());
        let now = member.now();

        self.skew_ms =
            archive_ms.map_or(0, |archive_ms| measure_skew(now.wall_ms, &archive_ms, self.skew_ms));
        self.phase = Phase::Deciding(progress, now);
    }

    /// Decides whether this member writes in this round.
    fn decide(&mut self, mut view: View, member: &impl Member) -> Result<Option<Request>, Failure> {
        let now_ms = view.now.monotonic_ms;
        let relation = view.relate(member, &self.manifest)?;
        let relation = self.ownership.refine(relation, &view, &self.manifest, self.manifest_ms);
        let right = self.ownership.judge(relation, &view, &self.manifest, self.process)?;
        self.forget_archived(relation, &mut view, member);

        let next_round_ms = now_ms + self.turn.read_pause_ms();
        let next_round = Phase::Waiting { until_ms: next_round_ms };
        let Some(right) = right else { return Ok(self.rest(next_round, now_ms)) };

        // A member without a quorum uploads its last writes, but must not renew the lease: that
        // would make its cluster look alive.
        let has_writes = view.progress.oldest_ms().is_some();
        let has_quorum = view.progress.has_quorum(view.now);
        let may_write = has_quorum || (has_writes && right.when == When::InTurn);
        let lacks_entry = right.new_timeline.is_some() && view.last.is_none();
        if lacks_entry
            && has_quorum
            && !self.is_stopping
            && !view.is_archived(&self.manifest, relation)
        {
            self.succeed(now_ms);
            return Ok(Some(self.signal(Request::LogEmptyWrite, next_round_ms)));
        }
        if !may_write || lacks_entry {
            return Ok(self.rest(next_round, now_ms));
        }

        match right.when {
            When::Now => {}
            When::InTurn if self.is_turn(&view) => {}
            When::InTurn => {
                let awaits_sync = !view.progress.is_current(view.now)
                    && self.turn.is_overdue(&self.manifest, &view);
                return Ok(self.rest(Phase::StandingBy { awaits_sync }, now_ms));
            }
            When::OwnerIsSilent => match self.turn.vacancy(
                &self.manifest,
                &view,
                right.new_timeline == Some(Origin::Gap),
            ) {
                Vacancy::ReadAgainAt(until_ms) => {
                    return Ok(self.rest(Phase::Waiting { until_ms }, now_ms));
                }
                Vacancy::Wake => {
                    let mut manifest = self.manifest.clone();
                    manifest.lease.idle_ms = 0;
                    return Ok(Some(self.signal(Request::PutManifest(Box::new(manifest)), now_ms)));
                }
                Vacancy::Probe => {
                    self.phase = Phase::Probing;
                    return Ok(Some(Request::Probe));
                }
                Vacancy::Vacant => {}
            },
        }

        // A restore would silently skip or mix writes if a timeline went on with a log that does
        // not continue it.
        let continues_head = matches!(relation, Relation::Matches | Relation::Adjoins);
        assert!(
            continues_head || right.new_timeline.is_some(),
            "a log that is {relation:?} must begin a timeline"
        );
        self.write(right, view, member)
    }

    /// Returns the first request of a round in which this member may write, or `None` if it is
    /// idle.
    fn write(
        &mut self,
        right: Right,
        view: View,
        member: &impl Member,
    ) -> Result<Option<Request>, Failure> {
        let now_ms = view.now.monotonic_ms;
        let elapsed_ms = now_ms - self.manifest_ms;
        let Manifest { generation, age_ms, .. } = self.manifest;
        let Settings { directory, retention_ms, .. } = self.settings;
        // A full archive may still accept a small note, which preserves the archive's age and this
        // member's retention across a restart.
        if self.is_full(now_ms) && self.noted_generation.replace(generation) != Some(generation) {
            let note = Note::Retention {
                generation,
                directory,
                wall_ms: view.now.wall_ms,
                age_ms: age_ms + elapsed_ms,
                retention_ms,
            };
            return Ok(Some(self.signal(Request::PutNote(note), now_ms)));
        }

        self.turn.forget_outdated_upload_time(now_ms);
        // Its segment is uploaded already, and the manifest has not changed since.
        if let Some(draft) = self.unfinished.take() {
            return Ok(Some(self.send(draft)));
        }

        let mut draft = Box::new(self.draft(right, view, member)?);

        // A holder without news renews its lease only once in `idle_ms`, to save requests.
        if !draft.events.is_empty()
            || !draft.manifest.only_renews(&self.manifest)
            || self.is_blocked
        {
            self.changed_ms = now_ms;
        } else if now_ms >= self.changed_ms + IDLE_AFTER_MS {
            if elapsed_ms < self.manifest.lease.idle_ms {
                member.progress().forget_upto(draft.archived);
                return Ok(
                    self.rest(Phase::Holding { until_ms: now_ms + self.turn.round_ms() }, now_ms)
                );
            }
            draft.manifest.lease.idle_ms = self.turn.next_idle_ms(&self.manifest);
        }
        Ok(Some(self.send(draft)))
    }

    fn signal(&mut self, request: Request, until_ms: u64) -> Request {
        self.phase = Phase::Signaling { until_ms };
        request
    }

    /// Updates the member's progress, so that it has exactly the writes that the archive lacks.
    fn forget_archived(&mut self, relation: Relation, view: &mut View, member: &impl Member) {
        let is_archived = view.is_archived(&self.manifest, relation);
        let shares_head = is_archived || matches!(relation, Relation::Matches | Relation::Adjoins);
        let head = if shares_head { self.manifest.head() } else { None };

        let shrunk = head.filter(|head| Some(head.last) < self.health.archived());
        if shrunk.is_some() || relation == Relation::Diverged {
            view.progress.recall();
            member.progress().recall();
        }
        if !is_archived && let Some(head) = shrunk {
            self.events.push(Event::Shrank { to: head.end });
        }

        let archived = if is_archived { Some(view.applied) } else { head.map(|head| head.last) };
        if let Some(position) = archived {
            let lag_ms = view.progress.lag_ms(view.now);
            view.progress.forget_upto(position);
            member.progress().forget_upto(position);
            let skew_ms = self.is_holder().then_some(self.skew_ms);
            self.health.on_archived(&self.manifest, skew_ms, lag_ms, view.now.monotonic_ms);
        }
    }

    /// Whether this member of the owning cluster keeps or takes the lease.
    fn is_turn(&self, view: &View) -> bool {
        if self.is_stopping {
            return view.progress.oldest_ms().is_some();
        }

        // A lagging or impaired member loses the lease again at once, so it must not take it in
        // every round to confirm its retention.
        let Manifest { retention, age_ms, .. } = self.manifest;
        let setting_ms = self.settings.retention_ms;
        let is_fit = !self.is_impaired() && view.progress.is_current(view.now);
        let confirms_retention =
            retention.overlooks(setting_ms) && (is_fit || !retention.is_fresh(setting_ms, age_ms));

        let has_news = self.jobs.needs_lease(&self.manifest) || confirms_retention;
        self.is_holder()
            || has_news
            || self.turn.takes_over(&self.manifest, view, self.is_impaired())
    }

    fn draft(&mut self, right: Right, view: View, member: &impl Member) -> Result<Draft, Failure> {
        let clock = WriterClock {
            now: view.now,
            skew_ms: self.skew_ms,
            previous: self
                .written_at
                .filter(|(_, age_ms)| self.is_holder() && *age_ms == self.manifest.age_ms)
                .map(|(now, _)| now),
            is_new_process: self.written_at.is_none(),
        };
        let id = new_id(&mut self.rng);
        let mut draft =
            Draft::new(self.with_own_lease(right, &view), self.manifest.generation, view);
        if !self.is_holder() {
            draft.events.push(Event::TookLease);
        }

        // A slow member first takes the lease, and adds its base snapshot in the next round.
        // Otherwise the holder would always renew the lease during the upload, and the manifest
        // write would conflict.
        let mut attachments = self.jobs.attachments();
        let defers_base = attachments.base.is_some() && !self.is_holder() && self.turn.is_slow();
        if defers_base {
            attachments.base = None;
        }
        draft.manifest.lease.has_base = defers_base;

        // An audit deletes each unlisted base snapshot that began before the newest one.
        if let (Some((base, _)), Some(newest)) = (attachments.base, self.manifest.newest_base()) {
            assert!(
                base.id > newest.name.id,
                "a new base snapshot must begin after the newest one"
            );
        }

        match right.new_timeline {
            Some(origin) => {
                let last =
                    draft.view.last.clone().expect("a timeline begins at an entry with data");
                draft.begin_timeline(origin, self.settings.product, id, &last, clock);
            }
            None => draft.extend(member, id, attachments, clock)?,
        }

        let manifest = &mut draft.manifest;
        manifest.retention.confirm(self.settings.retention_ms, manifest.age_ms);
        let retention_ms = manifest.retention_ms();
        assert!(
            retention_ms >= self.settings.retention_ms,
            "nothing expires within this member's retention"
        );
        draft
            .events
            .extend(manifest.expire().map(|oldest| Event::Expired { oldest, retention_ms }));
        if retention_ms > self.settings.retention_ms && clock.is_new_process {
            draft.events.push(Event::KeepsRetention { retention_ms });
        }

        self.jobs.complete(&mut draft, self.is_stopping);
        Ok(draft)
    }

    /// The next version of the manifest, with this process as the holder.
    fn with_own_lease(&self, right: Right, view: &View) -> Manifest {
        let mut manifest = self.manifest.aged(view.now.monotonic_ms - self.manifest_ms);
        manifest.generation = self.ownership.next_generation(&self.manifest);

        let previous = &self.manifest.lease;
        let tenure = right.tenure.unwrap_or(manifest.generation);
        if manifest.heir.take_if(|heir| *heir == self.process).is_some() {
            manifest.tenure_min = tenure;
        }

        // A holder that is too slow to add its base snapshot must not delay the next one.
        if previous.has_base {
            manifest.next_base.claim = None;
        }

        // If this cluster takes the archive back, the later tenure was that of a copy, and its
        // timestamps are dropped. It was no copy if it has archived one of this member's writes.
        let shares_write = right.new_timeline.is_none()
            && manifest.head().is_some_and(|head| head.last > previous.start());
        if tenure < previous.tenure && !shares_write {
            manifest
                .timelines
                .iter_mut()
                .for_each(|timeline| timeline.periods.forget_tenure(previous.tenure));
        }

        manifest.lease = Lease {
            holder: self.process,
            tenure,
            tenure_start: if tenure == previous.tenure {
                previous.tenure_start
            } else {
                (view.applied.epoch, view.applied.index)
            },
            site: view.site.clone(),
            history: StoredHistory::new(&view.history),
            is_current: view.progress.is_current(view.now) && !self.is_stopping,
            is_impaired: self.is_impaired(),
            ..Lease::default()
        };
        self.turn.set_duration(&mut manifest.lease, 0);
        manifest
    }

    fn send(&mut self, mut draft: Box<Draft>) -> Request {
        // The conditional write compares only the last version that was read. A draft of an earlier
        // one would undo the changes since.
        assert_eq!(
            draft.parent_generation, self.manifest.generation,
            "a draft replaces the version that it was made from"
        );

        // The segment goes first, so that the manifest never refers to a missing object.
        if let Some(mut segment) = draft.segment.take() {
            assert_eq!(
                draft.manifest.head(),
                Some(segment.0),
                "a new segment is the head of its manifest"
            );
            segment.1.manifest = Some(Box::new(draft.manifest.clone()));
            self.phase = Phase::Uploading(draft);
            return Request::PutSegment(Box::new(segment));
        }

        self.turn.set_duration(&mut draft.manifest.lease, draft.took_ms);
        let request = Request::PutManifest(Box::new(draft.manifest.clone()));
        self.phase = Phase::Committing(draft);
        request
    }

    fn on_committed(&mut self, draft: Draft, member: &impl Member) {
        let Draft { manifest, view, archived, events, .. } = draft;
        let now = member.now();
        let now_ms = now.monotonic_ms;
        let lag_ms = member.progress().lag_ms(now);
        member.progress().forget_upto(archived);
        self.events.extend(events);
        self.written_at = Some((view.now, manifest.age_ms));

        let added = manifest.head().filter(|head| Some(*head) != self.manifest.head());
        self.jobs.on_committed(added.is_some_and(|segment| segment.has_hash));
        self.ownership.join(&manifest, &view);
        self.health.on_archived(&manifest, Some(self.skew_ms), lag_ms, now_ms);
        self.turn.on_read(true, self.sent_ms, now_ms);

        let pause_ms = if manifest.lease.has_backlog { 0 } else { self.turn.round_ms() };
        self.set_manifest(manifest, view.now.monotonic_ms);
        self.succeed(now_ms);
        self.phase = Phase::Holding { until_ms: view.now.monotonic_ms + pause_ms };
    }

    fn set_manifest(&mut self, manifest: Manifest, known_since_ms: u64) {
        // An older or a rebuilt manifest may refer to objects that were about to be deleted.
        if manifest.generation < self.manifest.generation
            || manifest.tenure_min != self.manifest.tenure_min
        {
            self.jobs.reset();
        }
        self.jobs.on_manifest(&manifest);

        // The manifest write took effect although it reported an error.
        if let Some(draft) = self.unfinished.take().filter(|draft| draft.manifest == manifest) {
            self.events.extend(draft.events);
            self.written_at = Some((draft.view.now, manifest.age_ms));
        }
        self.manifest = manifest;
        self.manifest_ms = known_since_ms;
    }

    /// Starts the next round immediately.
    fn hurry(&mut self) {
        match &mut self.phase {
            Phase::Waiting { until_ms } | Phase::Holding { until_ms } => *until_ms = 0,
            Phase::StandingBy { .. } => self.phase = Phase::Waiting { until_ms: 0 },
            _ => {}
        }
    }

    /// Ends a round in which the member had nothing to write.
    fn rest(&mut self, phase: Phase, now_ms: u64) -> Option<Request> {
        self.succeed(now_ms);
        self.phase = if self.is_stopping { Phase::Stopped } else { phase };
        None
    }

    fn succeed(&mut self, now_ms: u64) {
        self.is_blocked = false;
        self.turn.on_success();
        self.health.set_access(None, now_ms);
    }

    fn fail(&mut self, failure: Failure, now_ms: u64) {
        let delay_ms = self.turn.on_failure();
        self.is_blocked = false;
        self.health.set_access(Some(failure), now_ms);
        self.phase = if self.is_stopping {
            Phase::Stopped
        } else {
            Phase::Waiting { until_ms: now_ms + delay_ms }
        };
    }

    fn is_holder(&self) -> bool {
        self.manifest.lease.holder == self.process
    }

    /// Whether writes have failed for so long that the archive may be out of space.
    fn is_full(&self, now_ms: u64) -> bool {
        let is_lasting =
            |since_ms: u64| since_ms + FULL_INTERVALS * self.settings.interval_ms <= now_ms;
        self.is_blocked && self.health.failing_since_ms().is_some_and(is_lasting)
    }

    /// Whether another member would be a better holder: this member's clock is wrong, or its base
    /// snapshots fail.
    fn is_impaired(&self) -> bool {
        self.skew_ms != 0 || self.jobs.is_base_failing()
    }
}

fn new_id(rng: &mut Rng) -> u64 {
    (rng.next_u64() >> 16).max(1)
}
