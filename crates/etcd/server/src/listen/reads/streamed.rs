//! Streams a response with any number of keys through a bounded buffer, for reads and writes and on
//! every transport.
//!
//! Up to 8 MiB of keys are read at once. The rest is read in chunks, on background threads, as the
//! client receives it. A transport chooses the [`Format`] and provides the [`ChunkSink`].

mod json;
mod protobuf;

use crate::budget::{Budget, Reservation};
use crate::listen::access::OngoingAccess;
use crate::listen::caller::CallerContext;
use crate::listen::context::ClientServiceContext;
use crate::listen::context::keyspace_error_status;
use crate::listen::limits::SMALL_MESSAGE_BYTES;
use crate::shared::views::{BorrowedView, ReadView};
use crate::shared::workers::offload_if;
use bytes::Bytes;
use etcd_wire::transcode::MessageType;
use keyspace::{KeyValue, KeyspaceResponse, Query, RangeCursor};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Status;

/// Approximate maximum of the bytes read up front. Smaller responses are not streamed.
pub(crate) const FIRST_BYTES: usize = 8 << 20;
const CHUNK_BYTES: usize = 512 << 10;
/// Size of a chunk while memory is scarce.
const SCARCE_CHUNK_BYTES: usize = 32 << 10;
/// How long a response keeps its old view after it finds its revision compacted. Meanwhile it holds
/// the space of replaced segments.
const STALE_VIEW_TIMEOUT: Duration = Duration::from_secs(60);

/// A response with its first keys. If more remain, `UnreadKeys` holds the reservation.
pub(crate) type StartedResponse = (KeyspaceResponse, Option<Reservation>, Option<UnreadKeys>);

/// The keys of a response that have not been read yet.
pub(crate) struct UnreadKeys {
    pub(crate) view: Arc<ReadView>,
    /// One cursor per key list in the response. At least one is unfinished.
    pub(crate) cursors: Vec<RangeCursor>,
    /// Covers the cursors and the response's first keys.
    pub(crate) reservation: Reservation,
    /// Whether the response is to a write, which the client cannot request again.
    pub(crate) is_write: bool,
    /// Absent for the response to a write.
    pub(crate) access: Option<Box<ReadAccess>>,
}

/// A query whose remaining keys are sent only while the caller may run it.
pub(crate) struct ReadAccess {
    access: OngoingAccess,
    query: Query,
}

impl ReadAccess {
    pub(crate) fn check(&mut self) -> Result<(), Status> {
        self.access.check_after_change(&self.query)
    }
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
    /// Waits until the transport has accepted the chunk. Returns false if the client has
    /// disconnected.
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
    /// The memory of `parts`. A transaction may have a hundred thousand.
    parts_bytes: usize,
    /// The oldest revision that any part needs.
    oldest_revision: i64,
    /// Whether the first part is the remainder of a split part.
    is_split: bool,
    encode: EncodeKeys,
    is_write: bool,
    access: Option<Box<ReadAccess>>,
    /// Covers the parts, and the chunk that is being sent.
    reservation: Reservation,
}

/// Runs a query against local state, reading about `first_bytes` of its keys.
///
/// Only the read reveals the size of its response. If that is not admitted, the keys are dropped,
/// and read again when it is.
pub(crate) async fn begin(
    ctx: &CallerContext,
    query: Query,
    first_bytes: usize,
) -> Result<StartedResponse, Status> {
    let query = Arc::new(ctx.query_with_identity(query).await?);
    let mut admitted = None;
    let mut first = loop {
        let responses = ctx.budgets.responses.clone();
        let attempt = ctx.read_on_worker(query.clone(), move |view, query| {
            let (response, cursors) = view
                .begin_chunked(query, limit_read_bytes(first_bytes, &responses))
                .map_err(keyspace_error_status)?;
            let reservation =
                reserve_response(&responses, admitted, started_bytes(&response, &cursors));
            Ok(reservation
                .map(|reservation| started_response(response, cursors, view, reservation, false)))
        });
        match attempt.await? {
            Ok(first) => break first,
            Err(bytes) => admitted = Some(ctx.budgets.responses.reserve(bytes).await),
        }
    };

    let query = match Arc::unwrap_or_clone(query) {
        Query::AsUser { query, .. } => *query,
        anonymous => ctx.reject_if_auth_enabled().await.map(|()| anonymous)?,
    };
    if let (_, _, Some(rest)) = &mut first {
        rest.access = Some(Box::new(ReadAccess { access: OngoingAccess::new(ctx), query }));
    }
    Ok(first)
}

/// The reservation for a response of `bytes` that has been read, or else the bytes to wait for. A
/// second attempt is `admitted`.
pub(crate) fn reserve_response(
    responses: &Budget,
    admitted: Option<Reservation>,
    bytes: usize,
) -> Result<Reservation, usize> {
    let mut reservation =
        admitted.or_else(|| try_reserve_response(responses, bytes)).ok_or(bytes)?;
    reservation.resize(bytes);
    Ok(reservation)
}

/// A small response passes the stalled streams of its own connection.
pub(super) fn try_reserve_response(responses: &Budget, bytes: usize) -> Option<Reservation> {
    let headroom = if bytes <= SMALL_MESSAGE_BYTES { responses.limit() / 2 } else { 0 };
    responses.admits_with_headroom(bytes, headroom).then(|| responses.charge(bytes))
}

/// Lowers the bytes to read at once as the memory fills, so that slow clients leave room for
/// responses that cannot be divided.
pub(super) fn limit_read_bytes(bytes: usize, responses: &Budget) -> usize {
    let room = responses.room();
    bytes.min(if room > responses.limit() / 8 {
        CHUNK_BYTES.max(room / 32)
    } else {
        SCARCE_CHUNK_BYTES
    })
}

/// The memory of a response with its first keys.
pub(super) fn started_bytes(response: &KeyspaceResponse, cursors: &[RangeCursor]) -> usize {
    response.bytes()
        + cursors.iter().filter(|cursor| !cursor.is_done()).map(RangeCursor::bytes).sum::<usize>()
}

/// Retains the view if keys remain.
pub(super) fn started_response(
    response: KeyspaceResponse,
    cursors: Vec<RangeCursor>,
    view: Arc<ReadView>,
    reservation: Reservation,
    is_write: bool,
) -> StartedResponse {
    if cursors.iter().all(RangeCursor::is_done) {
        return (response, Some(reservation), None);
    }
    (response, None, Some(UnreadKeys { view, cursors, reservation, is_write, access: None }))
}

/// Awaits `progress`. Releases the view if that takes longer than `timeout`.
pub(super) async fn release_if_stalled<T>(
    view: &mut Option<Arc<ReadView>>,
    timeout: Duration,
    progress: impl Future<Output = T>,
) -> T {
    let mut progress = pin!(progress);
    if let Ok(result) = tokio::time::timeout(timeout, &mut progress).await {
        return result;
    }
    *view = None;
    progress.await
}

/// The error for an applied write whose response cannot be completed. A standard etcd error would
/// imply that the write was rejected.
pub(crate) fn incomplete_response(cause: &Status) -> Status {
    Status::unknown(format!(
        "quorate: the request was applied, but its response is incomplete ({})",
        cause.message()
    ))
}

impl PartialResponse {
    /// Encodes everything except the unread keys.
    pub(crate) async fn encode(
        self,
        ctx: &ClientServiceContext,
        format: Format,
    ) -> Result<StreamedResponse, Status> {
        let is_write = self.rest.is_write;
        let header = ctx.header();
        let response = match format {
            Format::Grpc => protobuf::lay_out(ctx, self).await,
            Format::Json(kind) => offload_if(true, move || json::lay_out(header, self, kind)).await,
        };
        response.map_err(|error| if is_write { incomplete_response(&error) } else { error })
    }
}

impl StreamedResponse {
    /// `rest.cursors` is ignored: `parts` holds them.
    fn new(
        rest: UnreadKeys,
        parts: Vec<ResponsePart>,
        encode: EncodeKeys,
        message_bytes: usize,
    ) -> Self {
        let UnreadKeys { view, reservation, is_write, access, .. } = rest;
        let revisions = parts.iter().filter_map(|part| match part {
            ResponsePart::Keys(cursor) => Some(cursor.oldest_revision()),
            ResponsePart::Encoded(_) => None,
        });
        StreamedResponse {
            oldest_revision: revisions.min().expect("a streamed response has unread keys"),
            parts_bytes: parts.iter().map(ResponsePart::bytes).sum(),
            message_bytes,
            view: Some(view),
            outdated_since: None,
            parts: parts.into(),
            is_split: false,
            encode,
            is_write,
            access,
            reservation,
        }
    }

    /// Sends all chunks. After an error the response is incomplete.
    pub(crate) async fn send(
        mut self,
        ctx: &ClientServiceContext,
        sink: &mut impl ChunkSink,
    ) -> Result<(), Status> {
        while let Some(chunk) = self
            .read_next(ctx)
            .await
            .map_err(|error| if self.is_write { incomplete_response(&error) } else { error })?
        {
            let timeout = ctx.config.response_stall_timeout;
            if !release_if_stalled(&mut self.view, timeout, sink.send_chunk(chunk)).await {
                break;
            }
        }
        Ok(())
    }

    async fn read_next(&mut self, ctx: &ClientServiceContext) -> Result<Option<Bytes>, Status> {
        if let Some(access) = &mut self.access {
            access.check()?;
        }

        // The remainder of a split part pins the whole allocation, and the next chunk takes the
        // place of the previous one.
        let is_split = std::mem::take(&mut self.is_split);
        if !is_split && matches!(self.parts.front(), Some(ResponsePart::Encoded(_))) {
            self.reservation.resize(self.parts_bytes);
        }

        let part = self.parts.pop_front().inspect(|part| self.parts_bytes -= part.bytes());
        let mut cursor = match part {
            None => return Ok(None),
            Some(ResponsePart::Encoded(mut bytes)) => {
                // The stall timeout is per chunk, so never give a slow client more than one chunk
                // at a time.
                self.is_split = bytes.len() > CHUNK_BYTES;
                if self.is_split {
                    self.put_back(ResponsePart::Encoded(bytes.split_off(CHUNK_BYTES)));
                }
                return Ok(Some(bytes));
            }
            Some(ResponsePart::Keys(cursor)) => cursor,
        };

        let view = self.view_for(ctx, &cursor).await?;
        let encode = self.encode;
        let bytes = limit_read_bytes(CHUNK_BYTES, &ctx.budgets.responses);
        let next = ctx.workers.background.run(move || {
            let chunk = encode(
                view.next_chunk(&mut cursor, bytes).map_err(keyspace_error_status)?,
                &cursor,
            );
            Ok::<_, Status>((chunk, cursor))
        });
        let (chunk, cursor) = next.await?;

        if !cursor.is_done() {
            self.put_back(ResponsePart::Keys(cursor));
        }
        self.reservation.resize(self.parts_bytes + chunk.len());
        Ok(Some(chunk))
    }

    fn put_back(&mut self, part: ResponsePart) {
        self.parts_bytes += part.bytes();
        self.parts.push_front(part);
    }

    /// The view for the next chunk. Prefers the newest view if it has all needed revisions, so that
    /// older views are released.
    async fn view_for(
        &mut self,
        ctx: &ClientServiceContext,
        cursor: &RangeCursor,
    ) -> Result<Arc<ReadView>, Status> {
        // Later ranges of a transaction may be at older revisions.
        let oldest = self.oldest_revision;
        let has_all = |view: &ReadView| view.can_resume(cursor) && view.has_revision(oldest);
        let view = match (ctx.views.get().map(BorrowedView::into_owned), self.view.take()) {
            (Some(newest), _) if has_all(&newest) => newest,
            (None, Some(current)) => current,
            (_, Some(current))
                if self.outdated_since.get_or_insert_with(Instant::now).elapsed()
                    < STALE_VIEW_TIMEOUT =>
            {
                current
            }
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
    use replica::FairShare;

    #[test]
    fn small_response_passes_the_stalled_stream_of_its_connection() {
        let responses = Budget::new(FairShare::bytes(64 << 20, 0));
        let _unread = [responses.charge(1 << 20), responses.for_new_connection().charge(69 << 20)];
        assert!(
            try_reserve_response(&responses, 100).is_some()
                && try_reserve_response(&responses, 100_000).is_none()
        );
    }

    #[test]
    fn slow_readers_of_ranges_leave_room_for_a_large_value() {
        assert_eq!(
            limit_read_bytes(FIRST_BYTES, &Budget::new(FairShare::bytes(512 << 20, 0))),
            FIRST_BYTES
        );
        let responses = Budget::new(FairShare::bytes(64 << 20, 0));
        let _unread = [(); 300].map(|()| {
            responses.for_new_connection().charge(limit_read_bytes(FIRST_BYTES, &responses))
        });
        assert!(responses.admits(2 << 20));
    }
}
