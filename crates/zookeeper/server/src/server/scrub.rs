//! The background scrub. The tree is in memory, so a new snapshot replaces a corrupt snapshot or
//! log file without a restart.

use crate::disk::LogCommand;
use crate::journal::DecisionLog;
use crate::replica_state::ReplicaThreadState;
use consensus::Position;
use runtime::integrity::Integrity;
use runtime::scrub::ScrubHandle;
use runtime::task::spawn_local;
use std::io;
use std::rc::Rc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;
use storage::DiskError;
use storage::repair::Damage;
use storage::scrub::{Mirror, ScrubError, Scrubber, and_then_scrub};
use tokio::sync::mpsc;
use tracing::info;
use zookeeper_storage::{Log, ScrubTarget};

/// The small files that the scrub rewrites from memory.
pub(super) const METADATA: &[&str] = &[
    "version-2/acceptedEpoch",
    "version-2/currentEpoch",
    "version-2/currentEpoch.tmp",
    SERVERS,
    "version-2/quorate.servers.copy",
];
/// Operators delete this file to abandon a membership change.
const SERVERS: &str = "version-2/quorate.servers";
/// Timeout for applying the transactions of a corrupt file.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Damage that a snapshot at or after `position` repairs.
struct Finding {
    damage: Damage,
    position: Position,
    /// Receives false if the repair is postponed.
    repaired: Sender<bool>,
}

pub(super) fn start(
    core: &Rc<ReplicaThreadState>,
    mirror: Mirror,
    log: Sender<LogCommand>,
    journal: DecisionLog,
) -> io::Result<ScrubHandle> {
    let (findings, requests) = mpsc::unbounded_channel();
    spawn_local(request_rewrites(core.clone(), requests));
    let integrity = core.shared.integrity().clone();
    let files = ServerFiles { mirror, log, findings, integrity: integrity.clone() };
    let record = move |event, text| {
        info!("{text}");
        journal.record(event, text);
    };
    runtime::scrub::start(core.config().scrub, integrity, record, move |scrubber| {
        files.scrub(scrubber)
    })
}

struct ServerFiles {
    mirror: Mirror,
    /// The log thread keeps the directories locked for as long as this sender exists.
    log: Sender<LogCommand>,
    findings: mpsc::UnboundedSender<Finding>,
    integrity: Integrity,
}

impl ServerFiles {
    fn scrub(&self, scrubber: &mut Scrubber<'_>) -> Result<(), ScrubError> {
        if let Some(damage) = self.mirror.scrub(scrubber, &[SERVERS])? {
            self.integrity.record_rewrite(&self.mirror.disk(), &damage)?;
        }
        if let Some(damage) = self.on_log_thread(Log::scrub_summary)? {
            self.integrity.record_rewrite(&self.mirror.disk(), &damage)?;
        }
        // Newest log first: replacing it also makes the other files obsolete.
        let mut result = Ok(());
        for target in self.on_log_thread(|log| log.plan_scrub())?.into_iter().rev() {
            result = and_then_scrub(result, || match target.verify(scrubber) {
                Err(ScrubError::Damaged(damage)) => self.replace(target, &damage),
                verified => verified,
            });
        }
        result
    }

    fn replace(&self, target: ScrubTarget, damage: &Damage) -> Result<(), ScrubError> {
        self.mirror.check_in_place()?;
        let Some(position) = self.on_log_thread(move |log| log.confirm(&target))? else {
            return Ok(());
        };
        let (repaired, is_repaired) = channel();
        let _ = self.findings.send(Finding { damage: damage.clone(), position, repaired });
        if is_repaired.recv().map_err(|_| ScrubError::Stopped)? {
            return Ok(());
        }
        Err(ScrubError::Incomplete(format!(
            "{damage}. Keep this server running: it replaces the file once it has a leader"
        )))
    }

    fn on_log_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Log) -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, ScrubError> {
        let (reply, result) = channel();
        let _ = self.log.send(LogCommand::Scrub(Box::new(move |log| drop(reply.send(work(log))))));
        Ok(result.recv().map_err(|_| ScrubError::Stopped)??)
    }
}

/// Queues a rewrite only once a snapshot suffices. A failed rewrite restarts the server, which
/// discards the intact copy in memory.
async fn request_rewrites(
    core: Rc<ReplicaThreadState>,
    mut findings: mpsc::UnboundedReceiver<Finding>,
) {
    while let Some(Finding { damage, position, repaired }) = findings.recv().await {
        let applied = async {
            while !core.serving() || core.status().applied < position {
                tokio::time::sleep(APPLY_POLL_INTERVAL).await;
            }
        };
        let is_applied = tokio::time::timeout(APPLY_TIMEOUT, applied).await.is_ok();
        if is_applied {
            core.shared.rewrites.push(damage);
            core.shared.rewrites.drained().await;
        }
        let _ = repaired.send(is_applied);
    }
}
