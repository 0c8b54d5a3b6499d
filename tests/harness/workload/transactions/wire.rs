//! Conversion between model types and etcd's gRPC messages.

use crate::harness::client::MemberChannel;
use crate::harness::history::keyspace::model::{
    Call, CallResult, Entry, Guard, Key, Step, StepResult, Target,
};
use etcd_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::request_op::Request as Op;
use etcd_wire::pb::etcdserverpb::response_op::Response;
use etcd_wire::pb::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, RequestOp, ResponseHeader, TxnRequest,
};
use etcd_wire::pb::mvccpb::KeyValue;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

#[derive(Debug)]
pub enum Failure {
    /// The request failed or timed out. It may have been applied, or may be applied later.
    Indeterminate,
    /// The requested revision is compacted.
    Compacted,
    /// The response is invalid for the request, which is itself a violation.
    Malformed(String),
}

/// The prefix of a round's keys. A late write of an earlier round then counts as one of another
/// workload.
#[derive(Clone, Copy)]
pub struct Namespace {
    pub round: usize,
}

impl Namespace {
    pub fn encode(self, key: Key) -> Vec<u8> {
        format!("{}{key:08}", self.prefix()).into_bytes()
    }

    pub fn contains(self, text: &[u8]) -> bool {
        text.starts_with(self.prefix().as_bytes())
    }

    pub fn decode(self, text: &[u8]) -> Result<Key, Failure> {
        let digits = text.strip_prefix(self.prefix().as_bytes()).filter(|digits| digits.len() == 8);
        let number = digits.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
        number.ok_or_else(|| {
            Failure::Malformed(format!("unexpected key: {:?}", String::from_utf8_lossy(text)))
        })
    }

    fn prefix(self) -> String {
        format!("transactions/{}/", self.round)
    }
}

/// Encodes a value with padding derived from it, so that truncated or mixed values are detected.
fn encode_value(value: u64) -> Vec<u8> {
    let mut text = format!("{value:020}").into_bytes();
    text.extend((0..value % 250).map(|byte| b'a' + ((value + byte) % 26) as u8));
    text
}

pub fn entry(namespace: Namespace, kv: &KeyValue) -> Result<(Key, Entry), Failure> {
    let value: Option<u64> = kv
        .value
        .get(..20)
        .and_then(|digits| std::str::from_utf8(digits).ok())
        .and_then(|text| text.parse().ok());
    let value = value.filter(|value| encode_value(*value) == kv.value);
    let value = value.ok_or_else(|| Failure::Malformed(format!("corrupt value: {kv:?}")))?;
    let entry = Entry {
        value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    };
    Ok((namespace.decode(&kv.key)?, entry))
}

/// The request half of a bidirectional stream.
pub struct RequestStream<T>(pub mpsc::Receiver<T>);

impl<T> futures_core::Stream for RequestStream<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.poll_recv(context)
    }
}

/// Executes `call` without a timeout.
pub async fn execute(
    namespace: Namespace,
    kv: &mut KvClient<MemberChannel>,
    call: &Call,
) -> Result<CallResult, Failure> {
    if let ([], [step], []) = (&call.guards[..], &call.then[..], &call.otherwise[..]) {
        return Ok(match step {
            Step::Put { key, value, lease } => {
                let response = kv
                    .put(put(namespace, *key, *value, *lease))
                    .await
                    .map_err(classify_error)?
                    .into_inner();
                single_result(response.header.as_ref(), put_result(namespace, &response)?)?
            }
            Step::Delete { from, to } => {
                let response = kv
                    .delete_range(delete(namespace, *from, *to))
                    .await
                    .map_err(classify_error)?
                    .into_inner();
                single_result(response.header.as_ref(), delete_result(namespace, &response)?)?
            }
            Step::Range { from, to } => {
                let request = RangeRequest {
                    revision: call.revision,
                    serializable: call.serializable,
                    ..range(namespace, *from, *to)
                };
                let response = kv.range(request).await.map_err(classify_error)?.into_inner();
                single_result(response.header.as_ref(), range_result(namespace, &response)?)?
            }
        });
    }
    let operations = |steps: &[Step]| steps.iter().map(|step| operation(namespace, step)).collect();
    let request = TxnRequest {
        compare: call.guards.iter().map(|guard| compare(namespace, guard)).collect(),
        success: operations(&call.then),
        failure: operations(&call.otherwise),
    };
    let response = kv.txn(request).await.map_err(classify_error)?.into_inner();
    let results: Result<Vec<StepResult>, Failure> = response
        .responses
        .iter()
        .map(|op| match &op.response {
            Some(Response::ResponsePut(response)) => put_result(namespace, response),
            Some(Response::ResponseDeleteRange(response)) => delete_result(namespace, response),
            Some(Response::ResponseRange(response)) => range_result(namespace, response),
            other => Err(Failure::Malformed(format!("unexpected step response: {other:?}"))),
        })
        .collect();
    Ok(CallResult {
        revision: revision(response.header.as_ref())?,
        succeeded: response.succeeded,
        results: results?,
    })
}

fn put(namespace: Namespace, key: Key, value: u64, lease: i64) -> PutRequest {
    PutRequest {
        key: namespace.encode(key).into(),
        value: encode_value(value).into(),
        lease,
        prev_kv: true,
        ..PutRequest::default()
    }
}

fn delete(namespace: Namespace, from: Key, to: Key) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: namespace.encode(from).into(),
        range_end: namespace.encode(to).into(),
        prev_kv: true,
    }
}

fn range(namespace: Namespace, from: Key, to: Key) -> RangeRequest {
    RangeRequest {
        key: namespace.encode(from).into(),
        range_end: namespace.encode(to).into(),
        ..RangeRequest::default()
    }
}

fn operation(namespace: Namespace, step: &Step) -> RequestOp {
    RequestOp {
        request: Some(match *step {
            Step::Put { key, value, lease } => Op::RequestPut(put(namespace, key, value, lease)),
            Step::Delete { from, to } => Op::RequestDeleteRange(delete(namespace, from, to)),
            Step::Range { from, to } => Op::RequestRange(range(namespace, from, to)),
        }),
    }
}

fn compare(namespace: Namespace, guard: &Guard) -> Compare {
    let (target, union) = match guard.target {
        Target::Modified => (CompareTarget::Mod, TargetUnion::ModRevision(guard.equals)),
        Target::Version => (CompareTarget::Version, TargetUnion::Version(guard.equals)),
    };
    Compare {
        result: CompareResult::Equal.into(),
        target: target.into(),
        key: namespace.encode(guard.key).into(),
        target_union: Some(union),
        ..Compare::default()
    }
}

fn single_result(
    header: Option<&ResponseHeader>,
    result: StepResult,
) -> Result<CallResult, Failure> {
    Ok(CallResult { revision: revision(header)?, succeeded: true, results: vec![result] })
}

fn revision(header: Option<&ResponseHeader>) -> Result<i64, Failure> {
    header
        .map(|header| header.revision)
        .ok_or_else(|| Failure::Malformed("response without a header".to_owned()))
}

fn put_result(namespace: Namespace, response: &PutResponse) -> Result<StepResult, Failure> {
    Ok(StepResult::Put(
        response
            .prev_kv
            .as_ref()
            .map(|kv| entry(namespace, kv))
            .transpose()?
            .map(|(_, entry)| entry),
    ))
}

fn delete_result(
    namespace: Namespace,
    response: &DeleteRangeResponse,
) -> Result<StepResult, Failure> {
    let keys: Vec<(Key, Entry)> =
        response.prev_kvs.iter().map(|kv| entry(namespace, kv)).collect::<Result<_, _>>()?;
    if response.deleted != keys.len() as i64 {
        return Err(Failure::Malformed(format!(
            "{} deleted, but {} previous values",
            response.deleted,
            keys.len()
        )));
    }
    Ok(StepResult::Deleted(keys))
}

fn range_result(namespace: Namespace, response: &RangeResponse) -> Result<StepResult, Failure> {
    if response.more || response.count != response.kvs.len() as i64 {
        return Err(Failure::Malformed(format!(
            "range returned {} keys, with count = {} and more = {}",
            response.kvs.len(),
            response.count,
            response.more
        )));
    }
    Ok(StepResult::Ranged(
        response.kvs.iter().map(|kv| entry(namespace, kv)).collect::<Result<_, _>>()?,
    ))
}

fn classify_error(status: tonic::Status) -> Failure {
    if status.message().contains("has been compacted") {
        Failure::Compacted
    } else {
        Failure::Indeterminate
    }
}
