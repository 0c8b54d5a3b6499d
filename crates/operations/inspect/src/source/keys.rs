//! Replays an etcd archive into a temporary data file.

use archive::{Loader, Machine, ProductError, StateHash};
use bytes::Bytes;
use consensus::{Entry, StateMachine};
use etcd_migrate::apply_entry;
use etcd_migrate::stored::scratch_keyspace;
use etcd_storage::{CleaningGoal, DataError, flush_and_clean};
use keyspace::ValueStore;
use std::path::PathBuf;

/// Size of the buffered changes that triggers a flush.
const FLUSH_BYTES: usize = 16 << 20;
/// Amount of work per step of a compaction.
const STEP_BUDGET: usize = 10_000;

/// Keeps the data file in this directory, which it replaces.
pub struct EtcdLoader(pub PathBuf);

pub struct EtcdMachine(pub etcd_storage::Machine);

impl Loader for EtcdLoader {
    type Machine = EtcdMachine;

    fn load(
        &mut self,
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<EtcdMachine, ProductError> {
        let mut machine = scratch_keyspace(&self.0, chunks)?;
        machine.set_response_awaited(false);
        Ok(EtcdMachine(machine))
    }
}

impl EtcdMachine {
    pub fn flush(&mut self) -> Result<(), DataError> {
        while self.0.sweep(STEP_BUDGET) {}
        flush_and_clean(&mut self.0, CleaningGoal::Sparse).map(drop)
    }
}

impl Machine for EtcdMachine {
    fn apply(&mut self, entry: &Entry) -> Result<(), ProductError> {
        apply_entry(&mut self.0, entry)?;
        if self.0.values().waiting_bytes() >= FLUSH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn point(&self) -> u64 {
        self.0.revision().cast_unsigned()
    }

    fn hash_like(&mut self, recorded: &StateHash) -> Result<Option<u64>, ProductError> {
        if self.0.status().compacted != recorded.compacted {
            return Ok(None);
        }
        let mut state = self.0.begin_hash(0)?;
        let hash = self.0.read_view().hash_step(&mut state, usize::MAX)?;
        self.0.end_hash(state);
        Ok(hash.map(|hash| hash.hash.into()))
    }
}
