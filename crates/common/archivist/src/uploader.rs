//! A member's part in the backup. The members coordinate through the manifest alone, so the leader may run Go or Java.
//!
//! ```text
//!   Waiting ──▶ Reading ──▶ Deciding ──▶ Uploading ──▶ Committing ──▶ Holding ──▶ Deciding …
//!      ▲                       │  └─▶ Probing               │
//!      └───────────────────────┴────────┴───────────────────┘  not its turn, a conflict, or an error
//! ```
//!
//! | module | responsibility |
//! |---|---|
//! | `view` | how the member's log relates to the archive |
//! | `ownership`, `memory` | whether the archive is this cluster's |
//! | `turn` | which of its members writes |
//! | `draft` | what it writes |
//! | `jobs`, `audit` | base snapshots, hashes, lost objects and deletions |
//! | `health`, `report` | what the operator sees |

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

pub use interface::{Job, JobResult, LogLookup, Member, Request, Response, SEGMENT_BYTES, Settings, Status};
pub use memory::Memory;
pub use report::{Event, Failure};

use crate::clock::{WriterClock, measure_skew};
use crate::manifest::{Lease, StoredHistory};
use crate::{Manifest, Now, Origin, Progress};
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

/// The number of unarchived entries at which the holder uploads ahead of time, because the log keeps only a limited backlog.
const URGENT_ENTRIES: u64 = 50_000;
/// After writes have failed for this number of intervals, a member deletes what has expired without recording it first.
const FULL_INTERVALS: u64 = 10;

pub struct Uploader {
    settings: Settings,
    /// The random id of this process.
    process: u64,
    rng: Rng,
    phase: Phase,
    /// When the request in flight was sent.
    sent_ms: u64,
    /// The version that was last read or written, and since when it is known.
    manifest: Manifest,
    manifest_ms: u64,
    /// A draft whose segment is uploaded, but whose manifest has failed.
    unfinished: Option<Box<Draft>>,
    /// Whether the member is due to continue the archive, but its last write has failed.
    is_blocked: bool,
    is_stopping: bool,
    /// How far the wall clock is ahead of the archive's.
    skew_ms: i64,
    /// The clocks at this process's last write, and the archive's age in it.
    written_at: Option<(Now, u64)>,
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
    /// Another member of this cluster holds the lease. If this one has overdue writes but was not current, it reads once it is.
    StandingBy {
        awaits_sync: bool,
    },
    Reading,
    /// Waits until the log has what the member had applied at a moment.
    Deciding(Box<Progress>, Now),
    Probing,
    Uploading(Box<Draft>),
    Uploaded(Box<Draft>),
    Committing(Box<Draft>),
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
            is_stopping: false,
            skew_ms: 0,
            written_at: None,
            ownership: Ownership::new(settings, memory),
            turn: Turn::new(settings, rng.below(settings.part(JITTER_PERCENT) + 1)),
            jobs: Jobs::new(settings, process),
            health: Health::default(),
            events: Vec::new(),
            rng,
        }
    }

    /// Returns the request that is due. Call [`Self::poll_job`] and this after each response, and a hundred times per interval.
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
            (Phase::Probing, Response::Written) => self.turn.on_probed(&self.manifest, took_ms, now_ms),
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
                self.phase = Phase::Waiting { until_ms: if self.is_stopping { now_ms } else { now_ms + delay_ms } };
            }
            (phase, Response::Failed(error)) => {
                self.unfinished = if let Phase::Committing(draft) = phase { Some(draft) } else { None };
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
            // A full archive accepts no manifest either.
            Some(since_ms) if self.is_blocked && since_ms + FULL_INTERVALS * self.settings.interval_ms <= now_ms => {
                let expired = || {
                    let age_ms = self.manifest.age_ms + (now_ms - self.manifest_ms);
                    let mut manifest = Manifest { age_ms, ..self.manifest.clone() };
                    manifest.expire();
                    manifest
                };
                self.jobs.start_audit(expired, now_ms)
            }
            _ => None,
        }
    }

    pub fn on_job_result(&mut self, result: JobResult, now: Now) {
        self.jobs.on_result(result, now.monotonic_ms);
        self.jobs.on_manifest(&self.manifest);
        if self.jobs.attachments().base.is_some() {
            self.hurry();
        }
    }

    /// Uploads the remaining writes out of turn, because the whole cluster may be stopping. Poll until [`Self::has_stopped`].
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

    /// The member stores it whenever it changes.
    pub fn memory(&self) -> Memory {
        self.ownership.memory()
    }

    /// The id by which an operator can give the archive to this member's cluster.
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
        let is_urgent = applied
            .zip(self.manifest.head())
            .is_some_and(|(applied, head)| applied.epoch == head.last.epoch && applied.index > head.last.index + URGENT_ENTRIES);

        match mem::replace(&mut self.phase, Phase::Stopped) {
            Phase::Waiting { .. } | Phase::Holding { .. } if self.is_stopping && oldest_ms.is_none() => Ok(None),
            Phase::Waiting { until_ms } if now_ms >= until_ms && has_synced => Ok(Some(self.read())),
            Phase::StandingBy { awaits_sync: true } if member.progress().is_current(member.now()) => Ok(Some(self.read())),
            Phase::StandingBy { .. } if now_ms >= self.turn.next_read_ms(&self.manifest, oldest_ms) => Ok(Some(self.read())),
            Phase::Holding { until_ms } if now_ms >= until_ms || is_urgent || self.is_stopping => {
                self.begin_decision(member);
                self.next_request(member)
            }
            Phase::Deciding(progress, now) => match View::new(member, &progress, now).map_err(Failure::Io)? {
                Some(view) => self.decide(view, member),
                None => {
                    let is_outdated = now_ms >= now.monotonic_ms + self.turn.round_ms();
                    self.phase = if is_outdated { Phase::Waiting { until_ms: now_ms } } else { Phase::Deciding(progress, now) };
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
        self.turn.set_read_cost(if let Response::NoManifest(listing) = &response { listing.requests() } else { 1 });
        let result = match response {
            Response::Manifest(manifest) => Ok(*manifest),
            Response::NoManifest(listing) => {
                self.ownership.check_without_manifest(&listing).map(|()| Manifest::rebuild(&listing, self.process))
            }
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

        self.skew_ms = archive_ms.map_or(0, |archive_ms| measure_skew(now.wall_ms, &archive_ms, self.skew_ms));
        self.phase = Phase::Deciding(progress, now);
    }

    fn decide(&mut self, mut view: View, member: &impl Member) -> Result<Option<Request>, Failure> {
        let now_ms = view.now.monotonic_ms;
        let relation = view.relate(member, &self.manifest).map_err(Failure::Io)?;
        let relation = self.ownership.refine(relation, &view, &self.manifest, self.manifest_ms);
        let right = self.ownership.judge(relation, &view, &self.manifest, self.process)?;
        self.forget_archived(relation, &mut view, member);

        let next_round = Phase::Waiting { until_ms: now_ms + self.turn.read_pause_ms() };
        let Some(right) = right else { return Ok(self.rest(next_round, now_ms)) };

        // A member without a quorum uploads its last writes, but must not make its cluster look alive.
        let has_writes = view.progress.oldest_ms().is_some();
        let has_quorum = view.progress.has_quorum(view.now);
        let may_write = has_quorum || (has_writes && right.when == When::InTurn);
        if !may_write || (right.new_timeline.is_some() && view.last.is_none()) {
            return Ok(self.rest(next_round, now_ms));
        }

        match right.when {
            When::Now => {}
            When::InTurn if self.is_turn(&view) => {}
            When::InTurn => {
                let awaits_sync = !view.progress.is_current(view.now) && self.turn.is_overdue(&self.manifest, &view);
                return Ok(self.rest(Phase::StandingBy { awaits_sync }, now_ms));
            }
            When::OwnerIsSilent => match self.turn.vacancy(&self.manifest, right.new_timeline == Some(Origin::Gap)) {
                Vacancy::ReadAgainAt(until_ms) => return Ok(self.rest(Phase::Waiting { until_ms }, now_ms)),
                Vacancy::Probe => {
                    self.phase = Phase::Probing;
                    return Ok(Some(Request::Probe));
                }
                Vacancy::Vacant => {}
            },
        }

        self.turn.forget_outdated_upload_time(now_ms);
        let draft = match self.unfinished.take() {
            Some(draft) => draft,
            None => Box::new(self.draft(right, view, member)?),
        };
        Ok(Some(self.send(draft)))
    }

    /// Leaves exactly the writes that the archive lacks in the member's progress.
    fn forget_archived(&mut self, relation: Relation, view: &mut View, member: &impl Member) {
        let is_archived = view.is_archived(&self.manifest, relation);
        let head = self.manifest.head().filter(|_| is_archived || matches!(relation, Relation::Matches | Relation::Adjoins));

        let shrunk = head.filter(|head| Some(head.last) < self.health.archived());
        if shrunk.is_some() || relation == Relation::Diverged {
            view.progress.recall();
            member.progress().recall();
        }
        if let Some(head) = shrunk.filter(|_| !is_archived) {
            self.events.push(Event::Shrank { to: head.end });
        }

        if let Some(position) = is_archived.then_some(view.applied).or(head.map(|head| head.last)) {
            let lag_ms = view.progress.lag_ms(view.now);
            view.progress.forget_upto(position);
            member.progress().forget_upto(position);
            let skew_ms = if self.is_holder() { self.skew_ms } else { 0 };
            self.health.on_archived(&self.manifest, skew_ms, lag_ms, view.now.monotonic_ms);
        }
    }

    fn is_turn(&self, view: &View) -> bool {
        if self.is_stopping {
            return view.progress.oldest_ms().is_some();
        }

        // An unfit member loses the lease again at once, so it must not repeat its retention in every round.
        let Manifest { retention, age_ms, .. } = self.manifest;
        let setting_ms = self.settings.retention_ms;
        let is_fit = !self.is_impaired() && view.progress.is_current(view.now);
        let confirms_retention = retention.overlooks(setting_ms) && (is_fit || !retention.is_fresh(setting_ms, age_ms));

        let has_news = self.jobs.needs_lease(&self.manifest) || confirms_retention;
        self.is_holder() || has_news || self.turn.takes_over(&self.manifest, view, self.is_impaired())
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
        let mut draft = Draft::new(self.with_own_lease(right, &view), view);
        draft.events.extend((!self.is_holder()).then_some(Event::TookLease));

        // A slow member first takes the lease without a segment, or its base snapshot would lose against every renewal.
        let mut attachments = self.jobs.attachments();
        draft.manifest.lease.has_base = attachments.base.take_if(|_| !self.is_holder() && self.turn.is_slow()).is_some();
        match right.new_timeline.zip(draft.view.last.clone()) {
            Some((origin, last)) => draft.begin_timeline(origin, self.settings.product, id, &last, clock),
            None => draft.extend(member, id, attachments, clock).map_err(Failure::Io)?,
        }

        let manifest = &mut draft.manifest;
        manifest.retention.confirm(self.settings.retention_ms, manifest.age_ms);
        let retention_ms = manifest.retention_ms();
        draft.events.extend(manifest.expire().map(|oldest| Event::Expired { oldest, retention_ms }));
        if retention_ms > self.settings.retention_ms && clock.is_new_process {
            draft.events.push(Event::KeepsRetention { retention_ms });
        }

        self.jobs.complete(&mut draft, self.is_stopping);
        Ok(draft)
    }

    fn with_own_lease(&self, right: Right, view: &View) -> Manifest {
        let mut manifest = self.manifest.clone();
        manifest.generation = self.ownership.next_generation(&self.manifest);
        manifest.age_ms += view.now.monotonic_ms - self.manifest_ms;

        let previous = &self.manifest.lease;
        let tenure = right.tenure.unwrap_or(manifest.generation);
        if manifest.heir.take_if(|heir| *heir == self.process).is_some() {
            manifest.tenure_min = tenure;
        }

        // A holder that is too slow to add its base snapshot must not delay the next one.
        manifest.next_base.claim.take_if(|_| previous.has_base);

        // A cluster that has committed one of this member's writes is no copy of it.
        let shares_write = right.new_timeline.is_none() && manifest.head().is_some_and(|head| head.last > previous.start());
        if tenure < previous.tenure && !shares_write {
            manifest.timelines.iter_mut().for_each(|timeline| timeline.periods.forget_tenure(previous.tenure));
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
        if let Some(segment) = draft.segment.take() {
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
        self.health.on_archived(&manifest, self.skew_ms, lag_ms, now_ms);
        self.turn.on_read(true, self.sent_ms, now_ms);

        let pause_ms = if manifest.lease.has_backlog { 0 } else { self.turn.round_ms() };
        self.set_manifest(manifest, view.now.monotonic_ms);
        self.succeed(now_ms);
        self.phase = Phase::Holding { until_ms: view.now.monotonic_ms + pause_ms };
    }

    fn set_manifest(&mut self, manifest: Manifest, known_since_ms: u64) {
        // An older or a rebuilt manifest may name objects that were about to be deleted.
        if manifest.generation < self.manifest.generation || manifest.tenure_min != self.manifest.tenure_min {
            self.jobs.reset();
        }
        self.jobs.on_manifest(&manifest);

        // The write has taken effect although it has failed.
        if let Some(draft) = self.unfinished.take().filter(|draft| draft.manifest == manifest) {
            self.events.extend(draft.events);
            self.written_at = Some((draft.view.now, manifest.age_ms));
        }
        self.manifest = manifest;
        self.manifest_ms = known_since_ms;
    }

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
        self.phase = if self.is_stopping { Phase::Stopped } else { Phase::Waiting { until_ms: now_ms + delay_ms } };
    }

    fn is_holder(&self) -> bool {
        self.manifest.lease.holder == self.process
    }

    fn is_impaired(&self) -> bool {
        self.skew_ms != 0 || self.jobs.is_base_failing()
    }
}

fn new_id(rng: &mut Rng) -> u64 {
    (rng.draw() >> 16).max(1)
}
