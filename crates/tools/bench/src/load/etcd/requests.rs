//! Puts, ranges and transactions.

use super::keys::{self, key};
use super::{Connection, LoadClient, drive};
use crate::load::{ProgressCallback, RequestStats};
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op};
use tonic::Status;

/// The kind of request that clients send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// To write a key.
    Put,
    /// To read a key that is there.
    Range,
    /// The same, without a quorum.
    SerializableRange,
    /// To write a key of their own if it has not changed.
    Txn,
}

/// A load of requests of one kind.
pub(crate) struct RequestWorkload {
    /// Which.
    pub(crate) kind: Kind,
    /// So many clients, each with one request under way.
    pub(crate) clients: u32,
    /// So many requests in all.
    pub(crate) total: u64,
    /// So many different keys …
    pub(crate) keys: u64,
    /// … of so many bytes.
    pub(crate) key_size: u16,
    /// What is written.
    pub(crate) value: Bytes,
}

impl RequestWorkload {
    /// Runs it, with the clients spread over these connections.
    pub(crate) async fn run(&self, connections: &[Connection], progress: ProgressCallback) -> Result<RequestStats, String> {
        let clients = (0..self.clients as usize).map(|index| RequestClient {
            kind: self.kind,
            client: keys::client(&connections[index % connections.len()]),
            keys: self.keys,
            key_size: self.key_size,
            value: self.value.clone(),
            own: key(index as u64, self.key_size),
            written: 0,
        });
        drive(clients.collect(), self.total, progress).await
    }
}

/// One client.
struct RequestClient {
    kind: Kind,
    client: KvClient<Connection>,
    keys: u64,
    key_size: u16,
    value: Bytes,
    /// The key that nobody else writes, for transactions.
    own: Bytes,
    /// The revision at which it was written last.
    written: i64,
}

impl LoadClient for RequestClient {
    async fn ask(&mut self, number: u64) -> Result<(), Status> {
        match self.kind {
            Kind::Put => {
                let put =
                    PutRequest { key: key(number % self.keys, self.key_size), value: self.value.clone(), ..Default::default() };
                self.client.put(put).await.map(drop)
            }
            Kind::Range | Kind::SerializableRange => {
                // Any order will do that does not follow the keys': this is Knuth's multiplicative hash.
                let number = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20;
                let range = RangeRequest {
                    key: key(number % self.keys, self.key_size),
                    serializable: self.kind == Kind::SerializableRange,
                    ..Default::default()
                };
                let answer = self.client.range(range).await?;
                if answer.get_ref().kvs.len() == 1 { Ok(()) } else { Err(Status::not_found("the key was not found")) }
            }
            Kind::Txn => self.compare_and_set().await,
        }
    }
}

impl RequestClient {
    /// As Kubernetes writes: only if nobody else has written since.
    async fn compare_and_set(&mut self) -> Result<(), Status> {
        let compare = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: self.own.clone(),
            target_union: Some(TargetUnion::ModRevision(self.written)),
            ..Default::default()
        };
        let put = PutRequest { key: self.own.clone(), value: self.value.clone(), ..Default::default() };
        let get = RangeRequest { key: self.own.clone(), ..Default::default() };
        let request = TxnRequest {
            compare: vec![compare],
            success: vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }],
            failure: vec![RequestOp { request: Some(request_op::Request::RequestRange(get)) }],
        };
        let answer = self.client.txn(request).await?.into_inner();
        if answer.succeeded {
            self.written = answer.header.map_or(0, |header| header.revision);
            return Ok(());
        }
        // It was there from an earlier run: the next attempt knows.
        self.written = answer.responses.iter().find_map(found).unwrap_or(0);
        Err(Status::aborted("somebody else has written the key"))
    }
}

fn found(response: &etcd_wire::pb::etcdserverpb::ResponseOp) -> Option<i64> {
    match response.response.as_ref()? {
        etcd_wire::pb::etcdserverpb::response_op::Response::ResponseRange(range) => Some(range.kvs.first()?.mod_revision),
        _ => None,
    }
}
