//! Streams a response with any number of keys through a bounded buffer, for reads and writes and on every transport.
//!
//! Up to 8 MiB of keys are read at once. The rest is read in chunks, on background threads, as the client receives it. A transport
//! chooses the [`Format`] and provides the [`ChunkSink`].

mod json;
mod protobuf;

use super::check_read;
use crate::listen::caller::CallerContext;
use crate::listen::context::ClientServiceContext;
use crate::shared::unsent::{ResponseReservation, UnsentResponses};
use crate::shared::views::{BorrowedView, ReadView};
use crate::shared::workers::offload_if;
use bytes::Bytes;
use consensus::StateMachine;
use etcd_wire::transcode::MessageType;
use keyspace::{KeyValue, Keyspace, KeyspaceResponse, Query, RangeCursor};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Status;

/// Approximate maximum of the bytes read up front. Smaller responses are not streamed.
pub(crate) const FIRST_BYTES: usize = 8 << 20;
const CHUNK_BYTES: usize = 512 << 10;
/// Time that a client may take to receive a chunk before its view is released. The call then fails if its revision is compacted
/// before the client resumes.
const READ_STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Like [`READ_STALL_TIMEOUT`], for the response to a write.
const WRITE_STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a response keeps its old view after it finds its revision compacted. Meanwhile the data file cannot reuse freed pages.
const STALE_VIEW_TIMEOUT: Duration = Duration::from_secs(60);

/// A response with its first keys. If more remain, `UnreadKeys` holds the reservation.
pub(crate) type StartedResponse = (KeyspaceResponse, ResponseReservation, Option<UnreadKeys>);

/// The keys of a response that have not been read yet.
pub(crate) struct UnreadKeys {
    pub(crate) view: Arc<ReadView>,
    /// One cursor per key list in the response. At least one is unfinished.
    pub(crate) cursors: Vec<RangeCursor>,
    /// Covers the cursors and the response's first keys.
    pub(crate) reservation: ResponseReservation,
    /// Whether the response is to a write, which the client cannot request again.
    pub(crate) is_write: bool,
}

/// A response of which only the first keys have been read.
pub(crate) struct PartialResponse {
    pub(super) first: KeyspaceResponse,
    pub(super) rest: UnreadKeys,
}

/// The wire format of a streamed response.
#[derive(Clone, Copy)]
pub(crate) enum Format {
    Grpc,
    Json(&'static MessageType),
}

/// The destination of a streamed response.
pub(crate) trait ChunkSink {
    /// Waits until the transport has accepted the chunk. Returns false if the client has disconnected.
    fn send_chunk(&mut self, chunk: Bytes) -> impl Future<Output = bool> + Send;
}

/// A segment of a streamed response: encoded bytes, or keys still to be read.
enum ResponsePart {
    Encoded(Bytes),
    Keys(RangeCursor),
}

/// Encodes one chunk of keys. The cursor is positioned after the chunk.
type EncodeKeys = fn(Vec<KeyValue>, &RangeCursor) -> Bytes;

/// A large response, produced one chunk at a time.
pub(crate) struct StreamedResponse {
    /// Size of the gRPC message, for metrics. For JSON it covers only the first keys.
    pub(crate) message_bytes: usize,
    view: Option<Arc<ReadView>>,
    outdated_since: Option<Instant>,
    parts: VecDeque<ResponsePart>,
    /// Whether the first part is the remainder of a split part.
    is_split: bool,
    encode: EncodeKeys,
    is_write: bool,
    parts_reservation: ResponseReservation,
    /// Covers the most recently read chunk.
    chunk_reservation: ResponseReservation,
}

/// Runs a query against local state, reading about `first_bytes` of its keys.
pub(crate) async fn begin(ctx: &CallerContext, query: Query, first_bytes: usize) -> Result<StartedResponse, Status> {
    let bytes = <Keyspace>::query_bytes(&query);
    let query = ctx.query_with_identity(query).await?;
    let has_identity = matches!(query, Query::AsUser { .. });
    let pool = ctx.workers.for_query(&query);
    let first = ctx.read_on_worker(pool, ctx.view().await?.into_owned(), bytes, move |view, unsent| {
        let (response, cursors) = check_read(&view, view.begin_chunked(&query, limit_first_bytes(first_bytes, unsent)))?;
        Ok(started_response(response, cursors, view, unsent, false))
    });
    let first = first.await?;
    if !has_identity {
        ctx.reject_if_auth_enabled().await?;
    }
    Ok(first)
}

/// Lowers the bytes to read up front, so that a few slow clients cannot fill the budget and block small reads.
pub(super) fn limit_first_bytes(bytes: usize, unsent: &UnsentResponses) -> usize {
    bytes.min(if unsent.has_capacity() { CHUNK_BYTES.max(unsent.limit() / 16) } else { CHUNK_BYTES })
}

/// Reserves memory for the keys read so far, and retains the view if more remain.
pub(crate) fn started_response(
    response: KeyspaceResponse,
    cursors: Vec<RangeCursor>,
    view: Arc<ReadView>,
    unsent: &UnsentResponses,
    is_write: bool,
) -> StartedResponse {
    if cursors.iter().all(RangeCursor::is_done) {
        let reservation = ResponseReservation::of(unsent, response.bytes());
        return (response, reservation, None);
    }
    let reservation = ResponseReservation::of(unsent, response.bytes() + cursors.iter().map(RangeCursor::bytes).sum::<usize>());
    (response, ResponseReservation::none(), Some(UnreadKeys { view, cursors, reservation, is_write }))
}

/// The error for an applied write whose response cannot be completed. A standard etcd error would imply that the write was
/// rejected.
pub(crate) fn incomplete_response(cause: &Status) -> Status {
    Status::unknown(format!("quorate: the request was applied, but its response is incomplete ({})", cause.message()))
}

impl PartialResponse {
    /// Encodes everything except the unread keys.
    pub(crate) async fn encode(self, ctx: &ClientServiceContext, format: Format) -> Result<StreamedResponse, Status> {
        let (is_write, header) = (self.rest.is_write, ctx.header());
        let response = match format {
            Format::Grpc => protobuf::lay_out(ctx, self).await,
            Format::Json(kind) => offload_if(true, move || json::lay_out(header, self, kind)).await,
        };
        response.map_err(|error| if is_write { incomplete_response(&error) } else { error })
    }
}

impl StreamedResponse {
    /// `rest.cursors` is ignored: `parts` holds them. `rest.reservation` covers the parts until the first call to `read_next`.
    fn new(rest: UnreadKeys, parts: Vec<ResponsePart>, encode: EncodeKeys, message_bytes: usize) -> Self {
        let UnreadKeys { view, reservation, is_write, .. } = rest;
        let chunk_reservation = ResponseReservation::none();
        StreamedResponse {
            message_bytes,
            view: Some(view),
            outdated_since: None,
            parts: parts.into(),
            is_split: false,
            encode,
            is_write,
            parts_reservation: reservation,
            chunk_reservation,
        }
    }

    /// Sends all chunks. After an error the response is incomplete.
    pub(crate) async fn send(mut self, ctx: &ClientServiceContext, sink: &mut impl ChunkSink) -> Result<(), Status> {
        while let Some(chunk) =
            self.read_next(ctx).await.map_err(|error| if self.is_write { incomplete_response(&error) } else { error })?
        {
            if !self.wait_for_client(sink.send_chunk(chunk)).await {
                break;
            }
        }
        Ok(())
    }

    async fn read_next(&mut self, ctx: &ClientServiceContext) -> Result<Option<Bytes>, Status> {
        self.chunk_reservation = ResponseReservation::none();
        // The remainder of a split part pins the whole allocation, so keep its reservation.
        if !std::mem::take(&mut self.is_split) {
            self.parts_reservation =
                ResponseReservation::of(&ctx.budgets.unsent, self.parts.iter().map(ResponsePart::bytes).sum());
        }
        let mut cursor = match self.parts.pop_front() {
            None => return Ok(None),
            Some(ResponsePart::Encoded(mut bytes)) => {
                // The stall timeout is per chunk, so never give a slow client more than one chunk at a time.
                self.is_split = bytes.len() > CHUNK_BYTES;
                if self.is_split {
                    self.parts.push_front(ResponsePart::Encoded(bytes.split_off(CHUNK_BYTES)));
                }
                return Ok(Some(bytes));
            }
            Some(ResponsePart::Keys(cursor)) => cursor,
        };
        let (view, unsent, encode) = (self.view_for(ctx, &cursor).await?, ctx.budgets.unsent.clone(), self.encode);
        // The chunk replaces the previous one, so a response that has begun needs no further admission.
        let next = ctx.workers.background.run(move || {
            let chunk = encode(check_read(&view, view.next_chunk(&mut cursor, CHUNK_BYTES))?, &cursor);
            Ok::<_, Status>((ResponseReservation::of(&unsent, chunk.len()), chunk, cursor))
        });
        let (reservation, chunk, cursor) = next.await?;
        self.chunk_reservation = reservation;
        if !cursor.is_done() {
            self.parts.push_front(ResponsePart::Keys(cursor));
        }
        Ok(Some(chunk))
    }

    /// Waits until a chunk is sent. Releases the view if the client stalls.
    async fn wait_for_client<T>(&mut self, sent: impl Future<Output = T>) -> T {
        let mut sent = pin!(sent);
        let timeout = if self.is_write { WRITE_STALL_TIMEOUT } else { READ_STALL_TIMEOUT };
        if let Ok(result) = tokio::time::timeout(timeout, &mut sent).await {
            return result;
        }
        self.view = None;
        sent.await
    }

    /// The view for the next chunk. Prefers the newest view if it has all needed revisions, so that older views are released.
    async fn view_for(&mut self, ctx: &ClientServiceContext, cursor: &RangeCursor) -> Result<Arc<ReadView>, Status> {
        // Later ranges of a transaction may be at older revisions.
        let has_all = |view: &ReadView| {
            view.can_resume(cursor)
                && self.parts.iter().all(|part| !matches!(part, ResponsePart::Keys(later) if !view.can_resume(later)))
        };
        let view = match (ctx.views.get().map(BorrowedView::into_owned), self.view.take()) {
            (Some(newest), _) if has_all(&newest) => newest,
            (None, Some(current)) => current,
            (_, Some(current)) if self.outdated_since.get_or_insert_with(Instant::now).elapsed() < STALE_VIEW_TIMEOUT => current,
            _ => ctx.view().await?.into_owned(),
        };
        Ok(self.view.insert(view).clone())
    }
}

impl ResponsePart {
    /// Size in memory.
    fn bytes(&self) -> usize {
        match self {
            ResponsePart::Encoded(bytes) => bytes.len(),
            ResponsePart::Keys(cursor) => cursor.bytes(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_readers_leave_room_for_small_reads() {
        assert_eq!(limit_first_bytes(FIRST_BYTES, &UnsentResponses::new(512 << 20)), FIRST_BYTES);
        let unsent = UnsentResponses::new(16 << 20);
        let _unread = [(); 40].map(|()| unsent.reserve(limit_first_bytes(FIRST_BYTES, &unsent)));
        assert!(!unsent.is_full());
    }
}
