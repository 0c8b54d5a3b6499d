//! Reads and watches the mirrored prefix of either cluster. The rest of the mirror handles keys
//! without their prefix.

use crate::args::kv::KeyRangeArgs;
use crate::connection::watcher::cancel_reason;
use crate::connection::{Client, Session, describe, until_available};
use crate::error::{Error, Result};
use crate::output::Response;
use bytes::Bytes;
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::watch_create_request::FilterType;
use etcd_wire::pb::etcdserverpb::{
    RangeRequest, TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse,
};
use etcd_wire::pb::mvccpb::KeyValue;
use indicatif::{ProgressBar, ProgressFinish};
use std::cell::Cell;
use std::ops::Bound;
use std::rc::Rc;
use tokio::time::Instant;
use tonic::Status;

/// Maximum number of keys in one read.
const PAGE_KEYS: i64 = 1000;
const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";

pub(super) struct Cluster {
    pub(super) prefix: Bytes,
    client: Client,
    /// The time of the latest response from either cluster.
    last_response: Rc<Cell<Instant>>,
}

/// The position in a pass over all keys, and its progress bar.
pub(super) struct Scan {
    /// The revision of the next page; 0 means the latest.
    pub(super) revision: i64,
    /// The start of the next page, or `None` after the last one.
    start: Option<Bound<Bytes>>,
    bar: ProgressBar,
}

/// All keys within `bounds`, in order.
pub(super) struct Page {
    pub(super) pairs: Vec<KeyValue>,
    pub(super) bounds: (Bound<Bytes>, Bound<Bytes>),
    pub(super) revision: i64,
}

/// A watch that ends with its connection.
pub(super) struct Watch {
    responses: Streaming<WatchResponse>,
    /// The member's revision when it created the watch.
    created_revision: i64,
    end_reason: Option<String>,
    /// Keeps the connection open.
    _session: Session,
}

impl Cluster {
    pub(super) fn new(client: Client, prefix: Bytes, last_response: Rc<Cell<Instant>>) -> Cluster {
        Cluster { client, prefix, last_response }
    }

    /// Makes the next request select a member again.
    pub(super) fn reconnect(&mut self) {
        self.client = self.client.starting_at(0);
    }

    pub(super) fn with_prefix(&self, key: &[u8]) -> Bytes {
        [&self.prefix[..], key].concat().into()
    }

    pub(super) fn without_prefix(&self, key: &Bytes) -> Bytes {
        key.slice(self.prefix.len().min(key.len())..)
    }

    pub(super) async fn next_page(&self, scan: &mut Scan) -> Result<Option<Page>> {
        let Some(start) = scan.start.clone() else {
            scan.bar.finish_and_clear();
            return Ok(None);
        };
        let (mut key, range_end) = KeyRangeArgs::of_prefix(&self.prefix).bounds();
        if let Bound::Excluded(last) = &start {
            key = self.with_prefix(&[&last[..], b"\0"].concat());
        }
        let revision = scan.revision;
        let request =
            RangeRequest { key, range_end, revision, limit: PAGE_KEYS, ..Default::default() };
        let read =
            async || self.client.read(async |rpc| rpc.kv().range(request.clone()).await).await;
        let response = self.retry(read).await?;

        scan.bar.set_length(scan.bar.position() + response.count.unsigned_abs());
        scan.bar.inc(response.kvs.len() as u64);
        let revision = if revision == 0 { response.header().revision } else { revision };
        let mut pairs = response.kvs;
        pairs.iter_mut().for_each(|kv| kv.key = self.without_prefix(&kv.key));
        let last = pairs.last().filter(|_| response.more).map(|kv| kv.key.clone());
        scan.start = last.clone().map(Bound::Excluded);
        let bounds = (start, last.map_or(Bound::Unbounded, Bound::Included));
        Ok(Some(Page { pairs, bounds, revision }))
    }

    /// Sends a transaction. After an unknown outcome, it is repeated only if `is_repeatable`.
    pub(super) async fn txn(
        &self,
        request: &TxnRequest,
        is_repeatable: bool,
    ) -> Result<TxnResponse> {
        let send = async |rpc: Session| rpc.kv().txn(request.clone()).await;
        self.retry(async || {
            if is_repeatable {
                self.client.read(&send).await
            } else {
                self.client.write(&send).await
            }
        })
        .await
    }

    pub(super) async fn watch(&self, start_revision: i64) -> Result<Watch> {
        self.open_watch(WatchCreateRequest { start_revision, ..Default::default() }).await
    }

    /// Opens a watch without events, whose end shows that the connection was lost.
    pub(super) async fn watch_connection(&self) -> Result<Watch> {
        let filters = vec![FilterType::Noput.into(), FilterType::Nodelete.into()];
        self.open_watch(WatchCreateRequest { filters, ..Default::default() }).await
    }

    async fn open_watch(&self, mut request: WatchCreateRequest) -> Result<Watch> {
        (request.key, request.range_end) = KeyRangeArgs::of_prefix(&self.prefix).bounds();
        let open = async |rpc: Session| {
            let mut responses = rpc.watch_once(request.clone()).await?;
            let created = responses.message().await?;
            let created = created.ok_or_else(|| Status::unavailable("the stream ended early"))?;
            Ok(tonic::Response::new(Watch {
                responses,
                created_revision: created.header().revision,
                end_reason: created.canceled.then(|| cancel_reason(&created).to_owned()),
                _session: rpc,
            }))
        };
        self.retry(async || self.client.read(&open).await).await
    }

    /// Waits for an unavailable or overloaded cluster.
    async fn retry<T>(&self, request: impl AsyncFn() -> Result<T>) -> Result<T> {
        let result = until_available(async || {
            request().await.map_err(|error| Error {
                is_retryable: error.is_retryable || error.message == TOO_MANY_REQUESTS,
                ..error
            })
        })
        .await;
        self.last_response.set(Instant::now());
        result
    }
}

impl Scan {
    pub(super) fn at(revision: i64) -> Scan {
        let bar = ProgressBar::no_length().with_finish(ProgressFinish::AndClear);
        Scan { revision, start: Some(Bound::Unbounded), bar }
    }
}

impl Watch {
    /// Ends the watch if its member has not reached `revision`, as after a restore.
    pub(super) fn unless_before(mut self, revision: i64) -> Watch {
        if self.created_revision < revision {
            self.end_reason.get_or_insert_with(|| "the revision has decreased".to_owned());
        }
        self
    }

    /// Returns whole revisions, or the reason for the end of the watch. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<WatchResponse, String> {
        if let Some(reason) = &self.end_reason {
            return Err(reason.clone());
        }
        match self.responses.message().await {
            Ok(Some(response)) if response.canceled => Err(cancel_reason(&response).to_owned()),
            Ok(Some(response)) => Ok(response),
            Ok(None) => Err("the member closed the stream".to_owned()),
            Err(status) => Err(describe(&status)),
        }
    }

    /// Waits for the end of the watch, and returns the reason. Cancel safe.
    pub(super) async fn end(&mut self) -> String {
        loop {
            if let Err(reason) = self.next().await {
                return reason;
            }
        }
    }
}
