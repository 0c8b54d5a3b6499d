//! Streams a response with any number of keys through a bounded buffer, for reads and writes and on every transport.
//!
//! The first 8 MiB of keys are read at once. The rest is read in chunks, on background threads, as the client receives it. A transport
//! chooses the [`Format`] and provides the [`ChunkSink`].

mod json;
mod protobuf;

use super::checked;
use crate::listen::caller::ContextWithCredentials;
use crate::listen::context::ClientServiceContext;
use crate::listen::limits::too_many;
use crate::shared::unsent::{AnswerReservation, UnreadAnswers};
use crate::shared::views::{BorrowedView, ReadView};
use crate::shared::workers::make;
use bytes::Bytes;
use consensus::StateMachine;
use etcd_wire::transcode::MessageType;
use keyspace::{Answer, KeyValue, Keyspace, Query, RangeCursor};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Status;

/// Approximate number of bytes read up front. Smaller responses are not streamed.
pub(crate) const FIRST_BYTES: usize = 8 << 20;
pub(crate) const PIECE_BYTES: usize = 512 << 10;
/// Time that a client may take to receive a chunk before its view is released. The call then fails if its revision is compacted
/// before the client resumes.
const PATIENCE: Duration = Duration::from_secs(5);
/// Like [`READ_STALL_TIMEOUT`], for the response to a write.
const APPLIED_PATIENCE: Duration = Duration::from_secs(60);
/// How long a response keeps its old view after it finds its revision compacted. Meanwhile the data file cannot reuse freed pages.
const OUTDATED_MAX: Duration = Duration::from_secs(60);

/// A response with its first keys. If more remain, `UnreadKeys` holds the reservation.
pub(crate) type BegunAnswer = (Answer, AnswerReservation, Option<UnreadKeys>);

/// The keys of a response that have not been read yet.
pub(crate) struct UnreadKeys {
    pub(crate) view: Arc<ReadView>,
    /// One cursor per key list in the response. At least one is unfinished.
    pub(crate) cursors: Vec<RangeCursor>,
    /// Covers the cursors and the response's first keys.
    pub(crate) held: AnswerReservation,
    /// Whether the response is to a write, which the client cannot request again.
    pub(crate) is_of_write: bool,
}

/// A response of which only the first keys have been read.
pub(crate) struct PartialResponse {
    pub(super) first: Answer,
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
    is_of_write: bool,
    parts_held: AnswerReservation,
    /// Covers the most recently read chunk.
    piece_held: AnswerReservation,
}

/// Runs a query against local state, reading about `first_bytes` of its keys.
pub(crate) async fn begin(port: &ContextWithCredentials, query: Query, first_bytes: usize) -> Result<BegunAnswer, Status> {
    let bytes = <Keyspace>::query_bytes(&query);
    let query = port.signed_query(query).await?;
    let is_signed = matches!(query, Query::By { .. });
    let pool = port.workers.for_query(&query);
    let first = port.read_on_worker(pool, port.view().await?.keep(), bytes, move |view, unsent| {
        let (answer, cursors) = checked(&view, view.begin_in_pieces(&query, first_bytes))?;
        Ok(begun(answer, cursors, view, unsent, false))
    });
    let first = first.await?;
    if !is_signed {
        port.refuse_if_judged().await?;
    }
    Ok(first)
}

/// Reserves memory for the keys read so far, and retains the view if more remain.
pub(crate) fn begun(
    answer: Answer,
    cursors: Vec<RangeCursor>,
    view: Arc<ReadView>,
    unsent: &UnreadAnswers,
    is_of_write: bool,
) -> BegunAnswer {
    if cursors.iter().all(RangeCursor::is_done) {
        let held = AnswerReservation::of(unsent, answer.bytes());
        return (answer, held, None);
    }
    let held = AnswerReservation::of(unsent, answer.bytes() + cursors.iter().map(RangeCursor::bytes).sum::<usize>());
    (answer, AnswerReservation::none(), Some(UnreadKeys { view, cursors, held, is_of_write }))
}

/// The error for an applied write whose response cannot be completed. A standard etcd error would imply that the write was
/// rejected.
pub(crate) fn incomplete_answer(why: &Status) -> Status {
    Status::unknown(format!("quorate: the request was applied, but its response is incomplete ({})", why.message()))
}

impl PartialResponse {
    /// Encodes everything except the unread keys.
    pub(crate) async fn encode(self, ctx: &ClientServiceContext, format: Format) -> Result<StreamedResponse, Status> {
        let (is_of_write, header) = (self.rest.is_of_write, ctx.header());
        let response = match format {
            Format::Grpc => protobuf::lay_out(ctx, self).await,
            Format::Json(kind) => make(true, move || json::lay_out(header, self, kind)).await,
        };
        response.map_err(|error| if is_of_write { incomplete_answer(&error) } else { error })
    }
}

impl StreamedResponse {
    /// `rest.cursors` is ignored: `parts` holds them. `rest.reservation` covers the parts until the first call to `read_next`.
    fn new(rest: UnreadKeys, parts: Vec<ResponsePart>, encode: EncodeKeys, message_bytes: usize) -> Self {
        let UnreadKeys { view, held, is_of_write, .. } = rest;
        let piece_held = AnswerReservation::none();
        StreamedResponse {
            message_bytes,
            view: Some(view),
            outdated_since: None,
            parts: parts.into(),
            is_split: false,
            encode,
            is_of_write,
            parts_held: held,
            piece_held,
        }
    }

    /// Sends all chunks. After an error the response is incomplete.
    pub(crate) async fn send(mut self, ctx: &ClientServiceContext, sink: &mut impl ChunkSink) -> Result<(), Status> {
        while let Some(chunk) =
            self.read_next(ctx).await.map_err(|error| if self.is_of_write { incomplete_answer(&error) } else { error })?
        {
            if !self.wait_for_client(sink.send_chunk(chunk)).await {
                break;
            }
        }
        Ok(())
    }

    async fn read_next(&mut self, port: &ClientServiceContext) -> Result<Option<Bytes>, Status> {
        self.piece_held = AnswerReservation::none();
        // The remainder of a split part pins the whole allocation, so keep its reservation.
        if !std::mem::take(&mut self.is_split) {
            self.parts_held = AnswerReservation::of(&port.meter.unsent, self.parts.iter().map(ResponsePart::bytes).sum());
        }
        let mut cursor = match self.parts.pop_front() {
            None => return Ok(None),
            Some(ResponsePart::Encoded(mut bytes)) => {
                // The stall timeout is per chunk, so never give a slow client more than one chunk at a time.
                self.is_split = bytes.len() > PIECE_BYTES;
                if self.is_split {
                    self.parts.push_front(ResponsePart::Encoded(bytes.split_off(PIECE_BYTES)));
                }
                return Ok(Some(bytes));
            }
            Some(ResponsePart::Keys(cursor)) => cursor,
        };
        let (view, unsent, encode) = (self.view_for(port, &cursor).await?, port.meter.unsent.clone(), self.encode);
        let is_of_write = self.is_of_write;
        let next = port.workers.background.run(move || {
            if unsent.is_full() && !is_of_write {
                return Err(too_many());
            }
            let piece = encode(checked(&view, view.next_piece(&mut cursor, PIECE_BYTES))?, &cursor);
            Ok::<_, Status>((AnswerReservation::of(&unsent, piece.len()), piece, cursor))
        });
        let (held, piece, cursor) = next.await?;
        self.piece_held = held;
        if !cursor.is_done() {
            self.parts.push_front(ResponsePart::Keys(cursor));
        }
        Ok(Some(piece))
    }

    /// Waits until a chunk is sent. Releases the view if the client stalls.
    async fn wait_for_client<T>(&mut self, taken: impl Future<Output = T>) -> T {
        let mut taken = pin!(taken);
        let patience = if self.is_of_write { APPLIED_PATIENCE } else { PATIENCE };
        if let Ok(result) = tokio::time::timeout(patience, &mut taken).await {
            return result;
        }
        self.view = None;
        taken.await
    }

    /// The view for the next chunk. Prefers the newest view if it has all needed revisions, so that older views are released.
    async fn view_for(&mut self, port: &ClientServiceContext, cursor: &RangeCursor) -> Result<Arc<ReadView>, Status> {
        // Later ranges of a transaction may be at older revisions.
        let has_all = |view: &ReadView| {
            view.has(cursor) && self.parts.iter().all(|part| !matches!(part, ResponsePart::Keys(later) if !view.has(later)))
        };
        let view = match (port.views.get().map(BorrowedView::keep), self.view.take()) {
            (Some(newest), _) if has_all(&newest) => newest,
            (None, Some(held)) => held,
            (_, Some(held)) if self.outdated_since.get_or_insert_with(Instant::now).elapsed() < OUTDATED_MAX => held,
            _ => port.view().await?.keep(),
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
