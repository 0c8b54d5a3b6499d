//! Repairs damage without a restart: the tree in memory is intact, so a new snapshot makes the
//! damaged file obsolete.

use crate::disk::LogCommand;
use crate::messages::AdminRequest;
use crate::replica_state::ReplicaThreadState;
use std::rc::Rc;
use std::sync::mpsc::Sender;
use storage::repair::Damage;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tracing::warn;
use zookeeper_storage::PublishedSnapshot;

/// Maximum number of snapshots for one repair.
const ATTEMPTS_MAX: usize = 3;

/// Serves the rewrite queue. Damage that a snapshot does not repair is left to the next startup.
pub(super) async fn run(core: Rc<ReplicaThreadState>, log: Sender<LogCommand>) {
    loop {
        let damage = core.shared.rewrites.first().await;
        warn!("taking a snapshot to replace a {damage}");
        if !rewrite(&core, &log, &damage).await {
            return core.shared.integrity().report(damage);
        }
        core.shared.rewrites.complete(&damage);
    }
}

/// Returns whether the damage is repaired.
async fn rewrite(core: &ReplicaThreadState, log: &Sender<LogCommand>, damage: &Damage) -> bool {
    for _ in 0..ATTEMPTS_MAX {
        if let Some(snapshot) = verified_snapshot(core).await {
            let (reply, is_repaired) = oneshot::channel();
            let _ =
                log.send(LogCommand::DiscardDamaged { damage: damage.clone(), snapshot, reply });
            if is_repaired.await == Ok(true) {
                return true;
            }
        }
    }
    false
}

/// Returns `None` if a leader's snapshot intervened, or if the disk has damaged the new snapshot
/// too.
async fn verified_snapshot(core: &ReplicaThreadState) -> Option<PublishedSnapshot> {
    let (reply, snapshot) = oneshot::channel();
    core.admin_request(AdminRequest::RepairSnapshot(reply));
    let snapshot = snapshot.await.ok()?;
    let verified = spawn_blocking(move || snapshot.read_back().map(|()| snapshot)).await.ok()?;
    verified.inspect_err(|error| warn!(%error, "cannot read the new snapshot back")).ok()
}
