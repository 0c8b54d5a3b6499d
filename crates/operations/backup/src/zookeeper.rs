//! Replays a ZooKeeper archive into a tree, and exports it in Java's format.

use crate::Export;
use anyhow::Result;
use archive::{Loader, Machine, ProductError, StateHash};
use bytes::Bytes;
use consensus::{Entry, Position, StateMachine, WallTime};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use znodes::{Settings, Tree};

const CHUNK_BYTES: usize = 1 << 20;

pub(crate) struct TreeLoader;

pub(crate) struct TreeMachine(Tree);

impl Loader for TreeLoader {
    type Machine = TreeMachine;

    fn load(
        &mut self,
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<TreeMachine, ProductError> {
        // Without extended types, TTL nodes would look ephemeral.
        let settings = Settings { extended_types: true, ..Settings::default() };
        Ok(TreeMachine(Tree::restore_with(settings, chunks)?))
    }
}

impl TreeMachine {
    pub(crate) fn into_tree(self) -> Tree {
        self.0
    }

    /// Makes an ensemble that is restored from the exported file continue above `zxid`.
    pub(crate) fn continue_above(&mut self, zxid: u64) {
        self.0.record_epoch_floor(epoch_floor_above(zxid));
    }
}

pub(crate) fn epoch_floor_above(zxid: u64) -> u64 {
    let now = WallTime(UNIX_EPOCH.elapsed().unwrap_or_default());
    znodes::epoch_floor(Position::from_zxid(zxid).epoch, now)
}

impl Machine for TreeMachine {
    fn apply(&mut self, entry: &Entry) -> Result<(), ProductError> {
        let txn = zookeeper_wire::txn::decode(&entry.data)?;
        if txn.header.position != entry.position {
            return Err(
                format!("its transaction has the zxid {:#x}", txn.header.position.zxid()).into()
            );
        }
        // The client got the same error.
        let _ = self.0.apply(entry.position, txn, &mut Vec::new());
        Ok(())
    }

    fn point(&self) -> u64 {
        self.0.applied().zxid()
    }

    fn time_ms(entry: &Entry) -> Option<u64> {
        zookeeper_wire::txn::decode(&entry.data).ok()?.header.time.try_into().ok()
    }

    fn hash_like(&mut self, _: &StateHash) -> Result<Option<u64>, ProductError> {
        Ok(Some(self.0.digest()))
    }
}

impl Export for TreeMachine {
    fn export(mut self, dir: &Path) -> Result<PathBuf> {
        Ok(zookeeper_storage::write_snapshot(
            dir,
            self.0.applied(),
            self.0.detached_snapshot(CHUNK_BYTES),
        )?)
    }
}
