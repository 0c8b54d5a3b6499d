//! Reads and encodes the events of a [`LargeRevision`] in chunks, on background threads.
//!
//! A gRPC message starts with its length, so each message is read twice: to measure it, and to send
//! it. Between two pieces, a stream keeps only a cursor. While response memory is scarce, the
//! pieces are small, and an event is read again for each of its pieces.

use super::response_stream::BATCH_BYTES;
use crate::listen::context::ClientServiceContext;
use crate::listen::context::keyspace_error_status;
use crate::listen::limits::response_too_large;
use crate::shared::views::ReadView;
use crate::shared::watch::RetainedView;
use etcd_wire::watch::{EventMessage, EventWriter};
use keyspace::{EventList, LargeRevision, WatchEvent, WatchPayload, WatchResponse};
use std::sync::Arc;
use tonic::Status;

/// Approximate bytes read at a time.
const CHUNK_BYTES: usize = 256 << 10;
/// Maximum size of a piece while response memory is plentiful.
const PIECE_BYTES_MAX: usize = 2 << 20;
/// Response memory is scarce if a connection may take less than a piece and this fraction of the
/// limit.
const SCARCE_FRACTION: usize = 4;

/// Reads one watcher's events of a large revision.
#[derive(Clone)]
pub(super) struct LargeRevisionReader {
    cursor: LargeRevision,
    view: RetainedView,
}

/// Encodes a large revision as one or more gRPC messages.
pub(super) struct LargeRevisionEncoder {
    reader: LargeRevisionReader,
    /// The start of each message.
    empty: EventMessage,
    /// The message whose head is due.
    head: Option<EventMessage>,
    unsent: Unsent,
    /// Whether another message follows the current one.
    has_next_message: bool,
}

/// The rest of the current message.
#[derive(Clone, Copy, Default)]
struct Unsent {
    events: usize,
    bytes: usize,
    /// Bytes of the first event that were sent.
    offset: usize,
}

impl LargeRevisionReader {
    /// Returns `None` unless the payload is a large revision.
    pub(super) fn new(response: &WatchResponse, view: RetainedView) -> Option<LargeRevisionReader> {
        let WatchPayload::LargeRevision { events, .. } = &response.payload else { return None };
        Some(LargeRevisionReader { cursor: LargeRevision::clone(events), view })
    }

    pub(super) fn is_done(&self) -> bool {
        self.cursor.is_done()
    }

    /// Reads the next chunk, which may have no events. Cancel safe.
    pub(super) async fn read(
        &mut self,
        ctx: &ClientServiceContext,
    ) -> Result<Vec<Arc<WatchEvent>>, Status> {
        self.read_with(ctx, CHUNK_BYTES, |events, _| Ok(events)).await
    }

    /// Reads about `bytes`, and passes the events to `work` on the same thread. So only as many
    /// chunks are in memory as there are threads.
    async fn read_with<T: Send + 'static>(
        &mut self,
        ctx: &ClientServiceContext,
        bytes: usize,
        work: impl FnOnce(Vec<Arc<WatchEvent>>, &mut LargeRevision) -> Result<T, Status>
        + Send
        + 'static,
    ) -> Result<T, Status> {
        let view: Arc<ReadView> = match self.view.get() {
            Some(view) => view,
            None => ctx.view().await?.into_owned(),
        };
        let mut cursor = self.cursor.clone();
        let job = move || {
            let events = cursor.read(&view, bytes).map_err(|error| match error {
                keyspace::KeyspaceError::Unreadable => keyspace_error_status(error),
                _ => compacted(),
            })?;
            Ok::<_, Status>((work(events, &mut cursor)?, cursor))
        };
        let (result, cursor) = ctx.workers.background.run(job).await?;
        self.cursor = cursor;
        Ok(result)
    }
}

impl LargeRevisionEncoder {
    pub(super) fn new(reader: LargeRevisionReader, empty: EventMessage) -> LargeRevisionEncoder {
        LargeRevisionEncoder {
            reader,
            empty,
            head: None,
            unsent: Unsent::default(),
            has_next_message: true,
        }
    }

    /// The next piece, or `None` after the last.
    pub(super) async fn next_piece(
        &mut self,
        ctx: &ClientServiceContext,
    ) -> Result<Option<Vec<u8>>, Status> {
        if self.unsent.events == 0 {
            if !self.has_next_message {
                return Ok(None);
            }
            self.measure_message(ctx).await?;
        }

        let mut piece = Vec::new();
        if let Some(message) = self.head.take() {
            message.write_head(&mut piece);
        }

        // The transport charges the piece itself. Until then, other streams must see its memory.
        let responses = &ctx.budgets.responses;
        let is_plentiful = responses.room() > responses.limit() / SCARCE_FRACTION + PIECE_BYTES_MAX;
        let bytes_max = if is_plentiful { PIECE_BYTES_MAX } else { BATCH_BYTES };
        let _reservation = is_plentiful.then(|| responses.charge(bytes_max));

        let head_bytes = piece.len();
        while piece.len() == head_bytes && self.unsent.events > 0 {
            let mut unsent = self.unsent;
            let encode = move |events, cursor: &mut LargeRevision| {
                unsent.encode(events, cursor, &mut piece, bytes_max).map(|()| (piece, unsent))
            };
            (piece, self.unsent) =
                self.reader.read_with(ctx, CHUNK_BYTES.min(bytes_max), encode).await?;
        }
        Ok(Some(piece))
    }

    async fn measure_message(&mut self, ctx: &ClientServiceContext) -> Result<(), Status> {
        let mut message = self.empty.clone();
        let mut reader = self.reader.clone();
        while !reader.is_done() && !message.is_fragment() {
            let measure = move |events: Vec<_>, _: &mut LargeRevision| {
                message.add(&events);
                message.length().map(|_| message).ok_or_else(response_too_large)
            };
            message = reader.read_with(ctx, CHUNK_BYTES, measure).await?;
        }

        ctx.metrics.watches.pending(message.events());
        ctx.metrics.watches.sent(message.events());
        self.unsent = Unsent { events: message.events(), bytes: message.event_bytes(), offset: 0 };
        self.has_next_message = message.is_fragment();
        self.head = Some(message);
        Ok(())
    }
}

impl Unsent {
    /// Appends events of the message to `piece`, and leaves the cursor at the first incomplete one.
    fn encode(
        &mut self,
        events: Vec<Arc<WatchEvent>>,
        cursor: &mut LargeRevision,
        piece: &mut Vec<u8>,
        bytes_max: usize,
    ) -> Result<(), Status> {
        let events = EventList::new(events, true);
        let count = events.len().min(self.events);
        let mut writer = EventWriter::new(events.clone(), true, 0..count, self.offset);
        let start = piece.len();
        writer.write(piece, bytes_max);

        let (written, offset) = writer.position();
        if let Some(next) = events.get(written) {
            cursor.rewind_to(next);
        }
        self.events -= written;
        self.offset = offset;

        // A compaction at this very revision removes a change that the revision itself has
        // overwritten. The message would then not have the length that was sent.
        self.bytes = self.bytes.checked_sub(piece.len() - start).ok_or_else(compacted)?;
        let has_ended_early = self.bytes > 0 && (self.events == 0 || cursor.is_done());
        if has_ended_early { Err(compacted()) } else { Ok(()) }
    }
}

/// A message cannot be withdrawn, so its stream must end. Clients resume their watches after this
/// code, and then learn which of them were compacted.
fn compacted() -> Status {
    Status::unavailable(
        "quorate: a large revision was compacted before the client had read it; watch again",
    )
}
