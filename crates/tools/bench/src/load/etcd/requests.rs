//! Puts, ranges and transactions.

use super::keys::{self, key};
use super::{Connection, LoadClient, drive};
use crate::load::{ProgressCallback, RequestStats, randomize};
use anyhow::Result;
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op,
};
use tonic::Status;

/// The kind of request that clients send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Write a key.
    Put,
    /// Linearizable read of an existing key.
    Range,
    /// Serializable read of an existing key.
    SerializableRange,
    /// Compare-and-swap on a per-client key.
    Txn,
}

/// A workload with a single kind of request.
pub(crate) struct RequestWorkload {
    pub(crate) kind: Kind,
    /// Number of clients, each with one request in flight.
    pub(crate) clients: u32,
    /// Total number of requests.
    pub(crate) total: u64,
    /// Number of distinct keys.
    pub(crate) keys: u64,
    /// Key size in bytes.
    pub(crate) key_size: u16,
    pub(crate) value: Bytes,
    pub(crate) random_values: bool,
}

impl RequestWorkload {
    /// Runs the workload, distributing the clients over `connections`.
    pub(crate) async fn run(
        &self,
        connections: &[Connection],
        progress: ProgressCallback,
    ) -> Result<RequestStats> {
        let clients = (0..self.clients as usize).map(|index| RequestClient {
            kind: self.kind,
            client: keys::client(&connections[index % connections.len()]),
            keys: self.keys,
            key_size: self.key_size,
            value: self.value.clone(),
            random_values: self.random_values,
            txn_key: key(index as u64, self.key_size),
            mod_revision: 0,
        });
        drive(clients.collect(), self.total, progress).await
    }
}

struct RequestClient {
    kind: Kind,
    client: KvClient<Connection>,
    keys: u64,
    key_size: u16,
    value: Bytes,
    random_values: bool,
    /// Key for transactions. No other client writes it.
    txn_key: Bytes,
    /// Last known mod revision of `txn_key`.
    mod_revision: i64,
}

impl LoadClient for RequestClient {
    async fn send_request(&mut self, number: u64) -> Result<(), Status> {
        match self.kind {
            Kind::Put => {
                let put = PutRequest {
                    key: key(number % self.keys, self.key_size),
                    value: self.value(number),
                    ..Default::default()
                };
                self.client.put(put).await.map(drop)
            }
            Kind::Range | Kind::SerializableRange => {
                // Avoid sequential access by scrambling with Knuth's multiplicative hash.
                let number = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20;
                let range = RangeRequest {
                    key: key(number % self.keys, self.key_size),
                    serializable: self.kind == Kind::SerializableRange,
                    ..Default::default()
                };
                let response = self.client.range(range).await?;
                if response.get_ref().kvs.len() == 1 {
                    Ok(())
                } else {
                    Err(Status::not_found("key not found"))
                }
            }
            Kind::Txn => self.compare_and_set(number).await,
        }
    }
}

impl RequestClient {
    fn value(&self, number: u64) -> Bytes {
        randomize(&self.value, self.random_values.then_some(number))
    }

    /// Writes the key only if its mod revision is unchanged, as Kubernetes does.
    async fn compare_and_set(&mut self, number: u64) -> Result<(), Status> {
        let compare = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: self.txn_key.clone(),
            target_union: Some(TargetUnion::ModRevision(self.mod_revision)),
            ..Default::default()
        };
        let put = PutRequest {
            key: self.txn_key.clone(),
            value: self.value(number),
            ..Default::default()
        };
        let get = RangeRequest { key: self.txn_key.clone(), ..Default::default() };
        let request = TxnRequest {
            compare: vec![compare],
            success: vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }],
            failure: vec![RequestOp { request: Some(request_op::Request::RequestRange(get)) }],
        };
        let response = self.client.txn(request).await?.into_inner();
        if response.succeeded {
            self.mod_revision = response.header.map_or(0, |header| header.revision);
            return Ok(());
        }
        // The key is left over from an earlier run. Use its revision in the next attempt.
        self.mod_revision = response.responses.iter().find_map(first_mod_revision).unwrap_or(0);
        Err(Status::aborted("key was modified by another client"))
    }
}

fn first_mod_revision(response: &etcd_wire::pb::etcdserverpb::ResponseOp) -> Option<i64> {
    match response.response.as_ref()? {
        etcd_wire::pb::etcdserverpb::response_op::Response::ResponseRange(range) => {
            Some(range.kvs.first()?.mod_revision)
        }
        _ => None,
    }
}
