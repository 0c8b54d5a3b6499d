//! Messages to a peer that has opened no stream yet: one POST each.

use super::TransportState;
use super::http::{HttpError, RequestBody, describe_response, full, read_response, request};
use super::outgoing::OutgoingMessage;
use super::urls::UrlPicker;
use bytes::BytesMut;
use consensus::NodeId;
use etcd_wire::peer::http::{PROTOBUF, RAFT};
use etcd_wire::peer::{Envelope, message};
use etcd_wire::url::Url;
use futures_util::stream;
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, StatusCode};
use raft::Body;
use runtime::task::spawn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc};
use tracing::debug;

/// Maximum number of concurrent POSTs. This and the queue capacity match etcd.
const WORKERS: usize = 4;
const QUEUE_CAPACITY: usize = 64;
/// Maximum number of queued messages for reads. Overlapping rounds can outpace the workers, and
/// must leave room for appends.
const READ_MESSAGES_MAX: usize = 2 * WORKERS;
/// Soft limit on queued bytes. Below it, a message of any size is accepted, as in
/// [`super::outbox`].
const BYTES_MAX: usize = 16 << 20;
/// Timeout for one POST.
const POST_TIMEOUT: Duration = Duration::from_secs(5);

/// A message, with its permit if it serves a read.
type QueuedMessage = (OutgoingMessage, Option<OwnedSemaphorePermit>);

/// The queue of messages that are sent by POST while a peer has no stream.
#[derive(Debug)]
pub(crate) struct HttpPostQueue {
    queue: mpsc::Sender<QueuedMessage>,
    read_permits: Arc<Semaphore>,
    queued_bytes: Arc<AtomicUsize>,
}

impl HttpPostQueue {
    pub(crate) fn start(
        shared: &Arc<TransportState>,
        peer: NodeId,
        urls: &Arc<UrlPicker>,
    ) -> HttpPostQueue {
        let (queue, messages) = mpsc::channel(QUEUE_CAPACITY);
        let messages = Arc::new(Mutex::new(messages));
        let queued_bytes = Arc::new(AtomicUsize::new(0));
        for _ in 0..WORKERS {
            spawn(shared.panic_watch.task(run_worker(
                shared.clone(),
                peer,
                urls.clone(),
                messages.clone(),
                queued_bytes.clone(),
            )));
        }
        HttpPostQueue {
            queue,
            read_permits: Arc::new(Semaphore::new(READ_MESSAGES_MAX)),
            queued_bytes,
        }
    }

    /// Queues a message. Returns false if the queue is full.
    pub(crate) fn push(&self, outgoing: OutgoingMessage) -> bool {
        let size = super::outbox::estimated_size(&outgoing.message);
        if self.queued_bytes.load(Ordering::Relaxed) >= BYTES_MAX {
            return false;
        }
        let permit = (serves_read(&outgoing.message.body) && !outgoing.message.is_report())
            .then(|| self.read_permits.clone().try_acquire_owned());
        let Ok(permit) = permit.transpose() else { return false };

        // Add the size first, because a worker may dequeue the message and subtract it immediately.
        self.queued_bytes.fetch_add(size, Ordering::Relaxed);
        let queued = self.queue.try_send((outgoing, permit)).is_ok();
        if !queued {
            self.queued_bytes.fetch_sub(size, Ordering::Relaxed);
        }
        queued
    }
}

fn serves_read(body: &Body) -> bool {
    match body {
        Body::Heartbeat { context, .. } | Body::HeartbeatAck { context } => !context.is_empty(),
        Body::ReadIndex { .. } | Body::ReadIndexReady { .. } => true,
        _ => false,
    }
}

async fn run_worker(
    shared: Arc<TransportState>,
    peer: NodeId,
    urls: Arc<UrlPicker>,
    messages: Arc<Mutex<mpsc::Receiver<QueuedMessage>>>,
    queued_bytes: Arc<AtomicUsize>,
) {
    loop {
        let outgoing = messages.lock().await.recv().await.map(|(outgoing, _permit)| outgoing);
        let Some(outgoing) = outgoing else { return };
        queued_bytes.fetch_sub(super::outbox::estimated_size(&outgoing.message), Ordering::Relaxed);
        let Some((picked, url)) = urls.pick() else { return };
        if let Err(error) =
            post(&shared, &url, request_body(shared.identity.me, peer, outgoing)).await
        {
            urls.mark_failed(picked);
            shared.metrics.peer_send_failed(peer, false);
            debug!(%peer, %url, %error, "could not post a message");
        }
    }
}

fn request_body(from: NodeId, to: NodeId, outgoing: OutgoingMessage) -> RequestBody {
    let encode = move |message| {
        let mut body = BytesMut::new();
        message::encode(&Envelope { from, to, message }, &mut body);
        body.freeze()
    };
    if !matches!(outgoing.message.body, Body::Propose { .. }) {
        return full(encode(outgoing.message));
    }

    // Connecting can take seconds, so check the calls only when the body is sent.
    let frame = async move {
        let message = outgoing
            .without_abandoned()
            .ok_or_else(|| io::Error::other("all forwarded writes were canceled"))?;
        Ok(Frame::data(encode(message)))
    };
    RequestBody::new(StreamBody::new(stream::once(frame)))
}

async fn post(shared: &TransportState, url: &Url, body: RequestBody) -> Result<(), HttpError> {
    let mut request = request(Method::POST, url, RAFT, body)?;
    shared.add_request_headers(request.headers_mut());
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(PROTOBUF));
    let response = async { read_response(shared.client.send(request).await?).await };
    let timeout = shared.client.scaled(POST_TIMEOUT);
    let (head, body) = tokio::time::timeout(timeout, response)
        .await
        .map_err(|_| HttpError::TimedOut(timeout))??;
    match head.status() {
        StatusCode::NO_CONTENT => {
            tracing::trace!("posted a message");
            Ok(())
        }
        status => Err(HttpError::Failed(describe_response(status, &body))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::outgoing::ForwardedCalls;
    use consensus::EntryKind;
    use http_body_util::BodyExt;

    #[tokio::test]
    async fn write_is_dropped_if_its_call_ends_while_connecting() {
        let call = replica::CallGuard::begin();
        let [early, late] = ["a", "b"].map(bytes::Bytes::from).map(|write| {
            let mut calls = ForwardedCalls::default();
            calls.insert(&write, &call.handle());
            let body = Body::Propose { proposals: vec![(EntryKind::Command, write)] };
            request_body(NodeId(1), NodeId(2), calls.attach_to(raft::Message { term: 1, body }))
        });
        assert!(early.collect().await.is_ok());
        drop(call);
        assert!(late.collect().await.is_err());
    }

    #[test]
    fn read_rounds_leave_room_for_other_messages() {
        let (queue, mut messages) = mpsc::channel(QUEUE_CAPACITY);
        let posts = HttpPostQueue {
            queue,
            read_permits: Arc::new(Semaphore::new(READ_MESSAGES_MAX)),
            queued_bytes: Arc::default(),
        };
        let push = |body| posts.push(raft::Message { term: 1, body }.into());
        let push_round = || push(Body::Heartbeat { commit: 0, context: "round".into() });

        assert_eq!((0..QUEUE_CAPACITY).filter(|_| push_round()).count(), READ_MESSAGES_MAX);
        assert!(push(Body::TimeoutNow));
        drop(messages.try_recv().unwrap());
        assert!(push_round());
    }
}
