//! Performs the requests of a member's [`Uploader`], and publishes its state.

use super::jobs::{self, RunningJob};
use super::member::LocalMember;
use super::report::Reporter;
use super::{Backup, MemberDirs, Source, UploadError, millis, without_panic};
use crate::contents::{fetch_manifest, list};
use crate::format::{encode_manifest, encode_segment};
use crate::{Store, StoreError, Version, probe};
use archivist::{Failure, Manifest, Memory, Request, Response, Settings, Uploader};
use bytes::Bytes;
use runtime::clock::random_u64;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

/// Time after which a request in flight counts as failing.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(5);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

pub(super) struct Runner {
    uploader: Uploader,
    member: LocalMember,
    dirs: MemberDirs,
    stored: Memory,
    /// A directory that was in use is not created again, because its mount may have failed.
    may_create: bool,
    /// The store is opened again after an error, which reloads the credentials.
    must_reopen: bool,
    version: Option<Version>,
    job: Option<RunningJob>,
    reporter: Reporter,
}

impl Runner {
    pub(super) fn new(backup: Backup, source: Arc<dyn Source>, dirs: MemberDirs) -> Runner {
        let configured = backup.settings();
        let settings = Settings {
            product: source.product(),
            has_data: source.started_with_data(),
            interval_ms: millis(configured.interval),
            retention_ms: millis(configured.retention),
            location: crc32c::crc32c(configured.location.to_string().as_bytes()).into(),
            directory: super::member::directory_id(&dirs.state_file).unwrap_or_else(random_u64),
        };
        let stored = read_memory(&dirs.state_file);
        let uploader = Uploader::new(settings, stored, random_u64());

        Runner {
            reporter: Reporter::new(
                configured.location.to_string(),
                settings.product,
                uploader.process(),
            ),
            uploader,
            member: LocalMember { backup, source, store: None, site: None.into() },
            dirs,
            stored,
            may_create: !stored.has_used(settings.location),
            must_reopen: true,
            version: None,
            job: None,
        }
    }

    /// Returns once the member stops.
    pub(super) fn run(mut self) {
        let backup = self.member.backup.clone();
        let poll_interval =
            (backup.settings().interval / 100).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX);
        while !self.uploader.has_stopped() && !backup.is_abandoned() {
            if backup.is_stopping() {
                self.uploader.stop();
            }
            self.poll_job();

            let request = self.uploader.poll(&self.member);
            self.publish();
            if let Some(request) = request {
                let result = without_panic(|| self.perform(request).map_err(UploadError::Store));
                self.must_reopen = result.is_err();
                let response = result.unwrap_or_else(|error| Response::Failed(error.to_string()));
                self.uploader.on_response(response, &self.member);
            } else if !self.uploader.has_stopped() {
                std::thread::park_timeout(poll_interval);
            }
        }
    }

    fn perform(&mut self, request: Request) -> Result<Response, StoreError> {
        let store = self.open()?;
        match request {
            Request::Read => {
                let (manifest, version) = fetch_manifest(&*store)?;
                self.version = version;
                Ok(match manifest {
                    Some(manifest) => Response::Manifest(Box::new(manifest)),
                    None if self.version.is_some() => Response::CorruptManifest,
                    None => Response::NoManifest(list(&*store)?),
                })
            }
            Request::PutSegment(upload) => {
                let (name, segment) = *upload;
                let name = name.to_string();
                store.put(&name, encode_segment(&name, &segment)).map(|()| Response::Written)
            }
            Request::PutManifest(manifest) => {
                let written = store.put_if(
                    Manifest::NAME,
                    encode_manifest(&manifest),
                    self.version.as_ref(),
                )?;
                let Some(version) = written else { return Ok(Response::Conflict) };
                self.version = Some(version);
                Ok(Response::Written)
            }
            Request::Probe => probe(&*store).map(|()| Response::Written),
            Request::PutNote(note) => {
                store.put(&note.to_string(), Bytes::new()).map(|()| Response::Written)
            }
            Request::LogEmptyWrite => {
                self.member.source.log_empty_write();
                Ok(Response::Written)
            }
        }
    }

    fn open(&mut self) -> Result<Arc<dyn Store>, StoreError> {
        if !self.must_reopen
            && let Some(store) = &self.member.store
        {
            return Ok(store.clone());
        }
        let store = self
            .member
            .backup
            .settings()
            .location
            .open_for_member(self.may_create, &self.dirs.data)?;
        self.may_create = false;
        Ok(self.member.store.insert(store).clone())
    }

    fn poll_job(&mut self) {
        let now = self.member.backup.now();
        if let Some(result) = self.job.as_ref().and_then(RunningJob::result) {
            self.job = None;
            self.uploader.on_job_result(result, now);
        }

        if let Some(store) = &self.member.store
            && let Some(job) = self.uploader.poll_job(now)
        {
            self.job = Some(jobs::start(
                job,
                self.member.backup.clone(),
                self.member.source.clone(),
                store.clone(),
            ));
        }
    }

    fn publish(&mut self) {
        let memory = self.uploader.memory();
        if std::mem::replace(&mut self.stored, memory) != memory
            && let Err(error) = write_memory(&self.dirs.state_file, &memory)
        {
            warn!(%error, "failed to store the backup's state; after a restart, this member may not \
                 recognize its archive");
        }

        let mut status = self.uploader.status();
        self.uploader.take_events().into_iter().for_each(|event| self.reporter.log_event(event));
        self.reporter.log_failure(status.failure.as_ref().map(|(failure, _)| failure));

        // This thread publishes nothing more if a mount hangs.
        let deadline_ms = self.member.backup.now().monotonic_ms + millis(HANG_TIMEOUT);
        status.failure.get_or_insert_with(|| {
            (Failure::Io("the archive does not respond, or is very slow".to_owned()), deadline_ms)
        });
        *self.member.backup.status() = status;
    }
}

pub(super) fn read_memory(file: &Path) -> Memory {
    Memory::parse(&String::from_utf8_lossy(&cli::text::read(file).unwrap_or_default()))
}

fn write_memory(file: &Path, memory: &Memory) -> Result<(), storage::DiskError> {
    let disk = storage::Disk::real(file.parent().unwrap_or(file));
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    storage::replace_file(&disk, &format!("{name}.tmp"), &name, memory.to_string().as_bytes())
}
