//! Builds a ZooKeeper tree from a snapshot file or an archive.

use anyhow::Result;
use archive::{Loader, Machine, ProductError, StateHash};
use bytes::Bytes;
use consensus::{Entry, Position, StateMachine};
use std::path::Path;
use znodes::{Settings, Tree};

pub struct TreeLoader;

pub struct TreeMachine(pub Tree);

/// Without extended types, TTL nodes would look ephemeral.
fn settings() -> Settings {
    Settings { extended_types: true, skip_acl: true, ..Settings::default() }
}

/// Reads a snapshot file as the state at `position`.
pub(super) fn read(path: &Path, position: Position) -> Result<Tree> {
    zookeeper_client::read_snapshot(path, settings(), position)
}

/// Reads a file of any name. Its zxid is the highest that it mentions.
pub(super) fn load(path: &Path) -> Result<Tree> {
    let mut tree = read(path, Position::ZERO)?;
    tree.rebase(tree.max_zxid(), &tree.config_node());
    Ok(tree)
}

impl Loader for TreeLoader {
    type Machine = TreeMachine;

    fn load(
        &mut self,
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<TreeMachine, ProductError> {
        Ok(TreeMachine(Tree::restore_with(settings(), chunks)?))
    }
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
