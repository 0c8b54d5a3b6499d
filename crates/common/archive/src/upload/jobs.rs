//! The owner's long tasks: base snapshots, hashes and retention. They run one at a time, while the segments continue.

use super::{Backup, BaseSnapshot, Source, now_ms, without_panic};
use crate::format::ObjectWriter;
use crate::name::{BaseName, PartName, SegmentName};
use crate::{Catalog, Moment, Result, StateHash, Store};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tracing::{info, warn};

const PART_BYTES: usize = 8 << 20;
/// A base snapshot is due after a quarter of the retention, or after this time.
const BASE_INTERVAL_MAX: Duration = Duration::from_secs(24 * 3600);
const RETENTION_INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// The pause after a hash, as a multiple of its duration.
const HASH_PAUSE_FACTOR: u32 = 100;

pub(super) struct Jobs {
    backup: Backup,
    source: Arc<dyn Source>,
    running: Option<JoinHandle<Result<Outcome>>>,
    /// The results that the next segment records.
    pub(super) base: Option<UploadedBase>,
    pub(super) hash: Option<StateHash>,
    /// The point of the last hash, and the earliest time of the next.
    hashed: Option<(u64, Instant)>,
    pruned_at: Option<Instant>,
    /// Whether an object that the head needs is missing.
    is_head_lost: bool,
    retry_at: Option<Instant>,
}

#[derive(Clone, Copy)]
pub(super) struct UploadedBase {
    pub(super) name: BaseName,
    pub(super) bytes: u64,
    /// The archive and the chain for which it was taken.
    pub(super) chain: (u64, u64),
}

enum Outcome {
    Base(UploadedBase),
    Hash { hash: Option<StateHash>, point: u64, took: Duration },
    Pruned { is_head_restorable: bool },
}

impl Jobs {
    pub(super) fn new(backup: Backup, source: Arc<dyn Source>) -> Jobs {
        Jobs {
            backup,
            source,
            running: None,
            base: None,
            hash: None,
            hashed: None,
            pruned_at: None,
            is_head_lost: false,
            retry_at: None,
        }
    }

    /// Takes the result of a finished job.
    pub(super) fn poll(&mut self, now: Instant) {
        let Some(thread) = self.running.take_if(|thread| thread.is_finished()) else { return };
        let interval = self.backup.settings().interval;
        match thread.join().expect("the job catches its panics") {
            Ok(Outcome::Base(base)) => {
                info!(snapshot = %base.name, bytes = base.bytes, "uploaded a base snapshot to the archive");
                (self.base, self.is_head_lost, self.hashed, self.pruned_at) = (Some(base), false, None, None);
                self.backup.state().failing_since_ms[1] = None;
            }
            Ok(Outcome::Hash { hash, point, took }) => {
                (self.hash, self.hashed) =
                    (hash, Some((hash.map_or(point, |it| it.point), now + interval.max(took * HASH_PAUSE_FACTOR))));
            }
            Ok(Outcome::Pruned { is_head_restorable }) => self.is_head_lost = !is_head_restorable,
            Err(error) => {
                warn!(error, "the backup could not upload a base snapshot or apply its retention");
                self.backup.state().failing_since_ms[1].get_or_insert(now_ms());
                (self.retry_at, self.pruned_at) = (Some(now + interval), None);
            }
        }
    }

    /// Starts the job that is due. `head` is this member's own, or the archive accepts no segments.
    pub(super) fn start(&mut self, store: &Arc<dyn Store>, head: &SegmentName, now: Instant) -> Result<()> {
        if self.running.is_some() || self.base.is_some() || self.retry_at.is_some_and(|at| now < at) {
            return Ok(());
        }
        let (store, source, backup, head) = (store.clone(), self.source.clone(), self.backup.clone(), *head);
        let retention = backup.settings().retention;
        let base_age = Duration::from_millis(now_ms().saturating_sub(head.base_ms));
        let needs_base = head.bytes_until_base == 0 || self.is_head_lost || base_age >= (retention / 4).min(BASE_INTERVAL_MAX);
        // Retention comes first, because it may make room. After its failure, the base snapshot does.
        if self.is_retention_due(now) && !(needs_base && self.retry_at.take().is_some()) {
            return self.start_retention(store, now);
        }
        if needs_base {
            return self.spawn(move || upload_base(&*store, &*source, &backup, &head).map(Outcome::Base));
        }
        self.retry_at = None;
        if self.pruned_at.is_some() {
            self.backup.state().failing_since_ms[1] = None;
        }
        if self.hash.is_some() || self.hashed.is_some_and(|(point, at)| point >= head.end.point || now < at) {
            return Ok(());
        }
        self.spawn(move || {
            let start = Instant::now();
            Ok(Outcome::Hash { hash: source.hash(), point: head.end.point, took: start.elapsed() })
        })
    }

    /// Applies the retention although no segment could be written, because the archive may be full.
    pub(super) fn make_room(&mut self, store: &Arc<dyn Store>, now: Instant) -> Result<()> {
        if self.running.is_none() && self.is_retention_due(now) { self.start_retention(store.clone(), now) } else { Ok(()) }
    }

    /// Another member runs the jobs now.
    pub(super) fn on_standby(&self) {
        self.backup.state().failing_since_ms[1] = None;
    }

    fn is_retention_due(&self, now: Instant) -> bool {
        self.pruned_at.is_none_or(|at| now - at >= (self.backup.settings().retention / 4).min(RETENTION_INTERVAL_MAX))
    }

    fn start_retention(&mut self, store: Arc<dyn Store>, now: Instant) -> Result<()> {
        self.pruned_at = Some(now);
        let backup = self.backup.clone();
        self.spawn(move || {
            let Some(catalog) = Catalog::read(&*store)? else { return Ok(Outcome::Pruned { is_head_restorable: false }) };
            let retention_ms = u64::try_from(backup.settings().retention.as_millis()).unwrap_or(u64::MAX);
            let expired = catalog.expired(now_ms().saturating_sub(retention_ms));
            expired.iter().take_while(|_| !backup.state().is_stopped).try_for_each(|name| store.delete(name))?;
            Ok(Outcome::Pruned { is_head_restorable: catalog.is_head_restorable() })
        })
    }

    fn spawn(&mut self, job: impl FnOnce() -> Result<Outcome> + Send + 'static) -> Result<()> {
        let thread = std::thread::Builder::new().name("backup-job".to_owned()).spawn(|| storage::paced(|| without_panic(job)));
        self.running = Some(thread.map_err(|error| format!("cannot start a thread: {error}"))?);
        Ok(())
    }
}

fn upload_base(store: &dyn Store, source: &dyn Source, backup: &Backup, head: &SegmentName) -> Result<UploadedBase> {
    let BaseSnapshot { position, point, chunks } = source.snapshot()?;
    if position < head.last {
        return Err(format!("the snapshot at {position} is older than the archived log, which ends at {}", head.last));
    }
    let name = BaseName { moment: Moment { time_ms: now_ms().max(head.base_ms + 1), point }, position };
    let (mut chunks, mut bytes, mut uploaded) = (chunks.peekable(), 0, Vec::new());
    let mut upload_part = |part: &mut PartName| {
        let mut writer = ObjectWriter::with_capacity(PART_BYTES + PART_BYTES / 8);
        while writer.payload_bytes() < PART_BYTES
            && let Some(chunk) = chunks.next()
        {
            writer.append(&chunk?);
        }
        if backup.state().is_stopped {
            return Err("the member is stopping".to_owned());
        }
        (part.is_last, bytes) = (chunks.peek().is_none(), bytes + writer.payload_bytes() as u64);
        writer.put(store, &part.to_string())
    };
    while uploaded.last().is_none_or(|part: &PartName| !part.is_last) {
        let mut part = PartName { base: name, number: uploaded.len() as u64, is_last: false };
        if let Err(error) = upload_part(&mut part) {
            // Repeated attempts must not fill the archive. Retention removes what is left.
            let _ = uploaded.iter().try_for_each(|part| store.delete(&part.to_string()));
            return Err(error);
        }
        uploaded.push(part);
    }
    Ok(UploadedBase { name, bytes, chain: (head.archive, head.chain) })
}
