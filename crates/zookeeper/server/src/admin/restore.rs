//! The steps of `restore`, from the first byte of the upload until the ensemble serves the tree. See `protocol_loop::restore` for
//! the safety argument.

use super::outcome::{Refusal, failed, unavailable, until};
use crate::disk::UploadedTree;
use crate::messages::{AdminRequest, PreparedRestore};
use crate::replica_state::ReplicaThreadState;
use consensus::{Position, SmallSet};
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Body, Incoming};
use runtime::page::LinkState;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// Maximum number of chunks buffered between the network and the disk.
const PIECES: usize = 4;
/// Timeout for each chunk of the upload.
const PIECE_PATIENCE: Duration = Duration::from_secs(30);
/// Number of zxids reserved for transactions that arrive while the snapshot is written. The snapshot's zxid comes after them.
const ZXID_GAP: u64 = 1 << 24;
/// Maximum number of epochs that a snapshot may be ahead. Peers reject much larger epoch jumps.
const EPOCHS_AHEAD_MAX: u64 = 1 << 20;
/// Retry interval for leadership transfer requests. Each transfer costs an election, so at most `TRANSFERS_MAX` leaders are
/// tried.
const TRANSFER_RETRY: Duration = Duration::from_millis(200);
const TRANSFERS_MAX: usize = 10;

/// Replaces the ensemble's tree with the uploaded snapshot. Returns the zxid assigned to it.
pub(super) async fn restore(core: &ReplicaThreadState, body: &mut Incoming) -> Result<Position, Refusal> {
    core.shared.may_begin_restore(core.config().me()).map_err(unavailable)?;
    let upload = receive(core, body).await?;
    let (led, position) = match choose_zxid(core, upload.latest).await {
        Ok(place) => place,
        Err(refusal) => {
            spawn_blocking(move || drop(upload));
            return Err(refusal);
        }
    };
    let (beyond, config) = (upload.latest.epoch, core.tree().config_node());
    let snapshot = core.uploads.seal(upload, position, config).await.map_err(failed)?.map_err(failed)?;
    let (installs, (tell, told)) = (core.installs.get(), oneshot::channel());
    core.order(AdminRequest::Replace(PreparedRestore { snapshot, led, beyond, tell }));
    told.await.map_err(|_| failed("server is shutting down"))?.map_err(unavailable)?;
    confirm(core, installs).await?;
    Ok(position)
}

async fn receive(core: &ReplicaThreadState, body: &mut Incoming) -> Result<UploadedTree, Refusal> {
    let (most, why) = bytes_max(core);
    let too_large = || (StatusCode::PAYLOAD_TOO_LARGE, format!("snapshot exceeds the limit of {most} bytes ({why})"));
    if body.size_hint().lower() > most {
        return Err(too_large());
    }
    let (feed, pieces) = mpsc::channel(PIECES);
    let reading = core.uploads.read(pieces);
    let mut count = 0;
    let arrived = loop {
        let piece = match timeout(PIECE_PATIENCE, body.frame()).await {
            Ok(None) => break Ok(()),
            Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
            Ok(Some(Err(_))) | Err(_) => break Err(failed(format!("upload interrupted after {count} bytes"))),
        };
        count += piece.len() as u64;
        if count > most {
            break Err(too_large());
        }
        if feed.send(piece).await.is_err() {
            // The reader has failed. Its error is reported below.
            break Ok(());
        }
    };
    drop(feed);
    let upload = reading.await.map_err(failed)?;
    if let Err(refusal) = arrived {
        spawn_blocking(move || drop(upload));
        return Err(refusal);
    }
    upload.map_err(failed)
}

/// The maximum upload size and the source of that limit. A full disk would stop the server.
fn bytes_max(core: &ReplicaThreadState) -> (u64, &'static str) {
    let config = core.config();
    let free = rustix::fs::statvfs(&config.data_dir).map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    let allowed = (config.admin_restore_bytes_max, "quorate.admin.restore.maxBytes");
    allowed.min((free / 2, "half of the free space in dataDir"))
}

/// Acquires leadership. Returns the leader's epoch and the zxid to assign to a tree whose last transaction is `latest`.
async fn choose_zxid(core: &ReplicaThreadState, latest: Position) -> Result<(u64, Position), Refusal> {
    let accepted = core.protocol().accepted_epoch;
    if latest.epoch > accepted && latest.epoch > (accepted + EPOCHS_AHEAD_MAX).min(i32::MAX as u64 - EPOCHS_AHEAD_MAX) {
        return Err(failed(format!(
            "snapshot zxid 0x{:x} is too far ahead of the ensemble's epoch",
            latest.zxid()
        )));
    }
    lead(core).await;
    // Observers reconnect shortly after the voters.
    until(core.config().sync_timeout(), || {
        core.shared.may_begin_restore(core.config().me()).is_err() || core.shared.may_restore(core.config().me()).is_ok()
    })
    .await;
    core.shared.may_restore(core.config().me()).map_err(unavailable)?;
    let protocol = core.protocol();
    let led = protocol.established;
    let led = led.ok_or_else(|| unavailable("this server did not become the leader: send the snapshot to the current leader"))?;
    let index = protocol.last.max(Position::new(led, 0)).index + ZXID_GAP;
    let own = Position::new(led, index.min(u64::from(u32::MAX) - 1));
    // No other server uses a standalone server's epoch, so it can continue from the snapshot's zxid, as Java does.
    Ok((led, if core.config().is_standalone() { own.max(latest) } else { own }))
}

/// Requests leadership transfers until this server is the leader or `initLimit` expires.
async fn lead(core: &ReplicaThreadState) {
    let leads = || core.serving() && core.protocol().established.is_some();
    let (begun, mut asked) = (Instant::now(), SmallSet::new());
    while !leads() && asked.len() < TRANSFERS_MAX && begun.elapsed() < core.config().init_timeout() {
        if core.serving() {
            asked.insert(core.status().epoch);
            core.order(AdminRequest::Lead);
        }
        until(TRANSFER_RETRY, leads).await;
    }
}

/// Waits until the snapshot is committed. A server serves only a history that a quorum has synced, and only a snapshot from a
/// leader can replace the restored one. `installs` is the number of snapshots installed before the restore.
async fn confirm(core: &ReplicaThreadState, installs: u64) -> Result<(), Refusal> {
    // Allow `initLimit` for the election and for each of the three steps that follow.
    if !until(core.config().init_timeout() * 4, || core.serving()).await {
        return Err(failed(
            "snapshot installed on this server, but replication to a quorum timed out. It may still take effect: retry the \
             restore once the ensemble is serving",
        ));
    }
    if core.installs.get() != installs {
        return Err(failed(
            "another server became the leader during the restore and may have kept the old data: retry the restore",
        ));
    }
    // Wait for the learners, because operators move on to the next server immediately. A slower learner serves no clients until
    // it has the snapshot. Observers attached to followers never connect to the leader.
    let comes_here = |id| core.config().observer_master_port.is_none() || core.protocol().voters.contains(&id);
    let has_come = |id| core.learners().iter().any(|it| it.id == id && it.synced);
    let is_missed = |id| comes_here(id) && core.shared.links.to(id) == LinkState::Up && !has_come(id);
    until(core.config().sync_timeout(), || {
        core.protocol().established.is_none() || !core.shared.others(core.config().me()).into_iter().any(is_missed)
    })
    .await;
    Ok(())
}
