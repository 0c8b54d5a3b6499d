//! Sends the response of a call.

use crate::calls::SharedConnectionState;
use crate::frame::ErrorCode;
use crate::hpack::EncodedResponseHeaders;
use bytes::Bytes;
use http::Response;
use http::header::CONTENT_LENGTH;
use http_body::Body;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::task::coop::consume_budget;

/// Sends a response to the client. If it is dropped before the response has ended, the client gets
/// an internal error.
pub struct Responder {
    shared: Arc<SharedConnectionState>,
    stream: u32,
    ended: bool,
}

impl Responder {
    pub(crate) fn new(shared: Arc<SharedConnectionState>, stream: u32) -> Responder {
        Responder { shared, stream, ended: false }
    }

    /// Charges memory to the connection until the response is sent. If the budget is exhausted,
    /// resets the stream and returns false.
    pub fn charge(&self, bytes: usize) -> bool {
        self.shared.update(|state| state.charge(self.stream, bytes, ErrorCode::EnhanceYourCalm))
    }

    /// A handle that can end the response while the call owns the responder.
    pub fn abort_handle(&self) -> AbortHandle {
        AbortHandle { shared: self.shared.clone(), stream: self.stream }
    }

    /// Streams a response. Polls the body for the next frame only after flow control has admitted
    /// the previous one.
    pub async fn respond<B: Body<Data = Bytes> + Unpin>(mut self, response: Response<B>) {
        let (mut head, mut body) = response.into_parts();
        if body.is_end_stream() {
            return self.end_with(&EncodedResponseHeaders::head(head.status, &head.headers));
        }
        if let Some(length) = body.size_hint().exact() {
            head.headers.entry(CONTENT_LENGTH).or_insert(length.into());
        }
        self.send_headers(&EncodedResponseHeaders::head(head.status, &head.headers));
        drop(head);
        loop {
            // Keep an always-ready body from starving other calls.
            consume_budget().await;
            let mut data = match poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
                None => return self.end(),
                Some(Err(_)) => return,
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => data,
                    Err(frame) => {
                        return self.end_with(&EncodedResponseHeaders::trailers(
                            &frame.into_trailers().unwrap_or_default(),
                        ));
                    }
                },
            };
            poll_fn(|cx| self.poll_send(cx, &mut data)).await;
        }
    }

    /// Sends a complete response if flow control allows it. Otherwise sends nothing and returns
    /// false.
    pub fn try_send_response(
        &mut self,
        head: &EncodedResponseHeaders,
        data: &[u8],
        trailers: &EncodedResponseHeaders,
    ) -> bool {
        self.ended =
            self.shared.update(|state| state.try_send_response(self.stream, head, data, trailers));
        self.ended
    }

    /// Sends the response headers.
    pub fn send_headers(&mut self, head: &EncodedResponseHeaders) {
        self.shared.update(|state| state.send_headers(self.stream, head, false));
    }

    /// Sends `data`, advancing it past the bytes sent. Returns `Ready` once it is empty.
    pub fn poll_send(&mut self, cx: &Context<'_>, data: &mut Bytes) -> Poll<()> {
        self.shared.update(|state| state.poll_send(self.stream, data, cx.waker()))
    }

    /// Ends the response with trailers, or sends a headers-only response.
    pub fn end_with(mut self, block: &EncodedResponseHeaders) {
        self.ended = true;
        self.shared.update(|state| state.send_headers(self.stream, block, true));
    }

    fn end(mut self) {
        self.ended = true;
        self.shared.update(|state| state.send_end(self.stream));
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        if !self.ended {
            self.shared.update(|state| {
                if state.streams.contains_key(&self.stream) {
                    state.reset(self.stream, ErrorCode::Internal);
                }
            });
        }
    }
}

/// Ends a response early.
pub struct AbortHandle {
    shared: Arc<SharedConnectionState>,
    stream: u32,
}

impl AbortHandle {
    /// Whether the response's headers have been sent.
    pub fn has_sent_headers(&self) -> bool {
        self.shared.update(|state| {
            state.streams.get(&self.stream).is_some_and(|stream| stream.has_sent_headers)
        })
    }

    /// Sends `head` if the response has not begun, or else `trailers`. A stream that is blocked in
    /// the middle of its data is reset.
    pub fn abort(self, head: &EncodedResponseHeaders, trailers: &EncodedResponseHeaders) {
        self.shared.update(|state| match state.streams.get(&self.stream) {
            None => {}
            Some(stream) if stream.writer.is_some() => state.reset(self.stream, ErrorCode::Cancel),
            Some(stream) if stream.has_sent_headers => {
                state.send_headers(self.stream, trailers, true)
            }
            Some(_) => state.send_headers(self.stream, head, true),
        });
    }
}
