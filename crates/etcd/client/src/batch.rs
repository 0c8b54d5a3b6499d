//! A blocking client for tools that read and write many keys. It pipelines the requests, and
//! retries them across elections.

use crate::args::kv::prefix_end;
use crate::args::options::QuorateOptions;
use crate::connection::{Client, Policy, RpcResult, Session};
use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use clap::{Args, FromArgMatches};
use etcd_wire::pb::etcdserverpb::compare::{CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, request_op,
    response_op,
};
use futures_util::future::join_all;
use std::cell::OnceCell;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tonic::{Code, Response, Status};

/// Minimum timeout for a batch, including its retries.
const BATCH_TIMEOUT: Duration = Duration::from_secs(60);
const TOO_LARGE: &str = "etcdserver: request is too large";
const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";

pub struct BatchClient {
    client: Client,
    runtime: Runtime,
}

/// A put that applies only if the key still has `mod_revision`, which is 0 for a missing key.
pub struct GuardedPut {
    pub key: Bytes,
    pub value: Bytes,
    pub mod_revision: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PutOutcome {
    Written,
    /// Another client has changed the key.
    Conflict,
    /// The request exceeds the members' `--max-request-bytes`.
    TooLarge,
}

/// Returns the `key` and `range_end` that select a prefix.
pub fn prefix_range(prefix: &[u8]) -> (Bytes, Bytes) {
    let key = if prefix.is_empty() { vec![0] } else { prefix.to_vec() };
    (key.into(), prefix_end(prefix).into())
}

impl BatchClient {
    /// Connects with the options and the environment variables of `quorate get`.
    pub fn connect(arguments: &[String]) -> Result<BatchClient> {
        let parser = QuorateOptions::augment_args(
            clap::Command::new("quorate").no_binary_name(true).disable_help_flag(true),
        );
        let parsed = parser
            .try_get_matches_from(arguments)
            .and_then(|matches| QuorateOptions::from_arg_matches(&matches));
        let mut options = parsed.map_err(|error| {
            anyhow!("{}", error.to_string().trim_start_matches("error: ").trim_end())
        })?;
        options.apply_variables(true);

        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.context("cannot start the async runtime")?;
        let policy = options.policy().for_streams();
        let connect = async {
            let client = Client::new(&options.connection, policy)?;
            let connected = client.connect().await;
            connected.map(|()| client)
        };
        let mut client = runtime.block_on(connect)?;

        client.policy = Policy {
            timeout: policy.timeout.max(BATCH_TIMEOUT),
            retry_unreachable: true,
            ..policy
        };
        Ok(BatchClient { client, runtime })
    }

    /// The comma-separated endpoints.
    pub fn endpoints(&self) -> String {
        self.client.endpoints.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    /// Counts the keys of a range.
    pub fn count(&self, key: Bytes, range_end: Bytes) -> Result<i64> {
        let request = RangeRequest { key, range_end, count_only: true, ..Default::default() };
        Ok(self.range(&request)?.count)
    }

    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse> {
        let read = self.client.read(async |rpc| rpc.kv().range(request.clone()).await);
        Ok(self.runtime.block_on(read)?)
    }

    /// Writes each key in its own transaction, concurrently. After an error, the unconfirmed puts
    /// have no outcome.
    ///
    /// The requests fail over together, so that a lost connection costs one authentication.
    pub fn put_all(&self, puts: &[GuardedPut]) -> (Vec<Option<PutOutcome>>, Result<()>) {
        let outcomes: Vec<OnceCell<PutOutcome>> = puts.iter().map(|_| OnceCell::new()).collect();
        let result = self.runtime.block_on(self.client.read(async |session| {
            let pending: Vec<usize> =
                (0..puts.len()).filter(|&index| outcomes[index].get().is_none()).collect();
            let results = join_all(pending.iter().map(|&index| put(&session, &puts[index]))).await;

            let mut failure = None;
            for (index, result) in pending.into_iter().zip(results) {
                match result {
                    Ok(response) => _ = outcomes[index].set(response.into_inner()),
                    Err(status) => failure = Some(status),
                }
            }
            match failure {
                Some(status) => Err(status),
                None => Ok(Response::new(())),
            }
        }));
        (outcomes.into_iter().map(OnceCell::into_inner).collect(), result.map_err(Into::into))
    }
}

async fn put(session: &Session, guarded: &GuardedPut) -> RpcResult<PutOutcome> {
    let GuardedPut { key, value, mod_revision } = guarded;
    let target_union = Some(TargetUnion::ModRevision(*mod_revision));
    let write = PutRequest { key: key.clone(), value: value.clone(), ..Default::default() };
    let read = RangeRequest { key: key.clone(), ..Default::default() };
    let request = TxnRequest {
        compare: vec![Compare {
            key: key.clone(),
            target: CompareTarget::Mod.into(),
            target_union,
            ..Default::default()
        }],
        success: vec![RequestOp { request: Some(request_op::Request::RequestPut(write)) }],
        failure: vec![RequestOp { request: Some(request_op::Request::RequestRange(read)) }],
    };

    let mut response = match session.kv().txn(request).await {
        Ok(response) => response.into_inner(),
        Err(status) if status.message() == TOO_LARGE => {
            return Ok(Response::new(PutOutcome::TooLarge));
        }
        // An exceeded quota has the same code as overload, but retrying does not help.
        Err(status)
            if status.code() == Code::ResourceExhausted
                && status.message() != TOO_MANY_REQUESTS =>
        {
            return Err(Status::failed_precondition(status.message()));
        }
        Err(status) => return Err(status),
    };

    let is_written = match response.responses.pop().and_then(|op| op.response) {
        // The response to an earlier attempt may have been lost.
        Some(response_op::Response::ResponseRange(range)) => {
            range.kvs.iter().any(|kv| kv.value == *value && kv.lease == 0)
        }
        _ => response.succeeded,
    };
    Ok(Response::new(if is_written { PutOutcome::Written } else { PutOutcome::Conflict }))
}
