//! The steps of `restore`, from the first byte of the upload until the ensemble serves the tree. Why they are safe: `turn::restore`.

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

/// How many pieces wait between the network and the disk.
const PIECES: usize = 4;
/// How long the next piece of a snapshot may take to arrive.
const PIECE_PATIENCE: Duration = Duration::from_secs(30);
/// So many transactions may come while the snapshot is written. Its zxid lies behind them.
const ZXID_GAP: u64 = 1 << 24;
/// A snapshot may be so many epochs ahead. Servers do not believe one that leaps much further.
const EPOCHS_AHEAD_MAX: u64 = 1 << 20;
/// A wish to lead is said again after this, and to so many leaders at most: each that grants it costs an election.
const TRANSFER_RETRY: Duration = Duration::from_millis(200);
const TRANSFERS_MAX: usize = 10;

/// Puts the tree that a snapshot's file holds in the place of the ensemble's, and tells the zxid that it has there.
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
    told.await.map_err(|_| failed("this server stops"))?.map_err(unavailable)?;
    confirm(core, installs).await?;
    Ok(position)
}

async fn receive(core: &ReplicaThreadState, body: &mut Incoming) -> Result<UploadedTree, Refusal> {
    let (most, why) = bytes_max(core);
    let too_large = || (StatusCode::PAYLOAD_TOO_LARGE, format!("the snapshot has more than {most} bytes, {why}"));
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
            Ok(Some(Err(_))) | Err(_) => break Err(failed(format!("the upload broke off after {count} bytes"))),
        };
        count += piece.len() as u64;
        if count > most {
            break Err(too_large());
        }
        if feed.send(piece).await.is_err() {
            // It has failed, and says why.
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

/// How long an upload may be, and why. A disk that it fills would stop the server.
fn bytes_max(core: &ReplicaThreadState) -> (u64, &'static str) {
    let config = core.config();
    let free = rustix::fs::statvfs(&config.data_dir).map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    let allowed = (config.admin_restore_bytes_max, "which quorate.admin.restore.maxBytes allows");
    allowed.min((free / 2, "which is half of the free space in dataDir"))
}

/// Makes this server the leader. Tells of which epoch, and the zxid for a tree whose latest transaction is `latest`.
async fn choose_zxid(core: &ReplicaThreadState, latest: Position) -> Result<(u64, Position), Refusal> {
    let accepted = core.protocol().accepted_epoch;
    if latest.epoch > accepted && latest.epoch > (accepted + EPOCHS_AHEAD_MAX).min(i32::MAX as u64 - EPOCHS_AHEAD_MAX) {
        return Err(failed(format!(
            "the snapshot tells of zxid 0x{:x}, and this ensemble cannot count on from there",
            latest.zxid()
        )));
    }
    lead(core).await;
    // Observers come a moment after the voters.
    until(core.config().sync_timeout(), || {
        core.shared.may_begin_restore(core.config().me()).is_err() || core.shared.may_restore(core.config().me()).is_ok()
    })
    .await;
    core.shared.may_restore(core.config().me()).map_err(unavailable)?;
    let protocol = core.protocol();
    let led = protocol.established;
    let led = led.ok_or_else(|| unavailable("this server did not become the leader: send the snapshot to the one that leads"))?;
    let index = protocol.last.max(Position::new(led, 0)).index + ZXID_GAP;
    let own = Position::new(led, index.min(u64::from(u32::MAX) - 1));
    // A standalone server shares its epoch with no other. It continues from the snapshot's zxid, as Java does.
    Ok((led, if core.config().is_standalone() { own.max(latest) } else { own }))
}

/// Asks for the leadership until this server leads, or `initLimit` has passed.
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

/// Waits until the snapshot is committed: nobody serves a history before a quorum has synced it, and only a leader's snapshot can take this one
/// away. `installs` is how many snapshots it had installed before.
async fn confirm(core: &ReplicaThreadState, installs: u64) -> Result<(), Refusal> {
    // An election, and three steps that each have that limit.
    if !until(core.config().init_timeout() * 4, || core.serving()).await {
        return Err(failed(
            "this server has the snapshot, but no quorum has taken it in time. It may still come into force: when the ensemble serves again, \
             send it again",
        ));
    }
    if core.installs.get() != installs {
        return Err(failed(
            "another server became the leader meanwhile, and may have kept the old data: send the snapshot again",
        ));
    }
    // Operators go to the next server at once. One that takes longer serves nobody until it has the snapshot, too.
    // Observers that go to followers are never seen here.
    let comes_here = |id| core.config().observer_master_port.is_none() || core.protocol().voters.contains(&id);
    let has_come = |id| core.learners().iter().any(|it| it.id == id && it.synced);
    let is_missed = |id| comes_here(id) && core.shared.links.to(id) == LinkState::Up && !has_come(id);
    until(core.config().sync_timeout(), || {
        core.protocol().established.is_none() || !core.shared.others(core.config().me()).into_iter().any(is_missed)
    })
    .await;
    Ok(())
}
