//! The body of a request.

use crate::calls::SharedConnectionState;
use bytes::Bytes;
use http_body::{Body, Frame};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// A request body. Reading it replenishes the client's flow-control window.
pub struct RequestBody {
    pub(crate) shared: Arc<SharedConnectionState>,
    pub(crate) stream: u32,
}

/// The reason why a request body cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyError {
    /// The stream or its connection is closed.
    Cancelled,
    /// The rest of the body was discarded, because it exceeded the [memory
    /// limit](crate::Connection::limit_memory). The call can still respond.
    MemoryLimit,
}

impl RequestBody {
    /// Waits for the first `N` bytes without consuming them. Returns `None` if the body ends first.
    pub fn poll_peek<const N: usize>(
        &self,
        cx: &Context<'_>,
    ) -> Poll<Result<Option<[u8; N]>, BodyError>> {
        self.shared
            .state()
            .poll_unread(self.stream, N, cx.waker())
            .map_ok(|unread| unread.first_chunk().copied())
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        self.shared.update(|state| {
            Poll::Ready(match ready!(state.poll_unread(self.stream, 1, cx.waker())) {
                Err(error) => Some(Err(error)),
                Ok([]) => None,
                Ok(_) => Some(Ok(Frame::data(state.take_unread(self.stream)))),
            })
        })
    }
}

impl fmt::Display for BodyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            BodyError::Cancelled => "the call was cancelled",
            BodyError::MemoryLimit => "the memory limit for requests is reached",
        })
    }
}

impl std::error::Error for BodyError {}
