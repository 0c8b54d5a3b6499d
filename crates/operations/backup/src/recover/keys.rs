//! Recovers an etcd prefix. Each key gets its own revision, as Kubernetes expects. The values are streamed from the data file.

use super::error::{RecoverError, Result};
use super::report::{Category, Report};
use super::{PIPELINE_DEPTH, Recovery};
use crate::etcd::EtcdMachine;
use archive::Product;
use bytes::Bytes;
use etcd_client::{BatchClient, GuardedPut, PutOutcome};
use etcd_wire::pb::mvccpb;
use keyspace::{KeyValue, RangeRequest};

pub(super) struct KeyRecovery {
    client: BatchClient,
    machine: EtcdMachine,
    range: RangeRequest,
    /// For each archived key in order, the mod revision that its write expects, or `None` if it needs no write.
    guards: Vec<Option<i64>>,
}

impl KeyRecovery {
    pub(super) fn new(client: BatchClient, machine: EtcdMachine, key: Bytes, range_end: Bytes) -> KeyRecovery {
        KeyRecovery { client, machine, range: RangeRequest { key, range_end, ..RangeRequest::default() }, guards: Vec::new() }
    }

    /// Reads the cluster's counterparts of consecutive archived keys.
    fn read_current(&self, batch: &[KeyValue]) -> Result<Vec<Option<mvccpb::KeyValue>>> {
        let keys: Vec<Bytes> = batch.iter().map(|kv| kv.key.clone()).collect();
        let mut range_end = keys[keys.len() - 1].to_vec();
        range_end.push(0);

        // After the deletion of a whole prefix, one request covers the batch.
        if self.client.count(keys[0].clone(), range_end.into()).map_err(RecoverError::Read)? == 0 {
            return Ok(vec![None; keys.len()]);
        }
        self.client.get_all(&keys).map_err(RecoverError::Read)
    }

    fn write(&self, puts: &[GuardedPut], done: &mut Report) -> Result<()> {
        let (outcomes, result) = self.client.put_all(puts);
        for (put, outcome) in puts.iter().zip(outcomes) {
            match outcome {
                Some(PutOutcome::Written) if put.mod_revision == 0 => done.add(Category::Created, &put.key),
                Some(PutOutcome::Written) => done.add(Category::Overwritten, &put.key),
                Some(PutOutcome::Conflict) => done.add(Category::Changed, &put.key),
                Some(PutOutcome::TooLarge) => done.add_failure(&put.key, "the request exceeds the members' --max-request-bytes"),
                None => {}
            }
        }
        result.map_err(RecoverError::Write)
    }
}

impl Recovery for KeyRecovery {
    const PRODUCT: Product = Product::Etcd;

    fn destination(&self) -> String {
        self.client.endpoints()
    }

    fn plan(&mut self, overwrite: bool) -> Result<Report> {
        let mut plan = Report::default();
        let mut cursor = self.machine.open_range(self.range.clone()).map_err(RecoverError::Archive)?;
        while !cursor.is_done() {
            let chunk = self.machine.next_chunk(&mut cursor).map_err(RecoverError::Archive)?;
            for batch in chunk.chunks(PIPELINE_DEPTH) {
                for (archived, current) in batch.iter().zip(self.read_current(batch)?) {
                    let (category, guard) = match current {
                        _ if archived.lease != 0 => (Category::Leased, None),
                        None => (Category::Create, Some(0)),
                        Some(current) if current.lease != 0 => (Category::LeasedNow, None),
                        Some(current) if current.value == archived.value => (Category::Identical, None),
                        Some(current) if overwrite => (Category::Overwrite, Some(current.mod_revision)),
                        Some(_) => (Category::Different, None),
                    };
                    plan.add(category, &archived.key);
                    self.guards.push(guard);
                }
            }
        }
        Ok(plan)
    }

    fn execute(&mut self, done: &mut Report) -> Result<()> {
        let mut guards = self.guards.iter().copied();
        let mut cursor = self.machine.open_range(self.range.clone()).map_err(RecoverError::Archive)?;
        while !cursor.is_done() {
            let chunk = self.machine.next_chunk(&mut cursor).map_err(RecoverError::Archive)?;
            let puts: Vec<GuardedPut> = chunk
                .into_iter()
                .zip(&mut guards)
                .filter_map(|(kv, guard)| Some(GuardedPut { key: kv.key, value: kv.value, mod_revision: guard? }))
                .collect();
            puts.chunks(PIPELINE_DEPTH).try_for_each(|batch| self.write(batch, done))?;
        }
        Ok(())
    }
}
