//! Limits the memory that responses to slow clients may hold. For requests, see `request_buffer`.
//!
//! A response counts until the client's window has taken its last byte. A client that requests everything and reads nothing is rejected.

use super::super::budget::{BudgetShare, shared};
use super::super::unread::{AnswerReservation, UnreadAnswers};
use super::super::workers::make;
use super::context::known;
use super::request_buffer::CALL_BYTES;
use bytes::Bytes;
use etcd_wire::error::KnownError;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame};
use hyper::{HeaderMap, Response};
use keyspace::{Op, RangeRequest, TxnRequest};
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tonic::body::Body;

/// What is smaller is not counted once it is on its way to the connection.
pub(super) const ANSWER_BYTES: usize = 16 << 10;
/// What is larger is encoded on another thread.
pub(super) const MUCH_BYTES: usize = 1 << 20;
/// About so many mebibytes of large answers are made at a time: each is in memory twice while it is encoded. How large one is, is known
/// only afterwards, so it is taken to be about as large as those before it.
const LARGE_MIB: u32 = 32;
/// As large is the first one taken to be.
const FIRST_BYTES: usize = 8 << 20;
/// So many requests may wait for their turn to be answered largely.
const TURNS_MAX: usize = 1024;
/// Each deferred answer keeps a view while it waits for a worker.
const DEFERRABLE_MAX: usize = 256;

/// The client port's budgets.
#[derive(Debug)]
pub(super) struct ClientBudgets {
    pub(super) unsent: UnreadAnswers,
    large: Arc<Semaphore>,
    /// Places to wait for one of these.
    places: Semaphore,
    /// Places for commands whose answer may be deferred, until a worker has begun that answer.
    pub(super) deferrable: Arc<Semaphore>,
    /// How large large answers have been lately.
    expected: AtomicUsize,
}

/// A permit to build a response.
#[derive(Clone)]
pub(super) struct AnswerPermit(Option<Arc<OwnedSemaphorePermit>>);

/// A response's share of the memory budget. It is carried as an extension until the response's body exists.
#[derive(Clone)]
pub(super) struct AnswerShare(pub(super) Arc<BudgetShare>);

impl AnswerPermit {
    /// Of an answer that waits for no turn.
    pub(super) fn none() -> AnswerPermit {
        AnswerPermit(None)
    }
}

impl ClientBudgets {
    pub(super) fn new(unsent: UnreadAnswers) -> ClientBudgets {
        ClientBudgets {
            unsent,
            large: Arc::new(Semaphore::new(LARGE_MIB as usize)),
            places: Semaphore::new(TURNS_MAX),
            deferrable: Arc::new(Semaphore::new(DEFERRABLE_MAX)),
            expected: AtomicUsize::new(FIRST_BYTES),
        }
    }

    /// A small answer that its client has no room for. It counts with the call that holds it.
    pub(super) fn held_up(&self, bytes: usize) -> BudgetShare {
        self.unsent.hold(bytes + CALL_BYTES)
    }

    /// A text, which counts until its client has taken it.
    pub(super) fn text(&self, text: impl Into<Bytes>) -> Bytes {
        let text = text.into();
        let bytes = text.len();
        if bytes < ANSWER_BYTES { text } else { shared(text, Arc::new(self.unsent.hold(bytes))) }
    }

    /// Counts the large messages of a streamed response until the client has taken them. At the limit such a message ends the stream
    /// with Unavailable, after which etcd's clients resume a watch.
    pub(super) fn stream(self: Arc<Self>, body: Body) -> Body {
        Body::new(body.map_frame(move |frame| {
            if frame.data_ref().is_some_and(|data| data.len() >= ANSWER_BYTES) && self.unsent.is_full() {
                let mut trailers = HeaderMap::new();
                Status::unavailable(KnownError::TooManyRequests.text()).add_header(&mut trailers).expect("a valid message");
                return Frame::trailers(trailers);
            }
            frame.map_data(|data| self.text(data))
        }))
    }

    /// Gets a permit to build a response. A large response waits for its turn, and is refused while clients leave too much unread.
    /// The holder blocks other requests, so it should wait only for the local state machine, or for the log if it writes.
    pub(super) async fn turn(&self, large: bool) -> Result<AnswerPermit, Status> {
        let permit = if large {
            let _place = self.places.try_acquire().map_err(|_| too_many())?;
            let mebibytes = u32::try_from(self.expected.load(Ordering::Relaxed) >> 20).unwrap_or(u32::MAX);
            let permit = self.large.clone().acquire_many_owned(mebibytes.clamp(1, LARGE_MIB)).await.expect("never closed");
            Some(Arc::new(permit))
        } else {
            None
        };
        let room = if large { self.unsent.has_room() } else { !self.unsent.is_full() };
        if room { Ok(AnswerPermit(permit)) } else { Err(too_many()) }
    }

    /// An answer, which counts, as it has since it was made, until the client has taken it.
    pub(super) fn answer<T: Message>(&self, turn: AnswerPermit, held: AnswerReservation, message: T) -> tonic::Response<T> {
        let bytes = message.encoded_len();
        if turn.0.is_some() {
            // One that is larger counts at once, smaller ones by and by.
            let before = self.expected.load(Ordering::Relaxed);
            self.expected.store(bytes.max(before - before / 64), Ordering::Relaxed);
        }
        let mut answer = tonic::Response::new(message);
        if bytes >= ANSWER_BYTES {
            answer.extensions_mut().insert(AnswerShare(Arc::new(self.unsent.hold(bytes))));
            answer.extensions_mut().insert(turn);
        }
        drop(held);
        answer
    }
}

/// Whether an answer may hold more than some hundred keys.
pub(super) fn is_large(request: &RangeRequest) -> bool {
    const FEW: i64 = 1000;
    !request.range_end.is_empty() && !request.count_only && !(1..=FEW).contains(&request.limit)
}

/// The same for any range within.
pub(super) fn is_large_txn(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).any(|op| match op {
        Op::Range(range) => is_large(range),
        Op::Txn(txn) => is_large_txn(txn),
        _ => false,
    })
}

pub(super) fn too_many() -> Status {
    known(KnownError::TooManyRequests)
}

/// Lets the bytes of an answer carry its weight. One that counts is encoded here, while it is its turn, and not when its client has room
/// for it: many clients may at once.
pub(super) async fn weigh(answer: Response<Body>) -> Response<Body> {
    let (mut head, mut body) = answer.into_parts();
    let turn = head.extensions.remove::<AnswerPermit>();
    let Some(AnswerShare(share)) = head.extensions.remove::<AnswerShare>() else { return Response::from_parts(head, body) };
    let first = if share.bytes() < MUCH_BYTES {
        let first = body.frame().await;
        drop(turn);
        first
    } else {
        let runtime = tokio::runtime::Handle::current();
        let first;
        // They go along: it is made to its end also if the client has gone.
        let (turn, held) = (turn, share.clone());
        (first, body) = make(true, move || {
            let first = runtime.block_on(body.frame());
            drop((turn, held));
            (first, body)
        })
        .await;
        first
    };
    // What waits goes first: it may be the replica.
    tokio::task::yield_now().await;
    Response::from_parts(head, Body::new(BudgetedResponseBody { first, body, share }))
}

struct BudgetedResponseBody {
    first: Option<Result<Frame<Bytes>, Status>>,
    body: Body,
    share: Arc<BudgetShare>,
}

impl HttpBody for BudgetedResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = match self.first.take() {
            Some(first) => Some(first),
            None => ready!(Pin::new(&mut self.body).poll_frame(cx)),
        };
        let share = &self.share;
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(|bytes| shared(bytes, share.clone())))))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::Future;
    use std::pin::pin;
    use std::task::Waker;

    fn is_too_many(result: Result<AnswerPermit, Status>) -> bool {
        result.is_err_and(|status| status.message() == "etcdserver: too many requests")
    }

    #[tokio::test]
    async fn so_many_wait_for_their_turn_and_no_more() {
        let meter = ClientBudgets::new(UnreadAnswers::new(1 << 30));
        let mut running = Vec::new();
        for _ in 0..LARGE_MIB as usize * (1 << 20) / FIRST_BYTES {
            running.push(meter.turn(true).await.expect("it is their turn"));
        }
        let mut cx = Context::from_waker(Waker::noop());
        let mut waiting: Vec<_> = (0..TURNS_MAX).map(|_| Box::pin(meter.turn(true))).collect();
        assert!(waiting.iter_mut().all(|turn| turn.as_mut().poll(&mut cx).is_pending()));
        assert!(is_too_many(meter.turn(true).await));
        assert!(meter.turn(false).await.is_ok(), "small ones wait for nobody");
        // One who goes away leaves its place to another.
        waiting.pop();
        let mut last = pin!(meter.turn(true));
        assert!(last.as_mut().poll(&mut cx).is_pending());
        drop((running, waiting));
        assert!(last.await.is_ok());
    }

    #[tokio::test]
    async fn unread_stream_messages_count_and_only_large_ones_end_a_stream_at_the_limit() {
        let meter = Arc::new(ClientBudgets::new(UnreadAnswers::new(ANSWER_BYTES)));
        let send = async |bytes| {
            let body = Body::new(http_body_util::Full::new(Bytes::from(vec![0; bytes])));
            meter.clone().stream(body).frame().await.unwrap().unwrap()
        };
        let unread = send(2 * ANSWER_BYTES).await;
        assert_eq!(send(ANSWER_BYTES).await.into_trailers().unwrap()["grpc-status"], "14");
        assert!(send(ANSWER_BYTES - 1).await.is_data());
        drop(unread);
        assert!(send(ANSWER_BYTES).await.is_data());
    }

    #[tokio::test]
    async fn what_was_made_counts_before_it_is_sent() {
        let unsent = UnreadAnswers::new(100);
        let meter = ClientBudgets::new(unsent.clone());
        let made = AnswerReservation::default();
        made.count(&unsent, 150);
        assert!(is_too_many(meter.turn(true).await) && meter.turn(false).await.is_ok());
        let more = AnswerReservation::default();
        more.count(&unsent, 50);
        assert!(is_too_many(meter.turn(false).await));
        drop((made, more));
        assert!(meter.turn(true).await.is_ok());
    }
}
