//! Repairs damage without a restart: the tree in memory is intact, so a new snapshot makes the damaged file obsolete.

use crate::disk::LogCommand;
use crate::messages::AdminRequest;
use crate::replica_state::ReplicaThreadState;
use std::rc::Rc;
use std::sync::mpsc::Sender;
use storage::repair::Damage;
use tokio::sync::oneshot;
use tracing::warn;

/// Serves the rewrite queue. Damage that a snapshot does not repair is left to the next startup.
pub(super) async fn run(core: Rc<ReplicaThreadState>, log: Sender<LogCommand>) {
    loop {
        let damage = core.shared.rewrites.first().await;
        warn!("taking a snapshot to replace a {damage}");
        if rewrite(&core, &log, damage.clone()).await != Some(true) {
            return core.shared.integrity().report(damage);
        }
        core.shared.rewrites.complete(&damage);
    }
}

/// Returns `None` if the server is not serving.
async fn rewrite(core: &ReplicaThreadState, log: &Sender<LogCommand>, damage: Damage) -> Option<bool> {
    let (reply, snapshot) = oneshot::channel();
    core.admin_request(AdminRequest::Snapshot(reply));
    let snapshot = snapshot.await.ok()?;
    let (reply, is_repaired) = oneshot::channel();
    log.send(LogCommand::DiscardDamaged { damage, snapshot, reply }).ok()?;
    is_repaired.await.ok()
}
