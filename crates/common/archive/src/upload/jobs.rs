//! Runs the uploader's long tasks, each on its own thread.

use super::{Backup, BaseSnapshot, Source, UploadError, without_panic};
use crate::contents::list;
use crate::format::encode_object;
use crate::prune::with_note;
use crate::{ProductError, Store, StoreError};
use archivist::{BaseName, Job, JobResult, Moment, PartName};
use bytes::Bytes;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;
use tracing::info;

const PART_BYTES: usize = 8 << 20;
/// The number of attempts for a part, and the maximum pause between two.
const PART_ATTEMPTS: u32 = 10;
const PART_PAUSE_MAX: Duration = Duration::from_secs(8);
/// A job ends after this number of failed deletions in a row.
const FAILED_DELETIONS_MAX: u32 = 3;

pub(super) struct RunningJob(mpsc::Receiver<JobResult>);

struct Worker {
    backup: Backup,
    source: Arc<dyn Source>,
    store: Arc<dyn Store>,
}

/// Wakes the calling thread when the job has ended.
pub(super) fn start(
    job: Job,
    backup: Backup,
    source: Arc<dyn Source>,
    store: Arc<dyn Store>,
) -> RunningJob {
    let worker = Worker { backup, source, store };
    let (sender, result) = mpsc::channel();
    let worker_sender = sender.clone();
    let caller = thread::current();

    let spawned = thread::Builder::new().name("backup-job".to_owned()).spawn(move || {
        let result = storage::paced(|| without_panic(|| worker.run(job)));
        let _ =
            worker_sender.send(result.unwrap_or_else(|error| JobResult::Failed(error.to_string())));
        caller.unpark();
    });
    if let Err(error) = spawned {
        let _ = sender.send(JobResult::Failed(format!("cannot start a thread: {error}")));
    }
    RunningJob(result)
}

impl RunningJob {
    pub(super) fn result(&self) -> Option<JobResult> {
        self.0.try_recv().ok()
    }
}

impl Worker {
    fn run(&self, job: Job) -> Result<JobResult, UploadError> {
        match job {
            Job::Base { id } => {
                self.upload_base(id).map_err(|error| UploadError::Base(Box::new(error)))
            }
            Job::Hash => Ok(JobResult::Hash(self.source.hash())),
            Job::List => Ok(JobResult::Listed(list(&*self.store)?)),
            Job::Check(names) => {
                match names.iter().try_for_each(|name| self.store.check_readable(name)) {
                    Ok(()) => Ok(JobResult::Checked),
                    Err(error) => Err(UploadError::NotRestorable(error)),
                }
            }
            Job::Delete(names, note) => {
                with_note(&*self.store, note, || self.delete(&names))?;
                Ok(JobResult::Deleted)
            }
        }
    }

    fn upload_base(&self, id: u64) -> Result<JobResult, UploadError> {
        let BaseSnapshot { position, point, chunks } =
            self.source.snapshot().map_err(UploadError::Source)?;
        let name = BaseName {
            id,
            moment: Moment { time_ms: self.backup.now().wall_ms, point },
            position,
            is_legacy: false,
        };

        let mut uploaded = Vec::new();
        let bytes = self.upload_parts(name, chunks, &mut uploaded).inspect_err(|_| {
            // Repeated attempts must not fill the archive. Retention removes what is left.
            let _ = uploaded.iter().try_for_each(|part| self.store.delete(part));
        })?;
        info!(snapshot = %name, bytes, "uploaded a base snapshot to the archive");
        Ok(JobResult::Base { name, bytes })
    }

    /// Returns the size before compression.
    fn upload_parts(
        &self,
        base: BaseName,
        chunks: impl Iterator<Item = Result<Bytes, ProductError>>,
        uploaded: &mut Vec<String>,
    ) -> Result<u64, UploadError> {
        let mut chunks = chunks.peekable();
        let mut payload = Vec::new();
        let mut bytes = 0;
        loop {
            payload.clear();
            while payload.len() < PART_BYTES
                && let Some(chunk) = chunks.next()
            {
                payload.extend_from_slice(&chunk.map_err(UploadError::Source)?);
            }
            bytes += payload.len() as u64;

            let is_last = chunks.peek().is_none();
            let name = PartName { base, number: uploaded.len() as u64, is_last }.to_string();
            self.put_part(&name, &encode_object(&name, &payload))?;
            uploaded.push(name);
            if is_last {
                return Ok(bytes);
            }
        }
    }

    fn put_part(&self, name: &str, object: &Bytes) -> Result<(), UploadError> {
        let mut attempts = 0;
        while !self.backup.is_stopping() {
            attempts += 1;
            match self.store.put(name, object.clone()) {
                Err(_) if attempts < PART_ATTEMPTS => {
                    thread::sleep(self.backup.settings().interval.min(PART_PAUSE_MAX))
                }
                result => return result.map_err(UploadError::Store),
            }
        }
        Err(UploadError::Stopping)
    }

    fn delete(&self, names: &[String]) -> Result<(), StoreError> {
        let mut deleted = Vec::new();
        let mut failures = 0;
        let mut result = Ok(());
        for name in names.iter().take_while(|_| !self.backup.is_stopping()) {
            result = self.store.delete(name);
            failures = if result.is_ok() { 0 } else { failures + 1 };
            deleted.extend(result.is_ok().then_some(name));
            if failures == FAILED_DELETIONS_MAX {
                break;
            }
        }

        if let Some((first, last)) = deleted.first().zip(deleted.last()) {
            info!(count = deleted.len(), %first, %last, "the backup's retention has deleted expired objects");
        }
        result
    }
}
