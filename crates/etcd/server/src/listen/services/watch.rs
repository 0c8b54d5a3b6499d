//! etcdserverpb.Watch.
//!
//! Each stream is a state machine that HTTP/2 polls only when flow control allows another message. A poll first reads the
//! client's requests, then takes the next response. This provides backpressure: if a client stops reading, its requests are not
//! read either, and the stream stalls.

use super::campaign::watch_for;
use super::leaderless::require_leader;
use super::methods::message_bytes_max;
use crate::listen::caller::CallerContext;
use crate::listen::context::{ClientServiceContext, known_error};
use crate::listen::limits::streams::{StreamBudget, StreamReservation, WATCHER_BYTES};
use crate::metrics::WatchSendKind;
use crate::shared::watch::{MessageToWatchStream, WatchCommand, WatchHandle};
use etcd_member::WatchStreamRequest;
use etcd_wire::error::KnownError;
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::watch_server::Watch;
use etcd_wire::watch::{fragments, watch_request, watch_response};
use keyspace::{StreamId, WatchPayload, WatchRejection, WatchResponse, WatchServerSettings};
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;
use tokio::sync::mpsc;
use tonic::codegen::BoxStream;
use tonic::codegen::tokio_stream::Stream;
use tonic::{Code, Request, Response, Status};

/// Maximum in-flight requests per stream (etcd's ctrlStreamBufLen).
const IN_FLIGHT_REQUESTS_MAX: usize = 16;

/// The Watch service.
#[derive(Clone)]
pub(super) struct WatchService(pub(super) Arc<ClientServiceContext>);

impl Watch for WatchService {
    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<BoxStream<pb::WatchResponse>>, Status> {
        let ctx = CallerContext::for_request(&self.0, &request);
        let needs_leader = ctx.admit_stream(request.metadata())?;
        // Catch up if needed: the token may have been issued by a member that is further ahead. If it is still unknown, each
        // watch request fails.
        let _ = ctx.identify().await;
        let reservation = StreamBudget::from_extensions(request.extensions()).reserve(0)?;
        let (id, responses) = ctx.open_watch()?;
        let watch_stream = WatchStream {
            id,
            requests: Some(request.into_inner()),
            responses,
            memory: WatcherMemory { reservation, pending: VecDeque::new(), watchers: BTreeMap::new() },
            fragments: None,
            sending: None,
            unreported_weight: 0,
            report_threshold: WatchServerSettings::default().buffer_bytes_min / 4,
            ended: false,
            handle: ctx.watches.clone(),
            ctx,
        };
        Ok(Response::new(if needs_leader { require_leader(&self.0, watch_stream) } else { Box::pin(watch_stream) }))
    }
}

/// A client's watch stream.
struct WatchStream {
    id: StreamId,
    /// Incoming requests. `None` once the client has half-closed the stream.
    requests: Option<Streaming<pb::WatchRequest>>,
    responses: mpsc::UnboundedReceiver<MessageToWatchStream>,
    memory: WatcherMemory,
    /// The remaining fragments of a split response.
    fragments: Option<Box<dyn Iterator<Item = pb::WatchResponse> + Send>>,
    /// The last response and its start time. It counts as sent when the transport polls for the next.
    sending: Option<(WatchSendKind, Instant)>,
    /// Weight of the responses sent since the last report to the watch server. Reports are batched.
    unreported_weight: usize,
    report_threshold: usize,
    /// Whether the final status has been returned.
    ended: bool,
    handle: WatchHandle,
    ctx: CallerContext,
}

/// Charges a stream's watchers to the stream budget, from their create request until they end.
struct WatcherMemory {
    reservation: StreamReservation,
    /// Bytes reserved for each request in flight, in order.
    pending: VecDeque<usize>,
    /// Bytes reserved for each watcher, by id.
    watchers: BTreeMap<i64, usize>,
}

impl WatcherMemory {
    /// Returns the request to forward, or a rejection if its watcher would exceed the budget.
    fn admit(&mut self, request: WatchStreamRequest) -> WatchStreamRequest {
        let bytes = match &request {
            WatchStreamRequest::CreateAsUser { request, .. } => WATCHER_BYTES + request.key.len() + request.range_end.len(),
            _ => 0,
        };
        let fits = self.reservation.resize(self.reservation.bytes() + bytes);
        self.pending.push_back(if fits { bytes } else { 0 });
        if fits { request } else { WatchStreamRequest::Reject(WatchRejection::TooManyKeys) }
    }

    /// Records the outcome of the oldest request in flight.
    fn complete(&mut self, response: Option<&WatchResponse>) {
        let bytes = self.pending.pop_front().expect("each reply has a request");
        if let Some(WatchResponse { watch_id, payload: WatchPayload::Created, .. }) = response {
            self.watchers.insert(*watch_id, bytes);
        } else {
            self.reservation.resize(self.reservation.bytes() - bytes);
        }
    }

    fn release_if_ended(&mut self, response: &WatchResponse) {
        if matches!(response.payload, WatchPayload::Canceled | WatchPayload::Compacted { .. })
            && let Some(bytes) = self.watchers.remove(&response.watch_id)
        {
            self.reservation.resize(self.reservation.bytes() - bytes);
        }
    }
}

impl WatchStream {
    /// Forwards client requests, up to the in-flight limit.
    fn forward_requests(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        while self.memory.pending.len() < IN_FLIGHT_REQUESTS_MAX
            && let Some(requests) = &mut self.requests
        {
            match Pin::new(requests).poll_next(cx) {
                Poll::Pending => return Ok(()),
                // Existing watchers stay active after a half-close.
                Poll::Ready(None) => self.requests = None,
                Poll::Ready(Some(Err(status))) => return Err(request_error_status(status)),
                Poll::Ready(Some(Ok(request))) => {
                    let Some(request) = self.convert_request(request) else { continue };
                    let request = self.memory.admit(request);
                    self.handle.send(WatchCommand::Request(self.id, request));
                }
            }
        }
        Ok(())
    }

    /// Converts a client request. Returns `None` for an unknown request type, which does not end the stream.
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

    /// Converts a response to a message. If it is fragmented, returns the first fragment and queues the rest.
    fn message(&mut self, response: WatchResponse) -> pb::WatchResponse {
        let kind = match &response.payload {
            WatchPayload::Events { events, .. } => WatchSendKind::Events(events.len()),
            WatchPayload::Progress => WatchSendKind::Progress,
            _ => WatchSendKind::Control,
        };
        self.sending = Some((kind, Instant::now()));
        self.memory.release_if_ended(&response);
        self.unreported_weight += response.weight();
        if self.unreported_weight >= self.report_threshold {
            self.handle
                .send(WatchCommand::Request(self.id, WatchStreamRequest::Consumed(std::mem::take(&mut self.unreported_weight))));
        }
        let message = watch_response(self.ctx.header(), &response);
        let WatchPayload::Events { events, fragment, .. } = &response.payload else { return message };
        self.ctx.metrics.watches.sent(events.len());
        if !fragment {
            return message;
        }
        let mut fragments = fragments(message, message_bytes_max(self.ctx.config.max_request_bytes));
        let first = fragments.next().expect("a response has at least one fragment");
        self.fragments = Some(Box::new(fragments));
        first
    }

    fn end(&mut self, status: Status) -> Poll<Option<Result<pb::WatchResponse, Status>>> {
        self.ended = true;
        Poll::Ready(Some(Err(status)))
    }
}

impl Stream for WatchStream {
    type Item = Result<pb::WatchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if this.ended {
            return Poll::Ready(None);
        }
        if let Some(fragment) = this.fragments.as_mut().and_then(Iterator::next) {
            return Poll::Ready(Some(Ok(fragment)));
        }
        this.fragments = None;
        if let Some((kind, started)) = this.sending.take() {
            this.ctx.metrics.watches.record_send(kind, started.elapsed());
        }
        loop {
            if let Err(status) = this.forward_requests(cx) {
                return this.end(status);
            }
            match this.responses.poll_recv(cx) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Some(MessageToWatchStream::Notification(response))) => {
                    return Poll::Ready(Some(Ok(this.message(response))));
                }
                Poll::Ready(Some(MessageToWatchStream::Response(reply))) => {
                    this.memory.complete(reply.as_ref());
                    if let Some(response) = reply {
                        return Poll::Ready(Some(Ok(this.message(response))));
                    }
                }
                Poll::Ready(Some(MessageToWatchStream::End(error))) => return this.end(known_error(error)),
                Poll::Ready(None) => return this.end(known_error(KnownError::Stopped)),
            }
        }
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.handle.send(WatchCommand::Request(self.id, WatchStreamRequest::Close));
        self.responses.close();
        while let Ok(message) = self.responses.try_recv() {
            if let MessageToWatchStream::Notification(WatchResponse { payload: WatchPayload::Events { events, .. }, .. }) =
                message
            {
                self.ctx.metrics.watches.sent(events.len());
            }
        }
    }
}

/// Maps an error on the request stream to the call's final status.
fn request_error_status(status: Status) -> Status {
    match status.code() {
        Code::Cancelled => known_error(KnownError::WatchCanceled),
        _ => status,
    }
}
