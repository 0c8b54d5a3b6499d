//! `KV.RangeStream`: streams a range in chunks, all at one revision.
//!
//! Each chunk is a new read that starts after the last key sent, issued once the client has received the previous chunk. Merging
//! the chunks yields the `KV.Range` response: the last one carries the header, `more` and `count` (etcd 3.7:
//! `EtcdServer.rangeStream`).

use super::streamed;
use crate::listen::caller::ContextWithCredentials;
use crate::listen::context::{mixed_up, refused};
use crate::shared::unsent::AnswerReservation;
use etcd_wire::kv;
use etcd_wire::pb::etcdserverpb as pb;
use futures_util::stream::{self, StreamExt};
use keyspace::{Answer, Query, RangeAnswer, RangeRequest, SortOrder, SortTarget, check_range};
use tonic::Status;
use tonic::codegen::BoxStream;

/// Target chunk size. A chunk ends with the key that reaches it.
const PIECE_BYTES: usize = 256 << 10;

/// Starts the stream. An invalid request fails the call before any chunk is sent.
pub(crate) async fn begin(
    port: ContextWithCredentials,
    request: RangeRequest,
) -> Result<BoxStream<pb::RangeStreamResponse>, Status> {
    check(&request)?;
    port.metrics.range();
    // Only the first chunk needs a read index: it determines the revision.
    if !request.serializable {
        port.confirm(request.bytes()).await?;
    }
    let left = if request.limit > 0 { request.limit } else { i64::MAX };
    let mut pieces = RangeStream { port, request, left, whole: None, held: AnswerReservation::default() };
    let first = pieces.next().await?;
    let rest = stream::try_unfold(pieces, async |mut pieces: RangeStream| Ok(pieces.next().await?.map(|piece| (piece, pieces))));
    Ok(Box::pin(stream::iter(first.map(Ok)).chain(rest)))
}

fn check(request: &RangeRequest) -> Result<(), Status> {
    check_range(request).map_err(refused)?;
    if request.sort_target != SortTarget::Key || request.sort_order == SortOrder::Descend {
        return Err(Status::unimplemented("RangeStream does not support custom sort orders"));
    }
    let filters = [request.min_mod_revision, request.max_mod_revision, request.min_create_revision, request.max_create_revision];
    if filters != [0; 4] {
        return Err(Status::unimplemented("RangeStream does not support revision filters"));
    }
    Ok(())
}

/// The unsent remainder of a streamed range.
struct RangeStream {
    port: ContextWithCredentials,
    /// The request, advanced to the next key.
    request: RangeRequest,
    /// Number of keys left before the limit.
    left: i64,
    /// Revision and total count, from the first chunk.
    whole: Option<RangeRevisionAndCount>,
    /// Charges the previous chunk until the next one is requested.
    held: AnswerReservation,
}

#[derive(Clone, Copy)]
struct RangeRevisionAndCount {
    revision: i64,
    count: i64,
}

impl RangeStream {
    async fn next(&mut self) -> Result<Option<pb::RangeStreamResponse>, Status> {
        self.held = AnswerReservation::default();
        if self.left == 0 {
            return Ok(None);
        }
        self.port.meter.turn(false).await?;
        let query = Query::Range(RangeRequest { limit: self.left, ..self.request.clone() });
        let (answer, held, rest) = streamed::begin(&self.port, query, PIECE_BYTES).await?;
        let is_last = rest.is_none();
        self.held = rest.map_or(held, |rest| rest.held);
        let Answer::Range(RangeAnswer { revision, kvs, more, count }) = answer else { return Err(mixed_up(&answer)) };
        let whole = *self.whole.get_or_insert(RangeRevisionAndCount { revision, count });
        self.left -= kvs.len() as i64;
        let Some(last) = kvs.last().filter(|_| !is_last) else {
            let answer = RangeAnswer { revision: whole.revision, kvs, more, count: whole.count };
            self.left = 0;
            return Ok(Some(piece(kv::range_response(self.port.header(), answer))));
        };
        self.request.key = [&last.key[..], &[0]].concat().into();
        if self.request.revision <= 0 {
            self.request.revision = whole.revision;
        }
        Ok(Some(piece(pb::RangeResponse { kvs: kvs.into_iter().map(Into::into).collect(), ..Default::default() })))
    }
}

fn piece(response: pb::RangeResponse) -> pb::RangeStreamResponse {
    pb::RangeStreamResponse { range_response: Some(response) }
}
