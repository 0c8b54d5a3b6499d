//! Fetches the snapshot that replaces a corrupt data file ([`etcd_storage::AwaitedSnapshot`]),
//! while the member runs as a witness.
//!
//! Any intact Quorate peer can send it, even without a quorum. Go members send a snapshot only as
//! the leader, and only if they have compacted their logs. If they form a quorum, the witness stops
//! acknowledging entries to obtain one, and gives up after about 20 s. If the quorum needs the
//! witness, it keeps acknowledging and waits.

use crate::disk::{RepairSnapshot, SnapshotTransfers};
use crate::error::FatalError;
use crate::peer::Transport;
use crate::peer::snapshot_request::{self, SnapshotRequestError};
use crate::shared::status::SharedStatus;
use consensus::NodeId;
use etcd_member::{SearchAction, SnapshotSearch, StartupState};
use etcd_storage::AwaitedSnapshot;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use storage::Lock;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

/// Delay before the first warning that no peer sends a snapshot.
const FIRST_WARNING_DELAY: Duration = Duration::from_secs(3);
/// Interval between later warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The repair of this member's data file.
pub(crate) struct DataRepair {
    pub(crate) awaited: AwaitedSnapshot,
    /// Empty if the membership is unknown.
    pub(crate) voters: BTreeSet<NodeId>,
    pub(crate) transport: Arc<Transport>,
    pub(crate) snapshots: Arc<SnapshotTransfers>,
    pub(crate) status: SharedStatus,
    pub(crate) lock: Arc<Lock>,
}

impl DataRepair {
    /// Starts the repair, which must precede serving peers. The task ends when the member must
    /// restart on a new data file, or stop.
    pub(crate) fn start(self) -> JoinHandle<FatalError> {
        self.status.set_startup(StartupState::Repairing);
        let received = self.snapshots.divert_to_repair();
        tokio::spawn(self.run(received))
    }

    async fn run(self, received: UnboundedReceiver<RepairSnapshot>) -> FatalError {
        warn!(
            "waiting for a snapshot from a peer; until then, this member votes but neither leads \
             nor serves clients"
        );
        tokio::select! {
            error = self.install(received) => error,
            error = self.search() => error,
        }
    }

    /// Installs the first usable snapshot, whether it was requested or the leader sent it.
    async fn install(&self, mut received: UnboundedReceiver<RepairSnapshot>) -> FatalError {
        loop {
            let (sealed, _permit) = received.recv().await.expect("`snapshots` holds the sender");
            let index = sealed.position().index;
            let awaited = self.awaited.clone();
            let lock = self.lock.clone();
            let install = move || {
                let _lock = lock;
                awaited.install(sealed)
            };
            match spawn_blocking(install).await {
                Ok(Ok(true)) => return FatalError::DataFileReplaced,
                Ok(Ok(false)) => {
                    info!(index, "discarded a snapshot that ends before the start of the WAL")
                }
                Ok(Err(error)) => return error.into(),
                Err(_) => return FatalError::Panicked,
            }
        }
    }

    async fn search(&self) -> FatalError {
        let shared = &self.transport.shared;
        let mut search = SnapshotSearch::default();
        let mut warn_at = Instant::now() + FIRST_WARNING_DELAY;
        loop {
            sleep(SnapshotSearch::interval(shared.election_timeout)).await;
            let Some(failures) = self.request_from_peers().await else { continue };
            let unsupported = failures
                .iter()
                .filter(|(_, error)| matches!(error, SnapshotRequestError::Unsupported));
            let unsupported: Vec<NodeId> = unsupported.map(|(peer, _)| *peer).collect();
            match search.end_round(&self.voters(), &unsupported, self.status.status().leader) {
                SearchAction::Wait => self.transport.solicit_snapshot(false, None),
                SearchAction::Solicit { transfer_to } => {
                    self.transport.solicit_snapshot(true, transfer_to)
                }
                SearchAction::GiveUp => return FatalError::Unrepaired(self.describe(&failures)),
            }
            if warn_at <= Instant::now() {
                warn_at = Instant::now() + WARNING_INTERVAL;
                warn!("still waiting for a snapshot: {}", self.describe(&failures));
            }
        }
    }

    /// Returns each connected peer's failure, or `None` if a snapshot is arriving.
    async fn request_from_peers(&self) -> Option<Vec<(NodeId, SnapshotRequestError)>> {
        let mut failures = Vec::new();
        let sources = SnapshotSearch::sources(
            self.transport.connected().keys().copied(),
            self.status.status().leader,
        );
        for peer in sources {
            if self.snapshots.is_receiving() {
                return None;
            }
            failures.push((
                peer,
                snapshot_request::send(
                    &self.transport,
                    peer,
                    self.awaited.index_min(),
                    &self.snapshots,
                )
                .await
                .err()?,
            ));
        }
        Some(failures)
    }

    /// Without a membership, assumes that every peer that has connected is a voter.
    fn voters(&self) -> BTreeSet<NodeId> {
        if !self.voters.is_empty() {
            return self.voters.clone();
        }
        self.transport
            .peers()
            .iter()
            .map(|peer| peer.id)
            .chain([self.transport.shared.identity.me])
            .collect()
    }

    fn describe(&self, failures: &[(NodeId, SnapshotRequestError)]) -> String {
        let shared = &self.transport.shared;
        let reasons: Vec<String> = failures
            .iter()
            .map(|(peer, error)| format!("{}: {error}", shared.known_members.short_name(*peer)))
            .collect();
        let reasons =
            if reasons.is_empty() { "none is connected".to_owned() } else { reasons.join("; ") };
        format!(
            "{}, and no peer sent a snapshot ({reasons}). All files are kept. After a temporary \
             read error, restart this member. Otherwise the repair needs one intact member that \
             runs this release; see docs/storage.md#repair-corrupt-etcd-storage",
            self.awaited.damage()
        )
    }
}
