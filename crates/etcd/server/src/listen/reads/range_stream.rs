//! `KV.RangeStream`: streams a range in chunks, all at one revision.
//!
//! Each chunk is read from the newest view, once the client has received the previous chunk.
//! Merging the chunks yields the `KV.Range` response: the last one carries the header, `more` and
//! `count` (etcd 3.7: `EtcdServer.rangeStream`).

use super::streamed::{self, ReadAccess};
use crate::budget::Reservation;
use crate::listen::caller::CallerContext;
use crate::listen::context::keyspace_error_status;
use crate::listen::context::unexpected_response;
use crate::listen::limits::retry::wait_for_capacity;
use etcd_wire::kv;
use etcd_wire::pb::etcdserverpb as pb;
use futures_util::stream::{self, StreamExt};
use keyspace::{
    KeyValue, KeyspaceResponse, Query, RangeCursor, RangeRequest, RangeResult, SortOrder,
    SortTarget,
};
use std::mem::take;
use std::time::Instant;
use tonic::Status;
use tonic::codegen::BoxStream;

/// Target chunk size. A chunk ends with the key that reaches it.
const CHUNK_BYTES: usize = 256 << 10;

/// Starts the stream. An unsupported request fails the call before any chunk is sent.
pub(crate) async fn begin(
    ctx: CallerContext,
    request: RangeRequest,
) -> Result<BoxStream<pb::RangeStreamResponse>, Status> {
    check(&request)?;
    ctx.metrics.range();
    // Only the first chunk needs a read index: it determines the revision.
    if !request.serializable {
        wait_for_capacity(|| ctx.wait_read_index()).await?;
    }

    let query = Query::Range(request);
    let started = Instant::now();
    let read = wait_for_capacity(|| streamed::begin(&ctx, query.clone(), CHUNK_BYTES)).await;
    ctx.metrics.record_range_duration(started.elapsed(), read.is_ok());
    let (response, reservation, mut rest) = read?;
    let access = rest.as_mut().and_then(|rest| rest.access.take());
    let KeyspaceResponse::Range(mut summary) = response else {
        return Err(unexpected_response(&response));
    };
    let (cursor, reservation) =
        rest.map_or((None, reservation), |mut rest| (rest.cursors.pop(), Some(rest.reservation)));
    let reservation = reservation.expect("a read is charged");

    let kvs = take(&mut summary.kvs);
    let chunks = RangeStream { ctx, access, cursor, summary, reservation };
    let first = chunks.chunk(kvs);
    let rest = stream::try_unfold(chunks, async |mut chunks: RangeStream| {
        Ok(chunks.next().await?.map(|chunk| (chunk, chunks)))
    });
    Ok(Box::pin(stream::iter([Ok(first)]).chain(rest)))
}

fn check(request: &RangeRequest) -> Result<(), Status> {
    // A sort target without an order is accepted, although it sorts (etcd: IsDefaultOrdering).
    if !matches!(
        (request.sort_order, request.sort_target),
        (SortOrder::None, _) | (SortOrder::Ascend, SortTarget::Key)
    ) {
        return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
    }
    let filters = [
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    ];
    if filters != [0; 4] {
        return Err(Status::unimplemented("RangeStream does not support revision filters"));
    }
    Ok(())
}

/// The unsent remainder of a streamed range.
struct RangeStream {
    ctx: CallerContext,
    access: Option<Box<ReadAccess>>,
    /// `None` once all keys have been read.
    cursor: Option<RangeCursor>,
    /// The response without its keys.
    summary: RangeResult,
    /// Covers the cursor, and the previous chunk until the next one has been read.
    reservation: Reservation,
}

impl RangeStream {
    async fn next(&mut self) -> Result<Option<pb::RangeStreamResponse>, Status> {
        let Some(mut cursor) = self.cursor.take() else { return Ok(None) };
        if let Some(access) = &mut self.access {
            access.check()?;
        }

        let view = self.ctx.view().await?.into_owned();
        let started = Instant::now();
        // The chunk replaces the previous one, so it needs no further admission.
        let bytes = streamed::limit_read_bytes(CHUNK_BYTES, &self.ctx.budgets.responses);
        let read = self.ctx.workers.background.run(move || {
            let kvs = view.next_chunk(&mut cursor, bytes).map_err(keyspace_error_status)?;
            Ok::<_, Status>((RangeResult { kvs, ..RangeResult::default() }, cursor))
        });
        let read = read.await;
        self.ctx.metrics.record_range_duration(started.elapsed(), read.is_ok());

        let (keys, cursor) = read?;
        self.reservation.resize(keys.bytes() + cursor.bytes());
        self.cursor = Some(cursor).filter(|cursor| !cursor.is_done());
        Ok(Some(self.chunk(keys.kvs)))
    }

    fn chunk(&self, kvs: Vec<KeyValue>) -> pb::RangeStreamResponse {
        let response = match self.cursor {
            Some(_) => pb::RangeResponse {
                kvs: kvs.into_iter().map(Into::into).collect(),
                ..Default::default()
            },
            None => kv::range_response(self.ctx.header(), RangeResult { kvs, ..self.summary }),
        };
        pb::RangeStreamResponse { range_response: Some(response) }
    }
}
