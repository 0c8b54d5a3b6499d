//! The state machine. As in `raft-node`, a snapshot is a copy that another thread writes and syncs.

use super::types::{LogId, Membership, Snapshot, SnapshotMeta, Types};
use crate::service::Slots;
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::Mutex;

pub type Raft = openraft::Raft<Types, Machine>;

pub struct Machine {
    slots: Slots,
    applied: SnapshotMeta,
    store: SnapshotStore,
}

pub struct CapturedSnapshot {
    snapshot: Snapshot,
    store: SnapshotStore,
}

#[derive(Clone)]
struct SnapshotStore {
    dir: PathBuf,
    current: Arc<Mutex<Option<Snapshot>>>,
}

impl Machine {
    pub fn new(dir: &Path) -> Machine {
        let store = SnapshotStore { dir: dir.to_owned(), current: Arc::default() };
        Machine { slots: Slots::new(), applied: SnapshotMeta::default(), store }
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = CapturedSnapshot;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        Ok((self.applied.last_log_id, self.applied.last_membership.clone()))
    }

    async fn apply<S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin>(
        &mut self,
        mut entries: S,
    ) -> io::Result<()> {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied.last_log_id = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => self.slots.store(&command.0),
                EntryPayload::Membership(members) => {
                    self.applied.last_membership = Membership::new(Some(entry.log_id), members)
                }
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> CapturedSnapshot {
        let snapshot =
            Snapshot { meta: self.applied.clone(), snapshot: self.slots.0.clone().into() };
        CapturedSnapshot { snapshot, store: self.store.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Bytes) -> io::Result<()> {
        self.slots = Slots(snapshot.to_vec());
        self.applied = meta.clone();
        self.store.save(Snapshot { meta: meta.clone(), snapshot }).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.store.current.lock().await.clone())
    }
}

impl RaftSnapshotBuilder<Types> for CapturedSnapshot {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.store.save(self.snapshot.clone()).await?;
        Ok(self.snapshot.clone())
    }
}

impl SnapshotStore {
    async fn save(&self, snapshot: Snapshot) -> io::Result<()> {
        let mut current = self.current.lock().await;
        if current
            .as_ref()
            .is_none_or(|current| current.meta.last_log_id < snapshot.meta.last_log_id)
        {
            let dir = self.dir.clone();
            *current = Some(
                tokio::task::spawn_blocking(move || write(&dir, &snapshot).map(|()| snapshot))
                    .await??,
            );
        }
        Ok(())
    }
}

fn write(dir: &Path, Snapshot { meta, snapshot }: &Snapshot) -> io::Result<()> {
    let temporary = dir.join("snapshot.new");
    let mut file = File::create(&temporary)?;
    file.write_all(
        &postcard::to_stdvec(&(meta, crc32c::crc32c(snapshot))).map_err(io::Error::other)?,
    )?;
    file.write_all(snapshot)?;
    file.sync_data()?;

    fs::rename(temporary, dir.join("snapshot"))?;
    File::open(dir)?.sync_all()
}
