//! The steps of `restore`, from the first byte of the upload until the ensemble serves the tree.
//! See `zookeeper_member::restore` for the safety argument.

use super::outcome::{Rejection, internal_error, unavailable, wait_until};
use crate::disk::origin::next_epoch_floor;
use crate::disk::{UploadError, UploadedTree};
use crate::messages::{AdminRequest, PreparedRestore};
use crate::replica_state::ReplicaThreadState;
use bytes::Bytes;
use consensus::{Position, SmallSet};
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::Body;
use runtime::page::LinkState;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::warn;
use zookeeper_member::restore::{ZXID_GAP, assign_position, is_too_far_ahead};

/// Maximum number of chunks buffered between the network and the disk.
const BUFFERED_CHUNKS_MAX: usize = 4;
/// Timeout for each chunk of the upload.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Retry interval for leadership transfer requests. Each transfer costs an election, so at most
/// `TRANSFERS_MAX` leaders are tried.
const TRANSFER_RETRY_INTERVAL: Duration = Duration::from_millis(200);
const TRANSFERS_MAX: usize = 10;

/// Replaces the ensemble's tree with the uploaded snapshot. Returns the zxid assigned to it. The
/// caller must still be authorized after the upload.
pub(super) async fn restore(
    core: &ReplicaThreadState,
    body: &mut (impl Body<Data = Bytes> + Unpin),
    is_authorized: impl Fn() -> bool,
) -> Result<Position, Rejection> {
    core.shared.check_restore_preconditions(core.config().me()).map_err(unavailable)?;
    let upload = receive(core, body).await?;
    let chosen = async {
        if !is_authorized() {
            return Err((
                StatusCode::FORBIDDEN,
                "not authorized: an ACL has changed during the upload".to_owned(),
            ));
        }
        Ok((choose_zxid(core, upload.latest).await?, choose_epoch_floor(core, &upload).await?))
    };
    let ((leader_epoch, position), epoch_floor) = match chosen.await {
        Ok(chosen) => chosen,
        Err(rejection) => {
            spawn_blocking(move || drop(upload));
            return Err(rejection);
        }
    };
    let config = core.tree().config_node();
    let snapshot = core
        .uploads
        .seal(upload, position, config)
        .await
        .map_err(internal_error)?
        .map_err(internal_error)?;
    let installs = core.installs.get();
    let (reply, receiver) = oneshot::channel();
    core.admin_request(AdminRequest::Replace(PreparedRestore {
        snapshot,
        leader_epoch,
        epoch_floor,
        reply,
    }));
    receiver.await.map_err(|_| internal_error("server is shutting down"))?.map_err(unavailable)?;
    wait_for_commit(core, installs).await?;
    Ok(position)
}

async fn receive(
    core: &ReplicaThreadState,
    body: &mut (impl Body<Data = Bytes> + Unpin),
) -> Result<UploadedTree, Rejection> {
    let (limit, limit_source) = bytes_max(core);
    let too_large = || {
        (
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("snapshot exceeds the limit of {limit} bytes ({limit_source})"),
        )
    };
    if body.size_hint().lower() > limit {
        return Err(too_large());
    }

    let (sender, chunks) = mpsc::channel(BUFFERED_CHUNKS_MAX);
    let reader = core.uploads.read(chunks);
    let mut received_bytes = 0;
    let receive_result = loop {
        let chunk = match timeout(CHUNK_TIMEOUT, body.frame()).await {
            Ok(None) => break Ok(()),
            Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
            Ok(Some(Err(_))) | Err(_) => {
                break Err(internal_error(format!(
                    "upload interrupted after {received_bytes} bytes"
                )));
            }
        };
        received_bytes += chunk.len() as u64;
        if received_bytes > limit {
            break Err(too_large());
        }
        if sender.send(chunk).await.is_err() {
            // The reader has failed. Its error is reported below.
            break Ok(());
        }
    };

    // Dropping the sender ends the reader's input. A failed upload takes precedence over the
    // reader's error.
    drop(sender);
    let upload = reader.await.map_err(internal_error)?;
    if let Err(rejection) = receive_result {
        // Freeing a large tree would block this thread.
        spawn_blocking(move || drop(upload));
        return Err(rejection);
    }
    upload.map_err(|error| match error {
        UploadError::OutOfMemory(_) => (StatusCode::PAYLOAD_TOO_LARGE, error.to_string()),
        error => internal_error(error),
    })
}

/// The maximum upload size and the source of that limit. A full disk would stop the server.
fn bytes_max(core: &ReplicaThreadState) -> (u64, &'static str) {
    let config = core.config();
    let free = rustix::fs::statvfs(&config.data_dir)
        .map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    let allowed = (config.admin_restore_bytes_max, "quorate.admin.restore.maxBytes");
    allowed.min((free / 2, "half of the free space in dataDir"))
}

/// Acquires leadership. Returns the leader's epoch and the zxid to assign to a tree whose last
/// transaction is `latest`.
async fn choose_zxid(
    core: &ReplicaThreadState,
    latest: Position,
) -> Result<(u64, Position), Rejection> {
    acquire_leadership(core).await;
    // Observers reconnect shortly after the voters.
    wait_until(core.config().sync_timeout(), || {
        core.shared.check_restore_preconditions(core.config().me()).is_err()
            || core.shared.check_restore_allowed(core.config().me()).is_ok()
    })
    .await;
    core.shared.check_restore_allowed(core.config().me()).map_err(unavailable)?;
    let protocol = core.protocol();
    let leader_epoch = protocol.established;
    let leader_epoch = leader_epoch.ok_or_else(|| {
        unavailable(
            "this server did not become the leader: send the snapshot to the current leader",
        )
    })?;
    Ok((
        leader_epoch,
        assign_position(
            leader_epoch,
            protocol.last,
            ZXID_GAP,
            latest,
            core.config().is_standalone(),
        ),
    ))
}

/// The epoch above which the ensemble continues. All peers must have been seen.
async fn choose_epoch_floor(
    core: &ReplicaThreadState,
    upload: &UploadedTree,
) -> Result<u64, Rejection> {
    let accepted_epoch = core.protocol().accepted_epoch;
    let peers = core.shared.peers(core.config().me());
    let outdated = peers.into_iter().find(|&id| !core.shared.peer_infos.accepts_clock_epochs(id));
    if is_too_far_ahead(upload.latest, accepted_epoch, outdated.is_none()) {
        let advice =
            outdated.map(|id| format!(": upgrade server {} first", id.0)).unwrap_or_default();
        let zxid = upload.latest.zxid();
        return Err(internal_error(format!(
            "snapshot zxid 0x{zxid:x} is too far ahead of the ensemble's epoch{advice}"
        )));
    }

    if let Some(id) = outdated {
        warn!(
            "server {} runs Quorate 0.4.0 or earlier, so the restore skips only the zxids of this \
             ensemble and of the snapshot",
            id.0
        );
        return Ok(upload.latest.epoch);
    }
    Ok(next_epoch_floor(accepted_epoch.max(upload.latest.epoch).max(upload.recorded_floor)).await)
}

/// Requests leadership transfers until this server is the leader or `initLimit` expires.
async fn acquire_leadership(core: &ReplicaThreadState) {
    let is_leader = || core.serving() && core.protocol().established.is_some();
    let started = Instant::now();
    let mut tried_epochs = SmallSet::new();
    while !is_leader()
        && tried_epochs.len() < TRANSFERS_MAX
        && started.elapsed() < core.config().init_timeout()
    {
        if core.serving() {
            tried_epochs.insert(core.status().epoch);
            core.admin_request(AdminRequest::AcquireLeadership);
        }
        wait_until(TRANSFER_RETRY_INTERVAL, is_leader).await;
    }
}

/// Waits until the snapshot is committed. A server serves only a history that a quorum has synced,
/// and only a snapshot from a leader can replace the restored one. `installs` is the number of
/// snapshots installed before the restore.
async fn wait_for_commit(core: &ReplicaThreadState, installs: u64) -> Result<(), Rejection> {
    // Allow `initLimit` for the election and for each of the three steps that follow.
    if !wait_until(core.config().init_timeout() * 4, || core.serving()).await {
        return Err(internal_error(
            "snapshot installed on this server, but replication to a quorum timed out. It may \
             still take effect: retry the restore once the ensemble is serving",
        ));
    }

    if core.installs.get() != installs {
        return Err(internal_error(
            "another server became the leader during the restore and may have kept the old data: \
             retry the restore",
        ));
    }

    // Wait for the learners, because operators move on to the next server immediately. A slower
    // learner serves no clients until it has the snapshot. Observers attached to followers never
    // connect to the leader.
    let connects_to_leader =
        |id| core.config().observer_master_port.is_none() || core.protocol().voters.contains(&id);
    let is_synced = |id| core.learners().iter().any(|learner| learner.id == id && learner.synced);
    let is_pending = |id| {
        connects_to_leader(id) && core.shared.links.state_of(id) == LinkState::Up && !is_synced(id)
    };
    wait_until(core.config().sync_timeout(), || {
        core.protocol().established.is_none()
            || !core.shared.peers(core.config().me()).into_iter().any(is_pending)
    })
    .await;
    Ok(())
}
