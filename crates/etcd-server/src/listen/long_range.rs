//! `KV.Range` with an answer of any size, in a bounded buffer.
//!
//! gRPC says the length of a message before the message. So what does not fit into the first piece is read twice, on background threads:
//! once to measure it, and once more, a piece at a time, as the client takes it.
//!
//! ```text
//!   length │ header │ keys of the first piece │ next piece │ … │ more, count
//! ```

use super::caller::CallContext;
use super::context::ClientServiceContext;
use super::metered::too_many;
use super::reads::checked;
use crate::unread::AnswerReservation;
use crate::views::{BorrowedView, ReadView};
use bytes::{BufMut, Bytes};
use etcd::kv;
use etcd::pb::{etcdserverpb as pb, mvccpb};
use http2::Responder;
use keyspace::{Query, RangeAnswer, RangeCursor, RangeRequest};
use prost::Message;
use prost::encoding::message;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::Status;

/// An answer of up to about so many bytes is read once.
const FIRST_BYTES: usize = 8 << 20;
const PIECE_BYTES: usize = 512 << 10;
/// A client that takes longer for a piece holds no view meanwhile. Its call fails if its revision is compacted away before it goes on.
const PATIENCE: Duration = Duration::from_secs(5);
/// For so long after a compaction a view is kept for a client that reads on. Meanwhile the data file cannot use freed pages again.
const OUTDATED_MAX: Duration = Duration::from_secs(60);
/// The number of `RangeResponse.kvs`.
const KVS: u32 = 2;

/// The first piece of a range response.
pub(super) struct FirstPiece {
    pub(super) answer: RangeAnswer,
    pub(super) held: AnswerReservation,
    /// What is left, if anything.
    pub(super) rest: Option<(Arc<ReadView>, RangeCursor)>,
}

/// An answer whose length is known.
pub(super) struct RangeResponseInPieces {
    view: Option<Arc<ReadView>>,
    cursor: RangeCursor,
    /// Counts the cursor's memory.
    _cursor_size: AnswerReservation,
    /// What is to be sent next, and what counts it.
    piece: (Bytes, AnswerReservation),
    /// What follows the keys.
    end: Bytes,
    /// Of the whole message, with its prefix.
    pub(super) bytes: usize,
}

/// Reads the beginning of a range, in the state here.
pub(super) async fn first_piece(port: &CallContext, request: RangeRequest) -> Result<FirstPiece, Status> {
    let bytes = request.bytes();
    let query = port.signed_query(Query::Range(request)).await?;
    let is_signed = matches!(query, Query::By { .. });
    let first = port.read_on_worker(port.view().await?.keep(), bytes, move |view, unsent| {
        let (mut answer, mut cursor) = checked(&view, view.begin_range(&query))?;
        answer.kvs = checked(&view, view.next_piece(&mut cursor, FIRST_BYTES))?;
        let held = AnswerReservation::of(unsent, answer.bytes());
        Ok(FirstPiece { answer, held, rest: (!cursor.is_done()).then_some((view, cursor)) })
    });
    let first = first.await?;
    if !is_signed {
        port.refuse_if_judged().await?;
    }
    Ok(first)
}

impl RangeResponseInPieces {
    /// Measures the rest of an answer.
    pub(super) async fn measure(
        port: &ClientServiceContext,
        first: RangeAnswer,
        held: AnswerReservation,
        (view, cursor): (Arc<ReadView>, RangeCursor),
    ) -> Result<RangeResponseInPieces, Status> {
        let _cursor_size = AnswerReservation::of(&port.meter.unsent, cursor.bytes());
        let (mut unmeasured, mut rest) = (cursor.clone(), 0);
        while !unmeasured.is_done() {
            let view = view.clone();
            let measured = port.workers.background.run(move || {
                let read =
                    view.measure(&mut unmeasured, &mut |kv| rest += message::encoded_len(KVS, &mvccpb::KeyValue::from(kv)));
                checked(&view, read).map(|()| (unmeasured, rest))
            });
            (unmeasured, rest) = measured.await?;
        }
        let end = pb::RangeResponse { more: first.more, count: first.count, ..Default::default() }.encode_to_vec();
        let (header, behind) = (port.header(), rest + end.len());
        let encoded = port.workers.background.run(move || {
            let first = kv::range_response(header, RangeAnswer { more: false, count: 0, ..first });
            let length = u32::try_from(first.encoded_len() + behind).map_err(|_| too_long())?;
            let mut piece = Vec::with_capacity(etcd::grpc::PREFIX_BYTES + first.encoded_len());
            piece.put_u8(0);
            piece.put_u32(length);
            first.encode(&mut piece).expect("a buffer that grows");
            Ok::<_, Status>((Bytes::from(piece), held))
        });
        let piece = encoded.await?;
        Ok(RangeResponseInPieces {
            view: Some(view),
            cursor,
            _cursor_size,
            bytes: piece.0.len() + behind,
            piece,
            end: end.into(),
        })
    }

    /// Sends the message. After an error it is incomplete.
    pub(super) async fn send(mut self, port: &ClientServiceContext, responder: &mut Responder) -> Result<(), Status> {
        let mut outdated_since = None;
        loop {
            if tokio::time::timeout(PATIENCE, poll_fn(|cx| responder.poll_send(cx, &mut self.piece.0))).await.is_err() {
                self.view = None;
                poll_fn(|cx| responder.poll_send(cx, &mut self.piece.0)).await;
            }
            self.piece = (Bytes::new(), AnswerReservation::none());
            if self.cursor.is_done() {
                poll_fn(|cx| responder.poll_send(cx, &mut self.end)).await;
                return Ok(());
            }
            // The newest view that will do, so that old ones are let go.
            let view = match (port.views.get().map(BorrowedView::keep), self.view.take()) {
                (Some(newest), _) if newest.has(&self.cursor) => newest,
                (None, Some(held)) => held,
                (_, Some(held)) if outdated_since.get_or_insert_with(Instant::now).elapsed() < OUTDATED_MAX => held,
                _ => port.view().await?.keep(),
            };
            self.view = Some(view.clone());
            let (mut cursor, unsent) = (self.cursor, port.meter.unsent.clone());
            let next = port.workers.background.run(move || {
                if unsent.is_full() {
                    return Err(too_many());
                }
                let kvs = checked(&view, view.next_piece(&mut cursor, PIECE_BYTES))?.into_iter().map(Into::into).collect();
                let piece = pb::RangeResponse { kvs, ..Default::default() }.encode_to_vec();
                let held = AnswerReservation::of(&unsent, piece.len());
                Ok::<_, Status>(((Bytes::from(piece), held), cursor))
            });
            (self.piece, self.cursor) = next.await?;
        }
    }
}

/// gRPC has four bytes for a message's length.
pub(super) fn too_long() -> Status {
    Status::resource_exhausted("grpc: an answer has at most 4 GiB; ask with a limit, or use RangeStream")
}
