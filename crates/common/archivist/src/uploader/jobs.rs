//! Schedules the lease holder's long operations: base snapshots, hashes, listings, read checks and
//! deletions.

use super::audit::Audit;
use super::draft::{Attachments, Draft};
use super::health::update;
use super::{Failure, Job, JobResult, Settings};
use crate::{BaseName, Manifest, Note, Now};
use alloc::boxed::Box;
use alloc::string::String;
use consensus::Rng;

/// Maximum time between base snapshots. One is due earlier after a quarter of the retention.
const BASE_INTERVAL_MS_MAX: u64 = 24 * 3_600_000;
/// Time, in lease durations, after which another member's reservation of the next base snapshot
/// expires.
const CLAIM_LEASES: u64 = 4;
/// The pause after a hash, as a multiple of its duration.
const HASH_PAUSE_FACTOR: u64 = 100;
/// Maximum number of times that the delay after a failed job doubles. It starts at half a backup
/// interval.
const RETRY_DOUBLINGS_MAX: u32 = 5;

pub(super) struct Jobs {
    settings: Settings,
    process: u64,
    /// The job, and when it began.
    running: Option<(Running, u64)>,
    /// The id of the timeline that the results belong to.
    timeline: u64,
    attachments: Attachments,
    /// The revision or zxid of the last hash, and the earliest time of the next.
    hashed: Option<(u64, u64)>,
    audit: Audit,
    /// Whether the latest draft has the audit's findings.
    has_drafted_findings: bool,
    base_retry: Retry,
    audit_retry: Retry,
    /// Why the last audit could not confirm that the latest state is readable, and since when.
    unreadable: Option<(Failure, u64)>,
}

enum Running {
    Base,
    Hash {
        point: u64,
    },
    List(Box<Manifest>, Option<Note>),
    Check,
    Delete,
    /// The job's result will be ignored, because its timeline has ended.
    Obsolete,
}

#[derive(Default)]
struct Retry {
    failure: Option<(Failure, u64)>,
    attempts: u32,
    due_ms: u64,
}

impl Jobs {
    pub(super) fn new(settings: Settings, process: u64) -> Jobs {
        Jobs {
            settings,
            process,
            running: None,
            timeline: 0,
            attachments: Attachments::default(),
            hashed: None,
            audit: Audit::default(),
            has_drafted_findings: false,
            base_retry: Retry::default(),
            audit_retry: Retry::default(),
            unreadable: None,
        }
    }

    /// The holder's next job.
    pub(super) fn start(&mut self, manifest: &Manifest, rng: &mut Rng, now_ms: u64) -> Option<Job> {
        if self.running.is_some() || self.attachments.base.is_some() {
            return None;
        }

        if self.has_claim(manifest) && now_ms >= self.base_retry.due_ms {
            self.running = Some((Running::Base, now_ms));
            return Some(Job::Base { id: BaseName::new_id(manifest.generation, rng.next_u64()) });
        }

        let point = manifest.head()?.end.point;
        if self.attachments.hash.is_none()
            && self.hashed.is_none_or(|(hashed, due_ms)| hashed < point && due_ms <= now_ms)
        {
            self.running = Some((Running::Hash { point }, now_ms));
            return Some(Job::Hash);
        }
        self.start_audit(manifest, None, now_ms)
    }

    /// The next step of an [audit](super::audit). `unrecorded_ms` is the time for which a full
    /// archive has rejected the manifest. Objects that have expired during that time are deleted
    /// too, to free space.
    pub(super) fn start_audit(
        &mut self,
        manifest: &Manifest,
        unrecorded_ms: Option<u64>,
        now_ms: u64,
    ) -> Option<Job> {
        if self.running.is_some() || now_ms < self.audit_retry.due_ms {
            return None;
        }

        let (running, job) = if let Some(names) = self.audit.take_sample() {
            (Running::Check, Job::Check(names))
        } else if let Some(job) = self.audit.next_deletions() {
            (Running::Delete, job)
        } else if self.audit.is_due(now_ms) {
            let mut manifest = Box::new(manifest.aged(unrecorded_ms.unwrap_or(0)));
            let has_expired = unrecorded_ms.is_some() && manifest.expire().is_some();
            let expiry = if has_expired { manifest.expiry_note() } else { None };
            (Running::List(manifest, expiry), Job::List)
        } else {
            return None;
        };
        self.running = Some((running, now_ms));
        Some(job)
    }

    pub(super) fn on_result(&mut self, result: JobResult, now: Now) {
        let now_ms = now.monotonic_ms;
        let (running, started_ms) = self.running.take().expect("a job is running");
        let interval_ms = self.settings.interval_ms;
        match (running, result) {
            (Running::Base, JobResult::Base { name, bytes }) => {
                self.attachments.base = Some((name, bytes));
                self.base_retry = Retry::default();
                self.hashed = None;
            }
            (Running::Base, JobResult::Failed(error)) => {
                self.base_retry.on_failure(error, interval_ms, now_ms)
            }

            (Running::Hash { point }, result) => {
                let hash = if let JobResult::Hash(hash) = result { hash } else { None };
                let pause_ms = interval_ms.max((now_ms - started_ms) * HASH_PAUSE_FACTOR);
                self.attachments.hash = hash;
                self.hashed = Some((hash.map_or(point, |hash| hash.point), now_ms + pause_ms));
            }

            (Running::List(manifest, expiry), JobResult::Listed(listing)) => {
                self.audit.on_listed(*manifest, expiry, listing, &self.settings, now);
                self.has_drafted_findings = false;
                if !self.audit.has_deletions() {
                    self.audit_retry = Retry::default();
                }
            }
            (Running::Delete, JobResult::Deleted) => self.audit_retry = Retry::default(),
            (Running::Delete, JobResult::Failed(error)) => {
                self.audit_retry.on_failure(error, interval_ms, now_ms)
            }
            (Running::List(..), JobResult::Failed(error)) => {
                update(&mut self.unreadable, Some(Failure::Io(error.clone())), now_ms);
                self.audit_retry.on_failure(error, interval_ms, now_ms);
            }

            (Running::Check, JobResult::Checked) => self.unreadable = None,
            (Running::Check, JobResult::Failed(error)) => {
                update(&mut self.unreadable, Some(Failure::Io(error)), now_ms);
                self.audit.hurry();
            }

            // A reset has made the job obsolete.
            _ => {}
        }
    }

    /// Drops the results that `manifest` already includes, or that it has made obsolete.
    pub(super) fn on_manifest(&mut self, manifest: &Manifest) {
        if self.timeline != manifest.timeline_id() {
            self.reset();
            self.timeline = manifest.timeline_id();
        }

        self.audit.on_manifest(manifest);

        let newest = manifest.newest_base().map(|base| base.name);
        self.attachments.base.take_if(|(base, _)| {
            newest.is_some_and(|it| base.id <= it.id || base.position < it.position)
        });
        if !is_base_due(manifest) {
            self.base_retry = Retry::default();
        }
        if manifest.lease.holder != self.process {
            self.attachments.hash = None;
            self.audit.forget_findings();
        }
    }

    /// Discards all results, because the timeline has ended or the manifest was replaced.
    pub(super) fn reset(&mut self) {
        let running = self.running.take().map(|(_, started_ms)| (Running::Obsolete, started_ms));
        *self = Jobs {
            running,
            timeline: self.timeline,
            audit: self.audit.restarted(),
            ..Jobs::new(self.settings, self.process)
        };
    }

    pub(super) fn attachments(&self) -> Attachments {
        self.attachments
    }

    /// Adds the audit's findings to `draft`, and reserves the next base snapshot if it is due.
    pub(super) fn complete(&mut self, draft: &mut Draft, is_stopping: bool) {
        let manifest = &mut draft.manifest;
        self.audit.report(manifest, &mut draft.events);
        self.has_drafted_findings = self.audit.has_findings();
        manifest.lease.is_unreadable = self.unreadable.is_some();

        let lapse_ms = CLAIM_LEASES * manifest.lease.duration_ms;
        let age_ms = manifest.age_ms;
        let is_due = is_base_due(manifest) && draft.view.now.monotonic_ms >= self.base_retry.due_ms;
        let next = &mut manifest.next_base;
        next.claim.take_if(|(_, claimed_ms)| {
            next.claim_directory == self.settings.directory || *claimed_ms + lapse_ms < age_ms
        });
        if is_due && !is_stopping && next.claim.is_none() {
            next.claim = Some((self.process, age_ms));
            next.claim_directory = self.settings.directory;
        }
    }

    /// Called when the latest draft has become the manifest.
    pub(super) fn on_committed(&mut self, added_hash: bool) {
        if added_hash {
            self.attachments.hash = None;
        }
        if self.has_drafted_findings {
            self.audit.forget_findings();
        }
    }

    /// Whether a member that has lost the lease takes it back, so that its base snapshot is not
    /// wasted.
    pub(super) fn needs_lease(&self, manifest: &Manifest) -> bool {
        !manifest.lease.has_base && (self.attachments.base.is_some() || self.has_claim(manifest))
    }

    pub(super) fn is_base_failing(&self) -> bool {
        self.base_retry.failure.is_some()
    }

    pub(super) fn failures(&self, is_holder: bool) -> impl Iterator<Item = &(Failure, u64)> {
        let audit = self.unreadable.iter().chain(&self.audit_retry.failure);
        self.base_retry.failure.iter().chain(audit.filter(move |_| is_holder))
    }

    fn has_claim(&self, manifest: &Manifest) -> bool {
        manifest.next_base.claim.is_some_and(|(process, _)| process == self.process)
    }
}

impl Retry {
    fn on_failure(&mut self, error: String, interval_ms: u64, now_ms: u64) {
        let since_ms = self.failure.as_ref().map_or(now_ms, |(_, since_ms)| *since_ms);
        self.failure = Some((Failure::Io(error), since_ms));
        self.due_ms = now_ms + (interval_ms << self.attempts) / 2;
        self.attempts = (self.attempts + 1).min(RETRY_DOUBLINGS_MAX);
    }
}

fn is_base_due(manifest: &Manifest) -> bool {
    let next = manifest.next_base;
    let interval_ms = (manifest.retention_ms() / 4).min(BASE_INTERVAL_MS_MAX);
    manifest.newest_base().is_none_or(|base| {
        base.name.generation() < next.generation_min
            || next.log_bytes_left == 0
            || base.age_ms + interval_ms <= manifest.age_ms
    })
}
