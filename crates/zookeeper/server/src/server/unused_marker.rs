//! Discards a `quorate.accept-loss` that no wait has used.

use crate::replica_state::ReplicaThreadState;
use std::rc::Rc;
use std::time::Duration;
use storage::Disk;
use tokio::task::spawn_blocking;
use tracing::warn;
use zookeeper_storage::ACCEPT_LOSS;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Removes the operator's marker while the server serves. A later start would take it for a
/// restore, and accept any loss.
pub(super) async fn discard(core: Rc<ReplicaThreadState>, data: Disk) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if !core.serving() {
            continue;
        }

        let data = data.clone();
        let marker = core.config().data_dir.join(ACCEPT_LOSS);
        let remove = move || {
            marker.exists() && data.remove(ACCEPT_LOSS).is_ok() && data.sync_dir("").is_ok()
        };
        if spawn_blocking(remove).await.unwrap_or(false) {
            warn!(
                "removed {ACCEPT_LOSS} without effect, because this server is serving and has no \
                 loss to accept"
            );
        }
    }
}
