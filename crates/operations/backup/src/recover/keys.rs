//! Recovers etcd keys. Each key gets its own revision, as Kubernetes expects. The values are
//! streamed from the data file.

use super::error::{RecoverError, Result};
use super::report::{Category, Report};
use super::selection::Selection;
use super::{PIPELINE_DEPTH, Recovery};
use archive::Product;
use bytes::Bytes;
use etcd_client::{BatchClient, GuardedPut, PutOutcome, prefix_range};
use etcd_migrate::stored::{StoredError, StoredKeys};
use etcd_wire::pb::{etcdserverpb, mvccpb};
use keyspace::{KeyValue, RangeRequest};

pub(super) struct KeyRecovery<'a> {
    client: BatchClient,
    stored: StoredKeys,
    selection: &'a Selection,
    /// For each selected key in order, the mod revision that its write expects, or `None` if it
    /// needs no write.
    guards: Vec<Option<i64>>,
}

/// Disjoint ranges in key order that contain the selection.
pub(super) fn ranges(selection: &Selection) -> Vec<RangeRequest> {
    let mut prefixes = selection.prefixes.clone();
    prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
    let exact_keys = selection
        .exact_keys
        .iter()
        .filter(|key| !prefixes.iter().any(|prefix| key.starts_with(prefix)));

    let mut ranges: Vec<_> = prefixes
        .iter()
        .map(|prefix| range(prefix, true))
        .chain(exact_keys.map(|key| range(key, false)))
        .collect();
    ranges.sort_unstable_by(|one, other| one.key.cmp(&other.key));
    ranges
}

fn range(name: &[u8], is_prefix: bool) -> RangeRequest {
    let (key, range_end) =
        if is_prefix { prefix_range(name) } else { (Bytes::copy_from_slice(name), Bytes::new()) };
    RangeRequest { key, range_end, ..RangeRequest::default() }
}

fn unreadable(error: StoredError) -> RecoverError {
    RecoverError::Archive(anyhow::Error::msg(error))
}

impl<'a> KeyRecovery<'a> {
    pub(super) fn new(
        client: BatchClient,
        stored: StoredKeys,
        selection: &'a Selection,
    ) -> KeyRecovery<'a> {
        KeyRecovery { client, stored, selection, guards: Vec::new() }
    }

    /// Visits the selected keys of the archive in order. A batch never spans two ranges.
    fn for_each_batch(&self, mut visit: impl FnMut(&[KeyValue]) -> Result<()>) -> Result<()> {
        for range in ranges(self.selection) {
            let (_, mut cursor) = self.stored.range(range).map_err(unreadable)?;
            while !cursor.is_done() {
                let mut chunk = self.stored.next_chunk(&mut cursor).map_err(unreadable)?;
                chunk.retain(|kv| !self.selection.excludes(&kv.key));
                chunk.chunks(PIPELINE_DEPTH).try_for_each(&mut visit)?;
            }
        }
        Ok(())
    }

    /// Reads the cluster's counterparts of consecutive archived keys. One page covers them all,
    /// unless the cluster has newer keys among them.
    fn read_current(&self, batch: &[KeyValue]) -> Result<Vec<Option<mvccpb::KeyValue>>> {
        let range_end = Bytes::from([&batch[batch.len() - 1].key[..], b"\0"].concat());

        let mut current = Vec::with_capacity(batch.len());
        while let remaining @ [first, ..] = &batch[current.len()..] {
            let request = etcdserverpb::RangeRequest {
                key: first.key.clone(),
                range_end: range_end.clone(),
                limit: remaining.len() as i64,
                ..Default::default()
            };
            let page = self.client.range(&request).map_err(RecoverError::Read)?;

            let covered = match page.kvs.last().filter(|_| page.more) {
                Some(last) => remaining.partition_point(|kv| kv.key <= last.key),
                None => remaining.len(),
            };
            current.extend(remaining[..covered].iter().map(|archived| {
                let index = page.kvs.binary_search_by(|kv| kv.key.cmp(&archived.key));
                index.ok().map(|index| page.kvs[index].clone())
            }));
        }
        Ok(current)
    }

    fn write(&self, puts: &[GuardedPut], done: &mut Report) -> Result<()> {
        let (outcomes, result) = self.client.put_all(puts);
        for (put, outcome) in puts.iter().zip(outcomes) {
            match outcome {
                Some(PutOutcome::Written) if put.mod_revision == 0 => {
                    done.add(Category::Created, &put.key)
                }
                Some(PutOutcome::Written) => done.add(Category::Overwritten, &put.key),
                Some(PutOutcome::Conflict) => done.add(Category::Changed, &put.key),
                Some(PutOutcome::TooLarge) => done
                    .add_failure(&put.key, "the request exceeds the members' --max-request-bytes"),
                None => {}
            }
        }
        result.map_err(RecoverError::Write)
    }
}

impl Recovery for KeyRecovery<'_> {
    const PRODUCT: Product = Product::Etcd;

    fn destination(&self) -> String {
        self.client.endpoints()
    }

    fn is_archived(&self, name: &[u8], is_prefix: bool) -> Result<bool> {
        Ok(!self.stored.range(range(name, is_prefix)).map_err(unreadable)?.1.is_done())
    }

    fn plan(&mut self, overwrite: bool) -> Result<Report> {
        let mut plan = Report::default();
        let mut guards = Vec::new();
        self.for_each_batch(|batch| {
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
                guards.push(guard);
            }
            Ok(())
        })?;
        self.guards = guards;
        Ok(plan)
    }

    fn execute(&mut self, done: &mut Report) -> Result<()> {
        let mut guards = self.guards.iter().copied();
        self.for_each_batch(|batch| {
            let puts: Vec<GuardedPut> = batch
                .iter()
                .zip(&mut guards)
                .filter_map(|(kv, guard)| {
                    Some(GuardedPut {
                        mod_revision: guard?,
                        key: kv.key.clone(),
                        value: kv.value.clone(),
                    })
                })
                .collect();
            if puts.is_empty() { Ok(()) } else { self.write(&puts, done) }
        })
    }
}
