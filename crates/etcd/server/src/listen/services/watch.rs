//! etcdserverpb.Watch.
//!
//! Each stream is a state machine that HTTP/2 polls only when flow control allows another message.
//! A poll first reads the client's requests, then takes the next responses. This provides
//! backpressure: if a client stops reading, its requests are not read either, and the stream
//! stalls.
//!
//! At a memory limit, a new watcher or a large response waits. Clients treat a canceled watcher as
//! final.
//!
//! A watcher whose user loses the permission is canceled. If the login ends instead, or auth is
//! enabled, the stream ends with Unavailable, so that a client with valid credentials authenticates
//! again and resumes.

mod watchers;

use super::campaign::watch_for;
use super::leaderless::require_leader;
use super::methods::message_bytes_max;
use super::response_stream::BATCH_BYTES;
use crate::listen::access::OngoingAccess;
use crate::listen::caller::CallerContext;
use crate::listen::context::{ClientServiceContext, known_error};
use crate::listen::limits::retry::{Backoff, wait_for_capacity};
use crate::metrics::{WatchSendKind, WatchSender};
use crate::shared::watch::{MessageToWatchStream, WatchCommand, WatchHandle, count_events};
use etcd_member::{TokenGrace, WatchStreamRequest};
use etcd_wire::error::KnownError;
use etcd_wire::grpc::server::CallHandler;
use etcd_wire::grpc::{FramedMessages, Message, Streaming};
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::watch::{fragments, frame_responses, watch_request, watch_response};
use futures_util::{StreamExt, stream};
use keyspace::{
    AuthError, StreamId, WatchPayload, WatchRejection, WatchResponse, WatchServerSettings,
};
use std::collections::VecDeque;
use std::ops::RangeBounds;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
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
        let watch_stream = WatchStream {
            sender: ctx.metrics.watches.senders.register(client),
            id,
            requests: Some(request.into_inner()),
            waiting: VecDeque::new(),
            backoff: None,
            responses,
            watchers: StreamWatchers::new(reservation),
            access_changes: access.changes(),
            access,
            unsent: Vec::new().into_iter(),
            fragments: None,
            sending: None,
            unreported_weight: 0,
            report_threshold: WatchServerSettings::default().buffer_bytes_min / 4,
            ended: false,
            handle: ctx.watches.clone(),
            ctx,
        };

        Ok(Response::new(if needs_leader {
            require_leader(&self.0, watch_stream)
        } else {
            Box::pin(watch_stream)
        }))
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
    /// Set while a request or a response waits for memory.
    backoff: Option<Backoff>,
    responses: mpsc::UnboundedReceiver<MessageToWatchStream>,
    watchers: StreamWatchers,
    access: OngoingAccess,
    /// Wakes an idle stream.
    access_changes: stream::BoxStream<'static, ()>,
    /// Responses taken from `responses` and not yet encoded.
    unsent: std::vec::IntoIter<WatchResponse>,
    /// The remaining fragments of a split response.
    fragments: Option<Box<dyn Iterator<Item = pb::WatchResponse> + Send>>,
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

    /// Encodes a run of unsent event responses, or one other response. Of a fragmented response,
    /// returns the first fragment and queues the rest.
    fn encode_unsent(&mut self) -> Option<FramedMessages> {
        let unsent = self.unsent.as_slice();
        let mut weight = 0;
        let first = unsent.first()?;
        let run = unsent.iter().take_while(|response| {
            weight += response.weight();
            weight <= BATCH_BYTES
                && matches!(response.payload, WatchPayload::Events { .. })
                && !may_fragment(response)
        });
        let count = run.count().max(1);
        let responses = &unsent[..count];

        let events = count_events(responses);
        let kind = match first.payload {
            WatchPayload::Events { .. } => WatchSendKind::Events { responses: count, events },
            WatchPayload::Progress => WatchSendKind::Progress,
            _ => WatchSendKind::Control,
        };
        self.sending = Some((kind, Instant::now()));
        self.ctx.metrics.watches.sent(events);
        let is_denied = self.watchers.remove_if_ended(first);

        self.unreported_weight += responses.iter().map(WatchResponse::weight).sum::<usize>();
        if self.unreported_weight >= self.report_threshold {
            self.handle.report_consumed(self.id, std::mem::take(&mut self.unreported_weight));
        }

        let bytes = if may_fragment(first) {
            let limit = message_bytes_max(self.ctx.config.max_request_bytes);
            let fragments = self
                .fragments
                .insert(Box::new(fragments(watch_response(self.ctx.header(), first), limit)));
            fragments.next().expect("a response has at least one fragment").framed()
        } else if is_denied {
            let cancel_reason =
                WatchRejection::Auth(AuthError::PermissionDenied).reason().to_owned();
            pb::WatchResponse { cancel_reason, ..watch_response(self.ctx.header(), first) }.framed()
        } else {
            frame_responses(self.ctx.header(), responses)
        };

        if count == unsent.len() {
            // An idle stream must not keep the vector.
            self.unsent = Vec::new().into_iter();
        } else {
            self.unsent.nth(count - 1);
        }
        Some(FramedMessages(bytes))
    }

    /// Polls the stream again after a change of users or roles, and later if it waits for memory.
    fn park<T>(&mut self, cx: &mut Context<'_>, has_waiting_response: bool) -> Poll<T> {
        if self.access_changes.poll_next_unpin(cx) == Poll::Ready(Some(())) {
            cx.waker().wake_by_ref();
        }

        if has_waiting_response || !self.waiting.is_empty() {
            self.backoff.get_or_insert_default().schedule(cx);
        } else {
            self.backoff = None;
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

        if let Some(fragment) = self.fragments.as_mut().and_then(Iterator::next) {
            return Poll::Ready(Some(Ok(FramedMessages(fragment.framed()))));
        }
        self.fragments = None;
        if let Some((kind, started)) = self.sending.take() {
            self.ctx.metrics.watches.record_send(kind, started.elapsed());
        }

        loop {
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

            if self
                .unsent
                .as_slice()
                .first()
                .is_some_and(|response| !self.ctx.budgets.may_stream(response.weight()))
            {
                return self.park(cx, true);
            }
            if let Some(messages) = self.encode_unsent() {
                return Poll::Ready(Some(Ok(messages)));
            }

            match self.responses.poll_recv(cx) {
                Poll::Pending => return self.park(cx, false),
                Poll::Ready(Some(MessageToWatchStream::Notifications(responses))) => {
                    self.unsent = responses.into_iter()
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

fn may_fragment(response: &WatchResponse) -> bool {
    matches!(&response.payload, WatchPayload::Events { events, fragment: true, .. } if events.len() > 1)
}

/// Maps an error on the request stream to the call's final status.
fn request_error_status(status: Status) -> Status {
    match status.code() {
        Code::Cancelled => known_error(KnownError::WatchCanceled),
        _ => status,
    }
}
