//! Reads a request's JSON values one after the other and converts each into a message.

use super::super::metered::MeteredRequestBody;
use super::MUCH_BYTES;
use crate::workers::make;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use etcd::transcode::{MessageType, from_json};
use futures_util::stream;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use serde::de::IgnoredAny;
use serde_json::Deserializer;
use std::convert::Infallible;
use tonic::Status;
use tonic::body::Body;

/// The longest request of a stream. What has come of one is looked at again with each piece that comes.
const STREAMED_BYTES_MAX: usize = 64 << 10;

/// Reads JSON values from the body of a request.
pub(super) struct JsonRequestReader {
    body: MeteredRequestBody,
    /// How much of it is held at most.
    limit: usize,
    kind: &'static MessageType,
    unread: BytesMut,
    ended: bool,
}

impl JsonRequestReader {
    /// `limit`: how long a request may be.
    pub(super) fn new(body: MeteredRequestBody, kind: &'static MessageType, limit: usize) -> JsonRequestReader {
        JsonRequestReader { body, limit, kind, unread: BytesMut::new(), ended: false }
    }

    /// The only one, as the body of a call. Of nothing becomes a message with nothing in it.
    pub(super) async fn only(mut self) -> Result<Body, Status> {
        // All of it is there before it is looked at, so that nothing is read twice.
        while !self.ended {
            self.fill().await?;
        }
        let message = make(self.unread.len() > MUCH_BYTES, move || {
            let first = self.whole()?.map(|length| self.read(length)).transpose()?;
            Ok::<_, Status>(first.unwrap_or_else(|| framed(&[])))
        });
        Ok(Body::new(Full::new(message.await?).map_err(|never: Infallible| match never {})))
    }

    /// All of them, as they come. `stays_open`: the call goes on after the last.
    pub(super) async fn stream(mut self, stays_open: bool) -> Result<Body, Status> {
        self.limit = self.limit.min(STREAMED_BYTES_MAX);
        // If the first message is invalid, the client gets an error.
        let first = self.next().await?;
        let messages = stream::unfold((first, self), move |(first, mut rest)| async move {
            let message = match first {
                Some(message) => Some(message),
                None => rest.next().await.ok()?,
            };
            match message {
                Some(message) => Some((Ok::<_, Infallible>(Frame::data(message)), (None, rest))),
                None if stays_open => std::future::pending().await,
                None => None,
            }
        });
        Ok(Body::new(StreamBody::new(messages)))
    }

    /// The next one; `None` after the last.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(length) = self.whole()? {
                let message = self.read(length)?;
                self.unread.advance(length);
                return Ok(Some(message));
            }
            if self.ended {
                return Ok(None);
            }
            self.fill().await?;
        }
    }

    /// How long the first value is, if it is here whole.
    fn whole(&self) -> Result<Option<usize>, Status> {
        let mut values = Deserializer::from_slice(&self.unread).into_iter::<IgnoredAny>();
        match values.next() {
            Some(Ok(_)) => Ok(Some(values.byte_offset())),
            Some(Err(error)) if !error.is_eof() || self.ended => Err(Status::invalid_argument(error.to_string())),
            Some(Err(_)) | None => Ok(None),
        }
    }

    fn read(&self, length: usize) -> Result<Bytes, Status> {
        from_json(self.kind, &self.unread[..length]).map(|message| framed(&message)).map_err(Status::invalid_argument)
    }

    async fn fill(&mut self) -> Result<(), Status> {
        match self.body.frame().await {
            Some(Ok(frame)) => self.unread.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Some(Err(status)) => return Err(status),
            None => self.ended = true,
        }
        if self.unread.len() > self.limit {
            return Err(Status::resource_exhausted(format!("a request may have {} bytes here", self.limit)));
        }
        Ok(())
    }
}

/// A message as gRPC sends it: whether it is compressed, its length, itself.
fn framed(message: &[u8]) -> Bytes {
    let length = message.len();
    let mut frame = BytesMut::with_capacity(5 + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    frame.put_slice(message);
    frame.freeze()
}
