//! etcdserverpb.Watch.
//!
//! Each stream is a state machine that HTTP/2 polls only when flow control allows another message. A poll first reads the
//! client's requests, then takes the next response. This provides backpressure: if a client stops reading, its requests are not
//! read either, and the stream stalls.

use super::campaign::watch_for;
use super::leaderless::led;
use super::methods::message_bytes_max;
use crate::listen::caller::ContextWithCredentials;
use crate::listen::context::{ClientServiceContext, known};
use crate::listen::limits::streams::{StreamBudget, StreamReservation, WATCHER_BYTES};
use crate::shared::watch::{MessageToWatchStream, WatchCommand, WatchHandle};
use etcd_member::WatchStreamRequest;
use etcd_wire::error::KnownError;
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::watch_server::Watch;
use etcd_wire::watch::{fragments, watch_request, watch_response};
use keyspace::{StreamId, WatchPayload, WatchRefusal, WatchResponse, WatchServerSettings};
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc;
use tonic::codegen::BoxStream;
use tonic::codegen::tokio_stream::Stream;
use tonic::{Code, Request, Response, Status};

/// Maximum in-flight requests per stream (etcd's ctrlStreamBufLen).
const UNANSWERED_MAX: usize = 16;

/// The Watch service.
#[derive(Clone)]
pub(super) struct WatchService(pub(super) Arc<ClientServiceContext>);

impl Watch for WatchService {
    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<BoxStream<pb::WatchResponse>>, Status> {
        let port = ContextWithCredentials::of(&self.0, &request);
        let needs_leader = port.admit_stream(request.metadata())?;
        // Catch up if needed: the token may have been issued by a member that is further ahead. If it is still unknown, each
        // watch request fails.
        let _ = port.identify().await;
        let reservation = StreamBudget::of(request.extensions()).reserve(0)?;
        let (id, hears) = port.open_watch()?;
        let watching = WatchStream {
            id,
            wants: Some(request.into_inner()),
            hears,
            memory: WatcherMemory { reservation, pending: VecDeque::new(), watchers: BTreeMap::new() },
            fragments: None,
            untold: 0,
            told_every: WatchServerSettings::default().room_min / 4,
            ended: false,
            handle: port.watches.clone(),
            port,
        };
        Ok(Response::new(if needs_leader { led(&self.0, watching) } else { Box::pin(watching) }))
    }
}

/// A client's watch stream.
struct WatchStream {
    id: StreamId,
    /// Incoming requests. `None` once the client has half-closed the stream.
    wants: Option<Streaming<pb::WatchRequest>>,
    hears: mpsc::UnboundedReceiver<MessageToWatchStream>,
    memory: WatcherMemory,
    /// The remaining fragments of a split response.
    fragments: Option<Box<dyn Iterator<Item = pb::WatchResponse> + Send>>,
    /// Weight of the responses sent since the last report to the watch server. Reports are batched.
    untold: usize,
    told_every: usize,
    /// Whether the final status has been returned.
    ended: bool,
    handle: WatchHandle,
    port: ContextWithCredentials,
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
            WatchStreamRequest::CreateFor { request, .. } => WATCHER_BYTES + request.key.len() + request.range_end.len(),
            _ => 0,
        };
        let fits = self.reservation.resize(self.reservation.bytes() + bytes);
        self.pending.push_back(if fits { bytes } else { 0 });
        if fits { request } else { WatchStreamRequest::Refuse(WatchRefusal::TooManyKeys) }
    }

    /// Records the outcome of the oldest request in flight.
    fn settle(&mut self, response: Option<&WatchResponse>) {
        let bytes = self.pending.pop_front().expect("each reply has a request");
        if let Some(WatchResponse { watch_id, what: WatchPayload::Created, .. }) = response {
            self.watchers.insert(*watch_id, bytes);
        } else {
            self.reservation.resize(self.reservation.bytes() - bytes);
        }
    }

    fn release_if_ended(&mut self, response: &WatchResponse) {
        if matches!(response.what, WatchPayload::Canceled | WatchPayload::Compacted { .. })
            && let Some(bytes) = self.watchers.remove(&response.watch_id)
        {
            self.reservation.resize(self.reservation.bytes() - bytes);
        }
    }
}

impl WatchStream {
    /// Forwards client requests, up to the in-flight limit.
    fn listen(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        while self.memory.pending.len() < UNANSWERED_MAX
            && let Some(wants) = &mut self.wants
        {
            match Pin::new(wants).poll_next(cx) {
                Poll::Pending => return Ok(()),
                // Existing watchers stay active after a half-close.
                Poll::Ready(None) => self.wants = None,
                Poll::Ready(Some(Err(status))) => return Err(broken(status)),
                Poll::Ready(Some(Ok(request))) => {
                    let Some(wanted) = self.wanted(request) else { continue };
                    let wanted = self.memory.admit(wanted);
                    self.handle.tell(WatchCommand::Request(self.id, wanted));
                }
            }
        }
        Ok(())
    }

    /// Converts a client request. Returns `None` for an unknown request type, which does not end the stream.
    fn wanted(&self, request: pb::WatchRequest) -> Option<WatchStreamRequest> {
        Some(match request.request_union? {
            RequestUnion::CreateRequest(create) => match self.port.look() {
                Ok(caller) => watch_for(caller, watch_request(create)),
                Err(_) => WatchStreamRequest::Refuse(WatchRefusal::InvalidToken),
            },
            RequestUnion::CancelRequest(cancel) => WatchStreamRequest::Cancel(cancel.watch_id),
            RequestUnion::ProgressRequest(_) => WatchStreamRequest::Progress,
        })
    }

    /// Converts a response to a message. If it is fragmented, returns the first fragment and queues the rest.
    fn message(&mut self, response: WatchResponse) -> pb::WatchResponse {
        self.memory.release_if_ended(&response);
        self.untold += response.weight();
        if self.untold >= self.told_every {
            self.handle.tell(WatchCommand::Request(self.id, WatchStreamRequest::Took(std::mem::take(&mut self.untold))));
        }
        let message = watch_response(self.port.header(), &response);
        let WatchPayload::Events { events, fragment, .. } = &response.what else { return message };
        self.port.metrics.watches.sent(events.len());
        if !fragment {
            return message;
        }
        let mut fragments = fragments(message, message_bytes_max(self.port.config.max_request_bytes));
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
        loop {
            if let Err(status) = this.listen(cx) {
                return this.end(status);
            }
            match this.hears.poll_recv(cx) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Some(MessageToWatchStream::News(response))) => return Poll::Ready(Some(Ok(this.message(response)))),
                Poll::Ready(Some(MessageToWatchStream::Answer(answer))) => {
                    this.memory.settle(answer.as_ref());
                    if let Some(response) = answer {
                        return Poll::Ready(Some(Ok(this.message(response))));
                    }
                }
                Poll::Ready(Some(MessageToWatchStream::End(why))) => return this.end(known(why)),
                Poll::Ready(None) => return this.end(known(KnownError::Stopped)),
            }
        }
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.handle.tell(WatchCommand::Request(self.id, WatchStreamRequest::Close));
        self.hears.close();
        while let Ok(said) = self.hears.try_recv() {
            if let MessageToWatchStream::News(WatchResponse { what: WatchPayload::Events { events, .. }, .. }) = said {
                self.port.metrics.watches.sent(events.len());
            }
        }
    }
}

/// Maps an error on the request stream to the call's final status.
fn broken(status: Status) -> Status {
    match status.code() {
        Code::Cancelled => known(KnownError::WatchCanceled),
        _ => status,
    }
}
