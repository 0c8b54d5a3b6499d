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

/// Error returned when the stream or its connection is closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cancelled;

impl RequestBody {
    /// Waits for the first `N` bytes without consuming them. Returns `None` if the body ends first.
    pub fn poll_peek<const N: usize>(&self, cx: &Context<'_>) -> Poll<Option<[u8; N]>> {
        self.shared.state().poll_unread(self.stream, N, cx.waker()).map(|unread| unread?.first_chunk().copied())
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Cancelled;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Cancelled>>> {
        self.shared.update(|state| {
            Poll::Ready(match ready!(state.poll_unread(self.stream, 1, cx.waker())) {
                None => Some(Err(Cancelled)),
                Some([]) => None,
                Some(_) => Some(Ok(Frame::data(state.take_unread(self.stream)))),
            })
        })
    }
}

impl fmt::Display for Cancelled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the call was cancelled")
    }
}

impl std::error::Error for Cancelled {}
