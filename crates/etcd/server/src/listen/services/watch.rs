//! etcdserverpb.Watch.
//!
//! Each stream is a state machine that HTTP/2 polls only when flow control allows another message.
//! A poll first reads the client's requests, then takes the next responses. This provides
//! backpressure: if a client stops reading, its requests are not read either, and the stream
//! stalls.
//!
//! A response is encoded in small pieces, so it never waits for memory, or for the unread streams
//! of its connection. At a memory limit, a new watcher waits. Clients treat a canceled watcher as
//! final.
//!
//! A watcher whose user loses the permission is canceled. If the login ends instead, or auth is
//! enabled, the stream ends with Unavailable, so that a client with valid credentials authenticates
//! again and resumes.

mod watchers;

use super::campaign::watch_for;
use super::large_revision::{LargeRevisionEncoder, LargeRevisionReader};
use super::leaderless::leaderless_timeout;
use super::methods::message_bytes_max;
use super::response_stream::BATCH_BYTES;
use crate::listen::access::OngoingAccess;
use crate::listen::caller::CallerContext;
use crate::listen::context::{ClientServiceContext, known_error};
use crate::listen::limits::SMALL_MESSAGE_BYTES;
use crate::listen::limits::retry::{Backoff, wait_for_capacity};
use crate::metrics::{WatchSendKind, WatchSender};
use crate::shared::watch::{
    MessageToWatchStream, RetainedView, WatchCommand, WatchHandle, count_events,
};
use etcd_member::{TokenGrace, WatchStreamRequest};
use etcd_wire::error::KnownError;
use etcd_wire::grpc::server::CallHandler;
use etcd_wire::grpc::{FramedMessages, Message, Streaming};
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::watch::{EventMessage, ResponseEncoder, response_head, watch_request};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use keyspace::{
    AuthError, StreamId, WatchPayload, WatchRejection, WatchResponse, WatchServerSettings,
};
use std::collections::VecDeque;
use std::ops::RangeBounds;
use std::pin::Pin;
use std::slice;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tokio::sync::mpsc;
use tonic::codegen::BoxStream;
use tonic::codegen::tokio_stream::Stream;
use tonic::{Code, Request, Response, Status};
use watchers::StreamWatchers;

/// Maximum in-flight requests per stream (etcd's ctrlStreamBufLen).
const IN_FLIGHT_REQUESTS_MAX: usize = 16;
/// Maximum waiting requests per stream. Reading continues behind one waiting create request,
/// because a cancellation frees memory.
const WAITING_REQUESTS_MAX: usize = 2;

/// The [`TokenGrace`] of a connection. The transport attaches it to clientv3's streams.
#[derive(Clone)]
pub(crate) struct ConnectionTokenGrace(Arc<(Instant, Mutex<TokenGrace>)>);

impl ConnectionTokenGrace {
    pub(crate) fn new() -> ConnectionTokenGrace {
        ConnectionTokenGrace(Arc::new((Instant::now(), Mutex::default())))
    }

    fn should_reopen(&self, is_token_valid: bool) -> bool {
        let (start, grace) = &*self.0;
        grace.lock().expect("lock is not poisoned").should_reopen(start.elapsed(), is_token_valid)
    }
}

/// The Watch service.
#[derive(Clone)]
pub(super) struct WatchService(pub(super) Arc<ClientServiceContext>);

impl WatchService {
    /// Returns the handler for one call. The generated trait is not used, because its streams yield
    /// one message at a time.
    pub(super) fn handler(self: &Arc<Self>) -> CallHandler {
        let service = self.clone();
        CallHandler::streams(move |request| async move { service.watch(request).await })
    }

    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<BoxStream<FramedMessages>>, Status> {
        let ctx = CallerContext::for_request(&self.0, &request);
        let needs_leader = ctx.admit_stream(request.metadata())?;

        // Catch up if needed: the token may have been issued by a member that is further ahead. If
        // it is still unknown, each watch request fails.
        let is_token_valid = match wait_for_capacity(|| ctx.identify()).await {
            Ok(_) => true,
            Err(status) if status.code() == Code::Unauthenticated => false,
            Err(status) => return Err(status),
        };
        if request
            .extensions()
            .get::<ConnectionTokenGrace>()
            .is_some_and(|grace| grace.should_reopen(is_token_valid))
        {
            return Err(Status::unavailable(
                "quorate: the auth token is no longer valid; authenticate again",
            ));
        }

        let reservation = ctx.budgets.streams.charge(0);
        let (id, responses) = ctx.open_watch().await?;
        let client =
            *request.extensions().get().expect("the dispatcher attaches the client's address");
        let access = OngoingAccess::new(&ctx);
        let leaderless_timeout = needs_leader
            .then(|| leaderless_timeout(ctx.status.clone(), ctx.config.election_timeout).boxed());
        let watch_stream = WatchStream {
            sender: ctx.metrics.watches.senders.register(client),
            id,
            requests: Some(request.into_inner()),
            waiting: VecDeque::new(),
            backoff: None,
            responses,
            watchers: StreamWatchers::new(reservation, ctx.activity.clone()),
            access_changes: access.changes(),
            access,
            unsent: Vec::new().into_iter(),
            view: None,
            unfinished: None,
            leaderless_timeout,
            sending: None,
            unreported_weight: 0,
            report_threshold: WatchServerSettings::default().buffer_bytes_min / 4,
            ended: false,
            handle: ctx.watches.clone(),
            ctx,
        };
        Ok(Response::new(Box::pin(watch_stream)))
    }
}

/// A client's watch stream.
struct WatchStream {
    id: StreamId,
    sender: Arc<WatchSender>,
    /// Incoming requests. `None` once the client has half-closed the stream.
    requests: Option<Streaming<pb::WatchRequest>>,
    /// A create request whose watcher does not fit yet, and a request that must follow it.
    waiting: VecDeque<WatchStreamRequest>,
    /// Set while a request waits for memory.
    backoff: Option<Backoff>,
    responses: mpsc::UnboundedReceiver<MessageToWatchStream>,
    watchers: StreamWatchers,
    access: OngoingAccess,
    /// Wakes an idle stream.
    access_changes: stream::BoxStream<'static, ()>,
    /// Responses taken from `responses` and not yet encoded.
    unsent: std::vec::IntoIter<WatchResponse>,
    /// The view for the large revision in `unsent`.
    view: Option<RetainedView>,
    /// The response that is partly sent, with its weight.
    unfinished: Option<(Box<Unfinished>, usize)>,
    /// Present if the client requires a leader.
    leaderless_timeout: Option<BoxFuture<'static, ()>>,
    /// The last responses and their start time. They count as sent when the transport polls for
    /// more.
    sending: Option<(WatchSendKind, Instant)>,
    /// Weight of the responses sent since the last report to the watch server. Reports are batched.
    unreported_weight: usize,
    report_threshold: usize,
    /// Whether the final status has been returned.
    ended: bool,
    handle: WatchHandle,
    ctx: CallerContext,
}

/// The rest of a response.
enum Unfinished {
    InMemory(ResponseEncoder),
    Large(BoxStream<Vec<u8>>),
}

impl WatchStream {
    /// Forwards client requests, up to the in-flight limit.
    fn forward_requests(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        while let Some(request) = self.waiting.front()
            && self.watchers.admit(request)
        {
            self.handle.send(WatchCommand::Request(
                self.id,
                self.waiting.pop_front().expect("checked above"),
            ));
        }

        while self.watchers.requests_in_flight() < IN_FLIGHT_REQUESTS_MAX
            && self.waiting.len() < WAITING_REQUESTS_MAX
            && let Some(requests) = &mut self.requests
        {
            match Pin::new(requests).poll_next(cx) {
                Poll::Pending => return Ok(()),
                // Existing watchers stay active after a half-close.
                Poll::Ready(None) => self.requests = None,
                Poll::Ready(Some(Err(status))) => return Err(request_error_status(status)),
                Poll::Ready(Some(Ok(request))) => {
                    let Some(request) = self.convert_request(request) else { continue };
                    if self.waiting.iter().all(|earlier| may_overtake(&request, earlier))
                        && self.watchers.admit(&request)
                    {
                        self.handle.send(WatchCommand::Request(self.id, request));
                    } else {
                        self.waiting.push_back(request);
                    }
                }
            }
        }
        Ok(())
    }

    /// Converts a client request. Returns `None` for an unknown request type, which does not end
    /// the stream.
    fn convert_request(&self, request: pb::WatchRequest) -> Option<WatchStreamRequest> {
        Some(match request.request_union? {
            RequestUnion::CreateRequest(create) => match self.ctx.identify_locally() {
                Ok(caller) => watch_for(caller, watch_request(create)),
                Err(_) => WatchStreamRequest::Reject(WatchRejection::InvalidToken),
            },
            RequestUnion::CancelRequest(cancel) => WatchStreamRequest::Cancel(cancel.watch_id),
            RequestUnion::ProgressRequest(_) => WatchStreamRequest::Progress,
        })
    }

    /// Cancels the watchers in `ids` that have lost their permission.
    fn check_access(&mut self, ids: impl RangeBounds<i64>) -> Result<(), Status> {
        let reopen = |status: Status| {
            Status::unavailable(format!("quorate: authenticate again ({})", status.message()))
        };
        for id in self.watchers.check(&self.access, ids).map_err(reopen)? {
            self.handle.send(WatchCommand::Request(self.id, WatchStreamRequest::Cancel(id)));
        }
        Ok(())
    }

    /// Drops the unsent responses that the client may no longer get.
    fn drop_withheld(&mut self) {
        let (withheld, unsent): (Vec<_>, Vec<_>) =
            self.unsent.by_ref().partition(|response| self.watchers.withholds(response));
        self.unsent = unsent.into_iter();
        if !withheld.is_empty() {
            self.ctx.metrics.watches.sent(count_events(&withheld));
            self.handle.report_consumed(self.id, withheld.iter().map(WatchResponse::weight).sum());
        }
    }

    /// Encodes a run of unsent event responses, or one other response. The last one may stay
    /// unfinished.
    fn encode_unsent(&mut self, first: &WatchResponse) -> Vec<u8> {
        let header = self.ctx.header();
        let fragment_limit = message_bytes_max(self.ctx.config.max_request_bytes);
        if let Some(encoder) = ResponseEncoder::new(header, first, fragment_limit) {
            return self.encode_events(first, encoder, fragment_limit);
        }

        if let Some(reader) =
            self.view.take().and_then(|view| LargeRevisionReader::new(first, view))
        {
            let empty = EventMessage::new(header, first, fragment_limit);
            let state = (LargeRevisionEncoder::new(reader, empty), self.ctx.clone());
            let pieces = stream::try_unfold(
                state,
                async |(mut encoder, ctx): (LargeRevisionEncoder, CallerContext)| {
                    let piece = encoder.next_piece(&ctx).await?;
                    Ok::<_, Status>(piece.map(|piece| (piece, (encoder, ctx))))
                },
            );
            self.unfinished = Some((Box::new(Unfinished::Large(Box::pin(pieces))), first.weight()));
            return Vec::new();
        }

        let is_progress = first.payload == WatchPayload::Progress;
        let kind = if is_progress { WatchSendKind::Progress } else { WatchSendKind::Control };
        self.sending = Some((kind, Instant::now()));
        self.report_consumed(first.weight());
        let mut message = response_head(header, first);
        if self.watchers.remove_if_ended(first) {
            WatchRejection::Auth(AuthError::PermissionDenied)
                .reason()
                .clone_into(&mut message.cancel_reason);
        }
        message.framed()
    }

    /// Encodes `first`, and the event responses that follow it, up to the size of a batch.
    fn encode_events(
        &mut self,
        first: &WatchResponse,
        mut encoder: ResponseEncoder,
        fragment_limit: usize,
    ) -> Vec<u8> {
        let header = self.ctx.header();
        let mut weight = first.weight();
        let mut responses = 1;
        let mut events = count_events(slice::from_ref(first));
        let mut bytes =
            Vec::with_capacity((weight * (1 + self.unsent.len())).min(SMALL_MESSAGE_BYTES));
        loop {
            if !encoder.write(&mut bytes, BATCH_BYTES) {
                self.unfinished = Some((Box::new(Unfinished::InMemory(encoder)), weight));
                break;
            }
            self.report_consumed(weight);

            let next = self.unsent.as_slice().first().filter(|_| bytes.len() < BATCH_BYTES);
            let Some(next) = next else { break };
            let Some(next_encoder) = ResponseEncoder::new(header, next, fragment_limit) else {
                break;
            };
            encoder = next_encoder;
            weight = next.weight();
            responses += 1;
            events += count_events(slice::from_ref(next));
            self.unsent.next();
        }

        self.sending = Some((WatchSendKind::Events { responses, events }, Instant::now()));
        self.ctx.metrics.watches.sent(events);
        bytes
    }

    /// The next piece of the unfinished response, or `None` if there is none.
    fn poll_unfinished(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Vec<u8>, Status>>> {
        let Some((unfinished, weight)) = &mut self.unfinished else { return Poll::Ready(None) };
        let weight = *weight;
        let (piece, is_complete) = match &mut **unfinished {
            Unfinished::InMemory(encoder) => {
                let mut piece = Vec::with_capacity(SMALL_MESSAGE_BYTES);
                let is_complete = encoder.write(&mut piece, BATCH_BYTES);
                (Some(Ok(piece)), is_complete)
            }
            Unfinished::Large(pieces) => {
                let piece = ready!(pieces.poll_next_unpin(cx));
                let is_complete = piece.is_none();
                (piece, is_complete)
            }
        };

        // The events stay in memory until now, so they keep their part of the stream's buffer.
        if is_complete {
            self.unfinished = None;
            self.report_consumed(weight);
        }
        Poll::Ready(piece)
    }

    fn report_consumed(&mut self, weight: usize) {
        self.unreported_weight += weight;
        if self.unreported_weight >= self.report_threshold {
            self.handle.report_consumed(self.id, std::mem::take(&mut self.unreported_weight));
        }
    }

    /// Polls the stream again after a change of users or roles, and later if it waits for memory.
    fn park<T>(&mut self, cx: &mut Context<'_>) -> Poll<T> {
        if self.access_changes.poll_next_unpin(cx) == Poll::Ready(Some(())) {
            cx.waker().wake_by_ref();
        }

        if self.waiting.is_empty() {
            self.backoff = None;
        } else {
            self.backoff.get_or_insert_default().schedule(cx);
        }
        Poll::Pending
    }

    fn end(&mut self, status: Status) -> Poll<Option<Result<FramedMessages, Status>>> {
        self.ended = true;
        Poll::Ready(Some(Err(status)))
    }
}

impl Stream for WatchStream {
    type Item = Result<FramedMessages, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let polled = self.poll_messages(cx);
        self.sender.set_sending(polled.is_ready());
        polled
    }
}

impl WatchStream {
    fn poll_messages(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<FramedMessages, Status>>> {
        if self.ended {
            return Poll::Ready(None);
        }

        loop {
            // Nothing may interrupt a message, not even the stream's status.
            match ready!(self.poll_unfinished(cx)) {
                Some(Ok(piece)) => return Poll::Ready(Some(Ok(FramedMessages(piece)))),
                Some(Err(status)) => return self.end(status),
                None => {}
            }
            if let Some((kind, started)) = self.sending.take() {
                self.ctx.metrics.watches.record_send(kind, started.elapsed());
            }

            if self
                .leaderless_timeout
                .as_mut()
                .is_some_and(|timeout| timeout.poll_unpin(cx).is_ready())
            {
                return self.end(known_error(KnownError::NoLeader));
            }
            if let Err(status) = self.forward_requests(cx) {
                return self.end(status);
            }

            if self.access.take_change()
                && let Err(status) = self.check_access(..)
            {
                return self.end(status);
            }
            if self.watchers.has_denied() {
                self.drop_withheld();
            }

            if let Some(first) = self.unsent.next() {
                let bytes = self.encode_unsent(&first);
                if bytes.is_empty() {
                    continue;
                }
                return Poll::Ready(Some(Ok(FramedMessages(bytes))));
            }
            // An idle stream must not keep the vector, or the view of a withheld response.
            self.unsent = Vec::new().into_iter();
            self.view = None;

            match self.responses.poll_recv(cx) {
                Poll::Pending => return self.park(cx),
                Poll::Ready(Some(MessageToWatchStream::Notifications(responses))) => {
                    self.unsent = responses.into_iter()
                }
                Poll::Ready(Some(MessageToWatchStream::LargeRevision(response, view))) => {
                    self.unsent = vec![response].into_iter();
                    self.view = Some(view);
                }
                Poll::Ready(Some(MessageToWatchStream::Response(reply))) => {
                    // The permissions may have changed since the member created the watcher.
                    if let Some(id) = self.watchers.complete(reply.as_ref())
                        && let Err(status) = self.check_access(id..=id)
                    {
                        return self.end(status);
                    }
                    self.unsent = Vec::from_iter(reply).into_iter();
                }
                Poll::Ready(Some(MessageToWatchStream::End(error))) => {
                    return self.end(known_error(error));
                }
                Poll::Ready(None) => return self.end(known_error(KnownError::Stopped)),
            }
        }
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.handle.send(WatchCommand::Request(self.id, WatchStreamRequest::Close));
        self.responses.close();
        self.ctx.metrics.watches.sent(count_events(self.unsent.as_slice()));
        while let Ok(message) = self.responses.try_recv() {
            if let MessageToWatchStream::Notifications(responses) = message {
                self.ctx.metrics.watches.sent(count_events(&responses));
            }
        }
    }
}

/// Whether `request` is independent of an `earlier` one that waits.
fn may_overtake(request: &WatchStreamRequest, earlier: &WatchStreamRequest) -> bool {
    match (request, earlier) {
        (WatchStreamRequest::Progress, _) => true,
        // Id 0 in a create request lets the server choose.
        (WatchStreamRequest::Cancel(id), WatchStreamRequest::CreateAsUser { request, .. }) => {
            *id == 0 || *id != request.watch_id
        }
        _ => false,
    }
}

/// Maps an error on the request stream to the call's final status.
fn request_error_status(status: Status) -> Status {
    match status.code() {
        Code::Cancelled => known_error(KnownError::WatchCanceled),
        _ => status,
    }
}
