//! Sends gRPC request bodies and reads response bodies over HTTP/2 streams.

use bytes::Bytes;
use futures_util::FutureExt;
use h2::{Reason, RecvStream, SendStream};
use http_body::Frame;
use http_body_util::BodyExt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tonic::body::Body;

/// Queues the ready part of a request body, so that a unary call goes out in one write with its
/// headers, as with the Go client. A spawned task sends the rest of a streaming body.
pub(super) fn send(mut body: Body, mut stream: SendStream<Bytes>) -> Result<(), h2::Error> {
    // Hold back the latest chunk until it is known whether it ends the stream.
    let mut last = None;
    loop {
        match body.frame().now_or_never() {
            Some(Some(Ok(frame))) => {
                if let Some(chunk) = last.replace(frame.into_data().unwrap_or_default()) {
                    stream.send_data(chunk, false)?;
                }
            }
            Some(Some(Err(_))) => return Err(Reason::INTERNAL_ERROR.into()),
            Some(None) => return stream.send_data(last.unwrap_or_default(), true),
            None => {
                last.map_or(Ok(()), |chunk| stream.send_data(chunk, false))?;
                // A send error also fails the response, so the result can be ignored.
                tokio::spawn(send_rest(body, stream));
                return Ok(());
            }
        }
    }
}

async fn send_rest(mut body: Body, mut stream: SendStream<Bytes>) -> Result<(), h2::Error> {
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else {
            stream.send_reset(Reason::INTERNAL_ERROR);
            return Ok(());
        };
        stream.send_data(frame.into_data().unwrap_or_default(), false)?;
    }
    stream.send_data(Bytes::new(), true)
}

/// A response body that releases flow control capacity only as it is read.
pub(crate) struct ResponseBody(pub(super) RecvStream);

impl http_body::Body for ResponseBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        if let Some(data) = ready!(self.0.poll_data(cx)).transpose()? {
            self.0.flow_control().release_capacity(data.len())?;
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        Poll::Ready(ready!(self.0.poll_trailers(cx))?.map(|trailers| Ok(Frame::trailers(trailers))))
    }
}
